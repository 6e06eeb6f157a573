//! One run of a partition's task.

use super::job::{Job, Work};
use super::runner::Runner;
use crate::channel::hooks::tasks::poll_catching_panic;
use crate::channel::routing::served::Loss;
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

/// The broker on which tasks run: a channel, or a simulated process.
pub(crate) trait Host: Send + Sync + 'static {
    fn is_mine(&self, bundle: &BundleId) -> Mine;

    fn now(&self) -> Tick;

    /// Schedules a call of [`Runner::start_tasks`].
    fn wake(&self);
}

impl Host for Core {
    fn is_mine(&self, bundle: &BundleId) -> Mine {
        Self::is_mine(self, bundle)
    }

    fn now(&self) -> Tick {
        self.clock.now()
    }

    fn wake(&self) {
        self.queue.push(Message::Step(Event::Wake));
    }
}

/// Polls the application's future for as long as the broker serves the partition.
struct Task {
    host: Arc<dyn Host>,
    runner: Arc<Runner>,
    bundle: BundleId,
    fence: Fence,
    lost: Pending<Loss>,
    /// `None` once the end is reported.
    work: Option<Work>,
}

impl Runner {
    /// Starts the tasks that are due. Returns when the next backoff ends.
    ///
    /// Only the driving thread calls this, so no ownership ends between the check and the start.
    pub(crate) fn start_tasks(self: &Arc<Self>, host: &Arc<impl Host>, now: Tick) -> Option<Tick> {
        self.start_due(now, |job, index, served| {
            let mut task = Task {
                host: Arc::clone(host) as _,
                runner: Arc::clone(self),
                bundle: served.bundle().clone(),
                fence: served.fence(),
                lost: served.lost(),
                work: None,
            };
            if !task.may_run() {
                return None;
            }
            // The application's code is first called when the task is polled.
            let job = Arc::<Job>::clone(job);
            task.work = Some(Box::pin(async move { (job.task)(index, served).await }));
            Some(Box::pin(task))
        })
    }
}

impl Task {
    /// A process that resumes after a pause may poll the task before `lost` has completed.
    fn may_run(&self) -> bool {
        let fence = self.fence;
        self.lost.get().is_none() && self.host.is_mine(&self.bundle) == Mine::Yes { fence }
    }

    /// Drops the future, and only then reports the end.
    fn end(&mut self, error: &str) {
        let Some(work) = self.work.take() else {
            return;
        };
        let _ = catch_unwind(AssertUnwindSafe(|| drop(work)));
        let error = self.may_run().then(|| error.to_owned());
        self.runner
            .on_task_end(&self.bundle, error, self.host.now());
        self.host.wake();
    }
}

impl Future for Task {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let is_lost = Pin::new(&mut self.lost).poll(context).is_ready() || !self.may_run();
        let ended = match self.work.as_mut().filter(|_| !is_lost) {
            Some(work) => std::task::ready!(poll_catching_panic(work.as_mut(), context)),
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
