//! The thread that calls the registry, which may wait for a disk or a network.

use super::core::Core;
use super::queue::Message;
use crate::protocol::{Event, RegistryAnswer, RegistryCall};
use crate::registry::Registry;
use crate::sync::mpsc::Receiver;

/// Makes the calls in order, until their sender is dropped.
pub(crate) fn run(core: &Core, registry: &dyn Registry, calls: &Receiver<RegistryCall>) {
    for call in calls {
        if let Some(answer) = make(core, registry, &call) {
            core.queue.push(Message::Step(Event::Registry(answer)));
        }
    }
}

fn make(core: &Core, registry: &dyn Registry, call: &RegistryCall) -> Option<RegistryAnswer> {
    let sent_at = core.clock.now();
    match *call {
        RegistryCall::Register(registration) => {
            let result = registry.register_with(&core.broker, registration);
            Some(RegistryAnswer::Registered { sent_at, result })
        }
        RegistryCall::Renew(session) => {
            let result = registry.renew(session);
            Some(RegistryAnswer::Renewed {
                sent_at,
                session,
                result,
            })
        }
        RegistryCall::Members(request) => {
            let result = registry.members();
            Some(RegistryAnswer::Members { request, result })
        }
        RegistryCall::Campaign(session) => {
            let result = registry.campaign(session);
            Some(RegistryAnswer::Campaigned { session, result })
        }
        // These have no answer: the next list of members shows what they did.
        RegistryCall::Drain(session) => {
            let _ = registry.drain(session);
            None
        }
        RegistryCall::Resign(epoch) => {
            let _ = registry.resign(epoch);
            None
        }
        RegistryCall::Leave(session) => {
            let _ = registry.close_session(session);
            None
        }
    }
}
