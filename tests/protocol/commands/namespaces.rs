//! Namespaces are created and deleted.

use super::scene::*;
use crate::support::manual_broker::ManualBroker;
use deedbook::ids::Position;
use deedbook::log::{AppendError, Doubt, Refusal};
use deedbook::planner::InTurn;
use deedbook::protocol::{Action, Answer, Refused, Request, Ticket};
use deedbook::sim::SimulatedCluster;
use deedbook::state::{Rejection, State};

fn delete() -> Request {
    let namespace = namespace();
    Request::DeleteNamespace {
        namespace,
        expected: None,
    }
}

fn is_gone(cluster: &SimulatedCluster) -> bool {
    cluster.table().facts().namespaces.is_empty() && cluster.table().row_count() == 0
}

#[test]
fn concurrent_creations_have_one_winner() {
    let mut cluster = cluster(&["a", "b"]);
    let tickets = ["a", "b"].map(|name| cluster.ask(&broker(name), create_whole()));
    let answers = tickets.map(|ticket| wait(&mut cluster, ticket));
    let exists = Rejection::NamespaceExists {
        namespace: namespace(),
    };
    let lost = |answer: &&Answer| match answer {
        Answer::Conflict { rejection, .. } => *rejection == exists,
        _ => false,
    };
    assert_eq!(answers.iter().filter(lost).count(), 1, "{answers:?}");
}

/// Deleting a namespace promptly removes its bundles, whether they are owned, free, moving or
/// splitting.
#[test]
fn deletion_completes_in_every_bundle_state() {
    let mut cluster = owned_by(&["a", "b", "c"], &["a", "b", "b", "b", "c"]);
    let [_, unloaded, moved, divided, _] = [0, 1, 2, 3, 4].map(|index| bundle(index, 5));
    change(&mut cluster, "a", &unloaded, Action::Unload);
    slow_hooks(&mut cluster, "b", 5_000);
    ask(&mut cluster, "a", &moved, transfer("c"));
    let cuts = halves(&divided);
    ask(&mut cluster, "a", &divided, Action::Split { cuts });
    cluster.advance(seconds(1)).unwrap();
    let asked = cluster.now();
    let ticket = cluster.ask(&broker("c"), delete());
    let waits = locate(&mut cluster, "a", &unloaded);
    let answer = wait(&mut cluster, ticket);
    assert!(matches!(answer, Answer::Done { .. }), "{answer:?}");
    assert!(is_gone(&cluster));
    // The hooks take three times five seconds, one after the other. The rest is short.
    let took = cluster.now().since(asked);
    assert!(took <= seconds(25), "{took:?}");
    wait(&mut cluster, waits);
    cluster.advance(seconds(10)).unwrap();
    for name in ["a", "b", "c"] {
        assert_eq!(cluster.protocol(&broker(name)).unwrap().held().count(), 0);
    }
}

#[test]
fn deletion_survives_the_death_of_the_leader() {
    let mut cluster = owned_by(&["a", "b", "c"], &["a", "b", "c"]);
    for name in ["a", "b", "c"] {
        slow_hooks(&mut cluster, name, 5_000);
    }
    let first = leader(&cluster).unwrap();
    let other = ["a", "b", "c"]
        .into_iter()
        .find(|name| *name != first)
        .unwrap();
    let ticket = cluster.ask(&broker(other), delete());
    cluster.advance(seconds(2)).unwrap();
    cluster.crash(&broker(&first));
    let limit = config().session_ttl + config().takeover_delay() + config().monitor_interval;
    assert!(cluster.advance_until(limit, is_gone).unwrap());
    let answer = wait(&mut cluster, ticket);
    assert!(
        matches!(answer, Answer::Done { .. } | Answer::TimedOut { .. }),
        "{answer:?}"
    );
}

#[test]
fn commands_are_refused_during_a_deletion() {
    let mut cluster = owned_by(&["a", "b"], &["a", "b"]);
    slow_hooks(&mut cluster, "a", 10_000);
    slow_hooks(&mut cluster, "b", 10_000);
    cluster.ask(&broker("a"), delete());
    cluster.advance(seconds(1)).unwrap();
    let bundle = bundle(0, 2);
    for action in [
        transfer("b"),
        Action::Split {
            cuts: halves(&bundle),
        },
    ] {
        let answer = change(&mut cluster, "b", &bundle, action);
        assert!(
            matches!(answer, Answer::Refused(_) | Answer::Conflict { .. }),
            "{answer:?}"
        );
    }
    let again = answer(&mut cluster, "b", delete());
    assert!(matches!(again, Answer::Done { .. }), "{again:?}");
    let gone = answer(&mut cluster, "b", delete());
    let unknown = Refused::UnknownNamespace {
        namespace: namespace(),
    };
    assert_eq!(gone, Answer::Refused(unknown));
}

/// A client that waits for the end of a namespace gets its answer also if the broker reads of it in
/// a snapshot.
#[test]
fn deletion_below_a_snapshot_is_answered() {
    let mut cluster = owned_by(&["a", "b", "c"], &["a"]);
    let first = leader(&cluster).unwrap();
    let lagging = ["a", "b", "c"]
        .into_iter()
        .find(|name| *name != first)
        .unwrap();
    let other = ["a", "b", "c"]
        .into_iter()
        .rfind(|name| *name != first)
        .unwrap();
    let ticket = cluster.ask(&broker(other), delete());
    cluster
        .advance(std::time::Duration::from_millis(300))
        .unwrap();
    let ticket_late = cluster.ask(&broker(lagging), delete());
    cluster
        .advance(std::time::Duration::from_millis(1))
        .unwrap();
    cluster.pause(&broker(lagging), seconds(6));
    wait(&mut cluster, ticket);
    cluster.compact_now().unwrap().unwrap();
    let answer = wait(&mut cluster, ticket_late);
    assert!(!lines(&cluster, &["> jumped to"]).is_empty());
    assert!(matches!(answer, Answer::Done { .. }), "{answer:?}");
}

/// The version of a namespace is that of its bundle that changed last.
#[test]
fn command_with_a_stale_namespace_version_is_refused() {
    let mut cluster = cluster(&["a", "b"]);
    let create = |expected| Request::CreateNamespace {
        namespace: namespace(),
        cuts: None,
        expected: Some(expected),
    };
    let stale = |expected, found| {
        Answer::Refused(Refused::StaleNamespace {
            namespace: namespace(),
            expected,
            found,
        })
    };
    let version = |cluster: &SimulatedCluster| {
        let protocol = cluster.protocol(&broker("b")).unwrap();
        protocol.version_of(&namespace())
    };
    assert_eq!(version(&cluster), Position::ZERO);
    let early = answer(&mut cluster, "b", create(Position::new(7)));
    assert_eq!(early, stale(Position::new(7), Position::ZERO));
    let created = answer(&mut cluster, "b", create(Position::ZERO));
    assert!(matches!(created, Answer::Done { .. }), "{created:?}");
    let seen = version(&cluster);
    let again = answer(&mut cluster, "b", create(Position::ZERO));
    assert_eq!(again, stale(Position::ZERO, seen));

    change(&mut cluster, "b", &bundle(0, 1), assign("b"));
    let delete = |expected| Request::DeleteNamespace {
        namespace: namespace(),
        expected: Some(expected),
    };
    let end = cluster.end();
    let late = answer(&mut cluster, "b", delete(seen));
    assert_eq!(late, stale(seen, version(&cluster)));
    assert_eq!(cluster.end(), end, "nothing was written");
    let now = version(&cluster);
    let deleted = answer(&mut cluster, "b", delete(now));
    assert!(matches!(deleted, Answer::Done { .. }), "{deleted:?}");
    assert!(is_gone(&cluster));
}

/// The first attempt arrives and its answer is lost; the next one is refused. The first one may
/// still count, so the client must not be told that nothing was appended.
#[test]
fn refusal_after_a_lost_response_is_not_final() {
    let mut own = ManualBroker::new(Box::new(InTurn::new()), &[]);
    let entries = own.ask(1, create_whole());
    own.appended(&entries[0], Err(AppendError::Unknown(Doubt::NoAnswer)));
    own.appended(&entries[0], Err(Refusal::Closed.into()));
    assert_eq!(own.answers, [], "nobody knows yet");
    own.read(entries);
    assert!(matches!(own.answers[..], [(_, Answer::Done { .. })]));
}

/// The first attempt counts, its answer is lost, and compaction removes it. So the log takes the
/// second one for a new entry, which is rejected. The client must not get a conflict.
#[test]
fn rejected_retry_may_have_been_accepted_before() {
    let mut own = ManualBroker::new(Box::new(InTurn::new()), &[]);
    let entries = own.ask(1, create_whole());
    own.appended(&entries[0], Err(AppendError::Unknown(Doubt::NoAnswer)));
    let mut snapshot = own.protocol.table().clone();
    let counted = snapshot.apply(snapshot.next(), &entries[0]).unwrap();
    assert!(counted.unwrap().outcome.is_ok());
    own.jump(snapshot);
    own.read(entries);
    let answer = Answer::Superseded { row: None };
    assert_eq!(own.answers, [(Ticket(1), answer)]);
}

/// A namespace is deleted and created again. Its bundles can be split at once, though a parent from
/// before still waited for its removal. A bundle that is only unloaded stays free.
#[test]
fn recreated_namespace_starts_afresh() {
    let mut cluster = owned_by(&["a", "b"], &["a"]);
    let parent = bundle(0, 1);
    let cuts = halves(&parent);
    let split = || Action::Split { cuts: cuts.clone() };
    change(&mut cluster, "b", &parent, split());
    assert_eq!(
        state(&cluster, &parent),
        State::Deleted,
        "it waits for its removal"
    );
    let child = parent.children(&cuts).next().unwrap();
    change(&mut cluster, "b", &child, Action::Unload);
    assert_eq!(state(&cluster, &child), State::Free);
    let asked = cluster.now();
    let deleted = answer(&mut cluster, "a", delete());
    assert!(matches!(deleted, Answer::Done { .. }), "{deleted:?}");
    assert_eq!(
        cluster.table().row_count(),
        0,
        "free and deleted ones are gone with it"
    );
    create(&mut cluster, 1);
    change(&mut cluster, "a", &parent, assign("a"));
    cluster.advance(seconds(1)).unwrap();
    let answer = change(&mut cluster, "b", &parent, split());
    assert!(matches!(answer, Answer::Done { .. }), "{answer:?}");
    assert_eq!(state(&cluster, &parent), State::Deleted);
    let took = cluster.now().since(asked);
    assert!(took < config().tombstone_delay / 100, "{took:?}");
}

/// An append that is refused ends its command at once, with the reason.
#[test]
fn command_fails_immediately_if_the_log_refuses_it() {
    let mut own = ManualBroker::new(Box::new(InTurn::new()), &[]);
    let [entry] = &own.ask(7, create_whole())[..] else {
        panic!("one entry");
    };
    let path = "/log".into();
    let full = Refusal::Full { path };
    own.appended(entry, Err(AppendError::Refused(full.clone())));
    let refused = Answer::Refused(Refused::Log(full));
    assert_eq!(own.answers, [(Ticket(7), refused)]);
    assert_eq!(own.protocol.counters().commands, [("refused", 1)].into());
}
