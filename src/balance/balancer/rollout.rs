//! Detects deploys, during which balancing would move bundles that are about to move again.

use super::Balancer;
use crate::clock::Tick;
use crate::ids::BrokerId;
use crate::planner::ClusterLoad;
use crate::protocol::{Protocol, Window};
use std::collections::BTreeMap;

/// The maximum number of consecutive pauses for departing brokers.
const PAUSES_MAX: u32 = 30;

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

    /// The windows of the new brokers, if they may be the surge of a deploy.
    pub(super) fn surge_windows(
        &self,
        now: Tick,
        load: &ClusterLoad,
        bundles: usize,
    ) -> BTreeMap<BrokerId, Window> {
        let pause_ends = BTreeMap::from_iter(load.brokers.keys().filter_map(|broker| {
            let end = self.members.new_since(broker)?.after(self.roll_out_pause);
            (now < end).then_some((broker, end))
        }));
        let new = pause_ends.len();
        let is_scale_out = new * 2 > load.brokers.len() - new;
        let has_departure = self.members.has_recent_departure(now);
        let is_replacement = has_departure && !self.members.is_deploy(self.roll_out_pause);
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
