//! The failed attempts to open each bundle, on any broker.
//!
//! An attempt fails if its hook returns an error, times out, or takes its process down. Each case
//! ends in a transition that all brokers read, so all of them count it. Only a retry on the same
//! broker leaves no trace in the log.

use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId, Fence, IdMap, SessionToken};
use crate::protocol::io::config::Config;
use crate::state::Row;
use crate::table::{Destination, Transition};

/// The bundles whose last handover has failed, or may still fail.
#[derive(Debug, Default)]
pub(crate) struct Failures(IdMap<BundleId, Failure>);

/// What is known about the failures of one bundle.
#[derive(Debug, Default)]
pub(crate) struct Failure {
    /// How many attempts to open it have failed. A failed `prepare` is not one: its keys are
    /// served.
    pub(crate) attempts: u32,
    /// When the first of them began, as far as this broker knows.
    pub(crate) since: Tick,
    /// The error of the last attempt on this broker.
    pub(crate) error: Option<String>,
    /// The brokers at which it has failed, the most recent one last.
    pub(crate) brokers: Vec<BrokerId>,
    /// When its row last changed.
    changed_at: Tick,
    /// Sessions from this one on began after the first failed attempt.
    pub(crate) newcomers_from: SessionToken,
    /// The fencing token of the last counted attempt.
    counted: Fence,
    /// Set while it has an owner whose `acquire` may still fail.
    confirmation: Option<Confirmation>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Confirmation {
    /// When to conclude that the hook has succeeded.
    pub(super) settles_at: Tick,
    /// Whether it took so long that the hook is probably still running.
    pub(super) is_late: bool,
}

/// A change of a bundle, as the tracker sees it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Observed<'a> {
    pub(super) now: Tick,
    pub(super) transition: Transition<'a>,
    pub(super) author: Option<&'a BrokerId>,
    /// The row before the change.
    pub(super) before: Option<&'a Row>,
    /// Whether it ends an assignment that [took long](Config::may_have_confirmed_early).
    pub(super) is_late: bool,
}

impl<'a> Observed<'a> {
    /// The broker that has died while opening the bundle, if the change shows that.
    pub(super) const fn crashed(&self) -> Option<&'a BrokerId> {
        use Transition::{PassedOn, Reassigned, Releasing, TakenOver};
        match self.transition {
            PassedOn { from, to }
            | Reassigned { from, to }
            | Releasing { from, to }
            | TakenOver { from, to }
                if matches!(to, Some(Destination::Unassigned { crashes: 1.. })) =>
            {
                Some(from)
            }
            _ => None,
        }
    }
}

impl Failure {
    /// Whether its keys have not been served since an attempt failed.
    pub(crate) const fn is_unserved(&self) -> bool {
        self.attempts > 0 && self.confirmation.is_none()
    }

    fn add_broker(&mut self, broker: &BrokerId) {
        self.brokers.retain(|other| other != broker);
        self.brokers.push(broker.clone());
    }

    fn count(&mut self, broker: &BrokerId, fence: Fence, since: Tick) {
        // After a quick confirmation, the bundle may have been served meanwhile.
        let was_served = self.confirmation.take().is_some_and(|last| !last.is_late);
        if self.attempts == 0 || was_served {
            (self.since, self.error) = (since, None);
            self.newcomers_from = SessionToken::new(fence.get());
        }
        (self.attempts, self.counted) = (self.attempts.saturating_add(1), fence);
        self.add_broker(broker);
    }
}

impl Failures {
    pub(crate) fn get(&self, bundle: &BundleId) -> Option<&Failure> {
        self.0.get(bundle)
    }

    /// The bundles that have not been served since an attempt failed, in no particular order.
    pub(crate) fn unserved(&self) -> impl Iterator<Item = &BundleId> {
        let all = self.0.iter();
        all.filter_map(|(bundle, failure)| failure.is_unserved().then_some(bundle))
    }

    /// Whether a bundle has failed at several brokers, which blames the bundle instead of them.
    pub(super) fn is_broken(&self, bundle: &BundleId) -> bool {
        self.get(bundle)
            .is_some_and(|failure| failure.brokers.len() > 1 && failure.confirmation.is_none())
    }

    /// Whether a bundle has failed at no other broker than this one.
    pub(super) fn fails_only_at(&self, bundle: &BundleId, broker: &BrokerId) -> bool {
        (self.get(bundle)).is_none_or(|failure| failure.brokers.iter().all(|at| at == broker))
    }

    /// Whether the owner confirmed the bundle so late that it may still be opening it.
    pub(crate) fn may_be_opening(&self, bundle: &BundleId) -> bool {
        let confirmation = self.get(bundle).and_then(|failure| failure.confirmation);
        confirmation.is_some_and(|confirmation| confirmation.is_late)
    }

    /// Counts an attempt of this broker that began at `since`. Returns the number of attempts.
    pub(crate) fn on_failed(
        &mut self,
        bundle: &BundleId,
        (broker, fence): (&BrokerId, Fence),
        since: Tick,
        error: String,
    ) -> u32 {
        let failure = self.0.entry(bundle.clone()).or_default();
        // This broker knows that it has not served the bundle since it confirmed it.
        failure.confirmation = None;
        failure.count(broker, fence, since);
        failure.error = Some(error);
        failure.attempts
    }

    /// The bundle is served, or no longer has to be.
    pub(crate) fn forget(&mut self, bundle: &BundleId) {
        if !self.0.is_empty() {
            self.0.remove(bundle);
        }
    }

    /// An offer has ended without a handover.
    pub(crate) fn on_offer_failed(&mut self, bundle: &BundleId, broker: &BrokerId) {
        let failure = self.0.entry(bundle.clone()).or_default();
        if failure.confirmation.is_some() {
            *failure = Failure::default();
        }
        failure.add_broker(broker);
    }

    /// Follows the attempts of all brokers in the log.
    pub(super) fn observe(&mut self, config: &Config, bundle: &BundleId, change: Observed<'_>) {
        use Transition::{Assigned, PassedOn, Reassigned, Released, Releasing, TakenOver};
        let (now, mut is_late, mut confirmation) = (change.now, change.is_late, None);
        if let Some(failure) = self.0.get_mut(bundle) {
            // Handovers to a drained broker are not timed elsewhere.
            let took = now.since(std::mem::replace(&mut failure.changed_at, now));
            is_late |= failure.is_unserved() && config.may_have_confirmed_early(took);
            confirmation = failure.confirmation;
        }
        let failed = match change.transition {
            Assigned { to } | PassedOn { to, .. } | Reassigned { to, .. } | Released { to, .. }
                if !is_wanted(to) =>
            {
                None
            }
            PassedOn { from, .. } | Reassigned { from, .. } => Some(from),
            _ if change.crashed().is_some() => change.crashed(),
            Releasing { from, to } if confirmation.is_some() => {
                (change.author == Some(from) && is_wanted(to)).then_some(from)
            }
            Releasing { to, .. } | TakenOver { to, .. } if !is_wanted(to) => None,
            TakenOver { .. } if confirmation.is_some() => None,
            // The previous holder had inherited the split too.
            Transition::SplitTakenOver => {
                let before = change.before.filter(|row| row.is_unconfirmed());
                let Some(holder) = before.and_then(|row| row.record.holder()) else {
                    return;
                };
                Some(&holder.broker)
            }
            Transition::Confirmed { .. }
                if is_late || self.get(bundle).is_some_and(Failure::is_unserved) =>
            {
                // Even a quick confirmation may precede `acquire`, if the broker has not read the
                // record of its session.
                let wait = match is_late {
                    true => config.hook_limit.saturating_mul(2),
                    false => config.in_flight_limit,
                };
                let settles_at = now.after(wait);
                let failure = self.0.entry(bundle.clone()).or_default();
                failure.confirmation = Some(Confirmation {
                    settles_at,
                    is_late,
                });
                return;
            }
            Assigned { .. }
            | Releasing { .. }
            | Released { .. }
            | TakenOver { .. }
            | Transition::Offered { .. }
            | Transition::Withdrawn
            | Transition::ProbeSent
            | Transition::Reclaimed { .. } => return,
            _ => None,
        };
        let Some(broker) = failed else {
            return self.forget(bundle);
        };
        let fence = change.before.map(|row| row.fence).unwrap_or_default();
        let failure = self.0.entry(bundle.clone()).or_default();
        failure.changed_at = now;
        if failure.counted != fence || failure.confirmation.is_some() {
            failure.count(broker, fence, now);
        }
    }

    /// Forgets the brokers that are gone, and the bundles that have been owned for long enough
    /// unless they may still be opening.
    pub(super) fn expire(
        &mut self,
        now: Tick,
        is_member: impl Fn(&BrokerId) -> bool,
        is_opening: impl Fn(&BundleId, Confirmation) -> bool,
    ) {
        self.0.retain(|bundle, failure| {
            // The latest one may be restarting.
            let latest = failure.brokers.pop();
            failure.brokers.retain(&is_member);
            failure.brokers.extend(latest);
            (failure.confirmation)
                .is_none_or(|last| now < last.settles_at || is_opening(bundle, last))
        });
    }
}

/// Whether a bundle with this destination still has to be served.
fn is_wanted(to: Option<Destination<'_>>) -> bool {
    to.is_some_and(|to| to != Destination::Suspended)
}

#[cfg(test)]
mod tests;
