//! Clusters of equal brokers, for tests of the shedding strategies.
#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "tests may panic"
)]
#![allow(dead_code, reason = "not every test program uses every helper")]

use super::load::{broker, bundle, bundle_load, bytes, carry_out, settle};
use deedbook::planner::{
    BrokerLoad, BrokerVerdict, ClusterLoad, Constraints, Measure, Move, Plan, Resource, Shedder,
    Traffic,
};

/// Brokers `a`, `b`, `c` ... with a capacity of 100 MB a second, and bundles of these sizes.
pub(crate) fn cluster(brokers: &[&[f64]]) -> ClusterLoad {
    let traffic = |points: f64| bytes(points * 1e6);
    with_traffic(
        brokers
            .iter()
            .map(|bundles| bundles.iter().map(|points| traffic(*points))),
    )
}

/// Brokers `a`, `b`, `c` ... with a capacity of 100 MB a second, and bundles with this traffic.
pub(crate) fn with_traffic(
    brokers: impl Iterator<Item = impl Iterator<Item = Traffic>>,
) -> ClusterLoad {
    let mut load = ClusterLoad::default();
    let mut next = 0;
    for (index, bundles) in brokers.enumerate() {
        let mut report = BrokerLoad {
            cpu: Some(Resource::new(0.0, 100.0)),
            ..BrokerLoad::default()
        };
        for traffic in bundles {
            report.bundles.insert(bundle(next), bundle_load(traffic));
            next += 1;
        }
        load.brokers.insert(broker(&name(index)), report);
    }
    settle(&mut load, Measure::Bytes);
    load
}

/// Broker names that sort like their indexes.
fn name(index: usize) -> String {
    let letter = ('a'..='z').nth(index);
    letter.map_or_else(|| format!("z{index:03}"), String::from)
}

/// One round without constraints.
pub(crate) fn plan(shedder: &mut impl Shedder, load: &ClusterLoad) -> Plan {
    shedder.plan(load, &Constraints::default())
}

/// The verdict on a broker.
pub(crate) fn verdict_of<'p>(plan: &'p Plan, name: &str) -> &'p BrokerVerdict {
    &plan.brokers[&broker(name)]
}

/// The rule that stops a broker from shedding, or that it sheds.
pub(crate) fn rule(plan: &Plan, name: &str) -> &'static str {
    verdict_of(plan, name)
        .stopped
        .as_ref()
        .map_or("gives", |stopped| stopped.rule())
}

/// Runs rounds until nothing moves for ten of them, and returns the plans.
pub(crate) fn until_quiet(shedder: &mut impl Shedder, load: &mut ClusterLoad) -> Vec<Plan> {
    let mut plans = Vec::new();
    let mut quiet = 0;
    while quiet < 10 {
        let plan = plan(shedder, load);
        carry_out(load, &plan, Measure::Bytes);
        quiet = if plan.moves.is_empty() { quiet + 1 } else { 0 };
        plans.push(plan);
        assert!(plans.len() < 1000, "still moving");
    }
    plans.retain(|plan| !plan.moves.is_empty());
    plans
}

/// How many bundles leave a broker, with or without a destination.
pub(crate) fn leave(plan: &Plan, name: &str) -> usize {
    let moves = plan.moves.iter().map(|one| &one.from);
    let all = moves.chain(plan.unloads.iter().map(|one| &one.from));
    all.filter(|from| **from == broker(name)).count()
}

/// The brokers that shed.
pub(crate) fn sources(plan: &Plan) -> Vec<String> {
    let moves = plan.moves.iter().map(|one| &one.from);
    let all = moves.chain(plan.unloads.iter().map(|one| &one.from));
    let mut sources: Vec<_> = all.map(ToString::to_string).collect();
    sources.sort();
    sources.dedup();
    sources
}

/// Applies a plan, and gives everything that it unloads to one broker.
pub(crate) fn apply_plan_to(load: &mut ClusterLoad, plan: &Plan, name: &str) {
    let moves = plan.unloads.iter().map(|one| Move {
        bundle: one.bundle.clone(),
        from: one.from.clone(),
        to: broker(name),
        load: one.load,
        from_score_after: 0.0,
        to_score_after: 0.0,
    });
    let moves = plan.moves.iter().cloned().chain(moves).collect();
    let plan = Plan {
        moves,
        ..Plan::default()
    };
    carry_out(load, &plan, Measure::Bytes);
}
