//! Gaining and losing the leadership.

use crate::ids::Epoch;
use crate::protocol::appends::Appends;
use crate::protocol::appends::lane::Purpose;
use crate::protocol::io::event::RegistryCall;
use crate::protocol::io::output::Output;
use crate::protocol::io::timers::Timer;
use crate::protocol::leader::Leadership;
use crate::protocol::session::view::BrokerView;
use crate::state::Body;

/// The part of the protocol that follows elections. It starts and ends this broker's term as
/// leader, and appends the leader's first entry.
pub(crate) struct Election<'a> {
    pub(crate) view: &'a BrokerView,
    pub(crate) leadership: &'a mut Option<Leadership>,
    pub(crate) appends: &'a mut Appends,
    pub(crate) output: &'a mut Output,
}

impl Election<'_> {
    /// Keeps or loses the leadership, or campaigns for it, according to the member list.
    pub(crate) fn follow(&mut self) {
        let Some(list) = self.view.members.list() else {
            return;
        };
        let leader = list.leader();
        // Another broker may have ended its epoch. A list from before its first entry may lack it.
        let epoch = leader.map(|leader| leader.epoch);
        self.leadership
            .take_if(|own| epoch > Some(own.epoch) || own.is_active && epoch.is_none());
        if let Some(leadership) = self.leadership {
            let listed = self.view.members.answered();
            if !leadership.is_active && leadership.acts_from.is_some_and(|from| listed >= from) {
                leadership.is_active = true;
                self.output.set(self.view.now, Timer::Cleanup);
            }
            return;
        }
        let Some(token) = self.view.session.token() else {
            return;
        };
        let leaving = &self.view.leaving;
        if leaving.is_closing() || leaving.is_unhealthy() || !self.view.is_ready() {
            return;
        }
        match leader {
            None => self.output.call(RegistryCall::Campaign(token)),
            // This broker was elected, but the registry's answer or its first entry was lost.
            Some(leader) if leader.session == token => self.begin(leader.epoch),
            Some(_) => {}
        }
    }

    /// Starts this broker's term as leader in `epoch`, and appends the leader's first entry. Does
    /// nothing if the broker already leads in that epoch or a later one.
    pub(crate) fn begin(&mut self, epoch: Epoch) {
        let present = self.leadership.as_ref().map(|present| present.epoch);
        if present.is_some_and(|present| present >= epoch) {
            return;
        }
        *self.leadership = Some(Leadership::begin(self.view, self.output, epoch));
        let body = Body::LeaderStarted;
        let purpose = Purpose::LeaderStarted;
        self.appends.append(body, Some(epoch), purpose);
    }
}
