//! Becoming the leader, and ceasing to be it.

use super::appends::Appends;
use super::event::RegistryCall;
use super::lane::Purpose;
use super::leadership::Leadership;
use super::output::Output;
use super::timers::Timer;
use super::view::BrokerView;
use crate::ids::Epoch;
use crate::state::Body;

/// Follows elections: changes the leadership, and appends the leader's first entry.
pub(super) struct Election<'a> {
    pub(super) view: &'a BrokerView,
    pub(super) leadership: &'a mut Option<Leadership>,
    pub(super) appends: &'a mut Appends,
    pub(super) output: &'a mut Output,
}

impl Election<'_> {
    /// Keeps or loses the leadership, or runs for it, as the member list says.
    pub(super) fn follow(&mut self) {
        let Some(list) = self.view.members.list() else {
            return;
        };
        let leader = list.leader();
        if let Some(leadership) = self.leadership {
            if leader.is_some_and(|leader| leader.epoch > leadership.epoch) {
                *self.leadership = None;
                return;
            }
            let listed = self.view.members.answered();
            if !leadership.acts && leadership.acts_from.is_some_and(|from| listed >= from) {
                leadership.acts = true;
                self.output.set(self.view.now, Timer::CleanUp);
            }
            return;
        }
        let Some(token) = self.view.session.token() else {
            return;
        };
        if self.view.leaving.is_closing() || !self.view.is_ready() {
            return;
        }
        match leader {
            None => self.output.call(RegistryCall::Campaign(token)),
            // It was elected, and the answer or its first entry was lost.
            Some(leader) if leader.session == token => self.begin(leader.epoch),
            Some(_) => {}
        }
    }

    /// Leads in `epoch`, unless this broker leads in that one or a later one.
    pub(super) fn begin(&mut self, epoch: Epoch) {
        let present = self.leadership.as_ref().map(|present| present.epoch);
        if present.is_some_and(|present| present >= epoch) {
            return;
        }
        *self.leadership = Some(Leadership::begin(self.view, self.output, epoch));
        let (body, purpose) = (Body::LeaderStarted, Purpose::LeaderStarted);
        self.appends.append(body, Some(epoch), purpose);
    }
}
