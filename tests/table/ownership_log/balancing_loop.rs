//! The loop of the manual on disk: measure, split, shed, compact and reopen.

use crate::support::*;
use deedbook::log::file::FileLog;
use deedbook::planner::split::{self, SplitContext, SplitStrategy};
use deedbook::planner::{BundleLoad, ClusterLoad, Context, Resource, Shedder};
use deedbook::{AvgShedder, BrokerId, BundleId, Constraints, Cuts, OwnershipLog, TableView};
use std::time::Duration;

const BROKERS: [&str; 4] = ["a", "b", "c", "d"];
const MINUTES: u32 = 40;

/// Returns the load of 64 topics with evenly spaced keys. Eight neighbours take 10 % of a broker
/// each, and the others 0.5 %. The hot spot moves halfway through the run.
fn measure(view: &TableView, minute: u32) -> ClusterLoad {
    let hot = if minute < MINUTES / 2 { 0..8 } else { 40..48 };
    let mut cluster = ClusterLoad::default();
    for broker in BROKERS.map(broker) {
        let report = cluster.brokers.entry(broker.clone()).or_default();
        let mut cpu = 0.0;
        for bundle in view.owned_by(&broker) {
            let mut load = BundleLoad::default();
            for topic in (0..64_u32).filter(|topic| bundle.range().contains(topic << 26)) {
                let percent = if hot.contains(&topic) { 10.0 } else { 0.5 };
                load.topics += 1;
                load.short_term.message_rate_in += 1_000.0 * percent;
                cpu += percent;
            }
            report.bundles.insert(bundle.clone(), Some(load));
        }
        report.cpu = Some(Resource::new(cpu, 100.0));
    }
    cluster
}

fn busiest_at_the_end(log: &OwnershipLog) -> f64 {
    let reports = measure(log.view(), MINUTES).brokers.into_values();
    reports
        .map(|report| report.cpu.unwrap().usage)
        .fold(0.0, f64::max)
}

fn owners(log: &OwnershipLog) -> Vec<(&BundleId, Option<&BrokerId>)> {
    let view = log.view();
    view.rows()
        .map(|(bundle, _)| (bundle, view.owner(bundle)))
        .collect()
}

/// A log and its planners, with default settings.
struct Controller {
    log: OwnershipLog,
    splitter: SplitStrategy,
    shedder: AvgShedder,
}

impl Controller {
    fn new(mut log: OwnershipLog) -> Self {
        let bundles = log
            .ensure_namespace(&namespace("t/n"), Cuts::bundles(8))
            .unwrap();
        for (bundle, name) in bundles.iter().zip(BROKERS.iter().cycle()) {
            log.assign(bundle, &broker(name)).unwrap();
        }
        Self {
            log,
            splitter: SplitStrategy::new(split::Config::default()).unwrap(),
            shedder: AvgShedder::default(),
        }
    }

    fn run_round(&mut self, minute: u32) {
        let load = measure(self.log.view(), minute);
        let plan = self.splitter.plan(&load, &SplitContext::default());
        self.log.carry_out_splits(&plan).unwrap();
        let mut constraints = Constraints::default();
        constraints
            .pinned
            .extend(plan.splits.into_iter().map(|split| split.bundle));
        let mut context = Context::default();
        context.observed = Some(Duration::from_secs(60) * minute);
        let plan = self.shedder.plan_with(&load, &constraints, &context);
        self.log.carry_out(&plan).unwrap();
    }
}

#[test]
fn loop_relieves_the_busiest_broker_and_compactions_change_no_owner() {
    let directory = tempfile::tempdir().unwrap();
    // With small segments, the compactions delete the history.
    let files = FileLog::builder(directory.path()).segment_bytes(512);
    let open = || OwnershipLog::with_builder(files.clone()).unwrap();
    let mut compacted = Controller::new(open());
    let mut uncompacted = Controller::new(OwnershipLog::memory());
    // Without a planner, one broker has the hot bundle and a cold one.
    assert_eq!(busiest_at_the_end(&compacted.log), 80.0 + 4.0);

    for minute in 0..MINUTES {
        compacted.run_round(minute);
        uncompacted.run_round(minute);
        if minute % 4 == 0 {
            compacted.log.compact().unwrap();
        }
        if minute % 3 == 0 {
            drop(compacted.log);
            compacted.log = open();
        }
        assert_eq!(
            owners(&compacted.log),
            owners(&uncompacted.log),
            "minute {minute}"
        );
    }
    assert!(!directory.path().join("00000000000000000001.log").exists());

    // Each hot spot takes three splits to get below 30,000 messages a second.
    assert_eq!(compacted.log.view().deleted().count(), 6);
    // The mean is 27 points, and AvgShedder tolerates a difference of 15.
    let busiest = busiest_at_the_end(&compacted.log);
    assert!(busiest <= 27.0 + 15.0, "{busiest}");
}
