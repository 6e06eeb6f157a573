//! From the manual: a health check for storage that belongs to one broker.

use deedbook::{HookError, Served, channel::Builder};
use std::time::Duration;
use tokio::{runtime::Handle, time::timeout};

/// Far above the latency of healthy storage at full load, and below a quarter of the session TTL.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Adds the check. `probe` writes a small record to this broker's storage, and syncs it.
pub(crate) fn check_storage<T, F: Future<Output = Result<(), HookError>> + Send + 'static>(
    builder: Builder<T>,
    runtime: Handle,
    probe: impl Fn() -> F + Send + Sync + 'static,
) -> Builder<T> {
    builder.health_check(move || {
        // Because the probe is a task, the check also fails if the runtime is stuck.
        let task = async { tokio::spawn(timeout(PROBE_TIMEOUT, probe())).await };
        let written = runtime.block_on(task)?;
        written.map_err(|_| "the storage is too slow")?
    })
}

/// Runs a request. Without a timeout, its client could keep waiting after the bundle has left.
pub(crate) async fn handle<T, R>(
    served: &Served<T>,
    request: impl Future<Output = Result<R, HookError>>,
) -> Result<R, HookError> {
    timeout(REQUEST_TIMEOUT, served.measure_cpu(request)).await?
}
