//! The order in which callers get the connections of a pool (docs/decisions/postgres-engine.md).

use deedbook::clock::{BootClock, Clock, Tick};
use deedbook::{BundleId, Fence};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::timeout;

/// Who waits for a connection, the most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Priority {
    /// A `release` hook.
    Release,
    /// Another hook, or a transaction of an ownership that has ended, for which `release` waits.
    Handover,
    Request,
}

/// Admits a limited number of callers at a time, by priority and then in order of arrival.
///
/// Guarded and unguarded callers of the same priority take turns, so that a backlog of reads does
/// not delay writes.
pub(crate) struct Queue {
    size: usize,
    /// Guards who waits and who is admitted. Never held during a call.
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    next_number: u64,
    admitted: BTreeSet<u64>,
    /// By the number of their tickets, so the oldest is first.
    waiters: BTreeMap<u64, Waiter>,
    /// The guarded waiters, in the order of admission.
    guarded: BTreeSet<(Priority, u64)>,
    unguarded: BTreeSet<(Priority, u64)>,
    /// Whether the caller that was admitted last was guarded. `None` if it left nobody waiting.
    was_guarded: Option<bool>,
}

struct Waiter {
    priority: Priority,
    /// The ownership that guards its transaction.
    guard: Option<(Fence, BundleId)>,
    since: Tick,
    admit: oneshot::Sender<()>,
    /// Dropped when it leaves the queue.
    watchers: Vec<oneshot::Sender<()>>,
}

/// A place in the queue, and then among the admitted callers. Dropping it gives the place up.
pub(crate) struct Ticket {
    queue: Arc<Queue>,
    number: u64,
}

/// Completes when a ticket is admitted. Fails if the `release` of its ownership has overtaken it.
pub(crate) type Admission = oneshot::Receiver<()>;

impl Queue {
    pub(crate) fn new(size: usize) -> Arc<Self> {
        let state = Mutex::default();
        Arc::new(Self { size, state })
    }

    pub(crate) fn admitted(&self) -> usize {
        self.state.lock().admitted.len()
    }

    /// How long the oldest guarded or unguarded request has waited. The two kinds take turns, so a
    /// backlog of one is no reason to refuse the other.
    pub(crate) fn longest_wait(&self, is_guarded: bool) -> Duration {
        let state = self.state.lock();
        let order = if is_guarded {
            &state.guarded
        } else {
            &state.unguarded
        };
        let oldest = order.range((Priority::Request, 0)..).next();
        let oldest = oldest.and_then(|(_, number)| state.waiters.get(number));
        oldest.map_or(Duration::ZERO, |oldest| BootClock.now().since(oldest.since))
    }

    /// Waits until the queued transactions of an ownership are admitted, or the oldest has waited for
    /// `age_max`. They may hold acknowledged writes, so only a lasting backlog is refused for a flush.
    pub(crate) async fn wait_for_backlog(&self, guard: &(Fence, BundleId), age_max: Duration) {
        while let Some((since, has_left)) = self.watch_backlog(guard) {
            let left = age_max.saturating_sub(BootClock.now().since(since));
            if timeout(left, has_left).await.is_err() {
                return;
            }
        }
    }

    /// If an ownership has several waiters, returns when the first one came, and a receiver that
    /// fails when the last one leaves the queue. A single waiter is no backlog, because it always
    /// stays ahead of the flush.
    fn watch_backlog(&self, guard: &(Fence, BundleId)) -> Option<(Tick, oneshot::Receiver<()>)> {
        let mut state = self.state.lock();
        let mut backlog = state
            .waiters
            .values_mut()
            .filter(|waiter| waiter.precedes_flush_of(guard));
        let since = backlog.next()?.since;
        let (watcher, has_left) = oneshot::channel();
        backlog.next_back()?.watchers.push(watcher);
        Some((since, has_left))
    }

    pub(crate) fn join(
        self: &Arc<Self>,
        priority: Priority,
        guard: Option<(Fence, BundleId)>,
    ) -> (Ticket, Admission) {
        let (admit, admission) = oneshot::channel();
        let waiter = Waiter {
            priority,
            guard,
            since: BootClock.now(),
            admit,
            watchers: Vec::new(),
        };
        let mut state = self.state.lock();
        if priority == Priority::Release
            && let Some(guard) = &waiter.guard
        {
            state.make_way_for_flush(guard);
        }
        let number = state.next_number;
        state.next_number += 1;
        state.insert(number, waiter);
        state.admit(self.size);
        let queue = Arc::clone(self);
        (Ticket { queue, number }, admission)
    }
}

impl State {
    fn order_of(&mut self, waiter: &Waiter) -> &mut BTreeSet<(Priority, u64)> {
        match waiter.guard {
            Some(_) => &mut self.guarded,
            None => &mut self.unguarded,
        }
    }

    fn insert(&mut self, number: u64, waiter: Waiter) {
        self.order_of(&waiter).insert((waiter.priority, number));
        self.waiters.insert(number, waiter);
    }

    fn remove(&mut self, number: u64) -> Option<Waiter> {
        let waiter = self.waiters.remove(&number)?;
        self.order_of(&waiter).remove(&(waiter.priority, number));
        Some(waiter)
    }

    fn promote(&mut self, number: u64, priority: Priority) {
        if let Some(mut waiter) = self.remove(number) {
            waiter.priority = waiter.priority.min(priority);
            self.insert(number, waiter);
        }
    }

    /// An earlier transaction of the same ownership must not begin after the last flush, which it
    /// could overwrite. The oldest stays ahead, because it may be a periodic flush that has taken
    /// its data out of the cache. Any backlog behind it is refused.
    fn make_way_for_flush(&mut self, guard: &(Fence, BundleId)) {
        let overtaken = self
            .waiters
            .iter()
            .filter(|(_, waiter)| waiter.precedes_flush_of(guard));
        let overtaken = Vec::from_iter(overtaken.map(|(number, _)| *number));
        if let Some((oldest, backlog)) = overtaken.split_first() {
            self.promote(*oldest, Priority::Release);
            for number in backlog {
                self.remove(*number);
            }
        }
    }

    fn next_to_admit(&self) -> Option<u64> {
        let heads = [(true, &self.guarded), (false, &self.unguarded)];
        let ranks = heads.into_iter().filter_map(|(is_guarded, order)| {
            let (priority, number) = order.first()?;
            let had_last_turn = self.was_guarded == Some(is_guarded);
            Some((*priority, had_last_turn, *number))
        });
        ranks.min().map(|(_, _, number)| number)
    }

    fn admit(&mut self, size: usize) {
        while self.admitted.len() < size
            && let Some(number) = self.next_to_admit()
            && let Some(waiter) = self.remove(number)
        {
            self.was_guarded = (!self.waiters.is_empty()).then_some(waiter.guard.is_some());
            self.admitted.insert(number);
            // If the caller has given up, it is about to drop its ticket.
            let _ = waiter.admit.send(());
        }
    }
}

impl Waiter {
    fn precedes_flush_of(&self, guard: &(Fence, BundleId)) -> bool {
        self.priority != Priority::Release && self.guard.as_ref() == Some(guard)
    }
}

impl Ticket {
    /// Raises its priority, if it still waits.
    pub(crate) fn promote(&self, priority: Priority) {
        self.queue.state.lock().promote(self.number, priority);
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        let mut state = self.queue.state.lock();
        state.remove(self.number);
        state.admitted.remove(&self.number);
        state.admit(self.queue.size);
    }
}
