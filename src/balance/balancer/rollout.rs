//! Delays balancing while brokers are replaced, and for brokers that keep crashing.

use super::Balancer;
use crate::clock::Tick;
use crate::ids::BrokerId;
use crate::planner::ClusterLoad;
use crate::protocol::Protocol;

/// The maximum number of consecutive pauses for departing brokers.
const PAUSES_MAX: u32 = 30;

/// The surge of a deploy gets at most one in this many bundles before an old broker leaves. These
/// moves are extra, unless they happen to come from that broker.
const SURGE_FILL_DIVISOR: usize = 10;

/// A new broker may always get this many bundles without waiting.
const SURGE_FILL_MIN: usize = 10;

impl Balancer {
    /// Returns the end of the pause for departing brokers. Balancing by count takes the whole pause
    /// only in a rolling restart or a deploy; otherwise it waits until `settled`.
    ///
    /// A `protocol` sees every departure, but does not know whose it is. So the history decides
    /// while a broker is in a crash loop, whose departures do not count.
    pub(crate) fn paused_until(
        &mut self,
        now: Tick,
        protocol: Option<&Protocol>,
        settled: Tick,
    ) -> Option<Tick> {
        let pause = self.roll_out_pause;
        let history = &self.members;
        let protocol =
            protocol.filter(|_| history.crash_loops.is_empty() || self.shedder.is_reference());
        let (departure, is_rolling) = match protocol {
            Some(protocol) => (
                protocol.last_departure(),
                protocol.is_rolling_restart(pause),
            ),
            None => (history.last_departure(), history.is_rolling_restart(pause)),
        };
        let mut until = departure.map(|at| at.after(pause));
        if self.shedder.ignores_load() && !is_rolling && !history.is_deploy(pause) {
            until = until.min(Some(settled));
        }
        let Some(pause_end) = until.filter(|end| now < *end) else {
            self.paused_since = None;
            return None;
        };

        // Each departure extends the pause. Without a cap, a cluster whose brokers keep leaving would
        // never be balanced.
        let paused_since = *self.paused_since.get_or_insert(now);
        (now.since(paused_since) < pause.saturating_mul(PAUSES_MAX)).then_some(pause_end)
    }

    /// Limits the moves to brokers that may be the surge of a deploy, and to those in a crash loop.
    /// A broker that has reached its limit is left out of the round, unless the limit is a full
    /// share.
    pub(super) fn limit_destinations(&mut self, now: Tick, load: &ClusterLoad) {
        self.members.update(now);
        self.on_hold.clear();
        let counts = load.brokers.values().map(|report| report.bundles.len());
        let total: usize = counts.sum();
        let share = total as f64 / load.brokers.len() as f64;
        let brokers = load.brokers.keys();
        let waits = Vec::from_iter(brokers.filter_map(|broker| self.surge_ends(now, broker)));
        let surge_fill = self.surge_fill(now, total, waits.len(), load.brokers.len());
        self.surge_ends = surge_fill.and(waits.into_iter().min());
        for (broker, report) in &load.brokers {
            let held = report.bundles.len();
            let window = self.members.crash_loops.window(now, broker);
            let earned = (window < 1.0).then_some((share * window) as usize);
            let limit = earned.or(self.surge_ends(now, broker).and(surge_fill));
            let Some(limit) = limit.filter(|_| (held as f64) < share) else {
                continue;
            };
            if limit > held {
                let budget = &mut self.context.budget;
                let moves = budget.of(broker).min(limit - held);
                budget.brokers.insert(broker.clone(), moves);
            } else {
                self.on_hold.insert(broker.clone());
            }
        }
    }

    /// Until when an old broker may leave for this one, if it is new.
    fn surge_ends(&self, now: Tick, broker: &BrokerId) -> Option<Tick> {
        let end = self.members.new_since(broker)?.after(self.roll_out_pause);
        (now < end).then_some(end)
    }

    /// How many bundles each of the `new` brokers may have for now. `None` if they are not a surge:
    /// they replace a broker that has left, or add more than half to the cluster.
    fn surge_fill(&self, now: Tick, bundles: usize, new: usize, all: usize) -> Option<usize> {
        if new == 0 || new * 2 > all - new {
            None
        } else if self.members.has_recent_departure(now) {
            self.members.is_deploy(self.roll_out_pause).then_some(0)
        } else {
            Some((bundles / SURGE_FILL_DIVISOR).max(SURGE_FILL_MIN) / new)
        }
    }
}
