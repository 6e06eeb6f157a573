//! Tells the leader not to [wait](crate::protocol::session::outage) for an owner that has exited.
//!
//! The registry does not distinguish an exit that a witness has proved from any other expiry, and
//! the leader can be on another host than the witness. So the broker that saw the exit appends a
//! `Requested` notice for a bundle of the dead session. The notice carries the session's token in
//! place of a row version. This is unambiguous, because no log position is both a session token and
//! a row version.

use super::Machine;
use crate::ids::{Position, SessionToken};
use crate::state::Change;
use crate::table::Notice;

impl Machine {
    /// Appends a notice for each holder whose process this broker has seen exit, if the leader may
    /// be waiting for that holder to reconnect. This is repeated with each member list until the
    /// notice is in the log.
    pub(super) fn report_exits(&mut self) {
        let view = &self.view;
        if view.outage.witnessed_exits.is_empty() || !view.is_ready() {
            return;
        }
        for holder in view.table.holders() {
            if view.outage.witnessed_exits.contains(&holder.session)
                && view.awaits_late_owner_until(holder, view.now) > Some(view.now)
                && let Some(bundle) = view.table.held_by(holder).map(|(bundle, _)| bundle).min()
            {
                let session = Position::new(holder.session.get());
                let notice = Notice::Requested.to_change(bundle, &view.me, session);
                self.appends.append_notice(notice);
            }
        }
    }

    /// Returns the session whose exit `request` reports, or `None` if `request` does not report an
    /// exit.
    pub(super) fn exit_reported_by(&self, request: &Change) -> Option<SessionToken> {
        let holder = self.view.table.get(&request.bundle)?.record.holder()?;
        (holder.session == SessionToken::at(request.expected)).then_some(holder.session)
    }

    pub(super) fn on_exit_reported(&mut self, session: SessionToken) {
        self.view.outage.on_exit_reported(session);
        self.schedule_full_cleanup();
    }
}
