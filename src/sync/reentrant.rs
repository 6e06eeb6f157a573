//! A reader-writer lock under which the embedder's code may run, and call back.

use super::{RwLock, RwLockReadGuard, RwLockWriteGuard, read_again};
use std::cell::RefCell;
use std::ops::{Deref, DerefMut};

super::thread_local! {
    /// The locks of this kind that the thread holds, the innermost last.
    static HELD: RefCell<Vec<Held>> = const { RefCell::new(Vec::new()) };
}

#[derive(Clone, Copy)]
struct Held {
    lock: LockId,
    is_exclusive: bool,
}

/// Identifies a [`ReentrantLock`] by its address.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct LockId(usize);

impl LockId {
    /// How the calling thread holds the lock, if it does.
    fn held(self) -> Option<Held> {
        let found = HELD.try_with(|all| all.borrow().iter().copied().find(|of| of.lock == self));
        found.ok().flatten()
    }

    /// Panics if the thread holds the lock. It is about to wait for something that needs it.
    pub(crate) fn check_may_wait(self) {
        if self.held().is_some() {
            reject("cannot wait for a channel inside its own `read`, `wait_until` or Placement");
        }
    }
}

/// A reader-writer lock that a thread may take again to read. Where that would deadlock, the thread
/// panics instead, which releases the lock.
#[derive(Debug)]
pub(crate) struct ReentrantLock<T>(RwLock<T>);

/// Holds a [`ReentrantLock`]. Guards are dropped in reverse order.
pub(crate) struct Guard<G>(G);

impl<T> ReentrantLock<T> {
    pub(crate) fn new(value: T) -> Self {
        Self(RwLock::new(value))
    }

    pub(crate) fn id(&self) -> LockId {
        LockId(std::ptr::from_ref(self).addr())
    }

    pub(crate) fn read(&self) -> Guard<RwLockReadGuard<'_, T>> {
        match self.id().held() {
            None => self.enter(self.0.read(), false),
            // A plain read would queue behind a waiting writer, which waits for this thread.
            Some(_) => self.read_unqueued(),
        }
    }

    /// Reads without queueing behind a waiting writer. For a thread that holds another lock, which
    /// a current reader may be waiting for.
    pub(crate) fn read_unqueued(&self) -> Guard<RwLockReadGuard<'_, T>> {
        self.check_may_read();
        self.enter(read_again(&self.0), false)
    }

    pub(crate) fn write(&self) -> Guard<RwLockWriteGuard<'_, T>> {
        self.enter(self.0.write(), true)
    }

    /// Panics if the thread is the writer. Call it before taking a lock whose holder may read.
    pub(crate) fn check_may_read(&self) {
        if self.id().held().is_some_and(|held| held.is_exclusive) {
            reject("a Placement must not call its own channel");
        }
    }

    fn enter<G>(&self, guard: G, is_exclusive: bool) -> Guard<G> {
        let lock = self.id();
        let _ = HELD.try_with(|all| all.borrow_mut().push(Held { lock, is_exclusive }));
        Guard(guard)
    }
}

#[expect(
    clippy::panic,
    reason = "the alternative is a deadlock of the whole broker"
)]
fn reject(why: &str) -> ! {
    panic!("{why}")
}

impl<G> Drop for Guard<G> {
    fn drop(&mut self) {
        let _ = HELD.try_with(|all| all.borrow_mut().pop());
    }
}

impl<G: Deref> Deref for Guard<G> {
    type Target = G::Target;

    fn deref(&self) -> &G::Target {
        &self.0
    }
}

impl<G: DerefMut> DerefMut for Guard<G> {
    fn deref_mut(&mut self) -> &mut G::Target {
        &mut self.0
    }
}
