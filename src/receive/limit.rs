//! A memory limit that any number of queues and producers share.
//!
//! If a full limit refused items, busy queues could starve the others. So a permit always
//! guarantees a slot, and the limit acts on the sizes of the queues instead. They stop growing at
//! one threshold, and are halved at a higher one. The gap keeps usage that hovers around a
//! threshold from halving them again and again.
//!
//! The queues that grew first could keep all the memory, and so could a queue whose items become
//! much larger. So under pressure, queues above their fair share shrink too.
//!
//! The limit only counts the halvings, and each queue applies them when it is next used. That needs
//! no list of queues and no callbacks.
//!
//! A strict limit would need permits in bytes, and a producer that knows the size of its next item.

use super::memory_waiters::{MemoryWaiters, Ticket};
use super::usage::{GROWTH_STOPS_PERCENT, Usage};
use crate::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use crate::sync::{Condvar, Mutex, MutexGuard};
use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

/// A memory limit, in bytes, shared by any number of queues and producers. Cheap to clone; clones
/// refer to the same limit.
///
/// Queues always charge their items to the limit, because those items already exist. The limit
/// controls the queues' sizes. They may grow only while usage is below 75 %. Above 95 %, all of
/// them halve their size, whichever queue used the memory. They halve it again each time usage
/// doubles, until they may grow again. If a queue cannot grow and holds less than its fair share,
/// each queue that holds more than its share halves its size once. After usage has exceeded 100 %,
/// such a queue shrinks to the number of items that fit in its share, before it grants new permits.
///
/// The permits of a [remote](super::QueueBuilder::remote) producer cannot be revoked, so each counts
/// in advance, at the average weight of its queue's recent items. These queues grow beyond twice
/// their minimum size, and beyond half of their fair share, only while all permits fit in the
/// limit. Until such a queue can hold a batch, that is the only condition for its growth. Permits
/// are not part of [`used`](Self::used).
///
/// Producers reserve memory before they allocate it. A reservation succeeds if usage does not
/// already exceed the limit. A reservation larger than the whole limit therefore succeeds too, and
/// others wait until it is released.
///
/// # Examples
///
/// ```
/// use deedbook::receive::MemoryLimit;
/// use std::time::Duration;
///
/// let limit = MemoryLimit::new(1_000);
/// let held = limit.try_reserve(1_200).expect("nothing is used");
/// assert_eq!(limit.usage_percent(), 120.0);
/// assert!(limit.reserve_for(1, Duration::ZERO).is_none());
/// drop(held);
/// assert_eq!(limit.used(), 0);
///
/// let none = MemoryLimit::unlimited();
/// let _held = none.try_reserve(1 << 40).expect("there is no limit");
/// assert_eq!(none.usage_percent(), 0.0);
/// ```
#[derive(Clone)]
pub struct MemoryLimit(Arc<Shared>);

struct Shared {
    usage: Usage,
    /// Guards the list of waiters. No other lock is taken and no waiter is woken while it is held.
    waiters: Mutex<MemoryWaiters>,
    served: Condvar,
    /// The number of reservations that wait for memory. While it is zero, a release need not take
    /// the lock.
    waiting: AtomicUsize,
    /// How many times a queue below its fair share could not grow, and so asked the larger queues
    /// to shrink.
    shrink_requests: AtomicU64,
    /// The number of queues that share the limit.
    queues: AtomicU64,
    /// The bytes that queues with remote producers would hold if all their permits were used.
    committed: AtomicU64,
}

impl MemoryLimit {
    /// Creates a limit of `bytes` bytes. Zero means no limit.
    #[must_use]
    pub fn new(bytes: u64) -> Self {
        Self(Arc::new(Shared {
            usage: Usage::new(bytes),
            waiters: Mutex::new(MemoryWaiters::default()),
            served: Condvar::new(),
            waiting: AtomicUsize::new(0),
            shrink_requests: AtomicU64::new(0),
            queues: AtomicU64::new(0),
            committed: AtomicU64::new(0),
        }))
    }

    /// Creates an unlimited instance: every reservation succeeds, and usage is 0 %.
    #[must_use]
    pub fn unlimited() -> Self {
        Self::new(0)
    }

    /// How many bytes are in use.
    #[must_use]
    pub fn used(&self) -> u64 {
        self.0.usage.used()
    }

    /// The used share of the limit, in percent; 0 if there is no limit.
    #[must_use]
    #[expect(
        clippy::cast_precision_loss,
        reason = "only for display; decisions use integers"
    )]
    pub fn usage_percent(&self) -> f64 {
        let limit = self.0.usage.limit();
        limit.map_or(0.0, |limit| self.used() as f64 * 100.0 / limit as f64)
    }

    /// Returns the number of reservations that are waiting for memory.
    #[must_use]
    pub fn waiting(&self) -> usize {
        self.0.waiting.load(Ordering::SeqCst)
    }

    /// Reserves memory if that is possible without waiting.
    #[must_use]
    pub fn try_reserve(&self, bytes: u64) -> Option<Reservation> {
        // A new reservation must not overtake those that wait.
        let reserved = self.waiting() == 0 && self.0.usage.reserve(bytes);
        reserved.then(|| self.reservation(bytes))
    }

    /// Reserves memory, or returns `None` if that is not possible within the timeout `limit`.
    /// Reservations are granted in FIFO order, regardless of size.
    ///
    /// A consumer that reserves from the limit of its own queues can block until the timeout: the
    /// queues may exceed the limit, and only that consumer can empty them. A relay needs a second
    /// `MemoryLimit` for what it sends.
    #[must_use]
    pub fn reserve_for(&self, bytes: u64, limit: Duration) -> Option<Reservation> {
        let reservation = self.try_reserve(bytes);
        if reservation.is_some() || limit.is_zero() {
            return reservation;
        }
        let mut waiters = self.0.waiters.lock();
        let ticket = waiters.join(bytes);
        let mut is_granted = self.grant_to_waiters(waiters, |waiters| waiters.take_grant(ticket));
        if !is_granted {
            let mut waiters = self.0.waiters.lock();
            let must_wait = |waiters: &mut MemoryWaiters| {
                is_granted = is_granted || waiters.take_grant(ticket);
                !is_granted
            };
            self.0.served.wait_while_for(&mut waiters, must_wait, limit);
            drop(waiters);
            is_granted = is_granted || self.cancel(ticket);
        }
        is_granted.then(|| self.reservation(bytes))
    }

    /// Reserves memory asynchronously, on any runtime. Reservations are granted in FIFO order,
    /// regardless of size. Dropping the future early reserves nothing.
    ///
    /// A consumer that reserves from the limit of its own queues can deadlock, as
    /// [`reserve_for`](Self::reserve_for) explains. Use a second `MemoryLimit` for sending.
    #[must_use = "futures do nothing unless awaited"]
    pub fn reserve_async(&self, bytes: u64) -> Reserve {
        Reserve {
            limit: self.clone(),
            bytes,
            ticket: None,
        }
    }

    pub(super) fn is_finite(&self) -> bool {
        self.0.usage.limit().is_some()
    }

    /// Returns whether memory usage is low enough for queues to grow.
    pub(super) fn may_grow(&self) -> bool {
        self.0.usage.may_grow()
    }

    /// Returns how many times a reservation has left the usage above the limit.
    pub(super) fn overruns(&self) -> u64 {
        self.0.usage.overruns()
    }

    /// Returns how many times all queues have been asked to halve their size.
    pub(super) fn halvings(&self) -> u64 {
        self.0.usage.halvings()
    }

    /// Returns how many times the queues above their fair share have been asked to shrink.
    pub(super) fn shrink_requests(&self) -> u64 {
        self.0.shrink_requests.load(Ordering::Acquire)
    }

    /// Asks the queues that hold more than their fair share to shrink.
    pub(super) fn request_shrink(&self) {
        self.0.shrink_requests.fetch_add(1, Ordering::AcqRel);
    }

    /// Returns one queue's equal share of the memory below the growth threshold, in bytes. If
    /// queues may not grow, and no producer has reserved memory, at least one queue holds this
    /// much.
    pub(super) fn fair_share(&self) -> u64 {
        self.share(1).map_or(u64::MAX, |share| {
            let hundredths = u128::from(share) * u128::from(GROWTH_STOPS_PERCENT);
            u64::try_from(hundredths / 100).unwrap_or(u64::MAX)
        })
    }

    /// Returns the limit in bytes, divided by `divisor` and by the number of queues, or `None` if
    /// there is no limit.
    pub(super) fn share(&self, divisor: u64) -> Option<u64> {
        let limit = self.0.usage.limit()?;
        let queues = self.0.queues.load(Ordering::Acquire).max(1);
        Some(limit / divisor / queues)
    }

    /// Returns the maximum memory, in bytes, that a queue may commit by granting permits to its
    /// remote producer. The result includes `own`, which the queue has already committed.
    ///
    /// The memory above the growth threshold is only for queues within their fair share. As they
    /// take it, the larger queues have less room, and shrink.
    pub(super) fn room_to_commit(&self, own: u64) -> u64 {
        let Some(limit) = self.0.usage.limit() else {
            return u64::MAX;
        };
        let others = self.0.committed.load(Ordering::Acquire).saturating_sub(own);
        let threshold = limit.saturating_mul(GROWTH_STOPS_PERCENT) / 100;
        let within_share = limit.saturating_sub(others).min(self.fair_share());
        threshold
            .saturating_sub(others)
            .max(within_share)
            .max(self.guaranteed_share())
    }

    /// Returns how many bytes' worth of permits a queue may grant, whatever other queues have
    /// granted. Idle queues never return their permits, and must not starve a busy one.
    pub(super) fn guaranteed_share(&self) -> u64 {
        self.fair_share() / 2
    }

    pub(super) fn replace_commitment(&self, before: u64, after: u64) {
        // The addition wraps too, so this also subtracts.
        let difference = after.wrapping_sub(before);
        self.0.committed.fetch_add(difference, Ordering::AcqRel);
    }

    /// Whether usage is above the limit.
    pub(super) fn is_exceeded(&self) -> bool {
        let limit = self.0.usage.limit();
        limit.is_some_and(|limit| self.used() > limit)
    }

    /// Adds a queue to the limit.
    pub(super) fn join(&self) {
        self.0.queues.fetch_add(1, Ordering::AcqRel);
    }

    /// Removes a queue from the limit.
    pub(super) fn leave(&self) {
        self.0.queues.fetch_sub(1, Ordering::AcqRel);
    }

    /// Reserves memory for data that exists already, even beyond the limit.
    pub(super) fn force_reserve(&self, bytes: u64) {
        self.0.usage.force_reserve(bytes);
    }

    /// Releases `bytes` of reserved memory, and wakes the waiters whose reservations can now be
    /// granted.
    pub(super) fn release(&self, bytes: u64) {
        self.0.usage.release(bytes);
        // A waiter first counts itself and then checks for memory; this method does both in the
        // opposite order. So at least one of them sees the other.
        if self.waiting() > 0 {
            self.grant_to_waiters(self.0.waiters.lock(), |_| ());
        }
    }

    /// Removes a waiter. Returns whether it had already been granted its memory.
    fn cancel(&self, ticket: Ticket) -> bool {
        let mut waiters = self.0.waiters.lock();
        let served = waiters.cancel(ticket);
        self.grant_to_waiters(waiters, |_| served)
    }

    /// Grants the available memory to waiters. Then runs `then`, and wakes the waiters after
    /// releasing the lock.
    fn grant_to_waiters<R>(
        &self,
        mut waiters: MutexGuard<'_, MemoryWaiters>,
        then: impl FnOnce(&mut MemoryWaiters) -> R,
    ) -> R {
        self.0.waiting.store(waiters.count(), Ordering::SeqCst);
        let served = waiters.grant(|bytes| self.0.usage.reserve(bytes));
        let result = then(&mut waiters);
        self.0.waiting.store(waiters.count(), Ordering::SeqCst);
        drop(waiters);
        if served.threads {
            self.0.served.notify_all();
        }
        served.tasks.into_iter().for_each(Waker::wake);
        result
    }

    fn reservation(&self, bytes: u64) -> Reservation {
        Reservation {
            limit: self.clone(),
            bytes,
        }
    }
}

impl fmt::Debug for MemoryLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("MemoryLimit").field(&self.0.usage).finish()
    }
}

/// Reserved memory. Dropping it releases the memory.
#[derive(Debug)]
#[must_use = "dropping it releases the memory"]
pub struct Reservation {
    limit: MemoryLimit,
    bytes: u64,
}

impl Reservation {
    /// Returns the size of the reservation, in bytes.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.limit.release(self.bytes);
    }
}

/// The future returned by [`MemoryLimit::reserve_async`].
#[derive(Debug)]
pub struct Reserve {
    limit: MemoryLimit,
    bytes: u64,
    /// The future's place among the waiters, or `None` if it is not waiting.
    ticket: Option<Ticket>,
}

impl Future for Reserve {
    type Output = Reservation;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Reservation> {
        let limit = self.limit.clone();
        let mut waiters = limit.0.waiters.lock();
        let ticket = self.ticket.unwrap_or_else(|| waiters.join(self.bytes));
        let is_granted = limit.grant_to_waiters(waiters, |waiters| {
            let is_granted = waiters.take_grant(ticket);
            if !is_granted {
                waiters.set_waker(ticket, context.waker().clone());
            }
            is_granted
        });
        self.ticket = (!is_granted).then_some(ticket);
        if !is_granted {
            return Poll::Pending;
        }
        Poll::Ready(limit.reservation(self.bytes))
    }
}

impl Drop for Reserve {
    fn drop(&mut self) {
        if self.ticket.is_some_and(|ticket| self.limit.cancel(ticket)) {
            self.limit.release(self.bytes);
        }
    }
}
