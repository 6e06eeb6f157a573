//! Plans converge on clusters generated from seeds (I12).

use super::service::{Service, planner};
use crate::support::load::{carry_out, settle};
use crate::support::namespace;
use crate::support::random_load::{below, cluster, follows, for_each_seed};
use deedbook::planner::payback::Places;
use deedbook::planner::{Constraints, Shedder};

/// Runs rounds, each of which returns how many bundles it moved, until twenty in a row move none.
fn until_quiet(mut round: impl FnMut() -> usize) {
    let mut quiet = 0;
    let rests = (0..300).any(|_| {
        quiet = if round() == 0 { quiet + 1 } else { 0 };
        quiet == 20
    });
    assert!(rests, "still moving");
}

#[test]
fn plans_converge_with_inferred_loads() {
    for_each_seed("plans_converge_with_inferred_loads", |rng| {
        let follows = follows(rng);
        let mut load = cluster(rng, 2..21);
        settle(&mut load, follows);
        let mut planner = planner(|_| ());
        until_quiet(|| {
            let plan = planner.plan(&load, &Constraints::default());
            carry_out(&mut load, &plan, follows);
            plan.moves.len()
        });
    });
}

#[test]
fn plans_converge_under_combined_placement_rules() {
    for_each_seed("plans_converge_under_combined_placement_rules", |rng| {
        let mut service = Service::new(&[]);
        for name in ["a1", "a2", "b1", "b2", "c1", "c2"] {
            for namespace in ["t/n", "t/kept", "t/spread", "t/near"] {
                let sizes = (0..below(rng, 12)).map(|_| 30.0 / (1 + below(rng, 40)) as f64);
                service = service.with(name, namespace, &sizes.collect::<Vec<_>>());
            }
        }
        let places = [
            (
                namespace("t/kept"),
                Places::default().require("zone", ["a"]),
            ),
            (namespace("t/spread"), Places::default().spread("zone")),
            (namespace("t/near"), Places::default().prefer("zone", ["c"])),
        ];
        let mut planner = planner(|config| config.places = places.into());
        until_quiet(|| service.round(&mut planner).moves.len());
        assert_eq!(service.counts("t/kept")[2..], [0; 4]);
        let counts = service.counts("t/spread");
        let zones = || counts.chunks(2).map(|pair| pair[0] + pair[1]);
        let most = zones().max().unwrap();
        let sums = service.sums();
        // A zone may lag only if none of its brokers has room for one more bundle.
        for (_, sums) in zones()
            .zip(sums.chunks(2))
            .filter(|(count, _)| count + 1 < most)
        {
            assert!(sums.iter().all(|sum| *sum > 80.0), "{counts:?} {sums:?}");
            assert_eq!(planner.findings().unwrap().yielded, [namespace("t/spread")]);
        }
    });
}
