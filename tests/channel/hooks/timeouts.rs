//! The timeout of a hook starts when it is called, and wake-ups extend it only for a limited time.

use crate::setup::*;
use deedbook::channel::{CommandError, HookTask};
use deedbook::clock::ManualClock;
use deedbook::protocol::Config;
use deedbook::{
    AsyncHandler, BrokerId, BundleId, Channel, Completion, Cuts, Fence, HookError, KeyRange,
    OwnershipHandler, Route, Served,
};
use parking_lot::Mutex;
use std::sync::mpsc;
use std::task::{Context, Waker};
use std::time::Duration;

/// A handler whose `release` blocks the thread that calls hooks until the test lets it return.
struct Blocking(mpsc::Sender<mpsc::Sender<()>>);

impl OwnershipHandler for Blocking {
    fn acquire(&self, _: &BundleId, _: Fence, done: Completion) {
        done.done();
    }

    fn release(&self, _: &BundleId, _: Fence, _: Option<&BrokerId>, done: Completion) {
        let (gate, opened) = mpsc::channel();
        self.0.send(gate).unwrap();
        let _ = opened.recv();
        done.done();
    }
}

fn advance<T>(clock: &ManualClock, broker: &Channel<T>, time: Duration) {
    catch_up(broker);
    clock.advance(time);
    catch_up(broker);
}

/// Unloads five bundles whose releases take two thirds of the timeout each.
fn release_one_after_the_other(has_requests_in_flight: bool) {
    let ((cluster, clock), (calls, gates)) = (manual_cluster(), mpsc::channel());
    let mut config = Config::default();
    config.request_grace = LIMIT;
    let builder = Channel::join(cluster, name("a")).config(config);
    let a = start(builder.handler(Blocking(calls)));
    let namespace = "acme/many".parse().unwrap();
    a.create_namespace(&namespace, Cuts::even(KeyRange::FULL, 5))
        .wait_result()
        .unwrap();
    a.place_namespace(&namespace).wait().unwrap();
    let mut requests = a.served();
    requests.retain(|_| has_requests_in_flight);
    let _unloading = a.on_all(a.owned()).unload();
    for request in &requests {
        request.lost().wait().unwrap();
    }
    // End the requests in the reverse order of their releases.
    requests.into_iter().rev().for_each(drop);
    for _ in 0..5 {
        let gate = gates.recv_timeout(LIMIT).unwrap();
        advance(&clock, &a, Config::default().hook_limit * 2 / 3);
        assert_eq!(a.status().overdue_hooks, []);
        drop(gate);
    }
}

#[test]
fn hook_timeout_excludes_queue_time() {
    release_one_after_the_other(false);
}

#[test]
fn delayed_release_timeout_excludes_queue_time() {
    release_one_after_the_other(true);
}

struct NeverOpens;

impl AsyncHandler for NeverOpens {
    type Value = ();

    async fn acquire(&self, _: &BundleId, _: Fence) -> Result<(), HookError> {
        std::future::pending().await
    }
}

#[test]
fn async_hook_that_keeps_waking_up_is_cancelled_after_the_prepare_limit() {
    let ((cluster, clock), (spawned, tasks)) = (manual_cluster(), mpsc::channel());
    let spawn = move |task: HookTask| spawned.send(task).unwrap();
    let a = start(Channel::join(cluster, name("a")).async_handler(NeverOpens, spawn));
    let _placing = a.place(&whole());
    let mut hook = tasks.recv_timeout(LIMIT).unwrap();
    let mut context = Context::from_waker(Waker::noop());
    let mut half_minutes = 0;
    while hook.as_mut().poll(&mut context).is_pending() {
        advance(&clock, &a, Duration::from_secs(30));
        half_minutes += 1;
    }
    assert_eq!(half_minutes, 2 * 60);
}

/// Records when hooks begin and when their futures are dropped. The first call of one kind hangs.
struct HangsOnce {
    kind: Mutex<Option<&'static str>>,
    events: mpsc::Sender<String>,
}

struct OnDrop(mpsc::Sender<String>, String);

impl Drop for OnDrop {
    fn drop(&mut self) {
        let _ = self.0.send(self.1.clone());
    }
}

impl HangsOnce {
    async fn hook(&self, kind: &'static str) -> Result<(), HookError> {
        if self.kind.lock().take_if(|hangs| *hangs == kind).is_some() {
            self.events.send(format!("{kind} hangs"))?;
            let _dropped = OnDrop(self.events.clone(), format!("{kind} is dropped"));
            std::future::pending::<()>().await;
        }
        Ok(self.events.send(kind.to_owned())?)
    }
}

impl AsyncHandler for HangsOnce {
    type Value = ();

    async fn acquire(&self, _: &BundleId, _: Fence) -> Result<(), HookError> {
        self.hook("acquire").await
    }

    async fn release(&self, _: Served, _: Option<BrokerId>) -> Result<(), HookError> {
        self.hook("release").await
    }
}

#[test]
fn overdue_async_hook_is_dropped_before_its_bundle_is_acquired_again() {
    for kind in ["acquire", "release"] {
        let ((cluster, clock), (sender, events)) = (manual_cluster(), mpsc::channel());
        let runtime = runtime();
        let hooks = HangsOnce {
            kind: Mutex::new(Some(kind)),
            events: sender,
        };
        let builder = Channel::join(cluster, name("a"));
        let a = start(builder.async_handler(hooks, runtime.handle().clone()));
        let next = || events.recv_timeout(LIMIT).unwrap();
        let placed = a.place(&whole());
        if kind == "release" {
            placed.wait_result().unwrap();
            assert_eq!(next(), "acquire");
            let _unloading = a.unload(&whole());
        }
        assert_eq!(next(), format!("{kind} hangs"));
        until(|| {
            advance(&clock, &a, Duration::from_secs(10));
            let route = a.route_key_within(whole().namespace(), 7, Duration::ZERO);
            matches!(route.wait(), Route::Here(_))
        });
        assert_eq!(
            [next(), next()],
            [format!("{kind} is dropped"), "acquire".to_owned()]
        );
        let status = a.status();
        assert_eq!(status.overdue_hooks, []);
        let failed = &status.failed_hooks[0];
        assert_eq!(
            (failed.kind, &*failed.reason),
            (kind, "it timed out and was cancelled")
        );
    }
}

#[test]
fn command_of_another_broker_reports_a_release_that_timed_out() {
    for command in ["transfer", "unload", "suspend", "drain"] {
        let (cluster, clock) = manual_cluster();
        let (calls, gates) = mpsc::channel();
        let a = start(Channel::join(cluster.clone(), name("a")).handler(Blocking(calls)));
        a.place(&whole()).wait_result().unwrap();
        let b = start(Channel::join(cluster, name("b")));

        let timeout = 100 * Config::default().hook_limit;
        let result = match command {
            "transfer" => b.on(&whole()).within(timeout).transfer(name("b")),
            "unload" => b.on(&whole()).within(timeout).unload(),
            "suspend" => b.on(&whole()).within(timeout).suspend(),
            _ => b.on_broker(&name("a")).within(timeout).drain(),
        };
        advance_until(&clock, &[&a, &b], || result.get().is_some());
        drop(gates);

        let bundles = vec![whole()];
        let expected = Err(CommandError::ReleaseTimedOut { bundles });
        assert_eq!(result.wait_result(), expected, "{command}");
        assert!(a.served().is_empty());
    }
}

#[test]
fn command_reports_a_release_that_a_forced_command_has_cut_short() {
    for is_forced_by_owner in [true, false] {
        let (cluster, clock) = manual_cluster();
        let (calls, gates) = mpsc::channel();
        let a = start(Channel::join(cluster.clone(), name("a")).handler(Blocking(calls)));
        a.place(&whole()).wait_result().unwrap();
        let b = start(Channel::join(cluster, name("b")));

        let timeout = 100 * Config::default().hook_limit;
        let plain = b.on(&whole()).within(timeout).unload();
        let release = gates.recv_timeout(LIMIT).unwrap();
        let forcing = if is_forced_by_owner { &a } else { &b };
        let forced = forcing.on(&whole()).within(timeout).force_unload();
        advance_until(&clock, &[&a, &b], || plain.get().is_some());
        drop(release);

        let bundles = vec![whole()];
        assert_eq!(
            plain.wait_result(),
            Err(CommandError::ReleaseTimedOut { bundles })
        );
        forced.wait_result().unwrap();
    }
}

#[test]
fn command_reports_a_release_that_was_forced_while_it_waited_for_a_slot() {
    for is_forced_by_owner in [true, false] {
        let (cluster, clock) = manual_cluster();
        let (calls, gates) = mpsc::channel();
        let timeout = 100 * Config::default().hook_limit;
        let mut config = Config::default();
        config.hooks_max = 1;
        let builder = Channel::join(cluster.clone(), name("a")).config(config);
        let a = start(builder.handler(Blocking(calls)));
        let other = BundleId::new("acme/other".parse().unwrap(), KeyRange::FULL);
        a.ensure_namespace(other.namespace(), None)
            .wait_result()
            .unwrap();
        for bundle in [&whole(), &other] {
            a.place(bundle).wait_result().unwrap();
        }
        let b = start(Channel::join(cluster, name("b")));

        let _takes_the_slot = a.unload(&other);
        let release = gates.recv_timeout(LIMIT).unwrap();
        let plain = b.on(&whole()).within(timeout).unload();
        until(|| a.served().is_empty());
        let forcing = if is_forced_by_owner { &a } else { &b };
        let forced = forcing.on(&whole()).within(timeout).force_unload();
        advance_until(&clock, &[&a, &b], || plain.get().is_some());
        drop(release);
        // The hook still gets its chance to flush.
        drop(gates.recv_timeout(LIMIT).unwrap());

        let bundles = vec![whole()];
        assert_eq!(
            plain.wait_result(),
            Err(CommandError::ReleaseTimedOut { bundles })
        );
        forced.wait_result().unwrap();
    }
}
