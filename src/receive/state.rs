//! The state machine of a queue: each call returns what to do after unlocking. It has no threads,
//! no waiting and no clock.

use super::account::QueueAccount;
use super::batch::Batch;
use super::commitment::Commitment;
use super::flow::Flow;
use super::waiters::{Waiters, Woken};
use std::collections::VecDeque;

/// The lifecycle of a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Open,
    /// The queue accepts no new items, but the queued ones can still be taken.
    Finished,
    /// The queue is empty, and no items come in.
    Closed,
}

/// What to do with an item if there is no permit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OnNoPermit {
    /// Refuse the item.
    Refuse,
    /// Accept the item if the queue is below its maximum size and the memory limit allows growth.
    Exceed,
    /// Accept the item unconditionally.
    Force,
}

/// The items, permits, memory account and waiters of a queue.
pub(super) struct QueueState<T> {
    pub(super) flow: Flow,
    batch: Batch,
    items: VecDeque<(T, usize)>,
    bytes: usize,
    account: Option<QueueAccount>,
    /// The estimated memory of the permits granted to a remote producer. Set while the queue is
    /// open, if it has a limit and a remote producer.
    commitment: Option<Commitment>,
    phase: Phase,
    pub(super) takers: Waiters,
    pub(super) batch_takers: Waiters,
    pub(super) putters: Waiters,
}

/// The wake-ups, permits and memory releases that a queue defers until its lock is released.
#[derive(Debug, Default)]
pub(super) struct Deferred {
    /// The number of new permits to grant to the producer.
    pub(super) granted: usize,
    /// The number of bytes to release to the memory limit.
    pub(super) released: u64,
    pub(super) takers: Woken,
    pub(super) batch_takers: Woken,
    pub(super) putters: Woken,
}

impl Deferred {
    pub(super) fn has_work(&self) -> bool {
        self.granted > 0 || self.released > 0 || self.batch_takers.has_waiters()
    }
}

/// The result of trying to take an item or a batch from a queue.
pub(super) enum TakeResult<T> {
    Got(T),
    /// The queue is empty, or has too few items for a batch.
    Nothing,
    /// The queue is empty, and closed for new items.
    Ended,
}

impl<T> QueueState<T> {
    pub(super) fn new(flow: Flow, batch: Batch, account: Option<QueueAccount>) -> Self {
        let remote = account.as_ref().filter(|_| flow.is_remote());
        Self {
            commitment: remote.map(|account| Commitment::new(account.limit().clone())),
            flow,
            batch,
            items: VecDeque::new(),
            bytes: 0,
            account,
            phase: Phase::Open,
            takers: Waiters::default(),
            batch_takers: Waiters::default(),
            putters: Waiters::default(),
        }
    }

    pub(super) fn phase(&self) -> Phase {
        self.phase
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Halves the queue as often as the memory limit has requested, or once if a queue below its
    /// fair share needs room.
    pub(super) fn apply_memory_pressure(&mut self) {
        let Some(account) = &mut self.account else {
            return;
        };
        let mut times = account.take_halvings();
        // A queue that holds more than its size is still draining after the last halving.
        if account.must_shrink() && times == 0 && self.items.len() <= self.flow.size() {
            times = 1;
        }
        if times > 0 {
            self.flow.halve(times);
            self.items.shrink_to(self.flow.size());
        }
    }

    /// Shrinks the queue to its fair share of memory if the limit has been exceeded. `count` is the
    /// number of items charged to its account. Halving alone would not enforce the limit, because
    /// it is repeated only when usage doubles.
    fn fit_in_share(&mut self, count: usize) {
        let account = self.account.as_mut();
        if let Some(fitting) = account.and_then(|account| account.count_within_share(count)) {
            self.flow.shrink_to(fitting);
        }
    }

    /// Whether a put would not wait: it has a permit, or the queue is closed.
    pub(super) fn is_put_ready(&mut self) -> bool {
        self.apply_memory_pressure();
        self.phase != Phase::Open || self.flow.held() > 0
    }

    /// Whether an item can be taken, or none will come.
    pub(super) fn is_take_ready(&self) -> bool {
        self.phase != Phase::Open || !self.items.is_empty()
    }

    /// Whether a batch can be taken: it is complete, or no more items can come.
    pub(super) fn is_batch_ready(&self) -> bool {
        self.phase != Phase::Open
            || self.batch.is_full(self.items.len(), self.bytes)
            || (self.flow.held() == 0 && !self.items.is_empty())
    }

    /// Adds an item to the queue, or returns it as the error if the queue does not accept it. Does
    /// not apply memory pressure again, so that the permit that the caller saw is still there.
    pub(super) fn put(
        &mut self,
        item: T,
        bytes: usize,
        on_no_permit: OnNoPermit,
    ) -> Result<Deferred, T> {
        if self.phase != Phase::Open || !(self.flow.held() > 0 || self.admits(on_no_permit)) {
            return Err(item);
        }
        self.flow.put();
        self.items.push_back((item, bytes));
        self.bytes += bytes;
        if let Some(account) = &mut self.account
            && account.charge(bytes as u64)
        {
            self.flow.revoke_permits();
        }
        if let Some(commitment) = &mut self.commitment {
            commitment.record_item(bytes);
            commitment.update(&self.flow, false);
        }
        if !self.flow.can_halve() {
            // Nothing else would stop large items from filling a size that is meant for a batch.
            self.fit_in_share(self.items.len());
        }
        let mut deferred = Deferred {
            takers: self.takers.wake(1),
            ..Deferred::default()
        };
        if self.batch_takers.count() > 0 {
            if !self.batch.is_full(self.items.len(), self.bytes) {
                // A waiting batch consumer wants more items.
                self.on_demand(&mut deferred);
            }
            self.wake_batch_taker(&mut deferred);
        }
        Ok(deferred)
    }

    fn admits(&self, on_no_permit: OnNoPermit) -> bool {
        match on_no_permit {
            OnNoPermit::Refuse => false,
            OnNoPermit::Exceed => {
                let account = self.account.as_ref();
                self.items.len() < self.flow.size_max()
                    && account.is_none_or(|account| account.limit().may_grow())
            }
            OnNoPermit::Force => true,
        }
    }

    /// Removes the oldest item. If the queue is open but empty, the call counts as demand for more
    /// items, which may grow the queue.
    pub(super) fn take(&mut self, deferred: &mut Deferred) -> TakeResult<T> {
        self.apply_memory_pressure();
        let Some((item, bytes)) = self.items.pop_front() else {
            return self.on_empty(deferred);
        };
        self.on_removed(1, bytes, deferred);
        TakeResult::Got(item)
    }

    /// Removes a complete batch, or any batch with `allow_partial`. An incomplete batch counts as
    /// demand.
    pub(super) fn take_batch(
        &mut self,
        allow_partial: bool,
        deferred: &mut Deferred,
    ) -> TakeResult<Vec<T>> {
        self.apply_memory_pressure();
        if self.items.is_empty() && self.phase != Phase::Open {
            return TakeResult::Ended;
        }
        // With a fast producer, a queue that has shrunk always has a short batch ready. Unless that
        // counts as demand, it never grows back when its items become smaller.
        let is_cut_short = self.flow.is_below_initial_size()
            && !self.batch.is_full(self.items.len(), self.bytes)
            && (self.grows_by_commitment_alone()
                || self
                    .account
                    .as_ref()
                    .is_some_and(QueueAccount::has_room_to_double));
        if is_cut_short || !self.is_batch_ready() {
            self.on_demand(deferred);
        }
        if !allow_partial && !self.is_batch_ready() {
            return TakeResult::Nothing;
        }
        let count = self
            .batch
            .count_fitting(self.items.iter().map(|(_, bytes)| *bytes));
        let taken = self.items.drain(..count);
        let mut bytes = 0;
        let batch = taken.map(|(item, weight)| {
            bytes += weight;
            item
        });
        let batch = batch.collect();
        self.on_removed(count, bytes, deferred);
        TakeResult::Got(batch)
    }

    fn on_empty<R>(&mut self, deferred: &mut Deferred) -> TakeResult<R> {
        if self.phase != Phase::Open {
            return TakeResult::Ended;
        }
        self.on_demand(deferred);
        TakeResult::Nothing
    }

    /// Returns whether the queue may grow regardless of current memory usage: it has a remote
    /// producer, and is too small for a batch. Such a queue starts small, and must be able to reach
    /// the size of a batch as long as its permits fit in the limit.
    fn grows_by_commitment_alone(&self) -> bool {
        self.commitment.is_some() && self.flow.is_below_initial_size()
    }

    /// Grows the queue, if that is allowed, because a consumer wants more items than it holds.
    fn on_demand(&mut self, deferred: &mut Deferred) {
        let next_size = match &self.commitment {
            Some(commitment) => commitment.next_size(&self.flow),
            None => Some(self.flow.size_doubled()),
        };
        let ignores_usage = self.grows_by_commitment_alone();
        let account = self.account.as_mut();
        let granted = self.flow.on_demand(|| {
            // This comes first, because a refusal asks the larger queues to shrink.
            let is_usage_low = account.is_none_or(QueueAccount::may_grow);
            next_size.filter(|_| is_usage_low || ignores_usage)
        });
        self.issue_permits(granted, deferred);
    }

    fn on_removed(&mut self, count: usize, bytes: usize, deferred: &mut Deferred) {
        self.fit_in_share(self.items.len() + count);
        if let Some(commitment) = &self.commitment {
            self.flow.shrink_to(commitment.size_allowed(&self.flow));
        }
        self.bytes -= bytes;
        if let Some(account) = &mut self.account {
            deferred.released += account.refund(bytes as u64);
        }
        let granted = self.flow.take(count);
        self.issue_permits(granted, deferred);
        self.wake_batch_taker(deferred);
    }

    fn wake_batch_taker(&mut self, deferred: &mut Deferred) {
        if self.batch_takers.count() > 0 && self.is_batch_ready() {
            deferred.batch_takers.merge(self.batch_takers.wake(1));
        }
    }

    /// Adds `granted` new permits, and the wake-up of waiting producers, to the `deferred` work.
    /// Grants nothing if the queue is closed for new items.
    fn issue_permits(&mut self, granted: usize, deferred: &mut Deferred) {
        if let Some(commitment) = &mut self.commitment {
            commitment.update(&self.flow, granted > 0);
        }
        if granted > 0 && self.phase == Phase::Open {
            deferred.granted += granted;
            deferred.putters.merge(self.putters.wake(granted));
        }
    }

    /// Takes back permits that brought no item.
    pub(super) fn skip(&mut self, count: usize) -> Deferred {
        let mut deferred = Deferred::default();
        self.apply_memory_pressure();
        let granted = self.flow.skip(count);
        self.issue_permits(granted, &mut deferred);
        self.wake_batch_taker(&mut deferred);
        deferred
    }

    /// Resets the permits for a producer that holds none.
    pub(super) fn restart(&mut self) -> Deferred {
        let mut deferred = Deferred::default();
        self.apply_memory_pressure();
        let granted = self.flow.restart();
        self.issue_permits(granted, &mut deferred);
        deferred
    }

    /// Closes the queue for new items.
    pub(super) fn finish(&mut self) -> Deferred {
        if self.phase == Phase::Open {
            self.phase = Phase::Finished;
        }
        self.wake_all_and_release(0)
    }

    /// Closes the queue for new items and removes those in it.
    pub(super) fn close(&mut self) -> (Deferred, VecDeque<(T, usize)>) {
        self.phase = Phase::Closed;
        let items = std::mem::take(&mut self.items);
        let bytes = std::mem::take(&mut self.bytes);
        self.flow.take(items.len());
        (self.wake_all_and_release(bytes), items)
    }

    /// Returns the deferred work for a queue that is finished or closed: waking all waiters, and
    /// releasing the `bytes` of its removed items and its unused reserve of memory.
    fn wake_all_and_release(&mut self, bytes: usize) -> Deferred {
        self.commitment = None;
        let account = self.account.as_mut();
        Deferred {
            released: account.map_or(0, |account| account.refund(bytes as u64) + account.end()),
            takers: self.takers.wake_all(),
            batch_takers: self.batch_takers.wake_all(),
            putters: self.putters.wake_all(),
            ..Deferred::default()
        }
    }
}
