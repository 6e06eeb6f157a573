//! The price of a move, and budgets.

use super::service::{Service, planner, rule};
use crate::support::{broker, bundle_of};
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);

/// A move gains 20 points, so it repays a cost of one minute in five minutes.
#[test]
fn move_must_repay_its_cost_in_time() {
    for (minutes, moves) in [(4, 0), (6, 1)] {
        let mut service = Service::new(&[("a", &[20.0; 2]), ("b", &[])]);
        let mut reports = service.reports(|_, report| report);
        // Measured for one bundle, and assumed for the other one of the namespace.
        reports.1.hand_overs.insert(bundle_of("t/n", 0, 1), MINUTE);
        let plan = service.round_by(
            &mut planner(|config| config.payback = MINUTE * minutes),
            &reports,
        );
        assert_eq!(plan.moves.len(), moves);
        if moves == 0 {
            let why = plan
                .outcome(&bundle_of("t/n", 1, 2), &reports.0)
                .to_string();
            assert!(why.contains("repays in 300 s"), "{why}");
            assert_eq!(rule(&plan, "a"), "nothing_pays");
        }
    }
}

#[test]
fn cheaper_bundle_moves_and_then_cools_down() {
    for (cheap, rests) in [(0, 1), (1, 2), (2, 0)] {
        let [cheap, rests, dear] =
            [cheap, rests, 3 - cheap - rests].map(|at| bundle_of("t/n", at, at + 1));
        let mut service = Service::new(&[("a", &[20.0; 3]), ("b", &[])]);
        let mut reports = service.reports(|_, report| report.move_cost(dear.clone(), MINUTE));
        reports.0.recently_moved.insert(rests);
        service.round_by(&mut planner(|_| ()), &reports);
        assert!(service.bundles_mut("b").keys().eq([&cheap]));
    }
}

#[test]
fn plan_respects_the_budgets() {
    let mut service = Service::new(&[("a", &[10.0; 9]), ("b", &[]), ("c", &[])]);
    let mut reports = service.reports(|_, report| report);
    reports.1.budget.moves = 4;
    reports.1.budget.brokers.insert(broker("b"), 1);
    service.round_by(&mut planner(|_| ()), &reports);
    assert_eq!(service.sums(), [50.0, 10.0, 30.0]);
}
