//! Starts and ends drains in the registry and in the log.

use super::Machine;
use crate::ids::SessionToken;
use crate::protocol::requests::drain;
use crate::protocol::requests::outgoing::bundles_at;
use crate::protocol::session::leaving::DrainCheck;
use crate::protocol::signals::{SessionSignal, end_of_drain};

impl Machine {
    /// Ends a drain of this broker, including one that it has not heard of yet.
    pub(super) fn end_drain(&mut self) {
        if self.end_known_drain() || self.view.leaving.is_closing() {
            return;
        }
        let Some(session) = self.view.session.token() else {
            return;
        };
        // A session's first drain shows in the registry, and each later one in the log.
        let check = if !SessionSignal::Undrained.is_set(&self.view.table, session) {
            DrainCheck::List(self.membership().list_members())
        } else if self.appends.has_marker() {
            DrainCheck::EarlierMarker
        } else {
            self.appends.append_marker();
            DrainCheck::Marker
        };
        self.view.leaving.drain_check = Some(check);
    }

    /// Continues a pending request to end a drain, after this broker has read back its empty entry.
    pub(super) fn check_drain_after_marker(&mut self) {
        match self.view.leaving.drain_check {
            Some(DrainCheck::EarlierMarker) => self.end_drain(),
            Some(DrainCheck::Marker) => {
                let request = self.membership().list_members();
                self.view.leaving.drain_check = Some(DrainCheck::List(request));
            }
            Some(DrainCheck::List(_)) | None => {}
        }
    }

    /// Carries out a pending request to end a drain, if the member list that answers `request` is
    /// recent enough.
    pub(super) fn check_drain_after_list(&mut self, request: u64) {
        if matches!(self.view.leaving.drain_check, Some(DrainCheck::List(first)) if request >= first)
        {
            self.end_known_drain();
        }
    }

    /// Obeys an operator's `undrain` signal once, whether it came in an entry or in a snapshot.
    pub(super) fn follow_undrain_signal(&mut self) {
        let view = &mut self.view;
        let Some(signal) = end_of_drain(&view.me).filter(|signal| view.is_live(signal)) else {
            return;
        };
        let version = view.version_of(&signal);
        let is_new = std::mem::replace(&mut view.leaving.undrain_seen, version) != version;
        // A replay also has the signals to earlier processes.
        let is_for_me = view.caught_up
            || view
                .session
                .token()
                .is_some_and(|own| own < SessionToken::at(version));
        if is_new && is_for_me && !view.startup.is_guest {
            self.end_drain();
        }
    }

    /// Ends this broker's drain, as far as the broker knows of one. Returns `false` if the broker
    /// is not drained, or is closing.
    fn end_known_drain(&mut self) -> bool {
        self.view.leaving.drain_check = None;
        if !self.view.leaving.end_drain(self.view.session.token()) {
            return false;
        }
        // The registry's mark ends only with the session. If a new session would interrupt
        // something, a signal overrides the mark instead.
        let is_empty = self.bundles.is_idle() && bundles_at(&self.view, &self.view.me).is_empty();
        self.ownership().cancel_handovers();
        let is_unused = is_empty && self.operations.waiting() + self.lookups.len() == 0;
        drain::supersede_own(&mut self.operations, &self.view, &mut self.output);
        if is_unused {
            self.step_aside();
        } else {
            self.touch_own();
            self.announce_drains();
        }
        true
    }

    /// Brings the shared state about drains up to date: sets the signal that this broker's drain
    /// has ended, sets or clears its standby signal, and marks the sessions that its commands
    /// drain. Does nothing until the broker has caught up with the log.
    pub(super) fn announce_drains(&mut self) {
        let view = &mut self.view;
        if !view.caught_up {
            return;
        }
        let own = view.session.token();
        let table = &view.table;
        view.leaving.undraining.take_if(|session| {
            Some(*session) != own || SessionSignal::Undrained.is_set(table, *session)
        });
        if let Some(session) = view.leaving.undraining {
            let signal = SessionSignal::Undrained.namespace(session);
            self.appends.set_signal(view, signal);
        }
        if let Some(signal) = own.map(|own| SessionSignal::Standby.namespace(own)) {
            if view.is_last_resort() {
                self.appends.set_signal(view, signal)
            } else {
                self.appends.clear_signal(view, signal)
            }
        }
        drain::mark_members(&self.operations, view, &mut self.appends, &mut self.output);
    }
}
