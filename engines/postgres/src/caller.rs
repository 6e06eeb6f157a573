//! Who asks a store for a connection, and how long it may wait.

use crate::error::Error;
use crate::pool::Pool;
use crate::queue::{Admission, Priority, Ticket};
use deedbook::clock::{BootClock, Clock};
use deedbook::internal::{Ownership, is_in_hook, is_in_release};
use deedbook::{BundleId, Fence, Served};
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::Poll;
use std::time::Duration;
use tokio::time::sleep;

/// How long a flush waits for an absent server, or for a pool in which no connection is returned:
/// the default timeout of a hook. Without a limit, flushes that each need two connections could
/// block the pool forever.
const FLUSH_PATIENCE: Duration = Duration::from_secs(60);

/// The first and the longest pause between the attempts of a flush.
const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// One call of `begin` or `connection`.
pub(crate) struct Caller<'a, T> {
    /// `None` for a connection without a guard.
    served: Option<&'a Served<T>>,
    pub(crate) priority: Priority,
    /// Whether this may be the last chance to save cached writes.
    pub(crate) is_flush: bool,
}

impl<'a, T> Caller<'a, T> {
    pub(crate) fn identify(served: Option<&'a Served<T>>) -> Self {
        let ownership = served.map(Ownership);
        // The ownership also identifies the tasks that `release` spawns, and a job's last checkpoint.
        let is_release = is_in_release() || ownership.as_ref().is_some_and(Ownership::is_released);
        let has_ended = ownership.as_ref().is_some_and(Ownership::has_ended);
        let priority = if is_release {
            Priority::Release
        } else if has_ended || is_in_hook() {
            Priority::Handover
        } else {
            Priority::Request
        };
        Self {
            served,
            priority,
            is_flush: is_release || has_ended,
        }
    }

    pub(crate) fn guard(&self) -> Option<(Fence, BundleId)> {
        self.served
            .map(|served| (served.fence(), served.bundle().clone()))
    }

    /// The tasks of a job do not pile up as requests do, and a refusal would count against their worker.
    pub(crate) fn may_be_refused(&self) -> bool {
        let is_job = |served: &Served<T>| served.bundle().namespace().job().is_some();
        self.priority == Priority::Request && !self.served.is_some_and(is_job)
    }

    /// Whether `release` has begun since this call did. It could now overwrite the last flush.
    fn is_overtaken(&self) -> bool {
        self.priority != Priority::Release
            && self
                .served
                .is_some_and(|served| Ownership(served).is_released())
    }

    /// How long it waits without any progress.
    pub(crate) fn patience(&self, pool: &Pool) -> Duration {
        if self.is_flush {
            pool.connector.timeout.max(FLUSH_PATIENCE)
        } else {
            pool.connector.timeout
        }
    }

    /// Waits in the queue, and moves up if the ownership ends. Returns whether it was admitted.
    pub(crate) async fn wait(&self, ticket: &Ticket, mut admission: Admission) -> bool {
        let mut promotion = pin!(async {
            if let Some(served) = self.served {
                Ownership(served).ended().await;
                ticket.promote(Priority::Handover);
            }
            std::future::pending().await
        });
        poll_fn(|context| match Pin::new(&mut admission).poll(context) {
            Poll::Ready(admitted) => Poll::Ready(admitted.is_ok()),
            Poll::Pending => promotion.as_mut().poll(context),
        })
        .await
    }

    /// Repeats an attempt that writes nothing. A flush does so while the server is absent. Other
    /// callers do so once if their connection was broken, as after a proxy's idle timeout.
    pub(crate) async fn retry<R, F: Future<Output = Result<R, Error>>>(
        &self,
        pool: &Pool,
        attempt: impl Fn() -> F,
    ) -> Result<R, Error> {
        let began = BootClock.now();
        let patience = self.patience(pool);
        let mut result = attempt().await;
        if self.is_flush {
            // Time in a queue that was moving does not count.
            let deadline = began.max(pool.returned_at()).after(patience);
            let mut backoff = BACKOFF_MIN;
            while result.as_ref().is_err_and(Error::is_transient) && BootClock.now() < deadline {
                sleep(backoff).await;
                if self.is_overtaken() {
                    break;
                }
                backoff = BACKOFF_MAX.min(backoff * 2);
                result = attempt().await;
            }
        } else if matches!(result, Err(Error::Unknown { .. }))
            && BootClock.now().since(began) < patience
            && !self.is_overtaken()
        {
            result = attempt().await;
        }
        result
    }
}
