//! Locks and threads that shuttle schedules, with the interface of the real ones.
//!
//! Time is not modelled: a timed wait may end immediately, as on a busy machine.

pub(crate) use shuttle::{
    sync::{atomic, mpsc},
    thread,
};

use shuttle::sync;
use std::fmt;
use std::ops::{Deref, DerefMut};
use std::sync::PoisonError;
use std::time::Duration;

/// Receives the next message under shuttle, which does not model time. The call times out only if
/// `limit` is zero and no message is waiting.
pub(crate) fn recv_with_timeout<T>(
    receiver: &mpsc::Receiver<T>,
    limit: Duration,
) -> Result<T, mpsc::RecvTimeoutError> {
    if !limit.is_zero() {
        return receiver.recv_timeout(limit);
    }
    receiver.try_recv().map_err(|error| match error {
        mpsc::TryRecvError::Empty => mpsc::RecvTimeoutError::Timeout,
        mpsc::TryRecvError::Disconnected => mpsc::RecvTimeoutError::Disconnected,
    })
}

/// Waits for a notification. The timeout is ignored.
pub(crate) fn wait_with_timeout<T>(
    condvar: &Condvar,
    guard: &mut MutexGuard<'_, T>,
    _limit: Duration,
) {
    condvar.wait(guard);
}

/// A mutex without poisoning: a panic is handled where it happens.
#[derive(Default)]
pub(crate) struct Mutex<T>(sync::Mutex<T>);

impl<T> Mutex<T> {
    pub(crate) fn new(value: T) -> Self {
        Self(sync::Mutex::new(value))
    }

    pub(crate) fn get_mut(&mut self) -> &mut T {
        self.0.get_mut().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
        Some(MutexGuard {
            mutex: &self.0,
            inner: Some(self.0.try_lock().ok()?),
        })
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, T> {
        MutexGuard {
            mutex: &self.0,
            inner: Some(lock_ignoring_poison(&self.0)),
        }
    }
}

fn lock_ignoring_poison<T>(mutex: &sync::Mutex<T>) -> sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl<T> fmt::Debug for Mutex<T> {
    /// Writes only the name `Mutex`. The guarded value is omitted, because locking it would be a
    /// scheduling point for shuttle.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Mutex")
    }
}

/// Holds a [`Mutex`]. The inner guard is missing only while a [`Condvar`] waits.
pub(crate) struct MutexGuard<'a, T> {
    mutex: &'a sync::Mutex<T>,
    inner: Option<sync::MutexGuard<'a, T>>,
}

impl<T> MutexGuard<'_, T> {
    pub(crate) fn unlocked(guard: &mut Self, action: impl FnOnce()) {
        drop(guard.inner.take());
        action();
        guard.inner = Some(lock_ignoring_poison(guard.mutex));
    }
}

impl<T> Deref for MutexGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        let inner = self.inner.as_ref();
        inner.expect("a guard that is in use holds its lock")
    }
}

impl<T> DerefMut for MutexGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        let inner = self.inner.as_mut();
        inner.expect("a guard that is in use holds its lock")
    }
}

/// A reader-writer lock without poisoning.
#[derive(Default)]
pub(crate) struct RwLock<T>(sync::RwLock<T>);

impl<T> RwLock<T> {
    pub(crate) fn new(value: T) -> Self {
        Self(sync::RwLock::new(value))
    }

    pub(crate) fn read(&self) -> sync::RwLockReadGuard<'_, T> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn write(&self) -> sync::RwLockWriteGuard<'_, T> {
        self.0.write().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<T> fmt::Debug for RwLock<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RwLock")
    }
}

#[derive(Debug, Default)]
pub(crate) struct Condvar(sync::Condvar);

impl Condvar {
    pub(crate) fn new() -> Self {
        Self::default()
    }

    pub(crate) fn notify_one(&self) {
        self.0.notify_one();
    }

    pub(crate) fn notify_all(&self) {
        self.0.notify_all();
    }

    pub(crate) fn wait<T>(&self, guard: &mut MutexGuard<'_, T>) {
        guard.inner = guard.inner.take().map(|inner| {
            let inner = self.0.wait(inner);
            inner.unwrap_or_else(PoisonError::into_inner)
        });
    }

    pub(crate) fn wait_while<T>(
        &self,
        guard: &mut MutexGuard<'_, T>,
        mut condition: impl FnMut(&mut T) -> bool,
    ) {
        while condition(guard) {
            self.wait(guard);
        }
    }

    /// Simulates a timed wait that ends immediately: unlocks the mutex, lets other threads run, and
    /// locks it again. The timeout is ignored.
    pub(crate) fn wait_for<T>(&self, guard: &mut MutexGuard<'_, T>, _limit: Duration) {
        MutexGuard::unlocked(guard, thread::yield_now);
    }

    pub(crate) fn wait_while_for<T>(
        &self,
        guard: &mut MutexGuard<'_, T>,
        mut condition: impl FnMut(&mut T) -> bool,
        limit: Duration,
    ) {
        if condition(guard) {
            self.wait_for(guard, limit);
        }
    }
}
