//! Assigning a free bundle to a broker.

use super::scene::*;
use crate::support::manual_broker::ManualBroker;
use deedbook::ids::Position;
use deedbook::planner::InTurn;
use deedbook::protocol::{Action, Answer, Refused, Request};
use deedbook::state::{Record, State};

#[test]
fn assignment_uses_its_position_as_the_fence() {
    let mut cluster = cluster(&["a", "b"]);
    create(&mut cluster, 1);
    let bundle = bundle(0, 1);
    let before = cluster.end();
    let answer = change(&mut cluster, "a", &bundle, assign("b"));
    let row = row(&cluster, &bundle);
    let position = row.version;
    let fence = Some(row.fence);
    assert_eq!(answer, Answer::Done { position, fence });
    assert_eq!(owner(&cluster, &bundle).unwrap(), "b");
    assert!(row.fence.get() >= before.get() && row.fence.get() < row.version.get());
    cluster.advance(seconds(1)).unwrap();
    assert_eq!(cluster.is_mine(&broker("b"), &bundle), Some(row.fence));
    assert_eq!(cluster.is_mine(&broker("a"), &bundle), None);
    assert_eq!(
        hooks(&cluster, &bundle),
        [("b acquire".to_owned(), row.fence)]
    );
}

#[test]
fn bundle_is_owned_after_acquire_ends() {
    let mut cluster = cluster(&["a", "b"]);
    create(&mut cluster, 1);
    slow_hooks(&mut cluster, "b", 10_000);
    let bundle = bundle(0, 1);
    let ticket = ask(&mut cluster, "a", &bundle, assign("b"));
    cluster.advance(seconds(9)).unwrap();
    assert_eq!(cluster.outcome(ticket), None);
    assert_eq!(state(&cluster, &bundle), State::Assigning);
    assert_eq!(cluster.is_mine(&broker("b"), &bundle), None);
    let answer = wait(&mut cluster, ticket);
    // The owner reads its own confirmation.
    cluster.advance(seconds(1)).unwrap();
    let served = cluster.is_mine(&broker("b"), &bundle);
    assert!(served.is_some());
    assert!(matches!(answer, Answer::Done { fence, .. } if fence == served));
}

/// The leader reassigns an unconfirmed assignment, so a broker with a slow hook confirms early and
/// keeps the bundle.
#[test]
fn slow_acquire_keeps_its_assignment() {
    let mut cluster = cluster(&["a", "b"]);
    create(&mut cluster, 1);
    let limit = config().in_flight_limit;
    slow_hooks(&mut cluster, "b", 50_000);
    let bundle = bundle(0, 1);
    ask(&mut cluster, "a", &bundle, assign("b"));
    cluster.advance(limit).unwrap();
    assert_eq!(owner(&cluster, &bundle).unwrap(), "b");
    assert_eq!(cluster.is_mine(&broker("b"), &bundle), None);
    cluster.advance(seconds(25)).unwrap();
    assert!(cluster.is_mine(&broker("b"), &bundle).is_some());
    assert_eq!(hooks(&cluster, &bundle).len(), 1);
}

#[test]
fn assignment_without_a_destination_uses_placement() {
    let mut cluster = cluster(&["a", "b", "c"]);
    create(&mut cluster, 8);
    for index in 0..8 {
        let action = Action::Assign { destination: None };
        change(&mut cluster, "a", &bundle(index, 8), action);
    }
    let owners: std::collections::BTreeSet<_> = (0..8)
        .map(|index| owner(&cluster, &bundle(index, 8)))
        .collect();
    assert!(owners.len() > 1, "{owners:?}");
}

#[test]
fn concurrent_assignments_have_one_winner_and_one_immediate_conflict() {
    let mut cluster = cluster(&["a", "b", "c"]);
    create(&mut cluster, 1);
    // The hook takes long, and the losers do not wait for it.
    slow_hooks(&mut cluster, "a", 20_000);
    slow_hooks(&mut cluster, "b", 20_000);
    let bundle = bundle(0, 1);
    let tickets = [
        ask(&mut cluster, "a", &bundle, assign("a")),
        ask(&mut cluster, "b", &bundle, assign("b")),
    ];
    let asked = cluster.now();
    let answers = tickets.map(|ticket| wait(&mut cluster, ticket));
    let winner = owner(&cluster, &bundle).unwrap();
    let loser = if winner == "a" { 1 } else { 0 };
    assert!(matches!(answers[1 - loser], Answer::Done { .. }));
    let Answer::Conflict { row: Some(row), .. } = &answers[loser] else {
        panic!("{answers:?}");
    };
    let named = row.record.destination().cloned();
    let named = named.or_else(|| row.record.holder().map(|holder| holder.broker.clone()));
    assert_eq!(named, Some(broker(&winner)));
    let waited = cluster.ended_at(tickets[loser]).unwrap().since(asked);
    assert!(waited < seconds(1), "{waited:?}");
    assert_eq!(lines(&cluster, &["log ", "REJECTED"]).len(), 1);
}

#[test]
fn invalid_commands_append_nothing() {
    let mut cluster = owned_by(&["a", "b"], &["a", "b"]);
    let first = bundle(0, 2);
    let end = cluster.end();
    let refused = |cluster: &mut _, action| match change(cluster, "a", &first, action) {
        Answer::Refused(refused) => refused,
        other => panic!("{other:?}"),
    };
    assert_eq!(
        refused(&mut cluster, assign("b")),
        Refused::WrongState {
            bundle: first.clone(),
            state: State::Owned
        }
    );
    assert_eq!(
        refused(&mut cluster, transfer("z")),
        Refused::NotADestination {
            broker: broker("z")
        }
    );
    assert_eq!(
        refused(&mut cluster, transfer("a")),
        Refused::OwnerAlready {
            broker: broker("a")
        }
    );
    let request = Request::Bundle {
        bundle: first.clone(),
        expected: Some(Position::new(1)),
        action: Action::Unload,
    };
    let answer = answer(&mut cluster, "a", request);
    assert!(
        matches!(answer, Answer::Refused(Refused::StaleVersion { .. })),
        "{answer:?}"
    );
    assert_eq!(cluster.end(), end);
}

/// The assignment predates this session. An earlier process of the same name may use its fence, so
/// the broker passes it on, without waiting for the leader's round.
#[test]
fn assignment_to_an_earlier_session_is_passed_on() {
    let mut cluster = cluster(&["a"]);
    create(&mut cluster, 1);
    let bundle = bundle(0, 1);
    let author = cluster.members().leader_holder().unwrap().1;
    let next = Record::Assigning {
        destination: broker("b"),
    };
    write(&mut cluster, author, None, &bundle, next).unwrap();
    let assigned_at = cluster.end();
    cluster.add_broker(&broker("b"));
    until_owned(&mut cluster, seconds(3), &bundle, "a");
    let hooks = hooks(&cluster, &bundle);
    assert_eq!(hooks.len(), 1);
    assert!(hooks[0].1.get() >= assigned_at.get());
}

/// The restarted broker is the only one, so it assigns the bundle to itself again, with a new
/// fence.
#[test]
fn assignment_to_an_earlier_session_is_renewed_without_other_brokers() {
    let mut cluster = cluster(&["a"]);
    create(&mut cluster, 1);
    let bundle = bundle(0, 1);
    cluster.cut_log(&broker("a"), seconds(1));
    ask(&mut cluster, "a", &bundle, assign("a"));
    until(&mut cluster, seconds(5), &bundle, State::Assigning);
    let assigned_at = row(&cluster, &bundle).fence;
    cluster.crash(&broker("a"));
    cluster.restart(&broker("a"));
    until_owned(&mut cluster, seconds(30), &bundle, "a");
    cluster.advance(seconds(1)).unwrap();
    assert!(cluster.is_mine(&broker("a"), &bundle).unwrap() > assigned_at);
}

/// Concurrent placements of one bundle all get the first choice, although placement would choose
/// another one each time.
#[test]
fn concurrent_placements_share_one_assignment() {
    let mut own = ManualBroker::new(Box::new(InTurn::new()), &["b", "c"]);
    let entries = own.ask(1, create_whole());
    own.read(entries);
    let place = |ticket| {
        let request = Request::Bundle {
            bundle: bundle(0, 1),
            expected: None,
            action: Action::Assign { destination: None },
        };
        own.ask(ticket, request).len()
    };
    assert_eq!([2, 3, 4].map(place), [1, 0, 0], "entries");
}
