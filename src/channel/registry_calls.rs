//! The thread that calls the registry, which may wait for a disk or a network.

use super::core::Core;
use super::queue::Event;
use crate::protocol::{Effect, Input, RegistryAnswer};
use crate::registry::Registry;
use crate::sync::mpsc::Receiver;

/// Makes the calls in order, until their sender is dropped.
pub(super) fn run(core: &Core, registry: &dyn Registry, calls: &Receiver<Effect>) {
    for call in calls {
        if let Some(answer) = make(core, registry, &call) {
            core.queue.push(Event::Input(Input::Registry(answer)));
        }
    }
}

fn make(core: &Core, registry: &dyn Registry, call: &Effect) -> Option<RegistryAnswer> {
    let sent_at = core.clock.now();
    match *call {
        Effect::Register => {
            let registration = core.protocol.read().registration();
            let result = registry.register_with(&core.broker, registration);
            Some(RegistryAnswer::Registered { sent_at, result })
        }
        Effect::Renew(session) => {
            let result = registry.renew(session);
            Some(RegistryAnswer::Renewed {
                sent_at,
                session,
                result,
            })
        }
        Effect::ListMembers { request } => {
            let result = registry.members();
            Some(RegistryAnswer::Members { request, result })
        }
        Effect::Campaign(session) => {
            let result = registry.campaign(session);
            Some(RegistryAnswer::Campaigned { session, result })
        }
        // These have no answer: the next list of members shows what they did.
        Effect::Drain(session) => {
            let _ = registry.drain(session);
            None
        }
        Effect::Resign(epoch) => {
            let _ = registry.resign(epoch);
            None
        }
        Effect::Leave(session) => {
            let _ = registry.close_session(session);
            None
        }
        _ => None,
    }
}
