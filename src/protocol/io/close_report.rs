//! The outcome of a graceful shutdown.

use crate::ids::BundleId;

// A report cannot carry its cause: programs may construct or destructure it, so it can gain no field.
const CAUSES: &str = "a request outlasted `request_grace`, a `release` or task failed, or the \
                      timeout elapsed; the warnings and `Status::problems` have the cause of a loss";

/// How a broker closed. Check it with [`into_result`](Self::into_result).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CloseReport {
    /// The bundles that were not handed over cleanly, in order:
    ///
    /// - The broker still owned them when the timeout elapsed, or their next broker did not serve
    ///   them by then.
    /// - While the broker was drained, closing, or leaving after failed health checks, their
    ///   `release` failed or was cut short, or their job's task failed after it was asked to stop. A
    ///   request that outlasted [`request_grace`](crate::protocol::Config::request_grace) counts too,
    ///   unless the broker has no handler, or that sets
    ///   [`CACHES_WRITES`](crate::AsyncHandler::CACHES_WRITES) to `false`.
    /// - At any time since the broker started, their `release` was cut short and did not succeed later.
    ///
    /// A next broker whose `acquire` is still running after half of
    /// [`in_flight_limit`](crate::protocol::Config::in_flight_limit) confirms its ownership early.
    /// Such a bundle counts as handed over and is not listed, although it is not served yet.
    pub left: Vec<BundleId>,
}

/// The error for a [`CloseReport`] that lists bundles.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{bundles} of this broker's bundles may have lost writes or were not handed over, including {first}; {help}"
)]
pub struct UncleanClose {
    bundles: usize,
    first: BundleId,
    /// The possible causes of the error. They are a field, because `main` prints its error with
    /// `Debug`.
    help: &'static str,
}

impl CloseReport {
    /// Checks that the broker has handed everything over and lost no write. A service should exit
    /// with an error otherwise.
    ///
    /// # Errors
    ///
    /// If [`left`](Self::left) is not empty.
    pub fn into_result(self) -> Result<(), UncleanClose> {
        let bundles = self.left.len();
        match self.left.into_iter().next() {
            None => Ok(()),
            Some(first) => Err(UncleanClose {
                bundles,
                first,
                help: CAUSES,
            }),
        }
    }
}
