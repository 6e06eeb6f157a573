//! Combines what the application reports with what the broker measures, and passes it on.

use super::load_reports::LoadReports;
use super::splitting::LocalSplitter;
use crate::channel::runtime::core::Core;
use crate::ids::BundleId;
use crate::planner::LoadReport;
use crate::planner::avg::MEASURED_METRIC;
use crate::planner::split::Topics;
use crate::sync::Mutex;
use std::sync::Arc;

/// The load of each bundle, if it could be measured.
type Amounts = Vec<(BundleId, Option<f64>)>;

/// Passes every load report to the splitter, the load store and placement.
#[derive(Debug)]
pub(crate) struct Reporter {
    pub(super) load_reports: LoadReports,
    /// The splitter of this broker's own bundles, if it has one.
    pub(crate) local_splitter: Option<LocalSplitter>,
    /// With `balance_by`: guards the last report of the application, and the last measurement.
    latest: Option<Mutex<(LoadReport, Amounts)>>,
}

impl Reporter {
    pub(crate) const fn new(
        load_reports: LoadReports,
        local_splitter: Option<LocalSplitter>,
    ) -> Self {
        Self {
            load_reports,
            local_splitter,
            latest: None,
        }
    }

    /// Makes every report include the last measurement.
    pub(crate) fn expect_measurements(&mut self) {
        self.latest = Some(Mutex::default());
    }

    /// Publishes a report of the application.
    pub(crate) fn report(&self, core: &Arc<Core>, mut report: LoadReport, topics: Topics) {
        if let Some(latest) = &self.latest {
            let mut latest = latest.lock();
            latest.0 = report;
            report = combine(&latest);
        }
        self.publish(core, report, topics);
    }

    /// Publishes a measurement.
    pub(crate) fn report_measured(&self, core: &Arc<Core>, amounts: Amounts) {
        let Some(latest) = &self.latest else { return };
        let mut latest = latest.lock();
        latest.1 = amounts;
        let report = combine(&latest);
        drop(latest);
        self.publish(core, report, Topics::new());
    }

    fn publish(&self, core: &Arc<Core>, report: LoadReport, topics: Topics) {
        if let Some(splits) = &self.local_splitter {
            splits.run_round(core, report.clone(), topics);
        }
        self.load_reports.publish(core, report);
    }
}

fn combine((given, amounts): &(LoadReport, Amounts)) -> LoadReport {
    let known = amounts.iter();
    let known = known.filter_map(|(bundle, amount)| Some((bundle.clone(), (*amount)?)));
    let mut report = given.clone().amounts(MEASURED_METRIC, known);
    for (bundle, _) in amounts {
        report.load.bundles.entry(bundle.clone()).or_default();
    }
    report
}
