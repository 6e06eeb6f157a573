//! A reader-writer lock under which the embedder's code may run, and call back.

use super::{RwLock, RwLockReadGuard, RwLockWriteGuard, read_again};
use std::cell::RefCell;
use std::ops::{Deref, DerefMut};

super::thread_local! {
    /// The locks of this kind that the thread holds, the innermost last.
    static HELD: RefCell<Vec<Held>> = const { RefCell::new(Vec::new()) };
}

struct Held {
    address: usize,
    is_exclusive: bool,
    /// Whether the thread has asked for something that needs the lock to complete.
    has_dependent: bool,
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

    pub(crate) fn read(&self) -> Guard<RwLockReadGuard<'_, T>> {
        let guard = match self.with_held(|held| held.is_exclusive) {
            None => self.0.read(),
            // A plain read would queue behind a waiting writer, which waits for this thread.
            Some(false) => read_again(&self.0),
            Some(true) => reject("a Placement must not call its own channel"),
        };
        self.enter(guard, false)
    }

    /// Reads without queueing behind a waiting writer. For a thread that holds another lock, which
    /// a current reader may be waiting for.
    pub(crate) fn read_unqueued(&self) -> Guard<RwLockReadGuard<'_, T>> {
        match self.with_held(|_| ()) {
            None => self.enter(read_again(&self.0), false),
            Some(()) => self.read(),
        }
    }

    pub(crate) fn write(&self) -> Guard<RwLockWriteGuard<'_, T>> {
        self.enter(self.0.write(), true)
    }

    /// Notes that the thread has asked for something that cannot complete while it holds this lock.
    pub(crate) fn note_dependent(&self) {
        self.with_held(|held| held.has_dependent = true);
    }

    fn with_held<R>(&self, then: impl FnOnce(&mut Held) -> R) -> Option<R> {
        let address = std::ptr::from_ref(self).addr();
        let found = HELD.try_with(|all| {
            all.borrow_mut()
                .iter_mut()
                .find(|held| held.address == address)
                .map(then)
        });
        found.ok().flatten()
    }

    fn enter<G>(&self, guard: G, is_exclusive: bool) -> Guard<G> {
        let held = Held {
            address: std::ptr::from_ref(self).addr(),
            is_exclusive,
            has_dependent: false,
        };
        let _ = HELD.try_with(|all| all.borrow_mut().push(held));
        Guard(guard)
    }
}

/// Panics if the thread is about to wait for something that a lock of its own holds up.
pub(crate) fn check_may_block() {
    if HELD.try_with(|all| all.borrow().iter().any(|held| held.has_dependent)) == Ok(true) {
        reject("cannot wait for a channel inside its own `read`, `wait_until` or Placement");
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
