//! From docs/table-view.md: the log, the compactor, the table view and AvgShedder, without brokers.

use deedbook::planner::{BundleLoad, ClusterLoad, Resource, Shedder};
use deedbook::{AvgShedder, NextState, OwnershipLog, ServiceUnitState, TableView};
use deedbook::{BrokerId, Constraints, Cuts, KeyRange};

pub(crate) fn main() -> Result<(), Box<dyn std::error::Error>> {
    let directory = "target/ownership-log";
    let red = BrokerId::new("red")?;
    let blue = BrokerId::new("blue")?;

    // Give red every bundle that has no owner. In a second run, all have one.
    let mut log = OwnershipLog::open(directory)?;
    let cuts = Cuts::even(KeyRange::FULL, 4);
    for bundle in log.ensure_namespace(&"acme/orders".parse()?, cuts)? {
        if log.view().owner(&bundle).is_some() {
            continue;
        }
        if log.view().state(&bundle) != ServiceUnitState::Free {
            // An earlier run stopped in the middle of a handover.
            log.force(&bundle, NextState::Free)??;
        }
        log.append(&red, &bundle, NextState::Assigning { to: &red })??;
        log.append(&red, &bundle, NextState::Owned)??;
    }

    // An owned bundle must be released before it can become free.
    let bundle = "acme/orders/0x00000000_0x40000000".parse()?;
    if let Err(rejection) = log.append(&blue, &bundle, NextState::Free)? {
        println!("rejected: {rejection}");
    }

    // Compact the log, and rebuild the table view from the snapshot.
    log.compact()?;
    drop(log);
    let mut log = OwnershipLog::open(directory)?;
    println!("red owns {} bundles", log.view().owned_by(&red).count());
    log.listen(|change| {
        if let Some(row) = &change.after {
            println!("{} is {}", change.bundle, row.record.state());
        }
    });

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
