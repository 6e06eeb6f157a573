//! Runs the async hooks and jobs of a simulated process that was configured with a channel's
//! builder.
//!
//! The jobs use the production code. This module stands in for the channel's driver and for an
//! async runtime.

use crate::channel::{Dispatch, HookTask, Host, Keeper, Ownerships};
use crate::clock::{Clock, ManualClock, Tick};
use crate::ids::{BundleId, Fence};
use crate::protocol::{self, Ask, Holdings, Hook, Mine, Protocol};
use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver};
use std::task::{Context, Wake, Waker};

thread_local! {
    /// The tasks spawned by the process that is currently running.
    static SPAWNED: RefCell<Vec<HookTask>> = const { RefCell::new(Vec::new()) };
}

/// Spawns a task on the simulated runtime. The task waits in a thread-local list until the current
/// process adopts it.
pub(in crate::sim) fn spawn(task: HookTask) {
    SPAWNED.with_borrow_mut(|spawned| spawned.push(task));
}

/// The hooks, jobs and async tasks of one simulated process.
pub(in crate::sim) struct Application {
    pub(in crate::sim) hooks: Arc<Dispatch>,
    host: Arc<SimulatedHost>,
    keeper: Keeper,
    tasks: Vec<(HookTask, Arc<TaskWaker>)>,
    pub(in crate::sim) rejected_fences: Receiver<(BundleId, Fence)>,
    /// The simulation time at which the tasks are polled next, or `None` if no poll is scheduled.
    pub(in crate::sim) runs_at: Option<Tick>,
}

struct SimulatedHost {
    holdings: Arc<Holdings>,
    /// The local time of the process, set whenever it runs.
    clock: ManualClock,
    is_woken: AtomicBool,
}

struct TaskWaker {
    host: Arc<SimulatedHost>,
    is_woken: AtomicBool,
}

impl Host for SimulatedHost {
    fn is_mine(&self, bundle: &BundleId) -> Mine {
        self.holdings.is_mine(bundle, || self.clock.now())
    }

    fn now(&self) -> Tick {
        self.clock.now()
    }

    fn wake(&self) {
        self.is_woken.store(true, Ordering::Relaxed);
    }
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, Ordering::Relaxed);
        Host::wake(&*self.host);
    }
}

impl Application {
    pub(in crate::sim) fn new(hooks: Dispatch, protocol: &Protocol) -> Self {
        let host = Arc::new(SimulatedHost {
            holdings: protocol.holdings(),
            clock: ManualClock::default(),
            is_woken: AtomicBool::new(false),
        });
        let (reject, rejected_fences) = mpsc::channel();
        let woken = Arc::clone(&host);
        hooks.connect(Arc::new(move |bundle, fence| {
            let _ = reject.send((bundle, fence));
            Host::wake(&*woken);
        }));
        Self {
            hooks: Arc::new(hooks),
            host,
            keeper: Keeper::default(),
            tasks: Vec::new(),
            rejected_fences,
            runs_at: None,
        }
    }

    /// Returns whether a task was woken since the last call.
    pub(in crate::sim) fn take_woken(&self) -> bool {
        self.host.is_woken.swap(false, Ordering::Relaxed)
    }

    /// Moves newly spawned tasks from the thread-local list into this process, and wakes them for
    /// their first poll.
    pub(in crate::sim) fn adopt_spawned(&mut self) {
        for task in SPAWNED.take() {
            let host = Arc::clone(&self.host);
            let is_woken = AtomicBool::new(false);
            let waker = Arc::new(TaskWaker { host, is_woken });
            waker.wake_by_ref();
            self.tasks.push((task, waker));
        }
    }

    /// Notifies the application's tasks if `command` ends the ownership of a bundle, or starts or
    /// cancels a split.
    pub(in crate::sim) fn observe(&self, command: &protocol::Command) {
        use protocol::Command::{CancelSplit, RunHook, StopServing};
        match command {
            StopServing(bundle)
            | RunHook {
                hook: Hook::Release { bundle, .. },
                ..
            } => self.hooks.stop(bundle),
            RunHook {
                hook: Hook::Split { bundle, .. },
                ..
            } => self.hooks.set_split_cancelled(bundle, false),
            CancelSplit(bundle) => self.hooks.set_split_cancelled(bundle, true),
            _ => {}
        }
    }

    /// Starts the job tasks that are due, and polls all woken tasks. Returns the requests that the
    /// jobs need submitted, and the process's local time at which to run again, if any.
    pub(in crate::sim) fn run(
        &mut self,
        protocol: &Protocol,
        now: Tick,
    ) -> (Vec<Ask>, Option<Tick>) {
        self.host.clock.set(now);
        let lease = protocol.serving_deadline().filter(|until| now < *until);
        if self.hooks.set_in_doubt(lease.is_none()) {
            self.hooks.notify_all();
        }
        let jobs = &self.hooks.jobs;
        jobs.set_in_outage(protocol.is_in_outage());
        let mut requests = Vec::new();
        let mut next_check = None;
        if protocol.is_ready(now) {
            requests = self.keeper.check(jobs, protocol, now);
            next_check = self.keeper.next_check(jobs);
        }
        let timers = [lease, next_check, jobs.start_tasks(&self.host, now)];
        self.adopt_spawned();
        self.tasks.retain_mut(|(task, waker)| {
            let is_woken = waker.is_woken.swap(false, Ordering::Relaxed);
            let waker = Waker::from(Arc::clone(waker));
            !is_woken
                || task
                    .as_mut()
                    .poll(&mut Context::from_waker(&waker))
                    .is_pending()
        });
        self.adopt_spawned();
        (requests, timers.into_iter().flatten().min())
    }
}
