//! The only module that imports locks and threads; all others take them from here. So a tool that
//! checks thread schedules can replace them.
//!
//! With `--cfg shuttle` they are those of the checker, and work only in its tests
//! (`tests/concurrency/`).

#[cfg(shuttle)]
mod checked;
mod pipeline;
mod reentrant;

pub(crate) use pipeline::pipeline;
pub(crate) use reentrant::{LockId, ReentrantLock};

#[cfg(not(shuttle))]
use parking_lot::{RwLockReadGuard, RwLockWriteGuard};
#[cfg(shuttle)]
use shuttle::sync::{RwLockReadGuard, RwLockWriteGuard};

#[cfg(shuttle)]
pub(crate) use checked::{
    Condvar, Mutex, MutexGuard, RwLock, atomic, mpsc, recv_with_timeout, thread, wait_with_timeout,
};
#[cfg(not(shuttle))]
pub(crate) use parking_lot::{Condvar, Mutex, MutexGuard, RwLock};
#[cfg(shuttle)]
pub(crate) use shuttle::thread_local;
#[cfg(not(shuttle))]
pub(crate) use std::{
    sync::{atomic, mpsc},
    thread, thread_local,
};

/// Takes a read lock without queueing behind a waiting writer, if other readers hold the lock.
fn read_lock_recursive<T>(lock: &RwLock<T>) -> RwLockReadGuard<'_, T> {
    #[cfg(not(shuttle))]
    return lock.read_recursive();
    #[cfg(shuttle)]
    return lock.read();
}

/// Receives the next message. Waits no longer than the limit.
#[cfg(not(shuttle))]
pub(crate) fn recv_with_timeout<T>(
    receiver: &mpsc::Receiver<T>,
    limit: std::time::Duration,
) -> Result<T, mpsc::RecvTimeoutError> {
    receiver.recv_timeout(limit)
}

/// Waits for a notification, but no longer than the limit.
#[cfg(not(shuttle))]
pub(crate) fn wait_with_timeout<T>(
    condvar: &Condvar,
    guard: &mut MutexGuard<'_, T>,
    limit: std::time::Duration,
) {
    condvar.wait_for(guard, limit);
}
