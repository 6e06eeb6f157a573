//! Checks that a key is served within a time limit whenever a healthy broker may serve it, whether
//! or not a client asks for it.
//!
//! This applies to a wanted bundle: from its first assignment or `place` until an operator unloads
//! it.

use super::Violation;
use crate::clock::Tick;
use crate::ids::{BundleId, Position};
use crate::state::{Record, Row};
use crate::table::{Applied, Destination};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Tracks the bundles that must be served, and checks that none stays unserved for too long.
#[derive(Debug, Default)]
pub(in crate::sim) struct Availability {
    /// The bundles that must be served, each with its current outage if it was seen unserved
    /// although a healthy broker could serve it.
    wanted: BTreeMap<BundleId, Option<Outage>>,
    /// The partitions that are wanted only because their job runs. They were unloaded or never
    /// assigned, so the log does not show them as wanted.
    unrequested: BTreeSet<BundleId>,
    /// The bundles and row versions whose next change may legitimately leave the bundle free, as
    /// after a request to unload it.
    may_free: BTreeSet<(BundleId, Position)>,
    /// The bundles for which a forced unload was requested. Any later change may leave them free.
    forced: BTreeSet<BundleId>,
    /// When the next periodic check of availability is due.
    pub(in crate::sim) due: Tick,
    disturbed: Tick,
}

#[derive(Clone, Copy, Debug)]
struct Outage {
    since: Tick,
    /// How long the outage may last: the largest limit computed since it began. The limit never
    /// shrinks, because a fault that has ended may already have delayed the recovery.
    allowed: Duration,
}

impl Availability {
    /// The bundles that must be served.
    pub(in crate::sim) fn wanted(&self) -> impl Iterator<Item = &BundleId> {
        self.wanted.keys()
    }

    /// Returns when a process last started, began to close or ended, or the operator last acted.
    /// Unlike a membership change, brokers cannot cause this themselves.
    pub(in crate::sim) const fn disturbed(&self) -> Tick {
        self.disturbed
    }

    pub(in crate::sim) const fn disturb(&mut self, now: Tick) {
        self.disturbed = now;
    }

    /// Requires `bundle` to be served from now on.
    pub(in crate::sim) fn want(&mut self, bundle: &BundleId) {
        self.wanted.entry(bundle.clone()).or_default();
        self.unrequested.remove(bundle);
    }

    /// Requires a partition to be served, even if nobody has asked for it.
    pub(in crate::sim) fn want_partition(&mut self, partition: &BundleId) {
        if !self.wanted.contains_key(partition) {
            self.wanted.insert(partition.clone(), None);
            self.unrequested.insert(partition.clone());
        }
    }

    /// Allows the change that follows this version of a row to leave the bundle free.
    pub(in crate::sim) fn may_free(&mut self, bundle: &BundleId, version: Position) {
        self.may_free.insert((bundle.clone(), version));
    }

    /// Records a forced unload, after which any change may leave `bundle` free.
    pub(in crate::sim) fn force_unload(&mut self, bundle: &BundleId) {
        self.forced.insert(bundle.clone());
    }

    /// Updates the set of bundles that must be served from the accepted changes of a log entry.
    pub(in crate::sim) fn on_entry(&mut self, applied: &Applied) {
        for change in applied.outcome.iter().flatten() {
            let version = Row::version_of(change.before.as_ref());
            let record = change.after.as_ref().map(|row| &row.record);
            self.changed(&change.bundle, version, record);
        }
    }

    fn changed(&mut self, bundle: &BundleId, version: Position, next: Option<&Record>) {
        let may_free =
            self.may_free.remove(&(bundle.clone(), version)) || self.forced.contains(bundle);
        let next = next.filter(|record| {
            record.destination().map(Destination::from_name) != Some(Destination::Suspended)
        });
        match next {
            Some(record) if frees(record) && !may_free => {}
            Some(record) if !frees(record) && *record != Record::Deleted => self.want(bundle),
            _ => _ = self.wanted.remove(bundle),
        }
    }

    /// Records that a process serves `bundle`, which ends its outage.
    pub(in crate::sim) fn served(&mut self, bundle: &BundleId) {
        if let Some(outage) = self.wanted.get_mut(bundle) {
            *outage = None;
        }
    }

    /// Checks that no wanted bundle has been unserved for longer than `bound` allows, and returns
    /// when the oldest current outage began. Time before `stable_since` does not count. `bound` returns
    /// `None` for a bundle that is served or has no healthy broker. Its second argument is whether the
    /// bundle was requested or assigned since it was last unloaded.
    pub(in crate::sim) fn check(
        &mut self,
        now: Tick,
        stable_since: Tick,
        bound: impl Fn(&BundleId, bool) -> Option<Duration>,
    ) -> Result<Option<Tick>, Violation> {
        for (bundle, outage) in &mut self.wanted {
            let Some(allowed) = bound(bundle, !self.unrequested.contains(bundle)) else {
                *outage = None;
                continue;
            };
            let outage = outage.get_or_insert(Outage {
                since: now,
                allowed,
            });
            outage.allowed = outage.allowed.max(allowed);
            let waited = now.since(stable_since.max(outage.since));
            let allowed = outage.allowed;
            if waited > allowed {
                return Err(Violation::Unavailable {
                    bundle: bundle.clone(),
                    waited,
                    allowed,
                });
            }
        }
        Ok(self.wanted.values().flatten().map(|it| it.since).min())
    }
}

/// Returns whether `record` makes its bundle free, or releases it without a destination.
pub(super) const fn frees(record: &Record) -> bool {
    matches!(
        record,
        Record::Free
            | Record::Releasing {
                destination: None,
                ..
            }
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    const BOUND: Duration = Duration::from_nanos(10);

    fn bundle() -> BundleId {
        "t/n/0x00000000_0xffffffff".parse().unwrap()
    }

    /// Returns a checker that has seen the test bundle being assigned.
    fn assigned() -> Availability {
        let mut availability = Availability::default();
        let destination = "a".parse().unwrap();
        let next = Record::Assigning { destination };
        availability.changed(&bundle(), Position::new(1), Some(&next));
        availability
    }

    fn waiting(availability: &mut Availability, now: u64, stable_since: u64) -> Option<usize> {
        let now = Tick::from_nanos(now);
        let stable_since = Tick::from_nanos(stable_since);
        let oldest = availability
            .check(now, stable_since, |_, _| Some(BOUND))
            .ok()?;
        Some(oldest.into_iter().count())
    }

    #[test]
    fn freed_bundle_stays_wanted_unless_unloaded() {
        let [mut dropped, mut unloaded] = [assigned(), assigned()];
        unloaded.may_free(&bundle(), Position::new(2));
        for availability in [&mut dropped, &mut unloaded] {
            availability.changed(&bundle(), Position::new(2), Some(&Record::Free));
        }
        let at = |availability: &mut _| [0, 10, 11].map(|now| waiting(availability, now, 0));
        assert_eq!(at(&mut dropped), [Some(1), Some(1), None]);
        assert_eq!(at(&mut unloaded), [Some(0); 3]);
    }

    #[test]
    fn partition_that_was_dropped_stays_requested() {
        for is_unloaded in [false, true] {
            let mut availability = assigned();
            if is_unloaded {
                availability.may_free(&bundle(), Position::new(2));
            }
            availability.changed(&bundle(), Position::new(2), Some(&Record::Free));
            availability.want_partition(&bundle());
            let if_requested = |_: &_, is_requested: bool| is_requested.then_some(BOUND);
            let outage = availability.check(Tick::ZERO, Tick::ZERO, if_requested);
            assert_eq!(outage.unwrap().is_some(), !is_unloaded);
        }
    }

    #[test]
    fn oldest_outage_is_reported() {
        let mut availability = assigned();
        assert_eq!(waiting(&mut availability, 3, 0), Some(1));
        availability.want(&"t/m/0x00000000_0xffffffff".parse().unwrap());
        let oldest = availability.check(Tick::from_nanos(5), Tick::ZERO, |_, _| Some(BOUND));
        assert_eq!(oldest.unwrap(), Some(Tick::from_nanos(3)));
    }

    #[test]
    fn outage_timer_restarts_after_service_or_disturbance() {
        let mut availability = assigned();
        assert_eq!(waiting(&mut availability, 0, 0), Some(1));
        availability.served(&bundle());
        assert_eq!(waiting(&mut availability, 20, 0), Some(1));
        assert_eq!(waiting(&mut availability, 40, 30), Some(1));
        assert_eq!(waiting(&mut availability, 41, 30), None);
    }
}
