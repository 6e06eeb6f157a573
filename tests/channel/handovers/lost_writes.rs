//! A broker that may have lost cached writes says so.

use crate::setup::*;
use deedbook::channel::{Builder, Ignore};
use deedbook::protocol::Config;
use deedbook::state::Record;
use deedbook::{
    AsyncHandler, BrokerId, BundleId, Channel, CommandError, Completion, Cuts, Fence, HookError,
    KeyRange, OwnershipHandler,
};
use parking_lot::Mutex;
use std::time::Duration;

struct FailingFlush;

impl OwnershipHandler for FailingFlush {
    fn acquire(&self, _: &BundleId, _: Fence, done: Completion) {
        done.done();
    }

    fn release(&self, _: &BundleId, _: Fence, _: Option<&BrokerId>, done: Completion) {
        done.fail("disk full");
    }
}

/// A handler whose `release` of one bundle never ends.
struct HangingFlush {
    bundle: BundleId,
    kept: Mutex<Vec<Completion>>,
}

impl OwnershipHandler for HangingFlush {
    fn acquire(&self, _: &BundleId, _: Fence, done: Completion) {
        done.done();
    }

    fn release(&self, bundle: &BundleId, _: Fence, _: Option<&BrokerId>, done: Completion) {
        if *bundle == self.bundle {
            self.kept.lock().push(done);
        } else {
            done.done();
        }
    }
}

#[track_caller]
fn assert_lists_loss(broker: &Channel, bundle: &BundleId, cause: &str) {
    let problems = broker.status().problems.concat();
    assert!(problems.contains(&bundle.to_string()), "{problems}");
    assert!(problems.contains(cause), "{problems}");
}

#[test]
fn close_reports_a_release_that_failed_during_the_drain_before_it() {
    let (cluster, clock) = manual_cluster();
    let a = start(Channel::join(cluster.clone(), name("a")).handler(FailingFlush));
    a.place(&whole()).wait_result().unwrap();
    let b = start(Channel::join(cluster, name("b")));
    let drained = b.drain(&name("a"));
    advance_until(&clock, &[&a, &b], || drained.get().is_some());
    assert_lists_loss(&a, &whole(), "disk full");

    clock.advance(Duration::from_secs(3600));
    let error = a.close(LIMIT).wait().unwrap().into_result().unwrap_err();
    assert!(error.to_string().contains(&whole().to_string()), "{error}");
}

#[test]
fn release_that_fails_in_an_ordinary_move_is_a_problem_for_ten_minutes() {
    let (cluster, clock) = manual_cluster();
    let a = start(Channel::join(cluster, name("a")).handler(FailingFlush));
    a.place(&whole()).wait_result().unwrap();
    a.unload(&whole()).wait_result().unwrap();
    clock.advance(Duration::from_secs(599));
    catch_up(&a);
    assert_lists_loss(&a, &whole(), "disk full");

    clock.advance(Duration::from_secs(1));
    catch_up(&a);
    assert_eq!(a.status().problems, [""; 0]);
    assert_eq!(a.close(LIMIT).wait().unwrap().into_result(), Ok(()));
}

/// A handler that has no `release`, and does not declare whether it caches writes. Its value might
/// flush when it is dropped.
struct Undeclared;

impl AsyncHandler for Undeclared {
    type Value = ();

    async fn acquire(&self, _: &BundleId, _: Fence) -> Result<(), HookError> {
        Ok(())
    }
}

struct WriteThrough;

impl AsyncHandler for WriteThrough {
    type Value = ();
    const CACHES_WRITES: bool = false;

    async fn acquire(&self, _: &BundleId, _: Fence) -> Result<(), HookError> {
        Ok(())
    }
}

fn with_short_grace() -> Builder {
    let mut config = Config::default();
    config.request_grace = Duration::from_millis(1);
    Channel::join(manual_cluster().0, name("a")).config(config)
}

#[test]
fn slow_request_is_reported_if_the_handler_may_cache_writes() {
    for builder in [
        with_short_grace().handler(Ignore),
        with_short_grace().async_handler(Undeclared, run_now),
    ] {
        let a = start(builder);
        let _request = here(&a, 7);
        assert_eq!(a.close(LIMIT).wait().unwrap().left, [whole()]);
        assert_lists_loss(&a, &whole(), "request_grace");
    }
}

#[test]
fn slow_request_is_no_loss_without_cached_writes() {
    for builder in [
        with_short_grace(),
        with_short_grace().async_handler(WriteThrough, run_now),
    ] {
        let a = start(builder);
        let _request = here(&a, 7);
        assert_eq!(a.close(LIMIT).wait().unwrap().left, []);
        assert_eq!(a.status().problems, [""; 0]);
    }
}

#[test]
fn split_and_merge_report_a_release_that_was_cut_short() {
    let cuts = Cuts::even(KeyRange::FULL, 2).unwrap();
    let halves: Vec<_> = whole().children(&cuts).collect();
    for hung in [&whole(), &halves[0], &halves[1]] {
        for asks_owner in [true, false] {
            let (cluster, clock) = manual_cluster();
            let mut config = Config::default();
            config.hook_limit = Duration::from_secs(5);
            let handler = HangingFlush {
                bundle: hung.clone(),
                kept: Mutex::default(),
            };
            let a = start(
                Channel::join(cluster.clone(), name("a"))
                    .config(config)
                    .handler(handler),
            );
            a.place(&whole()).wait_result().unwrap();
            let b = start(Channel::join(cluster, name("b")));
            let asked = if asks_owner { &a } else { &b };

            let mut command = asked.split(&whole(), cuts.clone());
            if *hung != whole() {
                command.wait_result().unwrap();
                command = asked.merge(&halves[0], &halves[1]);
            }
            advance_until(&clock, &[&a, &b], || command.get().is_some());
            let result = command.wait_result();
            let Err(CommandError::ReleaseTimedOut { bundles, .. }) = result else {
                panic!("{hung}: {result:?}");
            };
            assert_eq!(bundles, std::slice::from_ref(hung));
            assert_lists_loss(&a, hung, "timed out");
        }
    }
}

#[test]
fn forced_command_that_passes_an_assignment_on_reports_the_release_that_it_waited_for() {
    let (cluster, clock) = manual_cluster_with(Duration::from_secs(60));
    let mut config = Config::default();
    config.hook_limit = Duration::from_secs(3_600);
    let handler = HangingFlush {
        bundle: whole(),
        kept: Mutex::default(),
    };
    let builder = Channel::join(cluster.clone(), name("a")).config(config);
    let a = start(builder.handler(handler));
    a.place(&whole()).wait_result().unwrap();
    // The next session gets the bundle again, while the `release` of the first one hangs.
    cluster
        .registry()
        .leave(a.status().session.unwrap())
        .unwrap();
    advance_until(&clock, &[&a], || {
        a.row(&whole()).unwrap().record
            == Record::Assigning {
                destination: name("a"),
            }
    });
    assert!(!has_problem(&a, "writes may be lost"));

    a.on(&whole()).force_unload().wait_result().unwrap();
    assert_lists_loss(&a, &whole(), "did not wait for `release`");
}
