//! Two services share a cluster, and the leader compares only the brokers within each.

use crate::setup::*;
use deedbook::planner::{Constraints, LoadReport};
use deedbook::{Channel, Cuts, Namespace, Strategy};
use std::collections::BTreeSet;

/// Whether the brokers can even out their load.
#[derive(Clone, Copy, PartialEq)]
enum Setup {
    Movable,
    Pinned,
    /// The bundles are pinned, and `mail-0` may serve the namespaces of both services.
    PinnedAndOverlapping,
}

/// Returns the leader's problems after 20 rounds.
fn problems(strategy: Strategy, points: [f64; 4], setup: Setup) -> Vec<String> {
    let (cluster, clock) = manual_cluster();
    let mut brokers = Vec::new();
    for service in ["carts", "mail"] {
        let namespace: Namespace = format!("shop/{service}").parse().unwrap();
        let pair = [0, 1].map(|index| {
            let builder = Channel::join(cluster.clone(), name(&format!("{service}-{index}")));
            let mut served = vec![namespace.clone()];
            if (setup, service, index) == (Setup::PinnedAndOverlapping, "mail", 0) {
                served.push("shop/carts".parse().unwrap());
            }
            let builder = builder.serves(served).balance(strategy);
            start(builder.speed_up_balancing(300))
        });
        let created = pair[1].ensure_namespace(&namespace, Cuts::bundles(16));
        created.wait_result().unwrap();
        let all = deedbook::BundleId::new(namespace, deedbook::KeyRange::FULL);
        for (bundle, index) in all
            .children(&Cuts::bundles(16).unwrap())
            .zip([0, 1].repeat(8))
        {
            let owner = name(&format!("{service}-{index}"));
            pair[1].on(&bundle).assign(owner).wait_result().unwrap();
        }
        brokers.extend(pair);
    }
    let leader = &brokers[0];
    wait_until_leader(leader);
    until(|| brokers.iter().all(|it| it.owned().len() == 8));
    if setup != Setup::Movable {
        leader.constrain(Constraints {
            pinned: brokers.iter().flat_map(Channel::owned).collect(),
            ..Constraints::default()
        });
    }
    let mut rounds = BTreeSet::new();
    advance_until(&clock, &Vec::from_iter(&brokers), || {
        for (broker, points) in brokers.iter().zip(points) {
            let amounts = broker.owned().into_iter().map(|it| (it, points / 8.0));
            broker.report(
                LoadReport::new()
                    .limit("load", 100.0)
                    .amounts("load", amounts),
            );
        }
        // This wakes the balancer, which sleeps in real time.
        leader.plan_balancing().wait().unwrap();
        rounds.extend(leader.balancing().unwrap().last.map(|it| it.began));
        rounds.len() > 20
    });
    leader.status().problems
}

#[test]
fn even_services_at_different_loads_are_no_problem() {
    for strategy in [Strategy::Avg, Strategy::Payback] {
        let problems = problems(strategy, [60.0, 60.0, 20.0, 20.0], Setup::Movable);
        assert_eq!(problems, [""; 0], "{strategy}");
    }
}

#[test]
fn imbalance_within_either_service_is_listed() {
    for strategy in [Strategy::Avg, Strategy::Payback] {
        for (points, text) in [
            (
                [80.0, 40.0, 20.0, 20.0],
                "carts-0 is at 80 points and carts-1 at 40",
            ),
            (
                [70.0, 70.0, 40.0, 8.0],
                "mail-0 is at 40 points and mail-1 at 8",
            ),
        ] {
            let problems = problems(strategy, points, Setup::Pinned);
            assert!(
                problems.iter().any(|it| it.contains(text)),
                "{strategy}: {problems:?}"
            );
        }
    }
}

#[test]
fn imbalance_of_a_broker_that_also_serves_an_even_service_is_listed() {
    for strategy in [Strategy::Avg, Strategy::Payback] {
        let points = [60.0, 60.0, 56.0, 16.0];
        let problems = problems(strategy, points, Setup::PinnedAndOverlapping);
        let text = "mail-0 is at 56 points and mail-1 at 16";
        assert!(
            problems.iter().any(|it| it.contains(text)),
            "{strategy}: {problems:?}"
        );
    }
}
