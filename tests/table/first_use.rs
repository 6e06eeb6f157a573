//! A first use of the library, with only the calls that `docs/table-view.md` teaches.

use deedbook::ownership_log::{Error, Step};
use deedbook::planner::{BundleLoad, ClusterLoad, Resource, Shedder};
use deedbook::{AvgShedder, BrokerId, Constraints, Cuts, NextState, OwnershipLog};
use deedbook::{ServiceUnitState, TableView};

type TestResult = Result<(), Box<dyn std::error::Error>>;

#[test]
fn bundles_are_moved_compacted_and_balanced_in_memory() -> TestResult {
    move_compact_and_balance(&mut OwnershipLog::memory())
}

#[test]
fn bundles_are_moved_compacted_and_balanced_in_a_directory() -> TestResult {
    let directory = tempfile::tempdir()?;
    let mut log = OwnershipLog::open(directory.path())?;
    move_compact_and_balance(&mut log)?;
    let digest = log.view().digest();
    drop(log);

    let reopened = OwnershipLog::open(directory.path())?;
    assert_eq!(reopened.view().digest(), digest);
    Ok(())
}

fn move_compact_and_balance(log: &mut OwnershipLog) -> TestResult {
    let red = BrokerId::new("red")?;
    let blue = BrokerId::new("blue")?;
    let bundles = log.ensure_namespace(&"acme/orders".parse()?, Cuts::bundles(9))?;

    for bundle in &bundles {
        log.assign(bundle, &red)?;
    }
    let refused = log.assign(&bundles[0], &blue);
    assert!(matches!(refused, Err(Error::InvalidStep(_))));

    let fence = log.view().get(&bundles[0]).ok_or("no row")?.fence;
    log.transfer(&bundles[0], &blue)?;
    assert_eq!(log.view().owner(&bundles[0]), Some(&blue));
    assert!(log.view().get(&bundles[0]).ok_or("no row")?.fence > fence);

    log.unload(&bundles[0])?;
    assert_eq!(log.view().state(&bundles[0]), ServiceUnitState::Free);

    let children = log.split(&bundles[1], 2)?;
    assert_eq!(log.view().state(&bundles[1]), ServiceUnitState::Deleted);
    let owners: Vec<_> = children
        .iter()
        .map(|child| log.view().owner(child))
        .collect();
    assert_eq!(owners, [Some(&red); 2]);

    // Compact in the middle of a transfer, when the last entry is an invalid one.
    let moving = &bundles[2];
    log.append(&red, moving, NextState::Releasing { to: Some(&blue) })??;
    let version = log.view().get(moving).ok_or("no row")?.version;
    assert!(log.append(&blue, moving, NextState::Owned)?.is_err());
    log.compact()?;
    log.rebuild()?;
    assert_eq!(log.view().state(moving), ServiceUnitState::Releasing);

    let released = Step::new(&red, moving, NextState::Assigning { to: &blue }).based_on(version);
    log.append_step(released)??;
    log.append(&blue, moving, NextState::Owned)??;
    assert_eq!(log.view().owner(moving), Some(&blue));

    // A late copy of that step does not assign the freed bundle.
    log.unload(moving)?;
    log.compact()?;
    log.rebuild()?;
    assert!(log.append_step(released)?.is_err());
    assert_eq!(log.view().state(moving), ServiceUnitState::Free);

    // Red has eight bundles and leads by 80 points, so half of them move in the second round.
    let mut shedder = AvgShedder::default();
    for expected_moves in [0, 4, 0] {
        let load = measure(log.view(), &[&red, &blue]);
        let plan = shedder.plan(&load, &Constraints::default());
        assert_eq!(plan.moves.len(), expected_moves);
        log.carry_out(&plan)?;
    }
    assert_eq!(log.view().owned_by(&red).count(), 4);
    assert_eq!(log.view().owned_by(&blue).count(), 4);
    Ok(())
}

/// Returns a load in which each bundle receives 5,000 messages a second, and takes 10 % of its
/// owner's CPU.
fn measure(view: &TableView, brokers: &[&BrokerId]) -> ClusterLoad {
    let mut busy = BundleLoad::default();
    busy.short_term.message_rate_in = 5_000.0;

    let mut load = ClusterLoad::default();
    for &broker in brokers {
        let report = load.brokers.entry(broker.clone()).or_default();
        for bundle in view.owned_by(broker) {
            report.bundles.insert(bundle.clone(), Some(busy));
        }
        report.cpu = Some(Resource::new(10.0 * report.bundles.len() as f64, 100.0));
    }
    load
}
