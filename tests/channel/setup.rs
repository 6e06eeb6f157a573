//! Brokers with one bundle, for tests of what the application sees.

use deedbook::channel::{Builder, HookTask};
use deedbook::clock::{BootClock, Clock, ManualClock};
use deedbook::ids::LogId;
use deedbook::log::MemoryLog;
use deedbook::registry::LogRegistry;
use deedbook::{BrokerId, BundleId, Channel, Cluster, KeyRange, Route, Served};
use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::Duration;
use tokio::runtime::Runtime;

/// The timeout of a wait that hangs. It must cover one event, never a long series of them.
pub(crate) const LIMIT: Duration = Duration::from_secs(30);

pub(crate) fn name(name: &str) -> BrokerId {
    name.parse().unwrap()
}

pub(crate) fn whole() -> BundleId {
    BundleId::new("acme/orders".parse().unwrap(), KeyRange::FULL)
}

/// A cluster whose clock the test advances. Its leases last for a year.
pub(crate) fn manual_cluster() -> (Cluster, Arc<ManualClock>) {
    manual_cluster_with(Duration::from_secs(365 * 24 * 3600))
}

/// Returns a cluster with the given session TTL, and its clock, which the test advances.
pub(crate) fn manual_cluster_with(ttl: Duration) -> (Cluster, Arc<ManualClock>) {
    let clock = Arc::new(ManualClock::default());
    let log = Arc::new(MemoryLog::new(LogId::new(7), clock.clone()));
    let registry = Arc::new(LogRegistry::new(log.clone(), clock.clone(), ttl));
    (Cluster::on(log, registry, clock.clone()), clock)
}

/// A runtime with one thread for tasks.
pub(crate) fn runtime() -> Runtime {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    builder.worker_threads(1).build().unwrap()
}

/// Lets other threads run between two polls. Yielding instead would keep an idle machine busy, and
/// would cost a whole time slice for each poll on a busy one.
pub(crate) fn pause() {
    std::thread::park_timeout(Duration::from_millis(1));
}

/// Waits until a condition holds.
#[track_caller]
pub(crate) fn until(mut holds: impl FnMut() -> bool) {
    let deadline = BootClock.now().after(LIMIT);
    while !holds() {
        assert!(BootClock.now() < deadline, "the condition never held");
        pause();
    }
}

/// Starts a broker, and creates the namespace of [`whole`].
pub(crate) fn start<T>(builder: Builder<T>) -> Channel<T> {
    let broker = builder.start().unwrap();
    assert!(broker.wait_ready(LIMIT));
    broker
        .ensure_namespace(whole().namespace(), None)
        .wait_result()
        .unwrap();
    broker
}

/// Waits until the only broker leads. A broker is ready before it campaigns, so one that starts
/// later could win the election.
#[track_caller]
pub(crate) fn wait_until_leader<T>(broker: &Channel<T>) {
    until(|| broker.status().epoch.is_some());
}

/// Runs a hook that never waits.
pub(crate) fn run_now(mut hook: HookTask) {
    let _ = hook.as_mut().poll(&mut Context::from_waker(Waker::noop()));
}

pub(crate) fn here<T: Send + Sync + 'static>(broker: &Channel<T>, key: u32) -> Served<T> {
    match broker
        .route_key_within(whole().namespace(), key, LIMIT)
        .wait()
    {
        Route::Here(served) => served,
        other => panic!("{other:?}"),
    }
}

/// Returns when the broker has handled all that was sent to it before, and its due timers.
pub(crate) fn catch_up<T>(broker: &Channel<T>) {
    let absent = BundleId::new("acme/absent".parse().unwrap(), KeyRange::FULL);
    for _ in 0..2 {
        assert!(broker.owner(&absent).wait_result().is_err());
    }
}

/// Advances the clock in small steps, which the brokers follow, until a condition holds.
///
/// The limit is a number of steps. A limit in real time would make the result depend on how many
/// steps the machine manages.
#[track_caller]
pub(crate) fn advance_until<T>(
    clock: &ManualClock,
    brokers: &[&Channel<T>],
    mut holds: impl FnMut() -> bool,
) {
    const STEP: Duration = Duration::from_millis(100);
    const STEPS_MAX: u32 = 30_000;

    for _ in 0..STEPS_MAX {
        brokers.iter().for_each(|broker| catch_up(broker));
        if holds() {
            return;
        }
        // `catch_up` does not wait for the threads that renew sessions and plan rounds.
        pause();
        clock.advance(STEP);
    }
    panic!("the condition did not hold within {:?}", STEP * STEPS_MAX);
}

pub(crate) fn has_problem(broker: &Channel, text: &str) -> bool {
    let problems = broker.status().problems;
    problems.iter().any(|problem| problem.contains(text))
}
