//! How a store's pool treats each kind of caller. engines/postgres/REFERENCE.md has the same table.

use crate::queue::Priority;
use std::time::Duration;

/// How long a flush waits for an absent server, or for a pool in which no connection is returned:
/// the default timeout of a hook. Without a limit, flushes that each need two connections could
/// block the pool forever.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(60);

/// The kind of code that calls `begin` or `connection`. The first variant that fits applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CallerKind {
    /// A `release` hook, or `begin` for the bundle that it releases.
    Release,
    /// A call of `begin` for an ownership that has ended, such as a job's last checkpoint.
    /// `release` waits for it.
    EndedOwnership,
    OtherHook,
    /// A call of `begin` for a partition of a job.
    Job,
    /// A request, or any other work.
    Request,
}

impl CallerKind {
    pub(crate) const fn priority(self) -> Priority {
        match self {
            Self::Release => Priority::Release,
            Self::EndedOwnership | Self::OtherHook => Priority::Handover,
            Self::Job | Self::Request => Priority::Request,
        }
    }

    /// Whether this kind of caller is refused while the pool is overloaded. The tasks of a job do
    /// not pile up as requests do, and a refusal would count against their worker.
    pub(crate) const fn may_be_refused(self) -> bool {
        matches!(self, Self::Request)
    }

    /// Whether the call may be the last chance to save cached writes. Such a call retries while the
    /// server is unreachable.
    pub(crate) const fn is_flush(self) -> bool {
        matches!(self, Self::Release | Self::EndedOwnership)
    }

    /// Returns how long this kind of caller waits for a connection while the pool makes no
    /// progress.
    pub(crate) fn timeout(self, pool_timeout: Duration) -> Duration {
        if self.is_flush() {
            pool_timeout.max(FLUSH_TIMEOUT)
        } else {
            pool_timeout
        }
    }
}

#[cfg(test)]
mod tests {
    use super::CallerKind::{EndedOwnership, Job, OtherHook, Release, Request};
    use super::*;

    #[test]
    fn each_kind_is_treated_as_the_manual_says() {
        for (kind, priority, is_refused, seconds, retries) in [
            (Release, Priority::Release, false, 60, true),
            (EndedOwnership, Priority::Handover, false, 60, true),
            (OtherHook, Priority::Handover, false, 5, false),
            (Job, Priority::Request, false, 5, false),
            (Request, Priority::Request, true, 5, false),
        ] {
            let timeout = kind.timeout(Duration::from_secs(5));
            assert_eq!(kind.priority(), priority, "{kind:?}");
            assert_eq!(kind.may_be_refused(), is_refused, "{kind:?}");
            assert_eq!(timeout.as_secs(), seconds, "{kind:?}");
            assert_eq!(kind.is_flush(), retries, "{kind:?}");
        }
    }

    #[test]
    fn flush_waits_at_least_as_long_as_a_request() {
        let pool_timeout = Duration::from_secs(300);
        assert_eq!(Release.timeout(pool_timeout), pool_timeout);
    }
}
