//! A reader-writer lock under which the embedder's code may run, and call back.

use super::{RwLock, RwLockReadGuard, RwLockWriteGuard, read_lock_recursive};
use std::cell::RefCell;
use std::ops::{Deref, DerefMut};

super::thread_local! {
    /// The [`ReentrantLock`]s that this thread holds, each with the thread's role, the innermost
    /// last.
    static HELD: RefCell<Vec<(LockId, Role)>> = const { RefCell::new(Vec::new()) };
}

/// How a thread uses a [`ReentrantLock`]. In each role, blocking the thread would stall the lock's
/// writer.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Reader,
    Writer,
    /// The thread is the lock's only writer, but does not hold the lock at the moment.
    NextWriter,
}

/// Identifies a [`ReentrantLock`] by its address.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct LockId(usize);

impl LockId {
    fn role(self) -> Option<Role> {
        let found = HELD.try_with(|held| {
            held.borrow()
                .iter()
                .copied()
                .rfind(|(lock, _)| *lock == self)
        });
        Some(found.ok()??.1)
    }

    /// Panics if this thread holds the lock or is its only writer. Blocking on a result that needs
    /// the lock would then deadlock.
    pub(crate) fn check_may_wait(self) {
        if self.role().is_some() {
            reject("cannot wait for a channel inside its own `read`, listener or Placement");
        }
    }

    /// Panics if this thread holds the lock, because awaiting a result that needs the lock would
    /// deadlock. The writer's thread passes the check between its writes, since waking a task can
    /// poll a future there.
    pub(crate) fn check_may_poll(self) {
        if self.role() != Some(Role::NextWriter) {
            self.check_may_wait();
        }
    }
}

/// A reader-writer lock that a thread may lock again for reading while it already holds a read
/// lock. A thread that tries to read while it holds the write lock panics instead of deadlocking,
/// which releases the lock. `write` has no such check.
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
        match self.id().role() {
            None => self.enter(self.0.read(), Role::Reader),
            // A plain read would queue behind a waiting writer, which waits for this thread.
            Some(_) => self.read_unqueued(),
        }
    }

    /// Takes a read lock without queueing behind a waiting writer. Use it on a thread that holds
    /// another lock, which a current reader may be waiting for.
    pub(crate) fn read_unqueued(&self) -> Guard<RwLockReadGuard<'_, T>> {
        self.check_may_read();
        self.enter(read_lock_recursive(&self.0), Role::Reader)
    }

    pub(crate) fn write(&self) -> Guard<RwLockWriteGuard<'_, T>> {
        self.enter(self.0.write(), Role::Writer)
    }

    /// Marks the thread as the only one that will write, until the guard is dropped.
    pub(crate) fn become_writer(&self) -> Guard<()> {
        self.enter((), Role::NextWriter)
    }

    /// Panics if this thread holds the lock for writing. Call it before taking another lock whose
    /// holder might wait to read this one, which would deadlock.
    pub(crate) fn check_may_read(&self) {
        if self.id().role() == Some(Role::Writer) {
            reject("a Placement must not call its own channel");
        }
    }

    fn enter<G>(&self, guard: G, role: Role) -> Guard<G> {
        let _ = HELD.try_with(|held| held.borrow_mut().push((self.id(), role)));
        Guard(guard)
    }
}

#[expect(
    clippy::panic,
    reason = "the alternative is a deadlock of the whole broker"
)]
fn reject(message: &str) -> ! {
    panic!("{message}")
}

impl<G> Drop for Guard<G> {
    fn drop(&mut self) {
        let _ = HELD.try_with(|held| held.borrow_mut().pop());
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
