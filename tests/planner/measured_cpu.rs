//! The strategies on reports of `balance_by_cpu`, also beside those of `balance_by_traffic`.

use deedbook::planner::{BundleLoad, Constraints, Context, LoadReport, Mode, Plan};
use deedbook::planner::{Resource, Shedder};
use deedbook::{BundleId, Strategy};
use std::time::Duration;

#[derive(Clone, Copy, PartialEq)]
enum Meter {
    Cpu,
    Traffic,
}

/// The name, the message rate and the cores of each bundle.
type Bundles<'a> = &'a [(&'a str, f64, f64)];

fn bundle(name: &str) -> BundleId {
    format!("acme/{name}/0x00000000_0xffffffff")
        .parse()
        .unwrap()
}

fn report(meter: Meter, bundles: Bundles<'_>) -> LoadReport {
    let mut report = LoadReport::new();
    let usage = bundles.iter().map(|it| it.2).sum();
    report.load.cpu = Some(Resource::new(usage, 1.0));
    for (name, rate, _) in bundles {
        let mut load = BundleLoad::default();
        load.short_term.message_rate_in = *rate;
        report.load.traffic.message_rate_in += rate;
        report.load.bundles.insert(bundle(name), Some(load));
    }
    if meter == Meter::Traffic {
        return report;
    }
    report
        .amounts("load", bundles.iter().map(|it| (bundle(it.0), it.2)))
        .usage("load", usage)
        .limit("load", 1.0)
        .label("deedbook.cpu", "1 0 0 0")
}

/// Returns the first plan of twelve rounds that moves something.
fn first_moves(shedder: &mut dyn Shedder, [a, b]: [LoadReport; 2]) -> Option<Plan> {
    let (load, mut context) =
        Context::split([("a".parse().unwrap(), a), ("b".parse().unwrap(), b)]);
    context.elapsed = Some(Duration::from_secs(60));
    let mut plans = (0..12).map(|_| shedder.plan_with(&load, &Constraints::default(), &context));
    plans.find(|plan| !plan.moves.is_empty())
}

fn shedder(strategy: Strategy) -> Box<dyn Shedder> {
    strategy.settings(Mode::Safe).build().unwrap()
}

/// By traffic, moving one cheap bundle would seem to even the load.
#[test]
fn strategies_move_what_is_costly() {
    let hot = [
        ("cheap1", 9_000.0, 0.01),
        ("cheap2", 9_000.0, 0.01),
        ("costly1", 1.0, 0.44),
        ("costly2", 1.0, 0.48),
    ];
    for strategy in Strategy::all().filter(|it| *it != Strategy::Uniform) {
        for other in [Meter::Cpu, Meter::Traffic] {
            let reports = [report(Meter::Cpu, &hot), report(other, &[])];
            let plan = first_moves(&mut *shedder(strategy), reports).unwrap_or_default();
            let is_moved = |name| plan.moves.iter().any(|it| it.bundle == bundle(name));
            assert!(is_moved("costly1") != is_moved("costly2"), "{strategy}");
            let rates = Vec::from_iter(plan.moves.iter().map(|it| it.load.messages()));
            assert!(rates.contains(&1.0), "{strategy}: {rates:?}");
        }
    }
}

#[test]
fn hot_broker_is_relieved_whichever_meter_each_side_has() {
    let hot = ["p", "q", "r", "s", "t", "u"].map(|name| (name, 5_000.0, 0.16));
    let cold = [("v", 5_000.0, 0.16)];
    for strategy in Strategy::all() {
        for [a, b] in [[Meter::Cpu, Meter::Traffic], [Meter::Traffic, Meter::Cpu]] {
            let plan = first_moves(&mut *shedder(strategy), [report(a, &hot), report(b, &cold)]);
            let moves = plan.unwrap_or_default().moves;
            assert!((1..=3).contains(&moves.len()), "{strategy}: {moves:?}");
            assert!(moves.iter().all(|it| it.to.as_str() == "b"), "{strategy}");
        }
    }
}

#[test]
fn even_cluster_stays_as_it_is_while_it_changes_its_meter_and_back() {
    use Meter::{Cpu, Traffic};
    let first = [("p", 9_000.0, 0.1), ("q", 1_000.0, 0.5)];
    let second = [("r", 5_000.0, 0.3), ("s", 5_000.0, 0.3)];
    for strategy in Strategy::all() {
        let mut shedder = shedder(strategy);
        for [a, b] in [
            [Traffic; 2],
            [Cpu, Traffic],
            [Cpu; 2],
            [Traffic, Cpu],
            [Traffic; 2],
        ] {
            let plan = first_moves(&mut *shedder, [report(a, &first), report(b, &second)]);
            assert_eq!(plan, None, "{strategy}");
        }
    }
}
