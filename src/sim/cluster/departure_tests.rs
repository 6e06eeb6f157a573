//! Tests that brokers that leave together do not overfill a new broker, although each has its own
//! placement and reads the log late.

use crate::ids::{BrokerId, BundleId, Cuts, KeyRange};
use crate::planner::Strategy;
use crate::protocol::{Action, Request};
use crate::sim::{Delays, SimulatedCluster, Span};
use std::time::Duration;

const BROKERS: usize = 10;
const LEAVING: usize = 4;
const BUNDLES: usize = 100;
const SECOND: Duration = Duration::from_secs(1);

fn node(number: usize) -> BrokerId {
    format!("node-{number:02}").parse().unwrap()
}

/// Builds a cluster whose brokers own equally many bundles, and read an entry up to `lag` ms after
/// it was written.
fn even_cluster(seed: u64, strategy: Strategy, lag: u64) -> SimulatedCluster {
    let delays = Delays {
        tail: Span::millis(1, lag),
        ..Delays::default()
    };
    let builder = SimulatedCluster::builder(seed).rules(2).delays(delays);
    let mut cluster = builder.broker(node(0)).build().unwrap();
    cluster.world.placement = super::world::Placements::OnePerBroker(strategy);
    (1..BROKERS).for_each(|number| cluster.add_broker(&node(number)));
    cluster.advance(5 * SECOND).unwrap();

    let whole = BundleId::new("t/n".parse().unwrap(), KeyRange::FULL);
    let cuts = Cuts::even(KeyRange::FULL, BUNDLES as u32).unwrap();
    let create = Request::CreateNamespace {
        namespace: whole.namespace().clone(),
        cuts: Some(cuts.clone()),
        expected: None,
    };
    cluster.ask(&node(0), create);
    cluster.advance(SECOND).unwrap();
    for (index, bundle) in whole.children(&cuts).enumerate() {
        let destination = Some(node(index % BROKERS));
        let assign = Request::Bundle {
            bundle,
            expected: None,
            action: Action::Assign { destination },
        };
        cluster.ask(&node(0), assign);
    }
    cluster.advance(3 * SECOND).unwrap();
    cluster
}

fn assert_spread(leave: fn(&mut SimulatedCluster, BrokerId)) {
    // The strategy, the lag of the log, the time between two departures, and the replacements.
    let cases = [
        (Strategy::Avg, 20, 0, 1),
        (Strategy::Avg, 300, 20, 2),
        (Strategy::Payback, 300, 0, 1),
        (Strategy::Count, 100, 5, 1),
    ];
    for (seed, (strategy, lag, gap, new)) in (1..).zip(cases) {
        let mut cluster = even_cluster(seed, strategy, lag);
        (0..new).for_each(|number| cluster.add_broker(&node(BROKERS + number)));
        cluster.advance(2 * SECOND).unwrap();
        for number in (1..=LEAVING).rev() {
            leave(&mut cluster, node(number));
            cluster.advance(Duration::from_millis(gap)).unwrap();
        }
        cluster.advance(15 * SECOND).unwrap();

        let table = cluster.table();
        let counts = Vec::from_iter(table.holders().map(|it| table.held_by(it).count()));
        let staying = BROKERS + new - LEAVING;
        assert_eq!((counts.len(), counts.iter().sum()), (staying, BUNDLES));
        let limit = 3 * BUNDLES / (2 * staying);
        assert!(
            counts.iter().all(|it| *it <= limit),
            "seed {seed}: {counts:?}"
        );
    }
}

#[test]
fn brokers_that_close_together_do_not_overfill_a_new_one() {
    assert_spread(|cluster, broker| cluster.close(&broker, 30 * SECOND));
}

#[test]
fn brokers_that_drain_together_do_not_overfill_a_new_one() {
    assert_spread(|cluster, broker| {
        cluster.ask(
            &broker.clone(),
            Request::Drain {
                broker,
                expected: None,
            },
        );
    });
}
