//! Charges the CPU time of each thread to one *account*, the work counter of a bundle, at a time.
//! It takes no lock.
//!
//! A thread publishes its current account, and the reading of its CPU clock from which the time is
//! still uncharged. The thread replaces that reading when the work stops, and the meter replaces it
//! while the work is still running. Whichever does so charges the elapsed time to the account. So a
//! closure that runs for hours appears in every report, and no time counts twice. If such a closure
//! is running nested work for another bundle, its own time appears in a later report.

use crate::clock::{FastCpuClock, ThreadCpuClock};
use std::cell::Cell;
use std::sync::atomic::Ordering::{AcqRel, Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::sync::{Arc, LazyLock};

/// Identifies the `WorkCounter` that CPU time is charged to, by its address.
pub(super) type Account = usize;

const NO_ACCOUNT: Account = 0;

/// The value of `ThreadState::since` while nothing is measured. It is later than any clock reading,
/// so the elapsed time is zero.
const STOPPED: u64 = u64::MAX;

/// The threads that have measured something, by the address of their state. A thread adds itself
/// once, which can wait for the map to grow, and [`collect_running`] removes those that have ended.
static THREADS: LazyLock<papaya::HashMap<usize, Arc<ThreadState>>> =
    LazyLock::new(papaya::HashMap::new);

thread_local! {
    static STOPWATCH: Stopwatch = Stopwatch::register();
}

/// The part of a thread's stopwatch that the meter reads. It is aligned so that no two threads
/// write to one cache line.
#[repr(align(128))]
struct ThreadState {
    clock: Option<ThreadCpuClock>,
    /// The account that the thread's CPU time is charged to. It changes only while `since` is
    /// [`STOPPED`].
    account: AtomicUsize,
    since: AtomicU64,
}

struct Stopwatch {
    clock: FastCpuClock,
    state: Arc<ThreadState>,
    /// The number of the meter's interval in which the thread's current work began.
    began: Cell<u64>,
}

/// A stretch of one thread's CPU time for one account, which the meter has not collected yet.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Lap {
    pub(super) account: Account,
    pub(super) nanos: u64,
    /// The number of the meter's interval in which the measured work began.
    pub(super) began: u64,
}

impl Stopwatch {
    fn register() -> Self {
        let clock = ThreadCpuClock::current();
        let state = Arc::new(ThreadState {
            clock,
            account: AtomicUsize::new(NO_ACCOUNT),
            since: AtomicU64::new(STOPPED),
        });
        let key = Arc::as_ptr(&state).addr();
        THREADS.pin().insert(key, Arc::clone(&state));
        Self {
            clock: FastCpuClock::new(clock),
            state,
            began: Cell::new(0),
        }
    }

    fn switch(&self, next: Lap) -> Lap {
        let ThreadState { account, since, .. } = &*self.state;
        let now = self.clock.now();
        let began = self.began.replace(next.began);
        let ended = match account.load(Relaxed) {
            NO_ACCOUNT => Lap::default(),
            account => Lap {
                account,
                nanos: now.saturating_sub(since.swap(STOPPED, AcqRel)),
                began,
            },
        };
        account.store(next.account, Release);
        if next.account == NO_ACCOUNT {
            self.clock.after_work(ended.nanos);
        } else {
            since.store(now.saturating_sub(next.nanos), Release);
        }
        ended
    }
}

/// Starts charging this thread's CPU time to `lap`, and returns the lap that it interrupts.
///
/// Returns `None`, and starts nothing, if the thread is exiting or the new work is part of the
/// running work. It is part of that work if both have the same account, and `is_part_of` returns
/// `true` for the number of the interval in which the running work began.
pub(super) fn start(lap: Lap, is_part_of: impl FnOnce(u64) -> bool) -> Option<Lap> {
    let start = |watch: &Stopwatch| {
        let is_nested = watch.state.account.load(Relaxed) == lap.account;
        (!is_nested || !is_part_of(watch.began.get())).then(|| watch.switch(lap))
    };
    STOPWATCH.try_with(start).ok()?
}

/// Ends this thread's current lap and returns its CPU time in nanoseconds. The `interrupted` lap
/// then continues.
pub(super) fn stop(interrupted: Lap) -> u64 {
    let ended = STOPWATCH.try_with(|watch| watch.switch(interrupted));
    ended.map_or(0, |lap| lap.nanos)
}

/// Adds the CPU time of work that is still running to the total that `find` returns for its
/// account. Other accounts belong to other brokers of the process.
pub(super) fn collect_running<'a>(find: impl Fn(Account) -> Option<&'a AtomicU64>) {
    let threads = THREADS.pin();
    for (key, thread) in threads.iter() {
        let since = thread.since.load(Acquire);
        if Arc::strong_count(thread) == 1 {
            threads.remove(key);
        } else if since != STOPPED
            && let Some(total) = find(thread.account.load(Acquire))
            && let Some(now) = thread.clock.and_then(ThreadCpuClock::read)
            && now > since
            && (thread.since.compare_exchange(since, now, AcqRel, Relaxed)).is_ok()
        {
            total.fetch_add(now - since, Relaxed);
        }
    }
}
