//! A broker that may have lost cached writes says so.

use crate::setup::*;
use deedbook::protocol::Config;
use deedbook::{
    BrokerId, BundleId, Channel, CommandError, Completion, Cuts, Fence, KeyRange, OwnershipHandler,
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

/// The `release` of one bundle never ends.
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

#[test]
fn request_that_outlasts_its_grace_is_reported() {
    let a = start(Channel::join(manual_cluster().0, name("a")));
    let _request = here(&a, 7);
    assert_eq!(a.close(LIMIT).wait().unwrap().left, [whole()]);
    assert_lists_loss(&a, &whole(), "request_grace");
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
