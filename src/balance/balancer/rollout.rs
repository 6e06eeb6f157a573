//! Holds balancing back during deploys and crash loops, which would move the same bundles again.
//!
//! `ByCount` takes the whole pause only from the second restart on, or if a broker closes at most
//! one pause length after another has joined.
//!
//! A deploy can start new brokers, its *surge*, before it stops old ones. New brokers are not
//! treated as a surge if they enlarge the cluster by more than half, or replace a broker that left
//! in the last 10 min.

use crate::clock::Tick;
use crate::ids::BrokerId;
use crate::planner::{Budget, ClusterLoad, Shedder};
use crate::protocol::{MemberHistory, Window};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The longest time for which consecutive departures of brokers can keep balancing paused, as a
/// multiple of the pause after a single departure.
const PAUSES_MAX: u32 = 30;

/// The pause after a departure, and the limits on brokers that have just joined.
#[derive(Debug, Default)]
pub(in crate::balance) struct Rollout {
    /// How long balancing pauses after a broker has left. It is set by the
    /// [`Schedule`](crate::balance::Schedule).
    pub(in crate::balance) pause: Duration,
    /// When the current pause began.
    pub(in crate::balance) paused_since: Option<Tick>,
    /// When the earliest of this round's limits on new brokers ends.
    pub(in crate::balance) surge_ends: Option<Tick>,
    /// The brokers that get no bundles in this round, because they are new or keep crashing.
    pub(super) on_hold: BTreeSet<BrokerId>,
}

impl Rollout {
    pub(super) fn paused_until(
        &mut self,
        now: Tick,
        history: &MemberHistory,
        shedder: &dyn Shedder,
        settled: Tick,
    ) -> Option<Tick> {
        let pause = self.pause;
        let turnover = history.turnover();
        let departure = if shedder.is_reference() {
            history.last_departure()
        } else {
            // A crash loop would otherwise pause balancing for as long as it lasts.
            turnover.last_departure()
        };
        let mut until = departure.map(|at| at.after(pause));
        let expects_more = turnover.is_rolling_restart(pause) || turnover.is_deploy(pause);
        if shedder.ignores_load() && !expects_more {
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

    /// Limits the moves to each new or repeatedly crashing broker, so that it gets no more bundles
    /// than its [`Window`] allows. A broker that has reached that limit is left out of the round.
    /// Brokers with at least the average number of bundles are exempt, because they might need to
    /// shed load.
    pub(super) fn limit_destinations(
        &mut self,
        now: Tick,
        history: &MemberHistory,
        load: &ClusterLoad,
        budget: &mut Budget,
    ) {
        self.on_hold.clear();
        let counts = load.brokers.values().map(|report| report.bundles.len());
        let total: usize = counts.sum();
        let share = total.div_ceil(load.brokers.len().max(1));
        let surge = self.surge_windows(now, history, load, total);
        self.surge_ends = surge.values().map(Window::grows_from).min();
        for (broker, report) in &load.brokers {
            let held = report.bundles.len();
            let crash_loop = history.window(broker);
            let windows = surge.get(broker).into_iter().chain([&crash_loop]);
            let size = windows.filter_map(|window| window.size(now, share)).min();
            let Some(size) = size.filter(|_| held < share) else {
                continue;
            };
            if size > held {
                let moves = budget.of(broker).min(size - held);
                budget.brokers.insert(broker.clone(), moves);
            } else {
                self.on_hold.insert(broker.clone());
            }
        }
    }

    /// Returns a [`Window`] for each new broker, which limits its bundles in case a deploy is about
    /// to stop old brokers. The result is empty if the new brokers enlarge the cluster by more than
    /// half, or replace a broker that was lost.
    fn surge_windows(
        &self,
        now: Tick,
        history: &MemberHistory,
        load: &ClusterLoad,
        bundles: usize,
    ) -> BTreeMap<BrokerId, Window> {
        let pause_ends = BTreeMap::from_iter(load.brokers.keys().filter_map(|broker| {
            let end = history.new_since(broker)?.after(self.pause);
            (now < end).then_some((broker, end))
        }));
        let new = pause_ends.len();
        let is_scale_out = new * 2 > load.brokers.len() - new;
        let has_departure = history.turnover().has_recent_departure(now);
        let is_replacement = has_departure && !history.turnover().is_deploy(self.pause);
        if is_scale_out || is_replacement {
            return BTreeMap::new();
        }

        // Once old brokers have begun to leave, every move to a new one is certainly wasted.
        let spare = if has_departure { 0 } else { bundles };
        pause_ends
            .into_iter()
            .map(|(broker, end)| (broker.clone(), Window::in_surge(end, spare, new)))
            .collect()
    }
}
