//! The application's health check. As in a channel, it runs before each registration and after each
//! renewal, and a broker whose last check has failed neither registers nor campaigns.

use super::node_id::NodeId;
use crate::clock::Tick;
use crate::protocol::{self, Checkup, RegistryAnswer, RegistryCall};
use crate::registry::Error;
use crate::sim::cluster::runtime::event::Event;
use crate::sim::cluster::world::World;
use std::time::Duration;

/// The latest run of a process's health check.
#[derive(Clone, Copy, Debug)]
pub(in crate::sim) struct LastCheck {
    result: Checkup,
    ends_at: Tick,
}

impl World {
    /// Runs the health check that accompanies a registration or renewal, and returns whether
    /// `request` may be sent. A registration or campaign is not sent after a failed check, and the
    /// process gets an error instead.
    pub(super) fn admit_request(&mut self, id: NodeId, request: RegistryCall) -> bool {
        match request {
            RegistryCall::Register(_) => self.run_health_check(id, Duration::ZERO),
            RegistryCall::Renew(_) => self.run_health_check(id, self.delays.registry.max * 2),
            _ => {}
        }
        let last = self.node(id).last_check;
        let Some(failed) = last.filter(|last| last.result != Checkup::Passed) else {
            return true;
        };
        let sent_at = self.node(id).clock.local(self.now());
        let reason = "an injected fault".to_owned();
        let error = Error::Unhealthy { reason };
        let answer = match request {
            RegistryCall::Register(_) => RegistryAnswer::Registered {
                sent_at,
                result: Err(error),
            },
            RegistryCall::Campaign(session) => RegistryAnswer::Campaigned {
                session,
                result: Err(error),
            },
            _ => return true,
        };
        let answer = protocol::Event::Registry(Box::new(answer));
        let at = failed.ends_at.max(self.now());
        self.queue.schedule_at(at, Event::Deliver(id, answer));
        false
    }

    fn run_health_check(&mut self, id: NodeId, delay: Duration) {
        let node = self.node(id);
        let last = node.last_check;
        let idle_at = last.map_or(Tick::ZERO, |last| last.ends_at);
        let begins_at = self.now().after(delay).max(idle_at);
        let result = if begins_at < node.link.check_hangs {
            Checkup::TimedOut
        } else if begins_at < node.link.check_fails {
            Checkup::Failed
        } else if last.is_some() {
            Checkup::Passed
        } else {
            // Checks before the first fault would change nothing, and use up the steps of a run.
            return;
        };
        // While a check hangs, no other starts, so only the first waits for the timeout.
        let was_hanging = last.is_some_and(|last| last.result == Checkup::TimedOut);
        let ends_at = if result == Checkup::TimedOut && !was_hanging {
            begins_at.after(self.config.session_ttl / 4)
        } else {
            begins_at
        };
        let node = self.node_mut(id);
        if result != Checkup::Passed {
            node.unhealthy_in = node.protocol.session().map(|holder| holder.session);
        }
        node.last_check = Some(LastCheck { result, ends_at });
        let checkup = protocol::Event::Checkup(result);
        self.queue.schedule_at(ends_at, Event::Deliver(id, checkup));
    }
}
