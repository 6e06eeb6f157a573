//! What the leader does only in its periodic round.

use super::cleanup::Cleanup;
use crate::protocol::signals::SessionSignal;

/// The number of departed brokers in the table's metadata above which the leader schedules their
/// removal.
const DEPARTED_MAX: usize = 32;

/// For how many periodic rounds the table keeps an ended session, to reject its late entries.
const ROUNDS_KEPT: u32 = 10;

impl Cleanup<'_> {
    /// Clears the signals of sessions that have ended.
    pub(super) fn clear_old_signals(&mut self) {
        let view = self.view;
        for namespace in view.table.signals() {
            if let Some((_, session)) = SessionSignal::parse(namespace)
                && view.has_ended(session, view.version_of(namespace))
            {
                self.appends.clear_signal(view, namespace.clone());
            }
        }
    }

    /// Removes the names of brokers that left long ago from the table.
    pub(super) fn forget_old_sessions(&mut self) {
        let view = self.view;
        let kept = view.config.monitor_interval.saturating_mul(ROUNDS_KEPT);
        let ended = &mut self.leadership.ended;
        if let Some((newest, _)) = ended.take_if(|(_, since)| view.now.since(*since) >= kept) {
            self.appends
                .set_signal(view, SessionSignal::Forgotten.namespace(newest));
        } else if let (None, Some(list)) = (&ended, view.members.list()) {
            let sessions = view.table.facts().sessions.values().copied();
            let departed = sessions.filter(|session| !list.is_alive(*session));
            if departed.clone().count() > DEPARTED_MAX {
                *ended = departed.max().map(|newest| (newest, view.now));
            }
        }
    }
}
