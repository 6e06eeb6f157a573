//! One call that needs a connection of a store: who makes it, and how it waits and retries.

use crate::caller_kind::CallerKind;
use crate::error::Error;
use crate::queue::{Admission, Ticket};
use deedbook::clock::{BootClock, Clock, Tick};
use deedbook::internal::{Ownership, is_in_hook, is_in_release};
use deedbook::{BundleId, Fence, Served};
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::Poll;
use std::time::Duration;
use tokio::time::sleep;

/// The initial backoff between a flush's attempts to get a connection. It doubles up to
/// [`BACKOFF_MAX`].
const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// One call of `FencedStore::begin` or `FencedStore::connection` that needs a pooled connection.
pub(crate) struct Caller<'a, T> {
    /// The bundle whose fence guards the transaction; `None` for a call of
    /// `FencedStore::connection`.
    served: Option<&'a Served<T>>,
    pub(crate) kind: CallerKind,
}

impl<'a, T> Caller<'a, T> {
    pub(crate) fn identify(served: Option<&'a Served<T>>) -> Self {
        let ownership = served.map(Ownership);
        // The ownership also identifies the tasks that `release` spawns, and a job's last
        // checkpoint.
        let kind = if is_in_release() || ownership.as_ref().is_some_and(Ownership::is_released) {
            CallerKind::Release
        } else if ownership.as_ref().is_some_and(Ownership::has_ended) {
            CallerKind::EndedOwnership
        } else if is_in_hook() {
            CallerKind::OtherHook
        } else if served.is_some_and(|served| served.bundle().namespace().job().is_some()) {
            CallerKind::Job
        } else {
            CallerKind::Request
        };
        Self { served, kind }
    }

    pub(crate) fn guard(&self) -> Option<(Fence, BundleId)> {
        self.served
            .map(|served| (served.fence(), served.bundle().clone()))
    }

    /// Returns whether the bundle's `release` hook began after this call was made. The call could
    /// then overwrite what that hook flushes.
    fn is_overtaken(&self) -> bool {
        self.kind != CallerKind::Release
            && self
                .served
                .is_some_and(|served| Ownership(served).is_released())
    }

    /// Waits for admission to the pool, with a higher priority once the bundle's ownership ends.
    /// Returns `false` if the bundle's `release` has removed the call from the queue.
    pub(crate) async fn wait(&self, ticket: &Ticket, mut admission: Admission) -> bool {
        let mut promotion = pin!(async {
            if let Some(served) = self.served {
                Ownership(served).ended().await;
                ticket.promote(CallerKind::EndedOwnership.priority());
            }
            std::future::pending().await
        });
        poll_fn(|context| match Pin::new(&mut admission).poll(context) {
            Poll::Ready(admitted) => Poll::Ready(admitted.is_ok()),
            Poll::Pending => promotion.as_mut().poll(context),
        })
        .await
    }

    /// Runs and retries `attempt`, which must write nothing. A flush retries transient errors with
    /// backoff until its timeout. Other callers retry once if their connection was broken, as after
    /// a proxy's idle timeout.
    ///
    /// `returned_at` tells when a connection was last returned to the pool.
    pub(crate) async fn retry<R, F: Future<Output = Result<R, Error>>>(
        &self,
        pool_timeout: Duration,
        returned_at: impl FnOnce() -> Tick,
        attempt: impl Fn() -> F,
    ) -> Result<R, Error> {
        let began = BootClock.now();
        let timeout = self.kind.timeout(pool_timeout);
        let mut result = attempt().await;
        if self.kind.is_flush() {
            // Time in a queue that was moving does not count.
            let deadline = began.max(returned_at()).after(timeout);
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
            && BootClock.now().since(began) < timeout
            && !self.is_overtaken()
        {
            result = attempt().await;
        }
        result
    }
}
