//! Does it pay to plan for the load that came at this time yesterday?
//! See docs/decisions/planner-strategies.md.
//!
//! `foresight FIRST_SEED SCENARIO...` plays three days of each scenario with ten seeds, and
//! measures the last two.

use deedbook::ids::Namespace;
use deedbook::planner::payback::PaybackPlanner;
use deedbook::planner::{ClusterLoad, Constraints, Context, Placement, Plan, Shedder};
use deedbook::sim::FastRun;
use deedbook::sim::measures::{History, Measure};
use deedbook::sim::scenario::Scenario;
use std::collections::BTreeMap;
use std::error::Error;

/// How many rounds to look ahead; 0 is the payback strategy as it is.
const LEADS: [usize; 4] = [0, 2, 5, 8];

const SEEDS: usize = 10;

/// Shows the payback strategy each namespace grown as it grew yesterday in the next rounds.
#[derive(Clone, Debug, Default)]
struct Foresight {
    planner: PaybackPlanner,
    day: usize,
    lead: usize,
    /// The messages of each namespace in each round.
    seen: Vec<BTreeMap<Namespace, f64>>,
}

impl Foresight {
    fn growth(&self, namespace: &Namespace) -> Option<f64> {
        let yesterday = self.seen.len().checked_sub(self.day)?;
        let at = |round: usize| self.seen.get(round)?.get(namespace);
        Some(at(yesterday + self.lead)? / at(yesterday)?)
    }
}

impl Shedder for Foresight {
    fn plan(&mut self, load: &ClusterLoad, constraints: &Constraints) -> Plan {
        self.plan_with(load, constraints, &Context::default())
    }

    fn plan_with(
        &mut self,
        load: &ClusterLoad,
        constraints: &Constraints,
        context: &Context,
    ) -> Plan {
        let brokers = || load.brokers.values();
        let cpu: f64 = brokers().filter_map(|of| Some(of.cpu?.usage)).sum();
        let cost = cpu / brokers().map(|of| of.traffic.messages()).sum::<f64>();
        let (mut coming, mut today) = (load.clone(), BTreeMap::new());
        for broker in coming.brokers.values_mut() {
            for (bundle, of) in &mut broker.bundles {
                let (Some(of), Some(cpu)) = (of, &mut broker.cpu) else {
                    continue;
                };
                *today.entry(bundle.namespace().clone()).or_default() += of.short_term.messages();
                let more = of.short_term * (self.growth(bundle.namespace()).unwrap_or(1.0) - 1.0);
                of.short_term = of.short_term + more;
                broker.traffic = broker.traffic + more;
                cpu.usage += more.messages() * cost;
            }
        }
        self.seen.push(today);
        self.planner.plan_with(&coming, constraints, context)
    }

    fn placement(&self, given: Option<Box<dyn Placement>>) -> Option<Box<dyn Placement>> {
        self.planner.placement(given)
    }
}

/// Returns the second and the third day.
fn play(mut scenario: Scenario, seed: u64, lead: usize) -> Result<History, Box<dyn Error>> {
    let day = u32::try_from(86_400 / scenario.rounds.interval.as_secs().max(1))?;
    (scenario.seed, scenario.rounds.max) = (seed, 3 * day);
    let shedder = Foresight {
        day: day as usize,
        lead,
        ..Foresight::default()
    };
    let mut run = FastRun::with_shedder(scenario, Box::new(shedder))?;
    while run.next_round()? {}
    let mut history = run.finish();
    history.moments.retain(|of| of.round > day);
    history.moves.retain(|of| of.round > day);
    Ok(history)
}

fn main() -> Result<(), Box<dyn Error>> {
    let mut args = std::env::args().skip(1);
    let first: u64 = args
        .next()
        .ok_or("usage: foresight FIRST_SEED SCENARIO...")?
        .parse()?;
    for path in args {
        let (scenario, _) = deedbook_cli::parse_scenario(&std::fs::read_to_string(&path)?)?;
        for lead in LEADS {
            let runs = (first..)
                .take(SEEDS)
                .map(|seed| play(scenario.clone(), seed, lead));
            let runs: Vec<_> = runs.collect::<Result<_, _>>()?;
            print!("{path}, {lead} rounds ahead:");
            for measure in ["spread", "even", "moved"]
                .into_iter()
                .filter_map(Measure::named)
            {
                let mut values: Vec<_> = runs.iter().filter_map(|of| measure.of(of)).collect();
                values.sort_by(f64::total_cmp);
                let median = values.get(SEEDS / 2).ok_or("nothing to measure")?;
                print!("  {} {median:.1} {}", measure.name, measure.unit);
            }
            println!();
        }
    }
    Ok(())
}
