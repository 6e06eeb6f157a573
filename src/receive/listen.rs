//! Passes the items of a queue to a function.

use super::queue::Queue;
use super::take::{SingleItem, WaitMode};
use crate::sync::thread::{self, JoinHandle};
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// A thread that passes the items of a queue to a function. Dropping it stops the thread after the
/// current call. If an item comes at the same moment, the thread may still handle that one.
#[must_use = "dropping it stops the listener"]
pub struct Listener {
    stopped: Arc<AtomicBool>,
    /// Wakes the thread, to make it check whether it has to stop.
    wake: Box<dyn Fn() + Send + Sync>,
    thread: Option<JoinHandle<Ended>>,
}

/// Why a [`Listener`] ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Ended {
    /// The queue was closed, or it was finished and is empty.
    Closed,
    /// The listener was dropped or stopped.
    Stopped,
    /// The function panicked. The item of that call is lost; the others are still in the queue.
    Panicked,
}

impl<T: Send + 'static> Queue<T> {
    /// Calls `handle` for each item in order, on a dedicated thread. The thread takes an item only
    /// after the previous call has returned. Until then items stay in the queue, where other
    /// consumers can take them.
    ///
    /// # Errors
    ///
    /// Fails if the thread cannot be spawned.
    ///
    /// # Examples
    ///
    /// A queue that several others feed. Items for which it has no space stay in their own queues:
    ///
    /// ```
    /// use deedbook::receive::Queue;
    ///
    /// let parts = [Queue::builder().build(), Queue::builder().build()];
    /// let all = Queue::builder().size_min(parts.len()).build();
    /// let feeders: Vec<_> = parts
    ///     .iter()
    ///     .map(|part| {
    ///         let all = all.clone();
    ///         part.listen(move |item| drop(all.put(item)))
    ///     })
    ///     .collect::<Result<_, _>>()?;
    /// parts[0].put(1)?;
    /// parts[1].put(2)?;
    /// assert_eq!(all.take()? + all.take()?, 3);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn listen(&self, handle: impl FnMut(T) + Send + 'static) -> std::io::Result<Listener> {
        let stopped = Arc::new(AtomicBool::new(false));
        let queue = self.clone();
        let stop = Arc::clone(&stopped);
        let thread = thread::Builder::new()
            .name("deedbook-receiver".to_owned())
            .spawn(move || run(&queue, &stop, handle))?;
        let queue = self.clone();
        let stop = Arc::clone(&stopped);
        let wake = move || {
            let takers = {
                let mut state = queue.shared.state.lock();
                stop.store(true, Ordering::Release);
                // Wakes all of them: a consumer that was woken for an item might be the listener
                // that stops.
                state.takers.wake_all()
            };
            queue.shared.wake_takers(takers);
        };
        Ok(Listener {
            stopped,
            wake: Box::new(wake),
            thread: Some(thread),
        })
    }
}

fn run<T>(queue: &Queue<T>, stop: &AtomicBool, mut handle: impl FnMut(T)) -> Ended {
    let is_stopped = || stop.load(Ordering::Acquire);
    while !is_stopped() {
        match queue.wait::<SingleItem>(&WaitMode::Stopped(&is_stopped)) {
            Ok(Some(item)) => {
                if catch_unwind(AssertUnwindSafe(|| handle(item))).is_err() {
                    return Ended::Panicked;
                }
            }
            Ok(None) => {}
            Err(_) => return Ended::Closed,
        }
    }
    Ended::Stopped
}

impl Listener {
    /// Stops after the current call, waits for the thread, and returns how it ended.
    pub fn stop(mut self) -> Ended {
        (self.wake)();
        self.join()
    }

    /// Waits until the thread ends by itself: when the queue ends, or the function panics.
    pub fn wait(mut self) -> Ended {
        self.join()
    }

    fn join(&mut self) -> Ended {
        let thread = self.thread.take();
        // The function itself may drop the last handle.
        let thread = thread.filter(|thread| thread.thread().id() != thread::current().id());
        let ended = thread.map(JoinHandle::join);
        ended.map_or(Ended::Stopped, |ended| ended.unwrap_or(Ended::Panicked))
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        if self.thread.is_some() {
            (self.wake)();
            self.join();
        }
    }
}

impl fmt::Debug for Listener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Listener")
            .field("stopped", &self.stopped.load(Ordering::Acquire))
            .finish()
    }
}
