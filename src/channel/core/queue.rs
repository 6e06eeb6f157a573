//! A broker's queue of events and hooks, and the choice of the thread that handles them.
//!
//! The driver thread alternates between a batch of events and the hooks that they started, so a
//! hook that returns immediately costs no context switch. If hooks keep the driver thread busy, the
//! standby thread takes the events meanwhile.

use super::deferred::Retry;
use crate::channel::hooks::handler::{Continuation, HookCall};
use crate::clock::{BootClock, Clock, Tick};
use crate::log::{Payload, TailItem};
use crate::pending::{Completer, poll_while};
use crate::protocol::{Event, HookId};
use crate::state::CHANGES_MAX;
use crate::sync::thread::{self, ThreadId};
use crate::sync::{self, Condvar, Mutex, MutexGuard};
use crate::table::Error;
use std::collections::VecDeque;
use std::mem;
use std::time::Duration;

/// How many log events may be queued before the reader blocks.
const LOG_EVENTS_MAX: usize = 1024;

/// The number of hooks that the driver thread calls between two batches of events while the backlog
/// is small, so that other brokers can continue with these bundles meanwhile. With a large backlog,
/// it calls as many as can share a log entry.
const SHORT_ROUND: usize = 32;

/// How long the driver thread may spend calling hooks before the standby thread handles the events.
const HOOKS_WAIT: Duration = Duration::from_millis(2);

/// How long the standby thread sleeps if the protocol has no timer.
const IDLE_WAIT: Duration = Duration::from_secs(3600);

/// An item in the queue of the thread that drives the protocol.
#[derive(Debug)]
pub(crate) enum Message {
    /// An event for the protocol.
    Step(Event),
    /// The last request in flight on a bundle has ended, so the delayed `release` hook with this ID
    /// can be called.
    Idle(HookId),
    /// A failed request is to be submitted again later.
    Defer(Retry),
    /// Reading the log has failed permanently.
    ReadFailed(Error),
    /// Ends a drain of this broker. Completes once the broker may get bundles again.
    EndDrain(Completer<()>),
    /// The broker stops at once, as if its process had died.
    Stop,
}

impl Message {
    /// The number of changes in the message, at least 1.
    fn change_count(&self) -> usize {
        match self {
            Self::Step(Event::Tail(TailItem::Payload {
                payload: Payload::Entry(entry),
                ..
            })) => entry.changes().len().max(1),
            _ => 1,
        }
    }
}

/// Work that a thread has dequeued.
#[derive(Debug)]
pub(crate) enum Job {
    /// Step the protocol, and then call [`Queue::end_batch`]. No other thread drives until then.
    Drive(Vec<Message>),
    /// Call the application's hooks.
    Hooks(Vec<HookCall>),
    /// Continue the hooks that have been waiting for a claim in storage.
    Resume(Vec<Continuation>),
}

/// The events and hooks that no thread has taken out yet.
#[derive(Debug, Default)]
pub(crate) struct Queue {
    /// Guards the queued events and hooks, the timers, and the ID of the driving thread. Held to
    /// add or take some; nothing else is locked inside.
    state: Mutex<State>,
    /// Wakes the reader of the log.
    has_room: Condvar,
    wakes_driver: Condvar,
    wakes_standby: Condvar,
}

#[derive(Debug, Default)]
struct State {
    events: VecDeque<Message>,
    /// The number of queued events that were read from the log. The log's reader blocks once this
    /// reaches `LOG_EVENTS_MAX`.
    log_event_count: usize,
    hooks: VecDeque<HookCall>,
    continuations: Vec<Continuation>,
    /// The thread that is stepping the protocol, if any.
    driving: Option<ThreadId>,
    /// When the protocol's next timer is due, as of the last batch.
    next_timer: Option<Tick>,
    /// The next deadline of a delayed `release`. Unlike `next_timer`, it is in real time even if
    /// the cluster has a manual clock.
    real_timer: Option<Tick>,
    /// Whether the driver thread is currently calling hooks.
    is_in_hooks: bool,
    /// Whether a round of hooks has begun since the standby thread last checked.
    is_new_round: bool,
    /// When the standby thread's sleep times out. `None` unless it is in a long sleep.
    standby_until: Option<Tick>,
    is_closed: bool,
}

impl State {
    /// Returns whether events are queued and no thread is stepping the protocol.
    fn needs_driving(&self) -> bool {
        self.driving.is_none() && !self.events.is_empty()
    }

    fn has_job(&self) -> bool {
        self.needs_driving() || self.has_hooks()
    }

    fn has_hooks(&self) -> bool {
        !self.hooks.is_empty() || !self.continuations.is_empty()
    }

    fn take_round(&mut self) -> Job {
        if !self.continuations.is_empty() {
            return Job::Resume(mem::take(&mut self.continuations));
        }
        let waiting = self.hooks.len();
        let count = waiting.min(if waiting <= 4 * SHORT_ROUND {
            SHORT_ROUND
        } else {
            CHANGES_MAX
        });
        Job::Hooks(take_front(&mut self.hooks, count))
    }

    /// Returns whether the sleeping standby thread has work or an earlier timer. If so, marks the
    /// thread as awake, and the caller must wake it.
    fn must_wake_standby(&mut self) -> bool {
        let has_work = self.is_in_hooks && self.needs_driving();
        let timer = self.next_timer;
        let is_late = |until: &mut Tick| has_work || timer.is_some_and(|timer| timer < *until);
        self.standby_until.take_if(is_late).is_some()
    }
}

impl Queue {
    /// Queues a message and wakes a thread to handle it. A closed queue drops the message.
    pub(crate) fn push(&self, event: Message) {
        let mut state = self.state.lock();
        if !state.is_closed {
            state.events.push_back(event);
            self.unlock_and_wake(state);
        }
    }

    /// Moves `events`, which were read from the log, into the queue unless it is closed. This wakes
    /// no thread: the caller calls [`wake`](Self::wake) once it holds no lock.
    pub(crate) fn push_from_log(&self, events: &mut Vec<Message>) {
        let mut state = self.state.lock();
        if !state.is_closed {
            state.log_event_count += events.len();
            state.events.extend(events.drain(..));
        }
    }

    /// Wakes the thread that has work, if there is one.
    pub(crate) fn wake(&self) {
        self.unlock_and_wake(self.state.lock());
    }

    /// Whether there is room for more log events.
    pub(crate) fn has_room(&self) -> bool {
        let state = self.state.lock();
        state.log_event_count < LOG_EVENTS_MAX && !state.is_closed
    }

    /// Blocks until the queue has room for more log events. Returns `false` if the queue is closed.
    pub(crate) fn wait_for_room(&self) -> bool {
        let mut state = self.state.lock();
        while state.log_event_count >= LOG_EVENTS_MAX && !state.is_closed {
            self.has_room.wait(&mut state);
        }
        !state.is_closed
    }

    /// Queues hooks, which are called after the current batch. Only the driving thread calls this,
    /// so it wakes no thread.
    pub(crate) fn push_hooks(&self, hooks: &mut Vec<HookCall>) {
        if !hooks.is_empty() {
            self.state.lock().hooks.extend(hooks.drain(..));
        }
    }

    /// Queues the continuation of a hook for the driver thread. If the queue is closed, the hook
    /// fails.
    pub(crate) fn push_continuation(&self, rest: Continuation) {
        let mut state = self.state.lock();
        if state.is_closed {
            // Dropping the hook reports its failure, which takes the lock.
            drop(state);
            return;
        }
        state.continuations.push(rest);
        self.unlock_and_wake(state);
    }

    /// Ends the calling thread's turn at stepping the protocol, and records when the next timers
    /// are due. `next_timer` is on the cluster's clock, and `real_timer` is in real time.
    pub(crate) fn end_batch(&self, next_timer: Option<Tick>, real_timer: Option<Tick>) {
        let mut state = self.state.lock();
        let before = mem::replace(&mut state.real_timer, real_timer);
        if real_timer.is_some_and(|timer| before.is_none_or(|before| timer < before)) {
            self.wakes_standby.notify_one();
        }
        state.driving = None;
        state.next_timer = next_timer;
        self.unlock_and_wake(state);
    }

    /// Waits for the next job of the driver thread. None once the queue is closed and all hooks
    /// are called.
    pub(crate) fn next_job(&self) -> Option<Job> {
        let mut state = self.state.lock();
        let was_in_hooks = mem::take(&mut state.is_in_hooks);
        poll_while(&self.wakes_driver, &mut state, |state| {
            !state.has_job() && !state.is_closed
        });
        if state.needs_driving() && (was_in_hooks || !state.has_hooks()) {
            return Some(Job::Drive(self.begin_batch(state)));
        }
        if !state.has_hooks() {
            return None;
        }
        let round = state.take_round();
        state.is_in_hooks = true;
        state.is_new_round = true;
        self.unlock_and_wake(state);
        Some(round)
    }

    /// One iteration of the standby thread. Returns a batch to drive, like [`Job::Drive`], or
    /// queues an event for a due timer, or sleeps.
    pub(crate) fn stand_by(&self, now: Tick) -> Option<Vec<Message>> {
        let mut state = self.state.lock();
        if state.is_closed {
            return None;
        }
        let real_wait = state.real_timer.map(|timer| timer.since(BootClock.now()));
        if state.next_timer.take_if(|timer| *timer <= now).is_some()
            || state
                .real_timer
                .take_if(|_| real_wait == Some(Duration::ZERO))
                .is_some()
        {
            drop(state);
            self.push(Message::Step(Event::Wake));
        } else if mem::take(&mut state.is_new_round) {
            // Events do not end this wait: nearly every hook produces one.
            self.wakes_standby.wait_for(&mut state, HOOKS_WAIT);
        } else if state.is_in_hooks && state.needs_driving() {
            return Some(self.begin_batch(state));
        } else {
            let until = state.next_timer.unwrap_or(now.after(IDLE_WAIT));
            let until = until.min(now.after(real_wait.unwrap_or(IDLE_WAIT)));
            state.standby_until = Some(until);
            sync::wait_with_timeout(&self.wakes_standby, &mut state, until.since(now));
            state.standby_until = None;
        }
        None
    }

    /// Returns whether the calling thread is the one that is stepping the protocol.
    pub(crate) fn is_current_thread_driving(&self) -> bool {
        self.state.lock().driving == Some(thread::current().id())
    }

    /// Closes the queue: drops the queued events, accepts no further ones, and wakes all threads
    /// that are blocked on it.
    pub(crate) fn close(&self) {
        let mut state = self.state.lock();
        state.is_closed = true;
        let _dropped = mem::take(&mut state.events);
        drop(state);
        for waiting in [&self.has_room, &self.wakes_driver, &self.wakes_standby] {
            waiting.notify_all();
        }
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.state.lock().is_closed
    }

    /// Makes the calling thread the driving thread, and dequeues a batch of events. The batch has
    /// about as many changes as fit in one log entry, so that hooks keep pace with the log.
    fn begin_batch(&self, mut state: MutexGuard<'_, State>) -> Vec<Message> {
        state.driving = Some(thread::current().id());
        let mut count = 0;
        let mut changes = 0;
        while changes < CHANGES_MAX
            && let Some(event) = state.events.get(count)
        {
            count += 1;
            changes += event.change_count();
        }
        let batch = take_front(&mut state.events, count);
        let is_from_log =
            |event: &&Message| matches!(event, Message::Step(Event::Tail(_) | Event::Jumped(_)));
        state.log_event_count -= batch.iter().filter(is_from_log).count();
        drop(state);
        self.has_room.notify_one();
        batch
    }

    fn unlock_and_wake(&self, mut state: MutexGuard<'_, State>) {
        let has_job = state.has_job();
        let wakes_standby = state.must_wake_standby();
        drop(state);
        if has_job {
            self.wakes_driver.notify_one();
        }
        if wakes_standby {
            self.wakes_standby.notify_one();
        }
    }
}

/// Removes the first `count` items. If those are all, it takes the buffer and copies nothing.
fn take_front<T>(queue: &mut VecDeque<T>, count: usize) -> Vec<T> {
    if count < queue.len() {
        return queue.drain(..count).collect();
    }
    mem::replace(queue, VecDeque::with_capacity(count)).into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::Preparation;

    fn hooks(count: usize) -> Vec<HookCall> {
        let bundle = "acme/orders/0x00000000_0xffffffff".parse().unwrap();
        vec![HookCall::Preparation(Preparation::Cancel { bundle }); count]
    }

    /// Runs the driver thread's next job, and returns its kind and size.
    fn next(queue: &Queue) -> Option<(&'static str, usize)> {
        Some(match queue.next_job()? {
            Job::Drive(events) => {
                assert!(queue.is_current_thread_driving());
                queue.end_batch(None, None);
                ("events", events.len())
            }
            Job::Hooks(hooks) => ("hooks", hooks.len()),
            Job::Resume(hooks) => ("continuations", hooks.len()),
        })
    }

    #[test]
    fn events_and_hooks_take_turns() {
        let queue = Queue::default();
        (0..=CHANGES_MAX).for_each(|_| queue.push(Message::Stop));
        queue.push_hooks(&mut hooks(SHORT_ROUND + 1));
        let turns = [
            ("hooks", SHORT_ROUND),
            ("events", CHANGES_MAX),
            ("hooks", 1),
            ("events", 1),
        ];
        assert_eq!(turns.map(|_| next(&queue)), turns.map(Some));
    }

    #[test]
    fn standby_thread_drives_while_a_hook_blocks() {
        let queue = Queue::default();
        queue.push_hooks(&mut hooks(1));
        assert_eq!(next(&queue), Some(("hooks", 1)));
        queue.push(Message::Stop);
        assert!(queue.stand_by(Tick::ZERO).is_none(), "the hook may return");
        assert!(matches!(
            queue.stand_by(Tick::ZERO).as_deref(),
            Some([Message::Stop])
        ));

        let due = Tick::from_nanos(5);
        queue.end_batch(Some(due), None);
        assert!(queue.stand_by(due).is_none());
        assert!(matches!(
            queue.stand_by(due).as_deref(),
            Some([Message::Step(Event::Wake)])
        ));
    }

    #[test]
    fn standby_thread_wakes_only_for_an_earlier_timer() {
        let wakes = |timer| {
            let mut state = State {
                standby_until: Some(Tick::from_nanos(5)),
                next_timer: Some(Tick::from_nanos(timer)),
                events: [Message::Stop].into(),
                ..State::default()
            };
            state.must_wake_standby()
        };
        assert_eq!([4, 5, 6].map(wakes), [true, false, false]);
    }

    #[test]
    fn closed_queue_yields_hooks_but_no_events() {
        let queue = Queue::default();
        queue.push(Message::Stop);
        queue.push_hooks(&mut hooks(2));
        queue.close();
        queue.push(Message::Stop);
        assert_eq!([next(&queue), next(&queue)], [Some(("hooks", 2)), None]);
    }
}
