//! A two-stage pipeline on two threads.

use std::sync::mpsc;
use std::{panic, thread};

/// How many items the producer may be ahead of the consumer.
const QUEUE_CAPACITY: usize = 8;

/// Runs `produce` on a new thread, and `consume` on this one for each item that it sends. Returns
/// `None` without running either if fewer than `2 + reserved_cpus` CPUs are available, or the
/// thread cannot be spawned.
pub(crate) fn pipeline<Item: Send, T: Send>(
    name: &str,
    reserved_cpus: usize,
    produce: impl FnOnce(&dyn Fn(Item)) -> T + Send,
    consume: impl FnMut(Item),
) -> Option<T> {
    if cfg!(shuttle) || thread::available_parallelism().ok()?.get() < 2 + reserved_cpus {
        return None;
    }
    thread::scope(|scope| {
        let (sender, items) = mpsc::sync_channel(QUEUE_CAPACITY);
        // Sending fails only if the consumer has panicked.
        let run = move || produce(&|item| _ = sender.send(item));
        let producer = thread::Builder::new()
            .name(name.to_owned())
            .spawn_scoped(scope, run)
            .ok()?;
        items.into_iter().for_each(consume);
        Some(
            producer
                .join()
                .unwrap_or_else(|cause| panic::resume_unwind(cause)),
        )
    })
}
