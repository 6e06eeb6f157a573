//! Goal: each rule set is well formed and checks in the documented order. Method: the data itself,
//! and single records. That the rules decide like Apache Pulsar is tested with its recorded
//! decisions, in `tests/`.

use super::*;
use crate::state::State;

const ALL: [Rules; 5] = [
    PULSAR_SYSTEM_TOPIC,
    PULSAR_METADATA_STORE,
    PIP_192,
    PIP_192_SECOND_DRAFT,
    PIP_192_FIRST_DRAFT,
];

fn record(state: State, destination: &str, source: &str, version: i64) -> PulsarRecord {
    let name = |name: &str| (!name.is_empty()).then(|| name.into());
    PulsarRecord {
        state,
        destination: name(destination),
        source: name(source),
        version,
        forced: false,
    }
}

#[test]
fn tables_have_no_duplicate_transitions() {
    for rules in ALL {
        for transition in rules.transitions {
            let same =
                |other: &&Transition| (other.from, other.to) == (transition.from, transition.to);
            let twins = rules.transitions.iter().filter(same).count();
            assert_eq!(twins, 1, "{}: {transition:?}", rules.name);
            assert_ne!(
                transition.from, transition.to,
                "{}: no self transitions",
                rules.name
            );
        }
    }
}

#[test]
fn versions_come_before_force_and_force_before_the_table() {
    let kept = record(State::Owned, "a", "", 5);
    let mut next = record(State::Free, "", "", 5);
    next.forced = true;
    let judge = |next: &PulsarRecord| {
        PULSAR_SYSTEM_TOPIC.judge(Some(&kept), Some(next), BrokerTerms::Checked)
    };
    let stale = Violation::Stale {
        version: 5,
        kept: 5,
    };
    assert_eq!(judge(&next), Err(stale));
    next.version = 6;
    assert_eq!(judge(&next), Ok(()));
    next.forced = false;
    let from = State::Owned;
    let to = State::Free;
    assert_eq!(judge(&next), Err(Violation::InvalidTransition { from, to }));
}

#[test]
fn removal_is_always_accepted() {
    let kept = record(State::Owned, "a", "", 5);
    for rules in ALL {
        assert_eq!(rules.judge(Some(&kept), None, BrokerTerms::Checked), Ok(()));
        assert_eq!(rules.judge(None, None, BrokerTerms::Checked), Ok(()));
    }
}

/// For this transition, the first released rules require only that both records name the same
/// brokers.
#[test]
fn pip_192_allows_releasing_to_owned() {
    for (destination, source) in [("a", ""), ("", "a")] {
        let kept = record(State::Releasing, destination, source, 0);
        let judge =
            |next: &PulsarRecord| PIP_192.judge(Some(&kept), Some(next), BrokerTerms::Checked);
        assert_eq!(judge(&record(State::Owned, destination, source, 0)), Ok(()));
        let other = record(State::Owned, "b", source, 0);
        assert!(judge(&other).is_err(), "{destination} {source}");
    }
}
