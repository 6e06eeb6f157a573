//! Tells the client and the operator why a request got no response from its owner.

use crate::body::Body;
use crate::layer::RoutingLayer;
use crate::peers::Peer;
use crate::responses;
use deedbook::internal::{ForwardOutcome, Forwarding, forward_failed};
use http::{Response, StatusCode};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The shortest time between two warnings with the same outcome.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

pub(crate) struct Failure {
    pub(crate) outcome: ForwardOutcome,
    pub(crate) reason: String,
    /// The broker that the request was meant for, if known. It is named in the log, because clients
    /// need not learn internal addresses.
    pub(crate) owner: Option<Arc<Peer>>,
    pub(crate) retry_after: Duration,
}

impl Failure {
    pub(crate) fn new(outcome: ForwardOutcome, reason: impl Into<String>) -> Self {
        Self {
            outcome,
            reason: reason.into(),
            owner: None,
            retry_after: Duration::ZERO,
        }
    }

    pub(crate) fn at(mut self, owner: &Arc<Peer>) -> Self {
        self.owner = Some(Arc::clone(owner));
        self
    }

    pub(crate) fn response(&self) -> Response<Body> {
        let status = match self.outcome {
            ForwardOutcome::Broken => StatusCode::BAD_GATEWAY,
            ForwardOutcome::TimedOut => StatusCode::GATEWAY_TIMEOUT,
            _ => return responses::unavailable(&self.reason, self.retry_after),
        };
        responses::text(status, format!("{}; the request may have run", self.reason))
    }

    /// Counts the failure, and logs it unless a failure with the same outcome was logged recently.
    pub(crate) fn report<T>(&self, layer: &RoutingLayer<T>) {
        Forwarding::of(&layer.channel).count(self.outcome);
        if layer.warnings.allow(self.outcome) {
            let reason = match &self.owner {
                Some(owner) => &format!("{} at {}: {}", owner.broker, owner.address, self.reason),
                None => &self.reason,
            };
            forward_failed(&layer.channel, self.outcome, reason);
        }
    }
}

/// The rate limiter for warnings about failed requests. The lock guards the time of each outcome's
/// last warning.
#[derive(Default)]
pub(crate) struct Warnings(Mutex<BTreeMap<ForwardOutcome, Instant>>);

impl Warnings {
    fn allow(&self, outcome: ForwardOutcome) -> bool {
        let mut times = self.0.lock();
        let last = times.get(&outcome);
        let is_due = last.is_none_or(|last| last.elapsed() >= WARNING_INTERVAL);
        if is_due {
            times.insert(outcome, Instant::now());
        }
        is_due
    }
}

/// A guard that reports the last failure of a request that is dropped while it is being retried.
/// Otherwise a wrong address would leave no trace if clients give up sooner than the layer.
pub(crate) struct Retrying<'a, T> {
    pub(crate) layer: &'a RoutingLayer<T>,
    pub(crate) last_failure: Option<Failure>,
}

impl<T> Drop for Retrying<'_, T> {
    fn drop(&mut self) {
        if let Some(failure) = &mut self.last_failure {
            if failure.outcome == ForwardOutcome::Unreachable {
                failure.outcome = ForwardOutcome::Abandoned;
            }
            failure.report(self.layer);
        }
    }
}
