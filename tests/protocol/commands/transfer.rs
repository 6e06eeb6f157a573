//! An owned bundle moves to another broker, or is unloaded.

use super::scene::*;
use deedbook::protocol::{Action, Answer, ENTRIES_UNDER_WAY_MAX, Refused};
use deedbook::state::{Record, State};

#[test]
fn source_releases_before_the_destination_acquires() {
    let mut cluster = owned_by(&["a", "b", "c"], &["a"]);
    let bundle = bundle(0, 1);
    let first = row(&cluster, &bundle).fence;
    slow_hooks(&mut cluster, "a", 3_000);
    let end = cluster.end();
    let asked = cluster.now();
    let answer = change(&mut cluster, "c", &bundle, transfer("b"));
    assert!(matches!(answer, Answer::Done { .. }), "{answer:?}");
    assert!(cluster.now().since(asked) >= seconds(3));
    cluster.advance(seconds(1)).unwrap();
    let second = row(&cluster, &bundle).fence;
    assert!(second > first);
    let expected = [
        ("a acquire", first),
        ("a release", first),
        ("b acquire", second),
    ];
    assert_eq!(
        hooks(&cluster, &bundle),
        expected.map(|(hook, fence)| (hook.to_owned(), fence))
    );
    assert_eq!(
        lines(&cluster, &["> hook", "release", " to b"]).len(),
        1,
        "clients can be sent there"
    );
    let written = cluster.end().get() - end.get();
    let offer = u64::from(PREPARES);
    assert_eq!(written, offer + 3, "Releasing, Assigning, Owned");
}

#[test]
fn unload_frees_the_bundle() {
    let mut cluster = owned_by(&["a", "b"], &["a"]);
    let bundle = bundle(0, 1);
    let answer = change(&mut cluster, "b", &bundle, Action::Unload);
    assert!(matches!(answer, Answer::Done { .. }), "{answer:?}");
    assert_eq!(state(&cluster, &bundle), State::Free);
    assert!(lines(&cluster, &["> hook", "release", " to "]).is_empty());
    let hooks = hooks(&cluster, &bundle);
    assert_eq!(hooks.len(), 2, "{hooks:?}");
}

#[test]
fn duplicate_command_gets_the_same_answer() {
    let mut cluster = owned_by(&["a", "b", "c"], &["a"]);
    let bundle = bundle(0, 1);
    slow_hooks(&mut cluster, "a", 3_000);
    let end = cluster.end();
    let mut tickets = vec![ask(&mut cluster, "c", &bundle, transfer("b"))];
    tickets.push(ask(&mut cluster, "c", &bundle, transfer("b")));
    cluster.advance(seconds(1)).unwrap();
    tickets.push(ask(&mut cluster, "a", &bundle, transfer("b")));
    let other = ask(&mut cluster, "c", &bundle, transfer("c"));
    assert!(matches!(wait(&mut cluster, other), Answer::Refused(_)));
    let answers: Vec<Answer> = tickets
        .into_iter()
        .map(|ticket| wait(&mut cluster, ticket))
        .collect();
    let fence = Some(row(&cluster, &bundle).fence);
    let is_done =
        |answer: &Answer| matches!(answer, Answer::Done { fence: own, .. } if *own == fence);
    assert!(answers.iter().all(is_done), "{answers:?}");
    // With offers, the broker that joined late waits for its probe, and so names a later position.
    if !PREPARES {
        let is_equal = |answer: &Answer| *answer == answers[0];
        assert!(answers.iter().all(is_equal), "{answers:?}");
    }
    // Each duplicate adds a barrier. With offers, the broker that joined late also adds a probe and
    // its answer.
    let entries = if PREPARES { 8 } else { 5 };
    assert_eq!(cluster.end().get() - end.get(), entries);
}

/// There are more duplicates than entries in flight, so the last ones share a barrier.
#[test]
fn many_duplicate_unloads_succeed_with_one_release() {
    let mut cluster = owned_by(&["a", "b"], &["a"]);
    let bundle = bundle(0, 1);
    let fence = row(&cluster, &bundle).fence;
    let end = cluster.end();
    let tickets =
        [(); 2 * ENTRIES_UNDER_WAY_MAX].map(|()| ask(&mut cluster, "b", &bundle, Action::Unload));
    for ticket in tickets {
        let answer = wait(&mut cluster, ticket);
        assert!(matches!(answer, Answer::Done { .. }), "{answer:?}");
    }
    assert_eq!(cluster.waiting_count(), 0);
    assert_eq!(row(&cluster, &bundle).record, Record::Free);
    // The entries that `b` can have in flight, one shared barrier, and the owner's `Free`.
    let most = ENTRIES_UNDER_WAY_MAX as u64 + 2;
    let entries = cluster.end().get() - end.get();
    assert!(entries <= most, "{entries} entries");
    let expected = ["a acquire", "a release"].map(|hook| (hook.to_owned(), fence));
    assert_eq!(hooks(&cluster, &bundle), expected);
}

#[test]
fn concurrent_transfer_and_unload_conflict() {
    let mut cluster = owned_by(&["a", "b", "c"], &["a"]);
    let bundle = bundle(0, 1);
    let tickets = [
        ask(&mut cluster, "b", &bundle, transfer("b")),
        ask(&mut cluster, "c", &bundle, Action::Unload),
    ];
    let answers = tickets.map(|ticket| wait(&mut cluster, ticket));
    let done = |answer: &&Answer| matches!(answer, Answer::Done { .. });
    let conflict = |answer: &&Answer| matches!(answer, Answer::Conflict { row: Some(_), .. });
    assert_eq!(answers.iter().filter(done).count(), 1, "{answers:?}");
    assert_eq!(answers.iter().filter(conflict).count(), 1, "{answers:?}");
}

#[test]
fn dead_destination_is_replaced() {
    let mut cluster = owned_by(&["a", "b", "c"], &["a"]);
    let bundle = bundle(0, 1);
    slow_hooks(&mut cluster, "a", 3_000);
    let ticket = ask(&mut cluster, "a", &bundle, transfer("b"));
    until(&mut cluster, seconds(1), &bundle, State::Releasing);
    cluster.crash(&broker("b"));
    until(&mut cluster, seconds(10), &bundle, State::Assigning);
    // Allow for the rest of the dead broker's lease, a cleanup round and the delays of messages.
    let limit = config().session_ttl + config().monitor_interval + seconds(5);
    until(&mut cluster, limit, &bundle, State::Owned);
    assert_ne!(owner(&cluster, &bundle).unwrap(), "b");
    let answer = wait(&mut cluster, ticket);
    assert!(matches!(answer, Answer::Superseded { .. }), "{answer:?}");
}

/// A command names a destination for a bundle whose owner answers late. The leader has overridden
/// it meanwhile, so the late answer does not count.
#[test]
fn late_release_after_an_override_changes_nothing() {
    let mut cluster = owned_by(&["a", "b", "c"], &["b"]);
    let bundle = bundle(0, 1);
    let source = row(&cluster, &bundle).record.holder().unwrap().clone();
    slow_hooks(&mut cluster, "b", 3_000);
    ask(&mut cluster, "a", &bundle, transfer("c"));
    until(&mut cluster, seconds(1), &bundle, State::Releasing);
    cluster.crash(&broker("b"));
    until(&mut cluster, seconds(60), &bundle, State::Owned);
    let before = row(&cluster, &bundle);
    let next = Record::Assigning {
        destination: broker("c"),
    };
    write(&mut cluster, source, None, &bundle, next).unwrap();
    assert_eq!(row(&cluster, &bundle), before);
}

#[test]
fn free_bundle_cannot_be_unloaded() {
    let mut cluster = cluster(&["a", "b"]);
    create(&mut cluster, 1);
    let bundle = bundle(0, 1);
    let end = cluster.end();
    let answer = change(&mut cluster, "a", &bundle, Action::Unload);
    assert!(
        matches!(answer, Answer::Refused(Refused::WrongState { .. })),
        "{answer:?}"
    );
    assert_eq!(cluster.end(), end);
}

/// The release hook gets the next owner of a bundle that moves, so clients can go there without a
/// lookup. Clients of an unloaded bundle have to look up.
#[test]
fn release_names_the_next_owner() {
    let mut cluster = owned_by(&["a", "b"], &["a", "a"]);
    let [moved, unloaded] = [0, 1].map(|index| bundle(index, 2));
    change(&mut cluster, "b", &moved, transfer("b"));
    change(&mut cluster, "b", &unloaded, Action::Unload);
    let released = |bundle| {
        let lines = lines(&cluster, &["a.", "> hook", &format!("release {bundle}")]);
        let [line] = &lines[..] else {
            panic!("one release: {lines:?}");
        };
        line.split_once(" to ").map(|(_, to)| to.to_owned())
    };
    assert_eq!(released(&moved).as_deref(), Some("b"));
    assert_eq!(released(&unloaded), None);
}
