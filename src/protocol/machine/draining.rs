//! Starts and ends drains in the registry and in the log.

use super::Machine;
use crate::protocol::requests::drain;
use crate::protocol::signals::SessionSignal;

impl Machine {
    /// Ends a drain of this broker, if there is one, and cancels the handovers that it has offered.
    pub(super) fn end_drain(&mut self) {
        if self.view.leaving.end_drain(self.view.session.token()) {
            self.ownership().cancel_handovers();
            self.touch_own();
            self.announce_drains();
        }
    }

    /// Publishes what the other members have yet to learn about drains.
    pub(super) fn announce_drains(&mut self) {
        let view = &mut self.view;
        if !view.caught_up {
            return;
        }
        let (own, table) = (view.session.token(), &view.table);
        view.leaving.undraining.take_if(|session| {
            Some(*session) != own || SessionSignal::Undrained.is_set(table, *session)
        });
        if let Some(session) = view.leaving.undraining {
            let signal = SessionSignal::Undrained.namespace(session);
            self.appends.set_signal(view, signal);
        }
        if let Some(signal) = own.map(|own| SessionSignal::Standby.namespace(own)) {
            match view.leaving.is_standby() {
                true => self.appends.set_signal(view, signal),
                false => self.appends.clear_signal(view, signal),
            }
        }
        drain::mark_members(&self.operations, view, &mut self.appends, &mut self.output);
    }
}
