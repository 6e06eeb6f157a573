//! The application's health check, which runs with each heartbeat.

use crate::channel::hooks::async_handler::HookError;
use crate::channel::hooks::handler::describe_panic;
use crate::channel::hooks::tasks::error_chain;
use crate::pending::{self, Pending};
use crate::sync::thread;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

/// The application's health check function. It may block.
pub(crate) type Check = Arc<dyn Fn() -> Result<(), HookError> + Send + Sync>;

/// Runs the check on another thread, so that a hung check blocks no registry call. The heartbeat
/// and registry threads share it behind a lock, which is held for one run, until the check returns
/// or times out.
pub(crate) struct HealthCheck {
    check: Check,
    timeout: Duration,
    /// The result of the last run of the check. No new run starts before it has returned.
    last: Option<Pending<Result<(), String>>>,
}

impl HealthCheck {
    pub(crate) fn new(check: Check, session_ttl: Duration) -> Self {
        Self {
            check,
            // Shorter than the interval of heartbeats, so that they do not queue up.
            timeout: session_ttl / 4,
            last: None,
        }
    }

    /// Returns whether the last run of the health check has not returned yet, which means that it
    /// has timed out.
    pub(crate) fn is_running(&self) -> bool {
        self.last.as_ref().is_some_and(|last| last.get().is_none())
    }

    /// Runs the check, and waits for it until the timeout. Returns the reason if it fails, panics
    /// or times out, or if the previous run still hangs.
    pub(crate) fn run(&mut self) -> Result<(), String> {
        let timeout = self.timeout;
        let timed_out = || format!("it did not return within {timeout:?}");
        if self.is_running() {
            return Err(timed_out());
        }
        let ((completer, result), check) = (pending::channel(), Arc::clone(&self.check));
        let run = move || {
            completer.complete(match catch_unwind(AssertUnwindSafe(|| check())) {
                Ok(result) => result.map_err(|error| error_chain(&*error)),
                Err(panic) => Err(describe_panic(&*panic)),
            });
        };
        let thread = thread::Builder::new().name("deedbook-health".to_owned());
        let spawned = thread.spawn(run);
        spawned.map_err(|error| format!("it could not start: {error}"))?;
        let result = self.last.insert(result).wait_for(timeout);
        result.and_then(Result::ok).ok_or_else(timed_out)?
    }
}
