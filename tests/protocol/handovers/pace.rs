//! Planned moves start a few at a time, unless their deadline needs more.

use super::scene::*;
use deedbook::ids::BundleId;
use deedbook::protocol::{Action, Request, Ticket};
use deedbook::sim::{HookFault, HookKind, SimulatedCluster};
use std::time::Duration;

const BUNDLES: u32 = 64;

/// The ways to empty broker `a`.
#[derive(Clone, Copy, Debug)]
enum Way {
    Close,
    CloseAlone,
    Drain,
    Transfer,
    Unload,
}

const WAYS: [Way; 5] = [
    Way::Close,
    Way::CloseAlone,
    Way::Drain,
    Way::Transfer,
    Way::Unload,
];

/// A cluster in which `a` is giving up all bundles.
struct Emptying {
    way: Way,
    cluster: SimulatedCluster,
    tickets: Vec<Ticket>,
}

fn bundles() -> impl Iterator<Item = BundleId> {
    (0..BUNDLES as usize).map(|index| bundle(index, BUNDLES))
}

impl Emptying {
    /// Starts to empty broker `a` in the given way. Commands go to `c`, so their deadline has to
    /// reach the other brokers through the log.
    fn begin(way: Way, fault: HookFault, timeout: Duration) -> Self {
        let brokers: &[&str] = match way {
            Way::CloseAlone => &["a"],
            _ => &["a", "b", "c"],
        };
        let mut cluster = owned_by(brokers, &["a"; BUNDLES as usize]);
        cluster.break_hooks(fault);
        let for_all = |action: Action| {
            bundles()
                .map(|bundle| request(&bundle, action.clone()))
                .collect()
        };
        let requests = match way {
            Way::Close | Way::CloseAlone => {
                cluster.close(&broker("a"), timeout);
                Vec::new()
            }
            Way::Drain => vec![Request::Drain {
                broker: broker("a"),
                expected: None,
            }],
            Way::Transfer => for_all(transfer("b")),
            Way::Unload => for_all(Action::Unload),
        };
        let ask = |request| cluster.ask_within(&broker("c"), request, Some(timeout));
        let tickets = requests.into_iter().map(ask).collect();
        Self {
            way,
            cluster,
            tickets,
        }
    }

    /// Advances the clock by `time`, and returns how many bundles `a` no longer serves.
    fn stopped_after(&mut self, time: Duration) -> usize {
        self.cluster.advance(time).unwrap();
        let has_stopped = |bundle: &BundleId| self.cluster.is_mine(&broker("a"), bundle).is_none();
        bundles().filter(has_stopped).count()
    }

    fn assert_succeeds_within(mut self, time: Duration) {
        let way = self.way;
        self.cluster.advance(time).unwrap();
        if self.tickets.is_empty() {
            let report = self.cluster.close_report(&broker("a")).cloned();
            assert_eq!(
                report.map(|report| report.left),
                Some(Vec::new()),
                "{way:?}"
            );
        }
        for ticket in self.tickets {
            assert!(self.cluster.outcome(ticket).is_some(), "{way:?}");
            assert_eq!(outcome(&mut self.cluster, ticket), "done", "{way:?}");
        }
    }
}

fn slow(kind: HookKind, time: Duration) -> HookFault {
    HookFault::takes(time).in_hook(kind)
}

#[test]
fn bundles_are_served_until_their_turn_and_parallel_hooks_raise_the_limit() {
    for way in WAYS {
        let mut emptying = Emptying::begin(way, slow(HookKind::Release, seconds(3)), seconds(600));
        let stopped = emptying.stopped_after(seconds(2));
        assert!((1..=8).contains(&stopped), "{way:?}: {stopped}");
        // Eight at a time would take 24 s in all.
        emptying.assert_succeeds_within(seconds(20));
    }
}

#[test]
fn move_holds_its_slot_until_the_new_owner_serves() {
    // This `acquire` is so slow that the new owner confirms the bundle before it ends.
    let fault = slow(HookKind::Acquire, seconds(40));
    let mut emptying = Emptying::begin(Way::Transfer, fault, seconds(36_000));
    let first = emptying.stopped_after(seconds(2));
    assert!((1..=8).contains(&first), "{first}");
    assert_eq!(emptying.stopped_after(seconds(35)), first);
}

#[test]
fn slow_hooks_meet_a_deadline_that_they_can_only_meet_together() {
    for way in WAYS {
        for kind in [HookKind::Release, HookKind::Acquire] {
            // A drain moves a probe first, so two hooks have to fit.
            let takes = if let Way::Drain = way {
                seconds(6)
            } else {
                seconds(11)
            };
            Emptying::begin(way, slow(kind, takes), seconds(15))
                .assert_succeeds_within(seconds(15));
        }
    }
}

#[test]
fn one_hung_release_holds_up_no_other_bundle() {
    for way in WAYS {
        // A bundle from the middle of the namespace is not the probe of a drain.
        let fault = HookFault::hangs()
            .in_hook(HookKind::Release)
            .for_keys_of(bundle(30, BUNDLES));
        let mut emptying = Emptying::begin(way, fault, seconds(3600));
        assert_eq!(
            emptying.stopped_after(seconds(10)),
            BUNDLES as usize,
            "{way:?}"
        );
    }
}

/// With such a long timeout, the closing broker never asks its destinations to hurry, like a broker
/// of release 0.4.0.
#[test]
fn destinations_do_not_rely_on_a_closing_broker_to_announce_its_deadline() {
    if PREPARES {
        let fault = slow(HookKind::Release, seconds(20));
        Emptying::begin(Way::Close, fault, seconds(36_000)).assert_succeeds_within(seconds(30));
    }
}

#[test]
fn log_decides_between_a_waiting_unload_and_a_later_command() {
    let mut emptying = Emptying::begin(
        Way::Unload,
        slow(HookKind::Release, seconds(1)),
        seconds(600),
    );
    let last = bundles().last().unwrap();
    let later = change(&mut emptying.cluster, "c", &last, transfer("b"));
    let earlier = outcome(&mut emptying.cluster, *emptying.tickets.last().unwrap());
    let mut outcomes = [earlier, later.outcome()];
    outcomes.sort_unstable();
    assert_eq!(outcomes, ["conflict", "done"]);
}

/// The manual promises each `release` 18 of 30 seconds.
#[test]
fn release_gets_two_thirds_of_the_timeout_wherever_it_is_in_the_order() {
    for index in [0, 31, 63] {
        let mut emptying =
            Emptying::begin(Way::Close, slow(HookKind::Release, seconds(2)), seconds(30));
        let fault = slow(HookKind::Release, seconds(18)).for_keys_of(bundle(index, BUNDLES));
        emptying.cluster.break_hooks(fault);
        emptying.assert_succeeds_within(seconds(30));
    }
}
