//! Hands on what the protocol wants done: appends, hooks and calls of the registry.

use super::core::Core;
use super::queue::Message;
use super::registry_calls::RegistryQueues;
use crate::channel::hooks::handler::HookCall;
use crate::log::{Append, AppendError, EventLog, Indeterminate};
use crate::protocol::{Event, RegistryCall};
use crate::sync::mpsc::{self, Receiver, Sender};
use std::sync::Arc;

/// Submits appends to the log, and passes the rest to the threads that wait for it.
#[derive(Debug)]
pub(crate) struct Effects {
    log: Arc<dyn EventLog>,
    /// The registry's threads end when this is dropped.
    pub(crate) registry_calls: Option<RegistryQueues<Sender<RegistryCall>>>,
    /// Gathered until the end of the batch.
    pub(crate) hooks: Vec<HookCall>,
}

impl Effects {
    /// Also returns what the registry's threads receive.
    pub(crate) fn new(log: Arc<dyn EventLog>) -> (Self, RegistryQueues<Receiver<RegistryCall>>) {
        let ((renew, renewals), (call, others)) = (mpsc::channel(), mpsc::channel());
        let effects = Self {
            log,
            registry_calls: Some(RegistryQueues {
                renewals: renew,
                others: call,
            }),
            hooks: Vec::new(),
        };
        (effects, RegistryQueues { renewals, others })
    }

    /// Submits an entry. The thread that has the log's answer adds it to the queue.
    pub(crate) fn append(&self, core: &Arc<Core>, append: Append) {
        let (core, id) = (Arc::clone(core), append.entry.id());
        self.log.append(append).on_answer(move |answer| {
            let result = answer.unwrap_or(Err(AppendError::Unknown(Indeterminate::NoAnswer)));
            core.queue
                .push(Message::Step(Event::Appended { id, result }));
        });
    }

    pub(crate) fn call_registry(&self, call: RegistryCall) {
        if let Some(queues) = &self.registry_calls {
            let calls = match call {
                RegistryCall::Renew(_) => &queues.renewals,
                _ => &queues.others,
            };
            // The thread keeps its receiver until the sender is dropped.
            let _ = calls.send(call);
        }
    }
}
