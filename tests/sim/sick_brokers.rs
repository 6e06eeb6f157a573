//! Balancing with a broker whose hooks fail or hang, and the ideal under constraints.

use crate::cases::selected;
use crate::slow_moves::{run, scale_out};
use deedbook::planner::{AvoidReason, Mode, Strategy};
use deedbook::sim::FastRun;
use deedbook::sim::load::SyntheticHooks;
use deedbook::sim::scenario::Scenario;

/// Two brokers with 24 bundles each get a healthy and a sick one. The sick one recovers in round
/// 70, and is probed at the latest when as much time has passed again.
#[test]
fn faulty_broker_is_avoided_until_it_recovers() {
    use AvoidReason::{AcquireFails, AcquireHangs, PrepareFails, PrepareHangs};
    let mut strategies = [Strategy::Count, Strategy::Avg, Strategy::Payback];
    for fault in [PrepareFails, PrepareHangs, AcquireFails, AcquireHangs] {
        // The sample pairs each fault with another strategy, so that it covers all faults and all
        // strategies.
        let sample = selected(strategies);
        strategies.rotate_left(1);
        for strategy in sample {
            let mut scenario = scale_out(2, 2, 24);
            let mut hooks = SyntheticHooks::default();
            hooks.on.insert("new-1".parse().unwrap());
            (hooks.fault, hooks.until) = (Some(fault), Some(70));
            scenario.add_hooks(hooks);
            (scenario.rounds.max, scenario.rounds.quiet) = (150, 150);
            let history = run(&scenario, strategy);
            let counts = |round: usize| -> Vec<u32> {
                let standings = history.moments[round - 1].standings.iter();
                standings
                    .map(|standing| standing.unwrap().bundles)
                    .collect()
            };
            let case = format!(
                "{strategy}, {fault:?}: {:?}, then {:?}",
                counts(69),
                counts(150)
            );
            // A bundle is 3.75 points, and the strategies accept a spread of 15.
            let is_even = |counts: &[u32]| {
                let slack = if strategy == Strategy::Count { 1 } else { 4 };
                counts.iter().max().unwrap() - counts.iter().min().unwrap() <= slack
            };
            assert!(counts(69)[0] <= 1 && is_even(&counts(69)[1..]), "{case}");
            assert!(counts(69).iter().sum::<u32>() >= 47, "{case}");
            assert!(is_even(&counts(150)), "{case}");
            assert_eq!(counts(150).iter().sum::<u32>(), 48, "{case}");
        }
    }
}

fn ideal_after_scale_out(constrain: impl FnOnce(&mut Scenario)) -> f64 {
    let mut scenario = scale_out(2, 1, 12);
    constrain(&mut scenario);
    let run = FastRun::start(scenario, Strategy::Avg.settings(Mode::Safe));
    let mut run = run.unwrap().measuring_ideal();
    while run.next_round().unwrap() {}
    run.ideal().spreads.last().unwrap().round()
}

/// Two brokers are at 90 points when a third one joins.
#[test]
fn ideal_respects_constraints() {
    assert_eq!(ideal_after_scale_out(|_| ()), 0.0);
    let only_old = |scenario: &mut Scenario| {
        let allowed = scenario
            .constraints
            .allowed
            .entry("shop/carts".parse().unwrap());
        allowed.or_default().primary = scenario.owners.keys().cloned().collect();
    };
    assert_eq!(ideal_after_scale_out(only_old), 90.0);
    let pin_first = |scenario: &mut Scenario| {
        scenario.constraints.pinned = scenario.owners.values().next().unwrap().clone();
    };
    assert_eq!(ideal_after_scale_out(pin_first), 45.0);
}
