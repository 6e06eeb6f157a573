//! From docs/table-view.md: measure, split, shed, compact and rebuild, without brokers.

use deedbook::planner::split::{self, SplitContext, SplitStrategy};
use deedbook::planner::{BundleLoad, ClusterLoad, Context, Resource, Shedder};
use deedbook::{AvgShedder, BrokerId, Constraints, Cuts, OwnershipLog, TableView};
use std::time::Duration;

/// The key of each topic, and its messages a second. The two busy ones start in the same bundle.
const TOPICS: [(u32, f64); 5] = [
    (0x1000_0000, 30_000.0),
    (0x3000_0000, 30_000.0),
    (0x5000_0000, 10_000.0),
    (0x9000_0000, 10_000.0),
    (0xd000_0000, 10_000.0),
];

pub(crate) fn main() -> Result<(), Box<dyn std::error::Error>> {
    let brokers = ["red".parse()?, "green".parse()?, "blue".parse()?];
    let mut log = OwnershipLog::memory();
    for bundle in log.ensure_namespace(&"acme/orders".parse()?, Cuts::bundles(4))? {
        // A log on disk still has the owners of the previous run.
        if log.view().owner(&bundle).is_none() {
            log.assign(&bundle, &brokers[0])?;
        }
    }

    let mut splitter = SplitStrategy::new(split::Config {
        hits: 0, // Split at once. By default, a bundle must be too big for four rounds.
        ..split::Config::default()
    })?;
    let mut shedder = AvgShedder::default();
    for minute in 0..3 {
        let load = measure(log.view(), &brokers);
        print_load(&format!("minute {minute}"), &load);

        // Split the hot bundles. The load still lists them, so keep the shedder from moving them.
        let plan = splitter.plan(&load, &SplitContext::default());
        log.carry_out_splits(&plan)?;
        let mut constraints = Constraints::default();
        for split in plan.splits {
            println!("  split {}: {}", split.bundle, split.reason);
            constraints.pinned.insert(split.bundle);
        }

        // Shed load. AvgShedder ignores a spike, so it moves nothing in the first round.
        let mut context = Context::default();
        context.observed = Some(Duration::from_secs(60 * minute));
        let plan = shedder.plan_with(&load, &constraints, &context);
        log.carry_out(&plan)?;
        for moved in plan.moves {
            println!("  move {} to {}", moved.bundle, moved.to);
        }
    }

    // Compact the log, and rebuild the table view from the snapshot.
    log.compact()?;
    log.rebuild()?;
    print_load("rebuilt", &measure(log.view(), &brokers));
    Ok(())
}

/// Stands in for your metrics. It pretends that 1,000 messages a second take 1 % of a broker's CPU.
fn measure(view: &TableView, brokers: &[BrokerId]) -> ClusterLoad {
    let mut cluster = ClusterLoad::default();
    for broker in brokers {
        let report = cluster.brokers.entry(broker.clone()).or_default();
        let mut cpu = 0.0;
        for bundle in view.owned_by(broker) {
            let mut load = BundleLoad::default();
            for (key, rate) in TOPICS {
                if bundle.range().contains(key) {
                    load.topics += 1; // Only a bundle with several topics is split.
                    load.short_term.message_rate_in += rate;
                    cpu += rate / 1_000.0;
                }
            }
            report.bundles.insert(bundle.clone(), Some(load));
        }
        report.cpu = Some(Resource::new(cpu, 100.0));
    }
    cluster
}

fn print_load(title: &str, load: &ClusterLoad) {
    print!("{title}:");
    for (broker, report) in &load.brokers {
        print!(" {broker}={}", report.cpu.map_or(0.0, |cpu| cpu.usage));
    }
    println!();
}
