//! The state of a queue, as a step machine: each call returns what to do afterwards. It has no
//! threads, no waiting and no time.

use super::account::QueueAccount;
use super::batch::Batch;
use super::flow::Flow;
use super::waiters::{Waiters, Woken};
use std::collections::VecDeque;

/// The life of a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Open,
    /// No items come in any more. Those in the queue can be taken.
    Finished,
    /// The queue is empty, and no items come in.
    Closed,
}

/// What to do with an item if there is no permit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NoPermit {
    /// Refuse it.
    Refuse,
    /// Accept it while the largest size has room and there is enough memory for growing.
    Exceed,
    /// Accept it.
    Force,
}

/// The items, permits, memory account and waiters of a queue.
pub(super) struct QueueState<T> {
    pub(super) flow: Flow,
    batch: Batch,
    items: VecDeque<(T, usize)>,
    bytes: usize,
    account: Option<QueueAccount>,
    phase: Phase,
    pub(super) takers: Waiters,
    pub(super) batchers: Waiters,
    pub(super) putters: Waiters,
}

/// What to do after the lock is released.
#[derive(Debug, Default)]
pub(super) struct Deferred {
    /// Permits for the producer.
    pub(super) granted: usize,
    /// Bytes to release to the limit.
    pub(super) released: u64,
    pub(super) takers: Woken,
    pub(super) batchers: Woken,
    pub(super) putters: Woken,
}

impl Deferred {
    pub(super) fn is_due(&self) -> bool {
        self.granted > 0 || self.released > 0 || self.batchers.is_any()
    }
}

/// The result of taking.
pub(super) enum Taken<T> {
    Got(T),
    /// There is nothing, or not enough.
    Nothing,
    /// There is nothing, and nothing will come.
    Ended,
}

impl<T> QueueState<T> {
    pub(super) fn new(flow: Flow, batch: Batch, account: Option<QueueAccount>) -> Self {
        Self {
            flow,
            batch,
            items: VecDeque::new(),
            bytes: 0,
            account,
            phase: Phase::Open,
            takers: Waiters::default(),
            batchers: Waiters::default(),
            putters: Waiters::default(),
        }
    }

    pub(super) fn phase(&self) -> Phase {
        self.phase
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Follows the halvings of the limit, and shrinks in favour of queues that hold less.
    pub(super) fn settle(&mut self) {
        let Some(account) = &mut self.account else {
            return;
        };
        let mut times = account.new_halvings();
        // If the queue holds more than its size it is still following the last halving.
        if account.must_shrink() && times == 0 && self.items.len() <= self.flow.size() {
            times = 1;
        }
        if times > 0 {
            self.flow.halve(times);
            self.items.shrink_to(self.flow.size());
        }
    }

    /// Whether a put can go through, or is refused permanently.
    pub(super) fn put_is_decided(&mut self) -> bool {
        self.settle();
        self.phase != Phase::Open || self.flow.held() > 0
    }

    /// Whether an item can be taken, or none will come.
    pub(super) fn has_one(&self) -> bool {
        self.phase != Phase::Open || !self.items.is_empty()
    }

    /// Whether a batch can be taken: it is complete, or no more items can come.
    pub(super) fn has_batch(&self) -> bool {
        self.phase != Phase::Open
            || self.batch.is_met(self.items.len(), self.bytes)
            || (self.flow.held() == 0 && !self.items.is_empty())
    }

    /// Adds an item, or returns it. Checks the permits as the caller has found them: other queues
    /// on the limit may have changed them since.
    pub(super) fn put(
        &mut self,
        item: T,
        bytes: usize,
        no_permit: NoPermit,
    ) -> Result<Deferred, T> {
        if self.phase != Phase::Open || !(self.flow.held() > 0 || self.admits(no_permit)) {
            return Err(item);
        }
        self.flow.put();
        self.items.push_back((item, bytes));
        self.bytes += bytes;
        if let Some(account) = &mut self.account {
            account.charge(bytes as u64);
        }
        let mut deferred = Deferred {
            takers: self.takers.wake(1),
            ..Deferred::default()
        };
        if self.batchers.count() > 0 {
            if !self.batch.is_met(self.items.len(), self.bytes) {
                // A waiting batch consumer wants more items.
                self.ask(&mut deferred);
            }
            self.wake_batcher(&mut deferred);
        }
        Ok(deferred)
    }

    fn admits(&self, no_permit: NoPermit) -> bool {
        match no_permit {
            NoPermit::Refuse => false,
            NoPermit::Exceed => {
                let account = self.account.as_ref();
                self.items.len() < self.flow.size_max()
                    && account.is_none_or(|account| account.limit().may_grow())
            }
            NoPermit::Force => true,
        }
    }

    /// Removes the oldest item. If there is none, this counts as a request for more.
    pub(super) fn take(&mut self, deferred: &mut Deferred) -> Taken<T> {
        self.settle();
        let Some((item, bytes)) = self.items.pop_front() else {
            return self.miss(deferred);
        };
        self.left(1, bytes, deferred);
        Taken::Got(item)
    }

    /// Removes a batch if there is a complete one, or if `any` allows an incomplete one. Otherwise
    /// this counts as a request for more.
    pub(super) fn take_batch(&mut self, any: bool, deferred: &mut Deferred) -> Taken<Vec<T>> {
        self.settle();
        if !self.has_batch() {
            self.ask(deferred);
        }
        if self.items.is_empty() && self.phase != Phase::Open {
            return Taken::Ended;
        }
        if !any && !self.has_batch() {
            return Taken::Nothing;
        }
        let count = self.batch.fill(self.items.iter().map(|(_, bytes)| *bytes));
        let taken = self.items.drain(..count);
        let mut bytes = 0;
        let batch = taken.map(|(item, weight)| {
            bytes += weight;
            item
        });
        let batch = batch.collect();
        self.left(count, bytes, deferred);
        self.wake_batcher(deferred);
        Taken::Got(batch)
    }

    fn miss<R>(&mut self, deferred: &mut Deferred) -> Taken<R> {
        if self.phase != Phase::Open {
            return Taken::Ended;
        }
        self.ask(deferred);
        Taken::Nothing
    }

    /// Handles a consumer that wants more than there is.
    fn ask(&mut self, deferred: &mut Deferred) {
        let account = self.account.as_mut();
        let granted = self.flow.ask(|| account.is_none_or(QueueAccount::may_grow));
        self.granted(granted, deferred);
    }

    fn left(&mut self, count: usize, bytes: usize, deferred: &mut Deferred) {
        self.bytes -= bytes;
        if let Some(account) = &mut self.account {
            deferred.released += account.refund(bytes as u64);
        }
        let granted = self.flow.take(count);
        self.granted(granted, deferred);
    }

    fn wake_batcher(&mut self, deferred: &mut Deferred) {
        if self.batchers.count() > 0 && self.has_batch() {
            deferred.batchers.merge(self.batchers.wake(1));
        }
    }

    /// Passes on new permits, unless the queue is closed for new items.
    fn granted(&mut self, granted: usize, deferred: &mut Deferred) {
        if granted > 0 && self.phase == Phase::Open {
            deferred.granted += granted;
            deferred.putters.merge(self.putters.wake(granted));
        }
    }

    /// Returns permits that brought no item.
    pub(super) fn skip(&mut self, count: usize) -> Deferred {
        let mut deferred = Deferred::default();
        self.settle();
        let granted = self.flow.skip(count);
        self.granted(granted, &mut deferred);
        self.wake_batcher(&mut deferred);
        deferred
    }

    /// Starts again with a producer that knows of no permits.
    pub(super) fn restart(&mut self) -> Deferred {
        let mut deferred = Deferred::default();
        self.settle();
        let granted = self.flow.restart();
        self.granted(granted, &mut deferred);
        deferred
    }

    /// Closes the queue for new items.
    pub(super) fn finish(&mut self) -> Deferred {
        if self.phase == Phase::Open {
            self.phase = Phase::Finished;
        }
        self.end(0)
    }

    /// Closes the queue for new items and removes those in it.
    pub(super) fn close(&mut self) -> (Deferred, VecDeque<(T, usize)>) {
        self.phase = Phase::Closed;
        let items = std::mem::take(&mut self.items);
        let bytes = std::mem::take(&mut self.bytes);
        self.flow.take(items.len());
        (self.end(bytes), items)
    }

    /// Wakes all waiters, and releases this many bytes.
    fn end(&mut self, bytes: usize) -> Deferred {
        let account = self.account.as_mut();
        Deferred {
            released: account.map_or(0, |account| account.refund(bytes as u64) + account.end()),
            takers: self.takers.wake_all(),
            batchers: self.batchers.wake_all(),
            putters: self.putters.wake_all(),
            ..Deferred::default()
        }
    }
}
