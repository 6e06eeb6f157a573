//! Healthy brokers that close together are not recorded as failing.

use super::scene::*;
use crate::support::cases::selected;
use deedbook::sim::SimulatedCluster;
use deedbook::state::{Record, State};
use std::time::Duration;

const NAMES: [&str; 4] = ["a", "b", "c", "d"];

/// Starts brokers, and checks that the table has no failures once they serve everything. The new
/// names matter, because a broker's own restart would clear most of its failures.
fn assert_clean_start(cluster: &mut SimulatedCluster, case: &str) {
    for name in ["new-1", "new-2"] {
        cluster.add_broker(&broker(name));
    }
    cluster.advance(seconds(6)).unwrap();
    let table = cluster.table();
    let mut states = table.rows().map(|(_, row)| row.record.state());
    assert!(states.all(|state| state == State::Owned), "{case}");
    assert!(
        table.attempts().is_empty(),
        "{case}: {:?}",
        table.attempts()
    );
}

#[test]
fn overlapping_closes_record_no_failure() {
    for seed in selected(0..12) {
        // The next broker closes while bundles are offered to it, released for it or assigned to it.
        for gap in [15, 60, 250].map(Duration::from_millis) {
            let case = format!("seed {seed}, {gap:?} apart");
            let mut cluster = own(cluster_with(seeded(seed), &NAMES), &NAMES.repeat(4));
            for name in NAMES {
                cluster.close(&broker(name), seconds(30));
                cluster.advance(gap).unwrap();
            }
            // The registry forgets how the sessions have ended.
            cluster.advance(seconds(600)).unwrap();
            for name in NAMES {
                let report = cluster.close_report(&broker(name)).unwrap();
                assert_eq!(report.left, [], "{case}");
            }
            assert_clean_start(&mut cluster, &case);
        }
    }
}

#[test]
fn assignment_that_misses_a_closed_broker_is_no_failure() {
    for (seed, is_full_stop) in selected(0..8).flat_map(|seed| [(seed, false), (seed, true)]) {
        let mut cluster = cluster_with(seeded(seed), &["a"]);
        cluster.add_broker(&broker("b"));
        create(&mut cluster, 1);
        cluster.close(&broker("b"), seconds(30));
        cluster.advance(seconds(2)).unwrap();

        let (_, author) = cluster.members().leader_holder().unwrap();
        let destination = broker("b");
        let late = Record::Assigning { destination };
        write(&mut cluster, author, None, &bundle(0, 1), late).unwrap();
        cluster.advance(seconds(1) / 10).unwrap();
        if is_full_stop {
            cluster.close(&broker("a"), seconds(30));
            cluster.advance(seconds(600)).unwrap();
        }
        assert_clean_start(
            &mut cluster,
            &format!("seed {seed}, full stop: {is_full_stop}"),
        );
    }
}
