//! Clusters in virtual time, whose sessions cannot expire because the machine is busy.

use deedbook::channel::Builder;
use deedbook::clock::{BootClock, Clock, ManualClock};
use deedbook::ids::LogId;
use deedbook::log::MemoryLog;
use deedbook::protocol::Config;
use deedbook::{Channel, Cluster};
use deedbook_test_support::TIMEOUT;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Runtime;

/// Creates a cluster with the default lease, and returns it with its clock.
pub(crate) fn manual_cluster() -> (Cluster, Arc<ManualClock>) {
    let clock = Arc::new(ManualClock::default());
    let log = Arc::new(MemoryLog::new(LogId::new(7), clock.clone()));
    let cluster = Cluster::embedded(log, clock.clone(), Config::default().session_ttl);
    (cluster, clock)
}

/// Creates a runtime whose clock jumps to the next timer whenever all tasks wait.
pub(crate) fn virtual_runtime() -> Runtime {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    builder.enable_time().start_paused(true).build().unwrap()
}

pub(crate) fn join(cluster: &Cluster, name: &str) -> Builder {
    Channel::join(cluster.clone(), name.parse().unwrap())
}

/// Starts a broker, and waits until it is ready.
pub(crate) fn start(builder: Builder) -> Channel {
    let broker = builder.start().unwrap();
    assert!(broker.wait_ready(TIMEOUT));
    broker
}

/// Waits for the brokers' threads. It polls often, because a test can wait thousands of times.
#[track_caller]
pub(crate) fn until(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = BootClock.now().after(TIMEOUT);
    while !condition() {
        assert!(BootClock.now() < deadline, "timed out: {what}");
        std::thread::park_timeout(Duration::from_millis(1));
    }
}
