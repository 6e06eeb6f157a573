//! One test for each reason to reject an entry.

use crate::support::book::{MIDDLE, TestLog, changes, lower};
use crate::support::*;
use deedbook::ids::{Epoch, SessionToken};
use deedbook::state::{Body, CHANGES_MAX, Rejection, State, rules};

/// Only the current version is accepted. A later one is no better than an older one, and force does
/// not help.
#[test]
fn stale_version_is_rejected() {
    for (version, epoch) in [(2, None), (2, Some(9)), (99, None), (99, Some(9))] {
        let mut book = TestLog::with_owner();
        let change = changes(version, Some(releasing("a5", None)));
        let rejection = book.expect_rejection("b5", epoch, change);
        let expected = at(version);
        let found = at(3);
        assert_eq!(
            rejection,
            Rejection::StaleVersion {
                bundle: lower(),
                expected,
                found
            }
        );
        assert_eq!(rejection.name(), "stale_version");
    }
}

#[test]
fn invalid_transition_is_rejected() {
    let mut book = TestLog::with_owner();
    let rejection = book.expect_rejection("a5", None, changes(3, Some(free())));
    let from = State::Owned;
    let to = State::Free;
    assert_eq!(
        rejection,
        Rejection::InvalidTransition {
            bundle: lower(),
            from,
            to,
            forced: false
        }
    );
    let rejection = book.expect_rejection("a5", Some(9), changes(3, Some(releasing("a5", None))));
    let to = State::Releasing;
    assert_eq!(
        rejection,
        Rejection::InvalidTransition {
            bundle: lower(),
            from,
            to,
            forced: true
        }
    );
    assert_eq!(rejection.name(), "invalid_transition");
}

#[test]
fn wrong_author_is_rejected() {
    let mut book = TestLog::with_owner();
    book.set_record("c5", releasing("a5", Some("b")));
    let rejection = book.expect_rejection("b5", None, changes(4, Some(assigning("b"))));
    assert_eq!(
        rejection,
        Rejection::WrongAuthor {
            bundle: lower(),
            needed: rules::By::Source
        }
    );
    assert_eq!(rejection.name(), "wrong_author");
}

#[test]
fn violated_condition_is_rejected() {
    let mut book = TestLog::with_owner();
    let rejection = book.expect_rejection("c5", None, changes(3, Some(releasing("a5", Some("a")))));
    let term = rules::Term::DestinationIsNotHolder;
    assert_eq!(
        rejection,
        Rejection::TermBroken {
            bundle: lower(),
            term
        }
    );
    assert_eq!(rejection.name(), "term_broken");
}

#[test]
fn cuts_outside_the_bundle_are_rejected() {
    let mut book = TestLog::with_owner();
    let rejection = book.expect_rejection(
        "c5",
        None,
        changes(3, Some(splitting(Some("a5"), &[MIDDLE]))),
    );
    assert_eq!(rejection, Rejection::NotAPartition { bundle: lower() });
    let rejection = book.expect_rejection("c5", None, create("t/m", &[0, 7], 0));
    let whole = bundle_of("t/m", 0, u32::MAX);
    assert_eq!(
        rejection,
        Rejection::NotAPartition {
            bundle: whole.clone()
        }
    );
    let rejection = book.expect_rejection("c5", None, create("t/m", &[u32::MAX], 0));
    assert_eq!(rejection, Rejection::NotAPartition { bundle: whole });
    assert_eq!(rejection.name(), "not_a_partition");
}

#[test]
fn stale_session_is_rejected() {
    let mut book = TestLog::with_owner();
    // Even a rejected entry announces session 6.
    book.expect_rejection("a6", None, changes(1, None));
    let rejection = book.expect_rejection("a5", None, changes(3, Some(releasing("a5", None))));
    let session = SessionToken::new(5);
    let highest = SessionToken::new(6);
    assert_eq!(
        rejection,
        Rejection::StaleSession {
            broker: broker("a"),
            session,
            highest
        }
    );
    assert_eq!(rejection.name(), "stale_session");
}

#[test]
fn stale_epoch_is_rejected() {
    let mut book = TestLog::with_owner();
    book.write("b5", Some(8), Body::LeaderStarted);
    let rejection = book.expect_rejection("a5", Some(7), changes(3, Some(free())));
    let epoch = Epoch::new(7);
    let highest = Epoch::new(8);
    assert_eq!(rejection, Rejection::StaleEpoch { epoch, highest });
    assert_eq!(rejection.name(), "stale_epoch");
}

#[test]
fn leader_entry_without_epoch_is_rejected() {
    let mut book = TestLog::with_owner();
    book.write("a5", None, delete("t/n"));
    for body in [
        Body::LeaderStarted,
        end("t/n"),
        Body::RaiseRules { version: 9 },
    ] {
        assert_eq!(book.expect_rejection("a5", None, body), Rejection::NoEpoch);
    }
    assert_eq!(Rejection::NoEpoch.name(), "no_epoch");
}

#[test]
fn overlapping_bundle_is_rejected() {
    let mut book = TestLog::with_owner();
    let across = bundle(0x7000_0000, 0x9000_0000);
    let body = Body::Changes(vec![change(&across, 0, Some(assigning("a")))]);
    let rejection = book.expect_rejection("a5", None, body);
    let bundles = vec![lower(), bundle(MIDDLE, u32::MAX)];
    assert_eq!(rejection, Rejection::Overlaps { bundles });
    assert_eq!(rejection.name(), "overlaps");
}

#[test]
fn duplicate_bundle_is_rejected() {
    let mut book = TestLog::with_owner();
    let unload = || change(&lower(), 3, Some(releasing("a5", None)));
    let rejection = book.expect_rejection("a5", None, Body::Changes(vec![unload(), unload()]));
    assert_eq!(rejection, Rejection::DuplicateBundle { bundle: lower() });
    assert_eq!(rejection.name(), "duplicate_bundle");
}

#[test]
fn invalid_change_count_is_rejected() {
    let mut book = TestLog::with_owner();
    let rejection = book.expect_rejection("a5", None, Body::Changes(Vec::new()));
    assert_eq!(rejection, Rejection::ChangeCount { count: 0 });
    let unload = change(&lower(), 3, Some(releasing("a5", None)));
    let many = vec![unload; CHANGES_MAX + 1];
    let rejection = book.expect_rejection("a5", None, Body::Changes(many));
    assert_eq!(
        rejection,
        Rejection::ChangeCount {
            count: CHANGES_MAX + 1
        }
    );
    assert_eq!(rejection.name(), "change_count");
}

#[test]
fn change_in_namespace_being_deleted_is_rejected() {
    let mut book = TestLog::with_owner();
    book.write("a5", None, delete("t/n"));
    let wanted = Rejection::NamespaceBeingDeleted {
        namespace: namespace("t/n"),
    };
    assert_eq!(book.expect_rejection("b5", None, delete("t/n")), wanted);
    for next in [releasing("a5", Some("b")), splitting(Some("a5"), &[7])] {
        assert_eq!(
            book.expect_rejection("b5", None, changes(3, Some(next))),
            wanted
        );
    }
    assert_eq!(
        book.expect_rejection("b5", Some(9), changes(3, Some(assigning("b")))),
        wanted
    );
    book.set_record("b5", releasing("a5", None));
    assert_eq!(wanted.name(), "namespace_being_deleted");
}

#[test]
fn existing_namespace_cannot_be_created() {
    let mut book = TestLog::with_owner();
    let rejection = book.expect_rejection("a5", None, create("t/n", &[], 3));
    assert_eq!(
        rejection,
        Rejection::NamespaceExists {
            namespace: namespace("t/n")
        }
    );
    assert_eq!(rejection.name(), "namespace_exists");
}

#[test]
fn unknown_namespace_is_rejected() {
    let mut book = TestLog::with_owner();
    let wanted = Rejection::UnknownNamespace {
        namespace: namespace("t/m"),
    };
    let elsewhere = change(&bundle_of("t/m", 0, MIDDLE), 0, Some(assigning("a")));
    for body in [Body::Changes(vec![elsewhere]), delete("t/m"), end("t/m")] {
        assert_eq!(book.expect_rejection("a5", Some(9), body), wanted);
    }
    assert_eq!(wanted.name(), "unknown_namespace");
}

#[test]
fn unmarked_namespace_cannot_be_removed() {
    let mut book = TestLog::with_owner();
    let rejection = book.expect_rejection("a5", Some(9), end("t/n"));
    assert_eq!(
        rejection,
        Rejection::NamespaceNotMarked {
            namespace: namespace("t/n")
        }
    );
    assert_eq!(rejection.name(), "namespace_not_marked");
}

#[test]
fn namespace_in_use_cannot_be_removed() {
    let mut book = TestLog::with_owner();
    book.write("a5", None, delete("t/n"));
    let rejection = book.expect_rejection("a5", Some(9), end("t/n"));
    let bundle = lower();
    let state = State::Owned;
    assert_eq!(
        rejection,
        Rejection::NamespaceInUse {
            namespace: namespace("t/n"),
            bundle,
            state
        }
    );
    assert_eq!(rejection.name(), "namespace_in_use");
}

#[test]
fn stale_view_is_rejected() {
    let mut book = TestLog::with_owner();
    book.write("a5", None, create("t/m", &[], 0)); // 4
    book.write("a5", None, delete("t/m")); // 5
    book.write("a5", Some(9), end("t/m")); // 6
    let rejection = book.expect_rejection("a5", None, create("t/m", &[], 5));
    assert_eq!(
        rejection,
        Rejection::StaleView {
            applied: at(5),
            floor: at(6)
        }
    );
    assert_eq!(rejection.name(), "stale_view");
    book.write("a5", None, create("t/m", &[], 6)); // 7

    // A long-delayed deletion means the earlier namespace, not this one.
    let late = Body::DeleteNamespace {
        namespace: namespace("t/m"),
        applied: at(4),
    };
    let rejection = book.expect_rejection("a5", None, late);
    assert_eq!(rejection.name(), "stale_view");
    book.write("a5", None, delete("t/m"));
}

#[test]
fn protocol_version_must_increase() {
    let mut book = TestLog::with_owner();
    let rejection = book.expect_rejection("a5", Some(9), Body::RaiseRules { version: 1 });
    assert_eq!(
        rejection,
        Rejection::RulesNotNewer {
            version: 1,
            current: 1
        }
    );
    assert_eq!(rejection.name(), "rules_not_newer");
}

/// A reader stops at a newer protocol version, and does not skip the entry.
#[test]
fn reader_stops_before_an_unsupported_protocol_version() {
    let mut book = TestLog::with_owner();
    let digest = book.table.digest();
    let raise = entry("a5", Some(9), Body::RaiseRules { version: 3 });
    for _ in 0..2 {
        assert!(book.table.apply(at(4), &raise).is_err());
        assert_eq!((book.table.next(), book.table.digest()), (at(4), digest));
    }
}
