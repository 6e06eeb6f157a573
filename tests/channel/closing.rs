//! `close` flushes whatever happens to the handle, and its report is true.

use crate::setup::*;
use deedbook::channel::HookTask;
use deedbook::clock::{Clock, ManualClock, Tick};
use deedbook::pending::Abandoned;
use deedbook::{AsyncHandler, BrokerId, BundleId, Channel, Cluster, Fence, HookError, Served};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};

/// Its `release` fails if it has an error.
struct Flush(Option<&'static str>);

impl AsyncHandler for Flush {
    type Value = ();

    async fn acquire(&self, _: &BundleId, _: Fence) -> Result<(), HookError> {
        Ok(())
    }

    async fn release(&self, _: Served, _: Option<BrokerId>) -> Result<(), HookError> {
        self.0.map_or(Ok(()), |error| Err(error.into()))
    }
}

#[test]
fn close_continues_after_the_last_handle_is_dropped_and_frees_the_log() {
    let (dir, (spawned, hooks)) = (tempfile::tempdir().unwrap(), mpsc::channel());
    let spawn = move |hook: HookTask| spawned.send(hook).unwrap();
    let builder = Channel::join(Cluster::file(dir.path()).unwrap(), name("a"));
    let a = start(builder.async_handler(Flush(None), spawn));
    let placed = a.place(&whole());
    run_now(hooks.recv_timeout(LIMIT).unwrap());
    placed.wait_result().unwrap();

    let closed = a.close(LIMIT);
    drop(a);
    let release = hooks.recv_timeout(LIMIT).unwrap();
    assert_eq!(closed.get(), None);
    run_now(release);
    assert_eq!(closed.wait().unwrap().left, []);
    Cluster::file(dir.path()).unwrap();
}

#[test]
fn close_reports_a_failed_release_to_every_caller() {
    let builder = Channel::join(Cluster::memory(), name("a"));
    let a = start(builder.async_handler(Flush(Some("disk full")), run_now));
    a.place(&whole()).wait_result().unwrap();
    for _ in 0..2 {
        assert_eq!(a.close(LIMIT).wait().unwrap().left, [whole()]);
    }
}

/// Panics once it is broken, on the thread that steps the protocol.
#[derive(Debug, Default)]
struct BreakingClock {
    time: ManualClock,
    is_broken: AtomicBool,
    was_read_by_driver: AtomicBool,
}

impl Clock for BreakingClock {
    fn now(&self) -> Tick {
        if std::thread::current().name() == Some("deedbook-driver") {
            assert!(!self.is_broken.load(Ordering::SeqCst), "no clock");
            self.was_read_by_driver.store(true, Ordering::SeqCst);
        }
        self.time.now()
    }
}

#[test]
fn close_of_a_poisoned_broker_is_abandoned() {
    let ((cluster, _), clock) = (manual_cluster(), Arc::new(BreakingClock::default()));
    let log = cluster.log().clone();
    let registry = cluster.registry().clone();
    let cluster = Cluster::on(log, registry, clock.clone());
    let a = start(Channel::join(cluster, name("a")));
    a.place(&whole()).wait_result().unwrap();

    // The standby thread steps the protocol until the driver thread has returned from `acquire`.
    clock.was_read_by_driver.store(false, Ordering::SeqCst);
    until(|| {
        catch_up(&a);
        clock.was_read_by_driver.load(Ordering::SeqCst)
    });

    clock.is_broken.store(true, Ordering::SeqCst);
    for _ in 0..2 {
        assert_eq!(a.close(LIMIT).wait(), Err(Abandoned));
    }
    assert!(a.status().poisoned);
}
