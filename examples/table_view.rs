//! From docs/table-view.md: the log, the compactor, the table view and AvgShedder, without brokers.

use deedbook::planner::{BundleLoad, ClusterLoad, Resource, Shedder};
use deedbook::{AvgShedder, BrokerId, Constraints, Cuts, OwnershipLog, TableView};

pub(crate) fn main() -> Result<(), Box<dyn std::error::Error>> {
    let red = BrokerId::new("red")?;
    let blue = BrokerId::new("blue")?;
    let mut log = OwnershipLog::memory();
    let bundles = log.ensure_namespace(&"acme/orders".parse()?, Cuts::bundles(4))?;

    for bundle in &bundles {
        log.assign(bundle, &red)?;
    }
    let [first, second, ..] = bundles.as_slice() else {
        return Err("the namespace has too few bundles".into());
    };
    if let Err(error) = log.assign(first, &blue) {
        println!("rejected: {error}");
    }
    log.transfer(first, &blue)?;
    log.unload(first)?;
    for child in log.split(second, 2)? {
        println!("new bundle: {child}");
    }

    // Compact the log, and rebuild the table view from the snapshot.
    log.compact()?;
    log.rebuild()?;
    println!("red owns {} bundles", log.view().owned_by(&red).count());

    // AvgShedder ignores a spike, so it needs more than one round.
    let mut shedder = AvgShedder::default();
    for round in 1..=3 {
        let load = measure(log.view(), &[&red, &blue]);
        let plan = shedder.plan(&load, &Constraints::default());
        println!("round {round}: {} moves", plan.moves.len());
        log.carry_out(&plan)?;
    }
    println!("blue owns {} bundles", log.view().owned_by(&blue).count());
    Ok(())
}

/// Pretends that each bundle receives 5,000 messages a second, and takes 20 % of its owner's CPU.
fn measure(view: &TableView, brokers: &[&BrokerId]) -> ClusterLoad {
    let mut busy = BundleLoad::default();
    busy.short_term.message_rate_in = 5_000.0;

    let mut load = ClusterLoad::default();
    for &broker in brokers {
        let report = load.brokers.entry(broker.clone()).or_default();
        for bundle in view.owned_by(broker) {
            report.bundles.insert(bundle.clone(), Some(busy));
        }
        report.cpu = Some(Resource::new(20.0 * report.bundles.len() as f64, 100.0));
    }
    load
}
