//! Brokers that leave together offer their bundles in batches, and no fault strands a later batch.

use super::scene::*;
use crate::support::cases::selected;
use deedbook::ids::BundleId;
use deedbook::protocol::Request;
use deedbook::sim::{Builder, Delays, HookFault, HookKind, SimulatedCluster, Span};
use std::time::Duration;

const LEAVING: [&str; 2] = ["a", "b"];

/// How long it takes to append an entry and read it back, in a cluster made by [`steady`].
const ROUND_TRIP: Duration = Duration::from_millis(100);

fn steady(seed: u64) -> Builder {
    let delays = Delays {
        log: Span::millis(50, 50),
        tail: Span::millis(50, 50),
        registry: Span::millis(1, 1),
        hook: Span::millis(1, 1),
        ..Delays::default()
    };
    seeded(seed).delays(delays)
}

fn bundles(cluster: &SimulatedCluster) -> Vec<BundleId> {
    let all = cluster.table().rows().map(|(bundle, _)| bundle.clone());
    all.filter(|it| *it.namespace() == namespace()).collect()
}

/// A cluster in which `a` and `b` own these numbers of bundles, and `c` owns none.
fn holding(builder: Builder, on_a: u32, on_b: u32) -> SimulatedCluster {
    let mut cluster = cluster_with(builder, &["a", "b", "c"]);
    create(&mut cluster, on_a + on_b);
    for (index, bundle) in (0..).zip(bundles(&cluster)) {
        let name = if index < on_a { "a" } else { "b" };
        ask(&mut cluster, name, &bundle, assign(name));
    }
    cluster.advance(seconds(10)).unwrap();
    assert_eq!(served_by(&cluster, "a"), on_a as usize);
    assert_eq!(served_by(&cluster, "b"), on_b as usize);
    cluster
}

fn served_by(cluster: &SimulatedCluster, name: &str) -> usize {
    let name = broker(name);
    let is_served = |bundle: &&BundleId| cluster.is_mine(&name, bundle).is_some();
    bundles(cluster).iter().filter(is_served).count()
}

fn drain(cluster: &mut SimulatedCluster, name: &str) {
    let request = Request::Drain {
        broker: broker(name),
        expected: None,
    };
    cluster.ask(&broker(name), request);
}

/// Returns how long the broker still takes to close, and how many bundles it leaves behind.
fn until_closed(cluster: &mut SimulatedCluster, name: &str) -> (Duration, usize) {
    let (name, start) = (broker(name), cluster.now());
    let has_closed = |cluster: &SimulatedCluster| cluster.close_report(&name).is_some();
    assert!(cluster.advance_until(seconds(120), has_closed).unwrap());
    let left = cluster.close_report(&name).unwrap().left.len();
    (cluster.now().since(start), left)
}

#[derive(Clone, Copy, Debug)]
enum Disruption {
    LostAppends,
    SlowTail,
    SnapshotJump,
    LostSession,
    SecondDrain,
    FailingPrepare,
    HangingPrepare,
    NewBroker,
}

impl Disruption {
    fn apply(self, cluster: &mut SimulatedCluster) {
        let name = broker("a");
        match self {
            Self::LostAppends => cluster.lose_appends(&name, seconds(5)),
            Self::SlowTail => cluster.slow_tail(&name, seconds(5)),
            Self::SnapshotJump => {
                cluster.cut_log(&name, seconds(2));
                cluster.advance(seconds(1)).unwrap();
                cluster.compact_now().transpose().unwrap();
            }
            Self::LostSession => cluster.end_session(&name),
            Self::SecondDrain => {
                cluster.end_drain(&name);
                cluster.advance(seconds(1)).unwrap();
                drain(cluster, "a");
            }
            Self::FailingPrepare => {
                cluster.break_hooks(HookFault::fails().in_hook(HookKind::Prepare));
            }
            Self::HangingPrepare => {
                cluster.break_hooks(HookFault::hangs().in_hook(HookKind::Prepare));
            }
            Self::NewBroker => cluster.add_broker(&broker("d")),
        }
    }
}

/// Runs a check for each disruption, which begins during each of the batches in turn.
fn check_disruptions(
    disruptions: &[Disruption],
    leave: impl Fn(&mut SimulatedCluster, &str),
    check: impl Fn(&mut SimulatedCluster, &str),
) {
    for disruption in disruptions {
        for seed in selected(0..4) {
            let mut cluster = holding(steady(seed), 10, 10);
            for name in LEAVING {
                leave(&mut cluster, name);
            }
            let has_offers = |cluster: &SimulatedCluster| {
                let mut offers = cluster.table().offers();
                offers.any(|(bundle, _)| cluster.owner(bundle) == Some(&broker("a")))
            };
            assert!(cluster.advance_until(seconds(5), has_offers).unwrap());
            let delay = ROUND_TRIP / 4 + ROUND_TRIP * (seed % 4) as u32;
            cluster.advance(delay).unwrap();
            disruption.apply(&mut cluster);
            cluster.advance(seconds(35)).unwrap();
            let case = format!("{disruption:?}, seed {seed}");
            let moved = served_by(&cluster, "c") + served_by(&cluster, "d");
            assert_eq!(moved, 20, "{case}");
            check(&mut cluster, &case);
        }
    }
}

#[test]
fn disrupted_drains_move_every_bundle() {
    let disruptions = [
        Disruption::LostAppends,
        Disruption::SlowTail,
        Disruption::SnapshotJump,
        Disruption::NewBroker,
        Disruption::SecondDrain,
        Disruption::LostSession,
    ];
    check_disruptions(&disruptions, drain, |cluster, case| {
        assert_eq!(cluster.waiting_count(), 0, "{case}");
    });
}

#[test]
fn disrupted_closes_leave_nothing_behind() {
    let disruptions = [
        Disruption::LostAppends,
        Disruption::SlowTail,
        Disruption::SnapshotJump,
        Disruption::NewBroker,
        Disruption::FailingPrepare,
        Disruption::HangingPrepare,
    ];
    let close = |cluster: &mut SimulatedCluster, name: &str| {
        cluster.close(&broker(name), seconds(30));
    };
    check_disruptions(&disruptions, close, |cluster, case| {
        for name in LEAVING {
            let report = cluster.close_report(&broker(name)).unwrap();
            assert_eq!(report.left, [], "{case}");
        }
    });
}

/// Learning the order of the brokers takes one round trip, and the later batches take three.
#[test]
fn closing_together_adds_at_most_four_round_trips() {
    for count in [1, 4, 5, 40] {
        let [alone, together] = [&["a"][..], &["b", "a"]].map(|names| {
            let mut cluster = holding(steady(1), count, 1);
            for name in names {
                cluster.close(&broker(name), seconds(30));
            }
            let (took, left) = until_closed(&mut cluster, "a");
            assert_eq!(left, 0, "{count} bundles");
            took
        });
        assert!(
            together <= alone + 4 * ROUND_TRIP,
            "{count} bundles: {alone:?} alone, {together:?} together"
        );
    }
}

/// `a` begins to drain with two bundles, and then gets 400 more as the last resort.
#[test]
fn small_first_batches_do_not_slow_down_a_later_handover() {
    let mut cluster = holding(steady(1), 2, 400);
    cluster.crash(&broker("c"));
    for name in ["b", "a"] {
        drain(&mut cluster, name);
    }
    cluster.advance(seconds(30)).unwrap();
    cluster.close(&broker("b"), seconds(30));
    cluster.advance(seconds(120)).unwrap();
    assert_eq!(served_by(&cluster, "a"), 402);
    cluster.add_broker(&broker("d"));
    let took = (1..100).find(|_| {
        cluster.advance(seconds(1)).unwrap();
        served_by(&cluster, "d") >= 400
    });
    assert!(took.is_some_and(|it| it <= 5), "{took:?} s");
}
