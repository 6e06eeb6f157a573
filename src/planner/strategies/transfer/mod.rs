//! The transfer strategy: the most loaded broker sheds to the least loaded one until both are even,
//! and so on until the loads deviate little from their average.

mod config;
mod exchange;
mod ranking;
mod reason;
mod safe;
mod statistics;

pub use config::Config;
pub use reason::{Skip, Uneven};
pub use statistics::Statistics;

use crate::planner::common::draft::Draft;
use crate::planner::common::model::{Estimator, Scoring};
use crate::planner::common::unsettled::UnreportedMoves;
use crate::planner::strategies::two_modes::two_modes;
use crate::planner::{Hits, StopReason, Trigger};
use exchange::Exchange;
use ranking::{Ranking, ReportedBroker};

/// Moves bundles from the most loaded brokers to the least loaded ones, a few brokers per round,
/// while the cluster is uneven: the loads deviate too much, one broker has hardly any load, or one
/// has far too much. The cluster must be uneven for more than [`Config::rounds_exceeded`] rounds in
/// a row.
///
/// [`Mode::Reference`](crate::planner::Mode::Reference) decides like Apache Pulsar. Brokers smooth
/// their own load and report their biggest bundles: see [`Smoothed`](crate::planner::Smoothed).
/// Half of the difference in load should move, assuming that load is proportional to throughput.
/// Bundles leave in the order of the report, up to the first one that is too big, unless swapping
/// it for some of the receiver's bundles makes it fit. Even recently moved bundles of the receiver
/// can be swapped. Without [`Config::transfer`], placement chooses the destinations.
///
/// Nothing moves while a report is missing, or if one was made too soon after the last move away
/// from its broker. [`Mode::Safe`](crate::planner::Mode::Safe), the default, differs:
///
/// - It uses the reported resources in exact numbers, not the load and the bundles that brokers
///   choose. It considers all bundles and takes each one that fits, the biggest first.
/// - No broker is underloaded if its score is within one point of the highest.
/// - The amount to move counts as the same share of bytes, or of messages if there are no bytes.
/// - Each bundle gets its destination before it leaves, whatever [`Config::transfer`] says: the
///   least loaded broker that is allowed to own it. Nothing is swapped, because half of a swap
///   alone would do harm.
/// - A bundle moves only if the sum of the squares of both scores falls, whether CPU and memory
///   follow messages or bytes.
/// - A broker whose report is too old or too new is excluded, while the others continue. The same
///   holds for a broker whose report does not show a move yet, for at most three rounds.
#[derive(Clone, Debug, Default)]
pub struct TransferShedder {
    config: Config,
    hits: u32,
    statistics: Option<Statistics>,
    skipped: Option<Skip>,
    estimator: Estimator,
    unreported: UnreportedMoves,
}

two_modes!(TransferShedder as Transfer, config => {
    Scoring::by_resources(config.weights).with_limit(config.limit_points)
});

impl TransferShedder {
    /// Returns for how many consecutive rounds the cluster has been uneven. A round that moves
    /// bundles resets the count.
    #[must_use]
    pub const fn hits(&self) -> u32 {
        self.hits
    }

    /// Returns how even the loads were before the moves of the last round; `None` without valid
    /// reports.
    #[must_use]
    pub const fn statistics(&self) -> Option<Statistics> {
        self.statistics
    }

    /// Returns why the last round was skipped; `None` if it was not.
    #[must_use]
    pub const fn skipped(&self) -> Option<Skip> {
        self.skipped
    }

    fn decide_like_reference(&mut self, draft: &mut Draft<'_>) {
        for (broker, report) in draft.brokers() {
            draft.stop(broker, StopReason::NotItsTurn);
            if let (Some(verdict), Some(smoothed)) = (draft.verdict(broker), &report.smoothed) {
                verdict.smoothed = Some(smoothed.usage * 100.0);
            }
        }
        self.statistics = None;
        self.skipped = self.shed(draft);
        self.explain(draft);
    }

    /// Ranks the brokers, if their reports are usable.
    fn rank<'a>(&self, draft: &mut Draft<'a>) -> Result<Ranking<'a>, Skip> {
        let mut reported = Vec::new();
        let mut missing = false;
        let mut cools_down = false;
        for (broker, load) in draft.brokers() {
            let Some(smoothed) = &load.smoothed else {
                draft.stop(broker, StopReason::NoData);
                missing = true;
                continue;
            };
            let is_new = load.age <= self.config.report_age_max;
            let since = load.since_unload.filter(|since| *since < self.config.delay);
            if let (true, Some(since)) = (is_new, since) {
                let delay = self.config.delay;
                draft.stop(broker, StopReason::CoolDown { since, delay });
                cools_down = true;
            }
            reported.push(ReportedBroker {
                broker,
                load,
                smoothed,
            });
        }
        let none = reported.is_empty();
        let ranking = Ranking::new(reported, &self.config);
        if cools_down {
            Err(Skip::CoolDown)
        } else {
            match ranking {
                None if none => Err(Skip::NoReports),
                None => Err(Skip::OldReports),
                Some(_) if missing => Err(Skip::ReportMissing),
                Some(ranking) => Ok(ranking),
            }
        }
    }

    /// Updates the count of consecutive rounds in which the cluster was uneven, and returns whether
    /// it exceeds `rounds_exceeded`, so that bundles may move.
    fn count(&mut self, uneven: Option<Uneven>) -> bool {
        self.hits = match uneven {
            Some(_) => self.hits.saturating_add(1),
            None => 0,
        };
        self.hits > self.config.rounds_exceeded
    }

    /// Sheds from one broker at a time while the cluster is uneven. Returns why nothing moved, or
    /// `None` if a bundle did.
    fn shed(&mut self, draft: &mut Draft<'_>) -> Option<Skip> {
        let mut ranking = match self.rank(draft) {
            Ok(ranking) => ranking,
            Err(skip) => return Some(skip),
        };
        self.statistics = Some(ranking.statistics());
        if !self.count(ranking.uneven(&self.config)) {
            return Some(Skip::NotForLong);
        }
        let mut skip = Skip::NotForLong;
        while let (true, Some(why)) = (
            ranking.has_next_source(&self.config),
            ranking.uneven(&self.config),
        ) {
            let (Some(top), Some(bottom)) = (ranking.take_top(), ranking.peek_bottom()) else {
                break;
            };
            draft.trigger(top.broker, Trigger::Uneven(why));
            match self.relieve(draft, top, bottom) {
                Ok(load) => ranking.moved(top.smoothed.usage, bottom.smoothed.usage, load),
                // A report without bundles is the more important reason.
                Err(reason) if skip != Skip::BundlesUnknown => skip = reason,
                Err(_) => {}
            }
        }
        if draft.is_empty() {
            return Some(skip);
        }
        self.hits = 0;
        None
    }

    /// Sheds bundles from `top` to `bottom`. Returns the usage that moves, where 1.0 is a fully
    /// used resource, or the reason why nothing does.
    fn relieve<'a>(
        &self,
        draft: &mut Draft<'a>,
        top: ReportedBroker<'a>,
        bottom: ReportedBroker<'a>,
    ) -> Result<f64, Skip> {
        let stopped = match top.smoothed.top_bundles.as_deref() {
            None | Some([]) => {
                draft.stop(top.broker, StopReason::BundlesUnknown);
                return Err(Skip::BundlesUnknown);
            }
            Some([_]) => StopReason::SoleReportedBundle,
            Some(_) => match Exchange::new(&self.config, top, bottom).choose(draft) {
                Some(load) => {
                    let hot = top.broker.clone();
                    let verdict = draft.verdict(bottom.broker);
                    if verdict.is_some_and(|verdict| verdict.triggered.is_none()) {
                        draft.stop(bottom.broker, StopReason::Colder { hot });
                    }
                    return Ok(load);
                }
                None => StopReason::NoBundleMayMove,
            },
        };
        draft.stop(top.broker, stopped);
        Err(Skip::NoBundles)
    }

    /// If the round was skipped, records the cause as the stop reason of each broker that was not
    /// examined.
    fn explain(&self, draft: &mut Draft<'_>) {
        let needed = self.config.rounds_exceeded.saturating_add(1);
        let count = self.hits;
        draft.explain(&StopReason::NotItsTurn, || match self.skipped {
            Some(Skip::NotForLong) => StopReason::NotUnevenForLong(Hits { count, needed }),
            Some(skip) => StopReason::RoundSkipped(skip),
            None => StopReason::NotItsTurn,
        });
    }
}
