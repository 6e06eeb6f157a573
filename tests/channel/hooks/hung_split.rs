//! A `split` hook that never ends must not keep its bundle from being flushed and released.

use crate::setup::*;
use deedbook::channel::{HookTask, Loss};
use deedbook::protocol::Config;
use deedbook::{
    AsyncHandler, BrokerId, BundleId, Channel, Cluster, Completion, Cuts, Fence, HookError,
    KeyRange, OwnershipHandler, Served,
};
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::Duration;
use tokio::runtime::{self, Runtime};

/// Reports the calls of `split` and `release`.
struct Hangs(Sender<&'static str>);

impl AsyncHandler for Hangs {
    type Value = ();

    async fn acquire(&self, _: &BundleId, _: Fence) -> Result<(), HookError> {
        Ok(())
    }

    async fn release(&self, _: Served, _: Option<BrokerId>) -> Result<(), HookError> {
        Ok(self.0.send("release")?)
    }

    async fn split(&self, _: Served, _: &[BundleId]) -> Result<(), HookError> {
        self.0.send("split")?;
        std::future::pending().await
    }
}

fn begin_split(broker: &Channel) {
    broker.place(&whole()).wait_result().unwrap();
    while broker.status().rules_version < 2 {
        catch_up(broker);
    }
    drop(broker.split(&whole(), Cuts::even(KeyRange::FULL, 2).unwrap()));
}

/// A broker whose `split` hook is running, and the calls that follow it.
fn splitting_broker(cluster: Cluster) -> (Channel, Receiver<&'static str>, Runtime) {
    let mut runtime = runtime::Builder::new_multi_thread();
    let runtime = runtime.worker_threads(1).build().unwrap();
    let (handle, (sender, calls)) = (runtime.handle().clone(), mpsc::channel());
    let spawn = move |task: HookTask| drop(handle.spawn(task));
    let broker = start(Channel::join(cluster, name("a")).async_handler(Hangs(sender), spawn));
    begin_split(&broker);
    assert_eq!(calls.recv_timeout(LIMIT), Ok("split"));
    (broker, calls, runtime)
}

#[test]
fn bundle_is_released_after_its_split_has_timed_out() {
    let (cluster, clock) = manual_cluster();
    let (a, calls, _runtime) = splitting_broker(cluster);
    catch_up(&a);
    clock.advance(2 * Config::default().hook_limit);
    catch_up(&a);
    while !a.status().in_flight.values().all(|count| *count == 0) {
        catch_up(&a);
    }
    catch_up(&a);
    a.unload(&whole()).wait_result().unwrap();
    assert_eq!(calls.recv_timeout(LIMIT), Ok("release"));
}

#[test]
fn bundle_is_released_after_its_split_was_cancelled_by_command() {
    let (a, calls, _runtime) = splitting_broker(manual_cluster().0);
    a.transfer(&whole(), &name("a")).wait_result().unwrap();
    drop(a.unload(&whole()));
    assert_eq!(calls.recv_timeout(LIMIT), Ok("release"));
}

#[test]
fn close_releases_a_bundle_during_its_split() {
    let (a, calls, _runtime) = splitting_broker(manual_cluster().0);
    let closed = a.close(Duration::ZERO);
    assert_eq!(calls.recv_timeout(LIMIT), Ok("release"));
    closed.wait().unwrap();
}

/// Hands the completion of `split` to the test.
struct KeepsSplit(Sender<Completion>);

impl OwnershipHandler for KeepsSplit {
    fn acquire(&self, _: &BundleId, _: Fence, done: Completion) {
        done.done();
    }

    fn release(&self, _: &BundleId, _: Fence, _: Option<&BrokerId>, done: Completion) {
        done.done();
    }

    fn split(&self, _: &BundleId, _: Fence, _: &[BundleId], done: Completion) {
        drop(self.0.send(done));
    }
}

#[test]
fn lost_completes_while_a_split_hook_runs() {
    let (sender, splits) = mpsc::channel();
    let a = start(Channel::join(manual_cluster().0, name("a")).handler(KeepsSplit(sender)));
    begin_split(&a);
    let _running = splits.recv_timeout(LIMIT).unwrap();
    let lost = here(&a, 7).lost();
    a.transfer(&whole(), &name("a")).wait_result().unwrap();
    assert_eq!(lost.get(), None);
    drop(a.unload(&whole()));
    assert_eq!(lost.wait_for(LIMIT), Some(Ok(Loss::Ended)));
}
