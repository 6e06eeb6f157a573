//! Simulations of recorded histories in which brokers and bundles come and go.

use crate::support::cases::local_or_ci;
use deedbook::ids::{BrokerId, BundleId, Cuts, LogId};
use deedbook::log::MemoryLog;
use deedbook::planner::{
    BrokerLoad, BundleLoad, ClusterLoad, Constraints, Plan, Resource, Shedder, Traffic,
};
use deedbook::sim::scenario::Scenario;
use deedbook::sim::{ClusterRun, FastRun};
use proptest::prelude::*;
use std::sync::Arc;
use std::time::Duration;

/// What happens before an export. Each bit of a mask stands for a broker or a bundle.
#[derive(Clone, Copy, Debug)]
struct Step {
    alive: u8,
    split: u32,
    /// The bundles that get their first owner, or are unloaded.
    toggled: u32,
    /// Varies the owners and the load.
    salt: usize,
}

#[derive(Clone, Debug)]
struct Idle;

impl Shedder for Idle {
    fn plan(&mut self, _: &ClusterLoad, _: &Constraints) -> Plan {
        Plan::default()
    }
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = (1..16_u8, any::<[u32; 3]>(), 0..100_usize);
    let step = step.prop_map(|(alive, [split, sparse, toggled], salt)| Step {
        alive,
        split: split & sparse,
        toggled,
        salt,
    });
    prop::collection::vec(step, 2..6)
}

/// The exports of a cluster whose bundles move only when their broker leaves.
fn exports(steps: &[Step]) -> Vec<ClusterLoad> {
    let whole = |name| {
        format!("acme/{name}/0x00000000_0xffffffff")
            .parse()
            .unwrap()
    };
    let mut bundles: Vec<(BundleId, Option<BrokerId>)> =
        ["a", "b", "c"].map(|name| (whole(name), None)).into();
    let has = |mask: u32, index: usize| mask >> (index % 32) & 1 == 1;
    let export = |step: &Step| {
        let alive = (0..4).filter(|index| has(step.alive.into(), *index));
        let alive = Vec::from_iter(alive.map(|n| BrokerId::new(format!("b{n}:1")).unwrap()));
        for (index, (bundle, owner)) in std::mem::take(&mut bundles).into_iter().enumerate() {
            let parts = match has(step.split, index) {
                true => Vec::from_iter(bundle.children(&Cuts::even(bundle.range(), 2).unwrap())),
                false => vec![bundle],
            };
            bundles.extend(parts.into_iter().map(|part| (part, owner.clone())));
        }
        let mut load = ClusterLoad::from_iter(alive.iter().map(|broker| {
            let idle = BrokerLoad {
                cpu: Some(Resource::new(5.0, 100.0)),
                ..BrokerLoad::default()
            };
            (broker.clone(), idle)
        }));
        for (index, (bundle, owner)) in bundles.iter_mut().enumerate() {
            let is_owned = owner.is_some() != has(step.toggled, index);
            let staying = owner.take().filter(|owner| alive.contains(owner));
            let next = staying.unwrap_or_else(|| alive[(index + step.salt) % alive.len()].clone());
            *owner = is_owned.then_some(next);
            if let Some(owner) = owner {
                let messages = (1 + (index * 7 + step.salt) % 10) as f64;
                serve(load.brokers.get_mut(owner).unwrap(), bundle, messages);
            }
        }
        load
    };
    steps.iter().map(export).collect()
}

fn serve(report: &mut BrokerLoad, bundle: &BundleId, messages: f64) {
    let short_term = Traffic {
        message_rate_in: messages,
        ..Traffic::default()
    };
    let load = BundleLoad {
        short_term,
        ..BundleLoad::default()
    };
    report.bundles.insert(bundle.clone(), Some(load));
    report.traffic = report.traffic + short_term;
    report.cpu = Some(Resource::new(cpu(report) + messages, 100.0));
}

fn cpu(report: &BrokerLoad) -> f64 {
    report.cpu.unwrap().usage.round()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(local_or_ci(3, 16)))]

    #[test]
    fn simulation_without_moves_reproduces_each_export(steps in steps()) {
        let exports = exports(&steps);
        let times = (0..).map(|minute| Duration::from_secs(60 * minute));
        let mut scenario = Scenario::recorded(times.zip(&exports));
        scenario.rounds.max = u32::try_from(exports.len()).unwrap();
        let log = |clock| Arc::new(MemoryLog::new(LogId::new(1), clock)) as _;
        let mut whole = ClusterRun::start(scenario.clone(), Box::new(Idle), log).unwrap();
        let mut fast = FastRun::with_shedder(scenario, Box::new(Idle)).unwrap();
        let summary = |load: &ClusterLoad| {
            let brokers = load.brokers.clone().into_iter();
            Vec::from_iter(brokers.map(|(broker, report)| (broker, cpu(&report), report.bundles)))
        };
        for export in &exports {
            let round = whole.next_round().unwrap().unwrap();
            prop_assert_eq!(summary(&round.load), summary(export));
            prop_assert!(fast.next_round().unwrap());
        }
        let history = fast.finish();
        for (moment, export) in history.moments.iter().zip(&exports) {
            for (broker, score) in history.brokers.iter().zip(&moment.standings) {
                let found =
                    score.map(|score| (score.points.round().into(), score.bundles as usize));
                let report = export.brokers.get(broker);
                prop_assert_eq!(found, report.map(|report| (cpu(report), report.bundles.len())));
            }
        }
    }
}
