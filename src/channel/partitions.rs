//! Creates the namespace of fixed partitions.

use super::handle::Channel;
use super::results::{CommandError, CommandResult};
use crate::ids::{PARTITIONS_MAX, Partitions};
use crate::pending::{self, Pending};
use crate::protocol::Refused;
use crate::state::{PARTS_MAX, View};
use crate::sync::Mutex;
use std::sync::Arc;

const _: () = assert!(PARTITIONS_MAX as usize <= PARTS_MAX);

impl<T> Channel<T> {
    /// Creates the namespace of fixed [`Partitions`] unless it exists, so every broker may call
    /// this at startup. Fails with [`Refused::PartitionCount`] if it has another number of them.
    pub fn ensure_partitions(&self, partitions: &Partitions) -> Pending<CommandResult> {
        let (completer, pending) = pending::channel();
        let completer = Mutex::new(Some(completer));
        let (core, wanted) = (Arc::clone(&self.parts().core), partitions.clone());
        let ensured = self.ensure_namespace(partitions.namespace(), partitions.cuts());
        ensured.on_answer(move |answer| {
            let result = answer.unwrap_or(Err(CommandError::Closed));
            let result = result.and_then(|done| {
                let namespace = wanted.namespace().clone();
                let found = core.protocol.read().table().rows_of(&namespace).count();
                if found == wanted.count() as usize {
                    return Ok(done);
                }
                Err(Refused::PartitionCount { namespace, found }.into())
            });
            if let Some(completer) = completer.lock().take() {
                completer.complete(result);
            }
        });
        pending
    }
}
