//! The safe mode of the transfer strategy.

use super::statistics::{Extreme, Statistics};
use super::{Skip, TransferShedder, Uneven};
use crate::planner::common::rebalancer::{Participant, Rebalancer};
use crate::planner::{StopReason, Trigger};

/// The minimum gap to the most loaded broker, in points, for a broker to count as underloaded. The
/// other conditions are ratios, which even an idle cluster can meet.
const DIFFERENCE_POINTS_MIN: f64 = 1.0;

impl TransferShedder {
    pub(super) fn decide_safely(&mut self, rebalancer: &mut Rebalancer<'_>) {
        rebalancer.exclude(|participant| self.rejection_reason(participant));
        for participant in rebalancer.participants().to_vec() {
            let broker = participant.broker.id;
            rebalancer.draft.stop(broker, StopReason::NotItsTurn);
        }
        self.statistics = None;
        self.skipped = self.even_out(rebalancer);
        self.explain(&mut rebalancer.draft);
    }

    /// Returns why a broker's report cannot be used: it is too old, or was made too soon after an
    /// unload. Returns `None` if it can.
    fn rejection_reason(&self, participant: &Participant<'_>) -> Option<StopReason> {
        let reported = participant.broker.load;
        let age = reported.age;
        let age_max = self.config.report_age_max;
        if age > age_max {
            return Some(StopReason::OldReport { age, age_max });
        }
        let delay = self.config.delay;
        let since = reported.since_unload.filter(|since| *since < delay)?;
        Some(StopReason::CoolDown { since, delay })
    }

    /// Sheds from one broker at a time while the cluster is uneven. Returns why nothing moved, or
    /// `None` if a bundle did.
    fn even_out(&mut self, rebalancer: &mut Rebalancer<'_>) -> Option<Skip> {
        let mut sources = rebalancer.hottest_first().into_iter().peekable();
        let Some(first) = sources.peek() else {
            return Some(Skip::NoReports);
        };
        self.statistics = Some(statistics(rebalancer));
        if !self.count(self.uneven(rebalancer, first)) {
            return Some(Skip::NotForLong);
        }
        let mut served = 0;
        while let Some(source) = sources.next_if(|_| served < self.config.brokers_max)
            && let Some(why) = self.uneven(rebalancer, &source)
        {
            let coldest = rebalancer.coldest();
            let coldest = coldest.map_or(0.0, |participant| participant.broker.score());
            let half = (source.points - coldest) / 2.0;
            let demand = source.demand(half, half);
            let given = rebalancer.relieve(&source, Trigger::Uneven(why), demand);
            served += usize::from(given > 0.0);
        }
        if served == 0 {
            return Some(Skip::NoBundles);
        }
        self.hits = 0;
        None
    }

    /// Returns why `source` should shed, or `None` if the cluster is even enough.
    fn uneven(&self, rebalancer: &Rebalancer<'_>, source: &Participant<'_>) -> Option<Uneven> {
        let extreme = |participant: &Participant<'_>| Extreme {
            usage: participant.broker.score() / 100.0,
            throughput: participant.traffic.bytes(),
        };
        let bottom = rebalancer.coldest()?;
        let top = extreme(source);
        let bottom = extreme(bottom);
        let is_slight = (top.usage - bottom.usage) * 100.0 < DIFFERENCE_POINTS_MIN;
        let uneven = statistics(rebalancer).uneven(top, bottom, &self.config);
        uneven.filter(|why| *why != Uneven::Underloaded || !is_slight)
    }
}

/// Returns how even the projected loads are.
fn statistics(rebalancer: &Rebalancer<'_>) -> Statistics {
    let participants = rebalancer.participants().iter();
    Statistics::from_loads(participants.map(|participant| participant.broker.score() / 100.0))
}
