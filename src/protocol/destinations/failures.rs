//! Bundles that brokers have failed to open, and the backoff before the next attempt.
//!
//! A broker whose `acquire` fails keeps the assignment during the backoff, and then passes it on.
//! So the pending retry is in the log and survives crashes, and every broker can count the attempts
//! of the others.

use crate::clock::Tick;
use crate::ids::{BundleId, Fence, IdMap};
use crate::protocol::io::output::Output;
use crate::protocol::io::timers::Timer;
use crate::protocol::session::view::BrokerView;
use crate::state::Record;
use crate::table::{RowChange, Transition};
use std::time::Duration;

/// The bundles that have not been served since an attempt failed.
#[derive(Debug, Default)]
pub(crate) struct Failures(IdMap<BundleId, Failure>);

/// The failed attempts to open one bundle, on all brokers.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) attempts: u32,
    /// When the first attempt began, as far as this broker knows.
    pub(crate) since: Tick,
    /// The error of the last attempt on this broker.
    pub(crate) error: Option<String>,
    /// Set while this broker holds the bundle but must not open it.
    pub(crate) backoff: Option<Backoff>,
    /// When the bundle's row last changed.
    changed_at: Tick,
    /// Set while another broker owns the bundle but may still be opening it: when to conclude that
    /// it has succeeded.
    settles_at: Option<Tick>,
    /// Whether that broker took long to confirm, which suggests that its hook still runs.
    was_slow: bool,
}

/// The wait after a failure on this broker.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Backoff {
    pub(crate) fence: Fence,
    pub(crate) until: Tick,
    /// Storage has rejected the fencing token, so another attempt needs a new one.
    pub(crate) needs_new_fence: bool,
}

impl Failure {
    /// The bundle moves on. If another broker owned it and may have failed, that was an attempt.
    fn resume(&mut self, now: Tick) {
        if self.settles_at.take().is_some() {
            self.attempts = self.attempts.saturating_add(1);
            if !self.was_slow {
                // It may have been served meanwhile.
                (self.since, self.error) = (now, None);
            }
        }
    }
}

impl Failures {
    pub(crate) fn get(&self, bundle: &BundleId) -> Option<&Failure> {
        self.0
            .get(bundle)
            .filter(|failure| failure.settles_at.is_none())
    }

    /// The bundles that are certainly not served, in no particular order.
    pub(crate) fn all(&self) -> impl Iterator<Item = (&BundleId, &Failure)> {
        self.0
            .iter()
            .filter(|(_, failure)| failure.settles_at.is_none())
    }

    /// The backoff of this broker for the ownership with this fence.
    pub(crate) fn backoff(&self, bundle: &BundleId, fence: Fence) -> Option<Backoff> {
        self.0
            .get(bundle)?
            .backoff
            .filter(|backoff| backoff.fence == fence)
    }

    /// Records that an attempt on this broker, which began at `since`, has failed or timed out.
    pub(crate) fn count(
        &mut self,
        view: &BrokerView,
        bundle: &BundleId,
        since: Tick,
        error: String,
    ) -> &mut Failure {
        let failure = self.entry(bundle, since);
        failure.attempts = failure.attempts.saturating_add(1);
        (failure.error, failure.changed_at) = (Some(error), view.now);
        failure
    }

    /// `acquire` has failed on this broker.
    pub(crate) fn on_failed(
        &mut self,
        view: &BrokerView,
        bundle: &BundleId,
        (fence, since): (Fence, Tick),
        error: String,
    ) {
        let failure = self.count(view, bundle, since, error);
        failure.backoff = Some(Backoff {
            fence,
            until: view.now.after(backoff_after(view, failure.attempts)),
            needs_new_fence: false,
        });
    }

    /// Storage has rejected the fencing token of a bundle that this broker serves.
    pub(crate) fn on_rejected(&mut self, view: &BrokerView, bundle: &BundleId, fence: Fence) {
        let error = format!("storage rejected fencing token {fence}");
        self.count(view, bundle, view.now, error).backoff = Some(Backoff {
            fence,
            until: view.now.after(view.config.retry_interval),
            needs_new_fence: true,
        });
    }

    /// This broker tries again.
    pub(crate) fn end_backoff(&mut self, bundle: &BundleId) {
        if let Some(failure) = self.0.get_mut(bundle) {
            failure.backoff = None;
        }
    }

    /// This broker serves the bundle.
    pub(crate) fn on_served(&mut self, bundle: &BundleId) {
        self.0.remove(bundle);
    }

    /// Follows the attempts of other brokers in the log.
    pub(crate) fn on_change(&mut self, view: &BrokerView, output: &mut Output, change: &RowChange) {
        let bundle = &change.bundle;
        let after = change.after.as_ref().map(|row| &row.record);
        if let Transition::Reassigned { from, to: Some(_) } =
            Transition::of(change, None, None, &view.table)
            && *from != view.me
        {
            let failure = self.entry(bundle, view.now);
            failure.attempts = failure.attempts.saturating_add(1);
        }
        if self.0.is_empty() {
            return;
        }
        let Some(failure) = self.0.get_mut(bundle) else {
            return;
        };
        let waited = view
            .now
            .since(std::mem::replace(&mut failure.changed_at, view.now));
        match after {
            Some(Record::Assigning { .. } | Record::Releasing { .. }) => failure.resume(view.now),
            Some(record)
                if record
                    .holder()
                    .is_some_and(|holder| holder.broker == view.me) => {}
            Some(Record::Owned { .. }) if failure.settles_at.is_some() && failure.was_slow => {}
            Some(Record::Owned { .. }) if failure.settles_at.is_none() => {
                // A broker that cannot tell whether an assignment is meant for its session confirms
                // at once, and may still fail.
                failure.was_slow = view.config.may_have_confirmed_early(waited);
                let at = view.now.after(if failure.was_slow {
                    view.config.hook_limit.saturating_mul(2)
                } else {
                    view.config.in_flight_limit
                });
                failure.settles_at = Some(at);
                output.set(at, Timer::Settle(bundle.clone()));
            }
            _ => _ = self.0.remove(bundle),
        }
    }

    /// Forgets a bundle that another broker has owned for longer than its hook may take.
    pub(crate) fn settle(&mut self, now: Tick, bundle: &BundleId) {
        let settles_at = self.0.get(bundle).and_then(|failure| failure.settles_at);
        if settles_at.is_some_and(|at| at <= now) {
            self.0.remove(bundle);
        }
    }

    fn entry(&mut self, bundle: &BundleId, since: Tick) -> &mut Failure {
        self.0.entry(bundle.clone()).or_insert(Failure {
            attempts: 0,
            since,
            error: None,
            backoff: None,
            changed_at: since,
            settles_at: None,
            was_slow: false,
        })
    }
}

/// The backoff after this many failed attempts. The second attempt follows at once, because one
/// broken broker is the common case. The longest backoff ends before the leader would reassign the
/// bundle.
fn backoff_after(view: &BrokerView, attempts: u32) -> Duration {
    let retry = view.config.retry_interval;
    let longest = (view.config.in_flight_limit / 2).clamp(retry, retry.saturating_mul(20));
    match attempts.checked_sub(2) {
        Some(doublings) => (retry / 8)
            .saturating_mul(1 << doublings.min(8))
            .min(longest),
        None => Duration::ZERO,
    }
}
