//! Decides the order in which callers get the connections of a pool. [`Queue`] states the rules,
//! and these notes give the reasons. A *flush* is a transaction that writes cached data, usually
//! from a `release` hook.
//!
//! # Hooks and requests share the pool
//!
//! If hooks always went first, requests would be refused on bundles that do not move, and would
//! exceed `request_grace` on those that do. If some connections were reserved for hooks, they would
//! be idle most of the time, yet too few during a drain. So each [`Priority`] gets an equal share.
//! A share counts the connections held, because with equal turns slow callers would end up holding
//! nearly all of them.
//!
//! The library marks the thread that is calling or polling a hook. The pool reads that mark, so
//! programs can use the same methods in hooks and in requests.
//!
//! # Overload
//!
//! A timeout on each wait would fail the last requests of a harmless burst, but without any limit
//! the queue could grow forever. So the queue counts as overloaded only once its oldest waiter has
//! waited for the timeout. By then, all requests of a short burst have already joined it.
//!
//! An overloaded priority yields to `release` hooks. Otherwise its backlog would occupy half of the
//! pool until the deadline of `close`, to produce responses that are late anyway. An alternative is
//! to let a flush go first once the flush itself has waited for the timeout. That helps less, and
//! would starve requests even when there are few.
//!
//! # When no bundle is served any more
//!
//! Requests then yield to `release` hooks, and keep only one connection, for health checks.
//! Otherwise work that needs no bundle, such as reads that any broker answers, would halve the rate
//! of flushes until the deadline. Requests that were queued before the last flush keep their share,
//! because one that has exceeded `request_grace` may still write to a cache.
//!
//! While the program holds a bundle's `Served`, the bundle counts as served until its `release`
//! hook calls `begin`. A `FencedStore` that has claimed no bundle for `acquire` or `activate`
//! cannot tell which bundles are served, so its shares stay equal.
//!
//! # A flush and earlier transactions of its bundle
//!
//! An earlier transaction must not run after the flush of `release`, which it could overwrite with
//! older data. So the flush lets those transactions go first, but only until the oldest has waited
//! for the timeout, or an overload would delay the flush after all. The oldest transaction then
//! stays ahead, because it may be a periodic flush. The others are refused; they have exceeded
//! `request_grace` by then.

use deedbook::clock::{BootClock, Clock, Tick};
use deedbook::{BundleId, Fence};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::timeout;

/// The priority of a caller that waits for a connection. The most urgent variant is first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Priority {
    /// A call from a `release` hook, which flushes cached writes.
    Release,
    /// A call from a hook other than `release`, or a transaction of an ownership that has ended,
    /// for which `release` waits.
    Handover,
    Request,
}

/// Admits a limited number of callers at a time to a connection pool. A caller is *guarded* if it
/// begins a fenced transaction for a bundle.
///
/// A free connection goes to the priority that holds the fewest connections, so a backlog of hooks
/// cannot starve requests, nor the reverse. Within a priority, guarded and unguarded callers take
/// turns, so that a backlog of reads does not delay writes. Otherwise callers are admitted in order
/// of arrival.
///
/// A priority whose oldest caller has waited for the timeout is overloaded, and yields to releases.
/// Its answers are late either way, whereas a flush that misses the deadline of `close` loses
/// writes. Once no bundle is served, requests that were queued after the last flush yield too, but
/// keep one connection.
pub(crate) struct Queue {
    size: usize,
    /// Guards the waiting and the admitted callers. Never held during a call.
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    timeout: Duration,
    next_number: u64,
    /// How many callers have ever been admitted.
    turns: u64,
    /// The waiting callers, by ticket number, so the oldest is first.
    waiters: BTreeMap<u64, Waiter>,
    shares: BTreeMap<Priority, Share>,
    /// The ownerships whose flush is still to come: requests can still use them, and their
    /// `release` hook has not yet queued for a connection.
    expected_flushes: BTreeSet<(Fence, BundleId)>,
    /// The ticket number of the last expected flush that has joined the queue. It is 0 if
    /// ownerships have ended only without a flush, and `None` if none has ended.
    last_flush: Option<u64>,
}

/// The admitted and waiting callers of one priority, as ticket numbers.
#[derive(Default)]
struct Share {
    admitted: BTreeSet<u64>,
    /// The waiters that will begin a fenced transaction. All others are in `unguarded`.
    guarded: BTreeSet<u64>,
    unguarded: BTreeSet<u64>,
    /// The value of `State::turns` when a caller of this priority was last admitted.
    last_turn: u64,
    /// Whether the last admitted caller wanted a fenced transaction, so that the other kind of
    /// caller goes next. `None` if no other caller was waiting then.
    was_guarded: Option<bool>,
}

struct Waiter {
    priority: Priority,
    /// The fencing token and bundle of the caller's transaction; `None` if it only wants a
    /// connection.
    guard: Option<(Fence, BundleId)>,
    since: Tick,
    admit: oneshot::Sender<()>,
    /// Senders that are dropped when the waiter leaves the queue, which wakes the flushes that wait
    /// for it.
    watchers: Vec<oneshot::Sender<()>>,
}

/// A place in the queue, and then among the admitted callers. Dropping it gives the place up.
pub(crate) struct Ticket {
    queue: Arc<Queue>,
    number: u64,
}

/// A handle that makes the queue count a bundle as served. It is dropped once the ownership has
/// ended and no request uses it. The queue cannot rely on seeing the flush in `release`, which
/// `hooks_max` can delay, and which need not use a fenced transaction.
pub(crate) struct ExpectedFlush {
    queue: Arc<Queue>,
    guard: (Fence, BundleId),
}

/// Completes when a ticket is admitted. Fails if the `release` of its ownership has overtaken it.
pub(crate) type Admission = oneshot::Receiver<()>;

impl Queue {
    pub(crate) fn new(size: usize, timeout: Duration) -> Arc<Self> {
        let state = Mutex::new(State {
            timeout,
            ..State::default()
        });
        Arc::new(Self { size, state })
    }

    pub(crate) fn admitted(&self) -> usize {
        self.state.lock().admitted()
    }

    /// Counts an ownership as served, until its `release` hook queues for a connection or the
    /// returned handle is dropped.
    pub(crate) fn expect_flush(self: &Arc<Self>, guard: (Fence, BundleId)) -> ExpectedFlush {
        self.state.lock().expected_flushes.insert(guard.clone());
        let queue = Arc::clone(self);
        ExpectedFlush { queue, guard }
    }

    /// Whether the oldest guarded or unguarded request has waited for the timeout. The two kinds
    /// take turns, so a backlog of one is no reason to refuse the other.
    pub(crate) fn is_overloaded(&self, is_guarded: bool) -> bool {
        let state = self.state.lock();
        let requests = state.shares.get(&Priority::Request);
        requests.is_some_and(|share| state.is_overloaded(share, is_guarded))
    }

    /// Waits until the queued transactions of an ownership are admitted, or the oldest has waited
    /// for `age_max`. A flush calls this before it overtakes them, because they can hold
    /// acknowledged writes.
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
            if state.expected_flushes.remove(guard) {
                state.last_flush = Some(state.next_number);
            }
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
    fn admitted(&self) -> usize {
        self.shares.values().map(|share| share.admitted.len()).sum()
    }

    fn is_overloaded(&self, share: &Share, is_guarded: bool) -> bool {
        let oldest = share
            .oldest(is_guarded)
            .and_then(|number| self.waiters.get(&number));
        oldest.is_some_and(|oldest| BootClock.now().since(oldest.since) >= self.timeout)
    }

    fn yields_to_releases(&self, priority: Priority, share: &Share) -> bool {
        let releases = self.shares.get(&Priority::Release);
        if priority == Priority::Release || !releases.is_some_and(Share::has_waiters) {
            return false;
        }
        if self.is_overloaded(share, true) || self.is_overloaded(share, false) {
            return true;
        }
        priority == Priority::Request
            && !share.admitted.is_empty()
            && self.follows_all_flushes(share)
    }

    /// Returns whether no bundle is served any more, and all waiters in `share` were queued after
    /// the last flush. None of them can then be a request that has outlasted `request_grace`.
    fn follows_all_flushes(&self, share: &Share) -> bool {
        let mut oldest = share.oldest(true).into_iter().chain(share.oldest(false));
        self.expected_flushes.is_empty()
            && self
                .last_flush
                .is_some_and(|flush| oldest.all(|number| number > flush))
    }

    fn order_of(&mut self, waiter: &Waiter) -> &mut BTreeSet<u64> {
        let share = self.shares.entry(waiter.priority).or_default();
        match waiter.guard {
            Some(_) => &mut share.guarded,
            None => &mut share.unguarded,
        }
    }

    fn insert(&mut self, number: u64, waiter: Waiter) {
        self.order_of(&waiter).insert(number);
        self.waiters.insert(number, waiter);
    }

    fn remove(&mut self, number: u64) -> Option<Waiter> {
        let waiter = self.waiters.remove(&number)?;
        self.order_of(&waiter).remove(&number);
        Some(waiter)
    }

    fn promote(&mut self, number: u64, priority: Priority) {
        if let Some(mut waiter) = self.remove(number) {
            waiter.priority = waiter.priority.min(priority);
            self.insert(number, waiter);
        }
    }

    /// Reorders or refuses the queued transactions of an ownership whose `release` is about to
    /// flush.
    ///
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

    /// Returns the next ticket to admit, from the priority that holds the fewest connections. Ties
    /// take turns: if the most urgent priority always won, requests would starve in a pool with
    /// fewer places than there are priorities.
    fn next_to_admit(&self) -> Option<u64> {
        let (_, share) = self
            .shares
            .iter()
            .filter(|(_, share)| share.has_waiters())
            .filter(|(priority, share)| !self.yields_to_releases(**priority, share))
            .min_by_key(|(_, share)| (share.admitted.len(), share.last_turn))?;
        share.next_to_admit()
    }

    fn admit(&mut self, size: usize) {
        while self.admitted() < size
            && let Some(number) = self.next_to_admit()
            && let Some(waiter) = self.remove(number)
        {
            self.turns += 1;
            let share = self.shares.entry(waiter.priority).or_default();
            share.admitted.insert(number);
            share.last_turn = self.turns;
            share.was_guarded = share.has_waiters().then_some(waiter.guard.is_some());
            // If the caller has given up, it is about to drop its ticket.
            let _ = waiter.admit.send(());
        }
    }
}

impl Share {
    fn has_waiters(&self) -> bool {
        !self.guarded.is_empty() || !self.unguarded.is_empty()
    }

    fn oldest(&self, is_guarded: bool) -> Option<u64> {
        let order = if is_guarded {
            &self.guarded
        } else {
            &self.unguarded
        };
        order.first().copied()
    }

    fn next_to_admit(&self) -> Option<u64> {
        let ranks = [true, false].into_iter().filter_map(|is_guarded| {
            let had_last_turn = self.was_guarded == Some(is_guarded);
            Some((had_last_turn, self.oldest(is_guarded)?))
        });
        ranks.min().map(|(_, number)| number)
    }
}

impl Waiter {
    fn precedes_flush_of(&self, guard: &(Fence, BundleId)) -> bool {
        self.priority != Priority::Release && self.guard.as_ref() == Some(guard)
    }
}

impl Ticket {
    /// Raises the ticket's priority, if it is still waiting.
    pub(crate) fn promote(&self, priority: Priority) {
        self.queue.state.lock().promote(self.number, priority);
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        let mut state = self.queue.state.lock();
        state.remove(self.number);
        for share in state.shares.values_mut() {
            share.admitted.remove(&self.number);
        }
        state.admit(self.queue.size);
    }
}

impl Drop for ExpectedFlush {
    fn drop(&mut self) {
        let mut state = self.queue.state.lock();
        state.expected_flushes.remove(&self.guard);
        // None of the waiting requests holds this ownership.
        state.last_flush.get_or_insert(0);
    }
}

#[cfg(test)]
mod tests {
    use super::Priority::{Handover, Release, Request};
    use super::*;
    use std::collections::VecDeque;

    /// A priority, and whether the call is guarded.
    type Call = (Priority, bool);

    const FLUSH: Call = (Release, true);
    const LOAD: Call = (Handover, false);
    const READ: Call = (Request, false);
    const WRITE: Call = (Request, true);

    fn ownership(fence: u64) -> (Fence, BundleId) {
        let bundle = "shop/carts/0x00000000_0xffffffff".parse().unwrap();
        (Fence::new(fence), bundle)
    }

    /// The callers of one queue. Each has an ownership of its own.
    struct Callers {
        queue: Arc<Queue>,
        joined: u64,
        waiting: Vec<(Call, Ticket, Admission)>,
        running: VecDeque<(Call, Ticket)>,
    }

    impl Callers {
        /// Creates a queue that admits `size` callers at a time, and queues 100 callers for each of
        /// `calls`, in the given order.
        fn with_backlogs(size: usize, calls: &[Call]) -> Self {
            let mut callers = Self {
                queue: Queue::new(size, Duration::MAX),
                joined: 0,
                waiting: Vec::new(),
                running: VecDeque::new(),
            };
            for call in calls.iter().flat_map(|call| [*call; 100]) {
                callers.join(call);
            }
            callers
        }

        fn join(&mut self, call @ (priority, is_guarded): Call) {
            self.joined += 1;
            let guard = is_guarded.then(|| ownership(self.joined));
            let (ticket, admission) = self.queue.join(priority, guard);
            self.waiting.push((call, ticket, admission));
            self.start_admitted();
        }

        fn start_admitted(&mut self) {
            let admitted = self
                .waiting
                .extract_if(.., |(_, _, admission)| admission.try_recv().is_ok());
            self.running
                .extend(admitted.map(|(call, ticket, _)| (call, ticket)));
        }

        /// Ends the running call at an index, and returns the one that gets its place.
        fn finish(&mut self, index: usize) -> Call {
            self.running.remove(index);
            self.start_admitted();
            assert_eq!(self.running.len(), self.queue.size);
            self.running.back().unwrap().0
        }

        fn finish_oldest(&mut self, count: usize) -> Vec<Call> {
            (0..count).map(|_| self.finish(0)).collect()
        }

        fn held_by(&self, call: Call) -> usize {
            self.running.iter().filter(|(it, _)| *it == call).count()
        }
    }

    #[test]
    fn call_gets_the_next_place_despite_the_backlog_of_another_priority() {
        for size in [1, 2, 10] {
            for (backlog, call) in [(FLUSH, READ), (LOAD, WRITE), (WRITE, FLUSH), (FLUSH, LOAD)] {
                let mut callers = Callers::with_backlogs(size, &[backlog]);
                assert_eq!(callers.held_by(backlog), size);
                callers.join(call);
                assert_eq!(callers.finish(0), call, "{size} places, {backlog:?}");
            }
        }
    }

    #[test]
    fn busy_priorities_hold_equal_shares() {
        let calls = [FLUSH, LOAD, WRITE];
        let mut callers = Callers::with_backlogs(9, &calls);
        callers.finish_oldest(9);
        assert_eq!(calls.map(|call| callers.held_by(call)), [3, 3, 3]);
    }

    #[test]
    fn slow_requests_do_not_take_the_share_of_quick_flushes() {
        let mut callers = Callers::with_backlogs(10, &[WRITE, FLUSH]);
        assert_eq!(callers.finish_oldest(5), [FLUSH; 5]);
        for _ in 0..50 {
            assert_eq!(callers.finish(9), FLUSH);
        }
    }

    #[test]
    fn priorities_take_turns_if_there_are_too_few_places_for_all() {
        for size in [1, 2] {
            let mut callers = Callers::with_backlogs(size, &[READ, LOAD, FLUSH]);
            assert_eq!(callers.finish_oldest(9), [FLUSH, LOAD, READ].repeat(3));
        }
    }

    #[test]
    fn overloaded_priorities_yield_to_releases_but_not_to_each_other() {
        let mut callers = Callers::with_backlogs(2, &[READ, LOAD, FLUSH]);
        callers.queue.state.lock().timeout = Duration::ZERO;
        assert_eq!(callers.finish_oldest(100), [FLUSH; 100]);
        assert_eq!(callers.finish_oldest(4), [LOAD, READ].repeat(2));
    }

    #[test]
    fn requests_keep_one_place_once_no_bundle_is_served() {
        let mut callers = Callers::with_backlogs(10, &[FLUSH]);
        let served = callers.queue.expect_flush(ownership(1_000));
        let _flushing = callers.queue.expect_flush(ownership(callers.joined + 1));
        callers.join(FLUSH);
        (0..100).for_each(|_| callers.join(READ));
        callers.finish_oldest(10);
        assert_eq!(callers.held_by(READ), 5);

        drop(served);
        callers.finish_oldest(20);
        assert_eq!(callers.held_by(READ), 1);
    }

    #[test]
    fn requests_from_before_the_last_flush_keep_their_share() {
        let mut callers = Callers::with_backlogs(10, &[FLUSH, READ]);
        let _flushing = callers.queue.expect_flush(ownership(callers.joined + 1));
        callers.join(FLUSH);
        callers.finish_oldest(20);
        assert_eq!(callers.held_by(READ), 5);
    }

    #[test]
    fn flushes_do_not_use_up_the_turns_of_writes() {
        let mut callers = Callers::with_backlogs(2, &[FLUSH, READ, WRITE]);
        assert_eq!(
            callers.finish_oldest(12),
            [READ, FLUSH, WRITE, FLUSH].repeat(3)
        );
    }
}
