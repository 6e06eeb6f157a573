//! The size limits of scenarios. A file of a few words could otherwise describe one that takes all
//! memory or never ends.

use super::{Error, Scenario};
use crate::pulsar::reports;
use crate::sim::load::SyntheticCluster;
use std::time::Duration;

/// The maximum number of brokers in a synthetic cluster, which equals the limit for imported load
/// reports.
const BROKERS_MAX: usize = reports::BROKERS_MAX;

/// The maximum number of bundles in a synthetic cluster.
const BUNDLES_MAX: usize = 1 << 18;

/// The upper limit for a scenario's intervals, delays and other durations.
const TIME_MAX: Duration = Duration::from_secs(366 * 24 * 3600);

/// The maximum number of reports of one broker from one round to the next.
const REPORTS_MAX: u128 = 10_000;

impl SyntheticCluster {
    /// Checks that the cluster has at most [`BROKERS_MAX`] brokers and [`BUNDLES_MAX`] bundles, so
    /// that building its model does not exhaust memory.
    pub(in crate::sim) fn check_size(&self) -> Result<(), Error> {
        let brokers = self.brokers.iter().map(|described| described.count.into());
        let namespaces = self.namespaces.iter();
        let bundles = namespaces.map(|one| u64::from(one.count) * u64::from(one.bundles));
        check_count("brokers", brokers, BROKERS_MAX)?;
        check_count("bundles", bundles, BUNDLES_MAX)
    }
}

fn check_count(
    what: &'static str,
    mut counts: impl Iterator<Item = u64>,
    max: usize,
) -> Result<(), Error> {
    let sum = counts.try_fold(0, u64::checked_add);
    let fits = sum.is_some_and(|sum| usize::try_from(sum).is_ok_and(|sum| sum <= max));
    fits.then_some(()).ok_or(Error::TooMany { what, max })
}

impl Scenario {
    /// Checks that the scenario's intervals and delays do not exceed [`TIME_MAX`], and that a
    /// broker reports at most [`REPORTS_MAX`] times per round.
    pub(super) fn check_times(&self) -> Result<(), Error> {
        let reporting = &self.reporting;
        let prepare = self.load.hooks.iter().map(|hooks| hooks.prepare_time);
        let times = [
            ("the prepare time", prepare.max().unwrap_or_default()),
            ("the round interval", self.rounds.interval),
            ("the handover time", self.hand_over),
            ("the reconnect time", self.reconnect),
            ("the report interval", reporting.interval),
            ("the report offset", reporting.offset.unwrap_or_default()),
            ("the report delay", reporting.delay),
            ("the cost of a move", self.load.longest_move_cost()),
            ("the cool-down", self.balance.cool_down),
            (
                "the roll-out pause",
                self.load.roll_out_pause.unwrap_or_default(),
            ),
        ];
        if let Some((what, _)) = times.into_iter().find(|(_, time)| *time > TIME_MAX) {
            return Err(Error::TooLong {
                what,
                max: TIME_MAX,
            });
        }
        let between = reporting.interval.as_nanos() * REPORTS_MAX;
        if between > 0 && between < self.rounds.interval.as_nanos() {
            return Err(Error::TooOften { max: REPORTS_MAX });
        }
        Ok(())
    }
}
