//! Two stages of one piece of work, on two CPUs.

use std::sync::mpsc;
use std::{panic, thread};

/// How many items the first stage may be ahead.
const AHEAD_MAX: usize = 8;

/// Runs `produce` on a thread of this name, and `consume` here with each item that it sends. Runs
/// neither and returns none if there are no two CPUs beside the `spared` ones, or no thread.
pub(crate) fn pipeline<Item: Send, T: Send>(
    name: &str,
    spared: usize,
    produce: impl FnOnce(&dyn Fn(Item)) -> T + Send,
    consume: impl FnMut(Item),
) -> Option<T> {
    if cfg!(shuttle) || thread::available_parallelism().ok()?.get() < 2 + spared {
        return None;
    }
    thread::scope(|scope| {
        let (sender, items) = mpsc::sync_channel(AHEAD_MAX);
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
