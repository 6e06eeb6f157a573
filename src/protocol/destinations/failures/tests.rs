//! Feeds transitions to the tracker.

use super::*;
use crate::ids::Position;
use crate::state::Record;

struct Scenario {
    failures: Failures,
    bundle: BundleId,
    /// The fencing token of the next row that changes.
    fence: u64,
}

fn name(name: &str) -> BrokerId {
    BrokerId::new(name).unwrap()
}

impl Scenario {
    fn new() -> Self {
        Self {
            failures: Failures::default(),
            bundle: "t/n/0x00000000_0xffffffff".parse().unwrap(),
            fence: 1,
        }
    }

    fn read(&mut self, transition: Transition<'_>, author: &BrokerId, is_late: bool) {
        let before = Row {
            record: Record::Free,
            version: Position::ZERO,
            fence: Fence::new(self.fence),
        };
        self.fence += 1;
        let change = Observed {
            now: Tick::ZERO,
            transition,
            author: Some(author),
            before: Some(&before),
            is_late,
        };
        self.failures
            .observe(&Config::default(), &self.bundle, change);
    }

    /// The attempts and the brokers, if the bundle is unserved.
    fn unserved(&self) -> Option<(u32, Vec<&str>)> {
        let failure = self.failures.get(&self.bundle)?;
        let brokers = failure.brokers.iter().map(BrokerId::as_str).collect();
        failure.is_unserved().then_some((failure.attempts, brokers))
    }
}

#[test]
fn errors_timeouts_and_crashes_count_alike() {
    let (a, b, c) = (&name("a"), &name("b"), &name("c"));
    let to = Some(Destination::UNASSIGNED);
    let mut scenario = Scenario::new();
    scenario.read(Transition::PassedOn { from: a, to }, a, false);
    scenario.read(Transition::Reassigned { from: b, to }, a, false);
    let to = Some(Destination::Unassigned { crashes: 1 });
    scenario.read(Transition::TakenOver { from: c, to }, a, false);
    scenario.read(Transition::PassedOn { from: a, to }, a, false);
    assert_eq!(scenario.unserved(), Some((4, vec!["b", "c", "a"])));
}

#[test]
fn own_attempt_counts_once() {
    let (from, to) = (&name("a"), Some(Destination::UNASSIGNED));
    let mut scenario = Scenario::new();
    let (bundle, error) = (scenario.bundle.clone(), "disk full".to_owned());
    let attempt = (from, Fence::new(scenario.fence));
    (scenario.failures).on_failed(&bundle, attempt, Tick::ZERO, error);
    scenario.read(Transition::PassedOn { from, to }, from, false);
    assert_eq!(scenario.unserved(), Some((1, vec!["a"])));
}

#[test]
fn late_confirmation_fails_only_if_the_owner_gives_the_bundle_up() {
    let (a, b, to) = (&name("a"), &name("b"), Some(Destination::UNASSIGNED));
    for (author, expected) in [(a, Some((1, vec!["a"]))), (b, None)] {
        let mut scenario = Scenario::new();
        scenario.read(Transition::Confirmed { owner: a }, a, true);
        assert_eq!(scenario.unserved(), None);
        scenario.read(Transition::Releasing { from: a, to }, author, false);
        assert_eq!(scenario.unserved(), expected);
    }
}

#[test]
fn record_ends_when_the_bundle_is_served_or_no_longer_wanted() {
    let (from, to) = (&name("a"), Some(Destination::UNASSIGNED));
    let suspended = Some(Destination::Suspended);
    for end in [
        Transition::Confirmed { owner: from },
        Transition::Assigned { to: None },
        Transition::Assigned { to: suspended },
        Transition::Removed,
    ] {
        let mut scenario = Scenario::new();
        scenario.read(Transition::PassedOn { from, to }, from, false);
        scenario.read(end, from, false);
        let later = Tick::ZERO.after(Config::default().in_flight_limit);
        scenario.failures.expire(later, |_| true, |_, _| false);
        assert!(scenario.failures.0.is_empty(), "{end:?}");
    }
}
