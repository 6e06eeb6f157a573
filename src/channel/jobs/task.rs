//! One run of a partition's task.

use super::job::{Job, Work};
use crate::channel::hooks::tasks::poll_caught;
use crate::channel::routing::served::{Loss, Served};
use crate::channel::runtime::core::Core;
use crate::channel::runtime::queue::Message;
use crate::clock::Tick;
use crate::ids::{BundleId, Fence};
use crate::pending::Pending;
use crate::protocol::{Event, Mine};
use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

/// Polls the application's future for as long as the broker serves the partition.
struct Task {
    core: Arc<Core>,
    bundle: BundleId,
    fence: Fence,
    lost: Pending<Loss>,
    /// `None` once the end is reported.
    work: Option<Work>,
}

/// Starts the tasks that should run and do not. Returns when the next backoff ends.
///
/// Only the driving thread calls this, so no ownership ends between the check and the start.
pub(crate) fn start_tasks(core: &Arc<Core>, now: Tick) -> Option<Tick> {
    core.jobs.start_due(now, |job, index, served| {
        Some(Box::pin(Task::new(core, job, index, served)?))
    })
}

impl Task {
    /// `None` unless the broker serves the partition now. Calls no code of the application.
    fn new(core: &Arc<Core>, job: &Arc<Job>, index: u32, served: Served) -> Option<Self> {
        let mut task = Self {
            core: Arc::clone(core),
            bundle: served.bundle().clone(),
            fence: served.fence(),
            lost: served.lost(),
            work: None,
        };
        if !task.may_run() {
            return None;
        }
        let job = Arc::clone(job);
        task.work = Some(Box::pin(async move { (job.task)(index, served).await }));
        Some(task)
    }

    /// A process that resumes after a pause may poll the task before `lost` has completed.
    fn may_run(&self) -> bool {
        let fence = self.fence;
        self.lost.get().is_none() && self.core.is_mine(&self.bundle) == Mine::Yes { fence }
    }

    /// Drops the future, and only then reports the end.
    fn end(&mut self, error: &str) {
        let Some(work) = self.work.take() else {
            return;
        };
        let _ = catch_unwind(AssertUnwindSafe(|| drop(work)));
        let (core, error) = (&self.core, self.may_run().then(|| error.to_owned()));
        core.jobs.on_task_end(&self.bundle, error, core.clock.now());
        core.queue.push(Message::Step(Event::Wake));
    }
}

impl Future for Task {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let is_lost = Pin::new(&mut self.lost).poll(context).is_ready() || !self.may_run();
        let ended = match self.work.as_mut().filter(|_| !is_lost) {
            Some(work) => std::task::ready!(poll_caught(work.as_mut(), context)),
            None => Err("it was cancelled".to_owned()),
        };
        self.end(ended.as_ref().err().map_or("it returned", String::as_str));
        Poll::Ready(())
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.end("its runtime dropped it");
    }
}
