//! Sessions that are valid, in doubt, lost and replaced.

use super::scene::*;
use crate::support::manual_broker::ManualBroker;
use deedbook::clock::Tick;
use deedbook::ids::{Epoch, Position, SessionToken};
use deedbook::log::{AppendError, Doubt, Member, Members, Payload, TailItem};
use deedbook::planner::AtRandom;
use deedbook::protocol::{Action, Answer, Effect, Input, Mine, Protocol, Refused, RegistryAnswer};
use deedbook::registry::Error;
use deedbook::sim::Outcome;
use deedbook::state::{Body, Entry, RULES_VERSION};
use std::sync::Arc;
use std::time::Duration;

/// Without renewal a broker stops serving before others can see its session expire. It releases its
/// bundles, begins a new session, and takes back those that still name it, with a new fence.
#[test]
fn lost_session_releases_its_bundles_and_registers_again() {
    let mut patient = config();
    patient.reclaim_grace = seconds(10);
    let mut cluster = own(cluster_with(seeded(1).config(patient), &["a", "b"]), &["b"]);
    let bundle = bundle(0, 1);
    let first = row(&cluster, &bundle).fence;
    assert!(cluster.is_mine(&broker("b"), &bundle).is_some());
    cluster.cut_registry(&broker("b"), config().session_ttl + seconds(2));
    let pending = ask(&mut cluster, "a", &bundle, Action::Unload);
    wait(&mut cluster, pending);
    change(&mut cluster, "a", &bundle, assign("b"));
    cluster.advance(config().session_ttl).unwrap();
    assert_eq!(cluster.is_mine(&broker("b"), &bundle), None, "in doubt");
    until_owned(&mut cluster, seconds(30), &bundle, "b");
    cluster.advance(seconds(20)).unwrap();
    let last = row(&cluster, &bundle).fence;
    assert!(last > first);
    assert_eq!(cluster.is_mine(&broker("b"), &bundle), Some(last));
    let hooks = hooks(&cluster, &bundle);
    let acquired = hooks.iter().filter(|(hook, _)| hook == "b acquire").count();
    let released = hooks.iter().filter(|(hook, _)| hook == "b release").count();
    assert_eq!(acquired, released + 1, "{hooks:?}");
}

#[test]
fn requests_end_as_unknown_when_the_session_is_lost() {
    let mut cluster = owned_by(&["a", "b"], &["a"]);
    let bundle = bundle(0, 1);
    slow_hooks(&mut cluster, "a", 50_000);
    let ticket = ask(&mut cluster, "b", &bundle, transfer("b"));
    cluster.advance(seconds(1)).unwrap();
    cluster.cut_registry(&broker("b"), seconds(15));
    let answer = wait(&mut cluster, ticket);
    assert!(
        matches!(&answer, Answer::Unknown { last_seen: Some(_) }),
        "{answer:?}"
    );
}

/// A restarted process does not inherit the bundles of its predecessor. It reclaims them once the
/// old process has certainly stopped serving.
#[test]
fn restarted_broker_reclaims_after_the_delay_with_a_new_fence() {
    let mut cluster = owned_by(&["a"], &["a"]);
    let bundle = bundle(0, 1);
    let before = row(&cluster, &bundle);
    cluster.restart(&broker("a"));
    let restarted = cluster.now();
    let changed = |cluster: &deedbook::sim::SimulatedCluster| row(cluster, &bundle) != before;
    let mut served_early = false;
    assert!(
        cluster
            .advance_until(seconds(60), |cluster| {
                served_early |= cluster.is_mine(&broker("a"), &bundle).is_some();
                changed(cluster)
            })
            .unwrap()
    );
    assert!(!served_early);
    let waited = cluster.now().since(restarted);
    // The old lease was renewed at most one interval before the restart.
    assert!(
        waited >= config().certain_for() - config().renew_interval(),
        "{waited:?}"
    );
    cluster.advance(seconds(5)).unwrap();
    let after = row(&cluster, &bundle);
    assert!(after.fence > before.fence);
    assert_eq!(cluster.is_mine(&broker("a"), &bundle), Some(after.fence));
}

/// The earlier process was releasing the bundle. The new one finishes that without waiting for a
/// round of the leader.
#[test]
fn restarted_broker_finishes_its_predecessors_release() {
    let mut cluster = owned_by(&["a", "b"], &["b"]);
    let bundle = bundle(0, 1);
    slow_hooks(&mut cluster, "b", 30_000);
    ask(&mut cluster, "a", &bundle, transfer("a"));
    until(
        &mut cluster,
        seconds(1),
        &bundle,
        deedbook::state::State::Releasing,
    );
    cluster.restart(&broker("b"));
    slow_hooks(&mut cluster, "b", 10);
    let limit = config().takeover_delay() + seconds(3);
    until_owned(&mut cluster, limit, &bundle, "a");
}

/// A paused process wakes up after its bundle was taken over. The simulator checks that the two
/// owners never serve at the same time.
#[test]
fn replaced_process_does_not_serve() {
    let mut cluster = owned_by(&["a", "b"], &["b"]);
    let bundle = bundle(0, 1);
    cluster.pause(&broker("b"), seconds(40));
    let taken =
        |cluster: &deedbook::sim::SimulatedCluster| owner(cluster, &bundle).as_deref() == Some("a");
    assert!(cluster.advance_until(seconds(39), taken).unwrap());
    cluster.advance(seconds(40)).unwrap();
    assert_eq!(cluster.is_mine(&broker("b"), &bundle), None);
    assert!(cluster.is_mine(&broker("a"), &bundle).is_some());
    let hooks = hooks(&cluster, &bundle);
    let last = hooks.last().unwrap();
    assert_eq!(last.0, "b release", "{hooks:?}");
}

/// Two processes run under the same name. The newer one has the name; the other one waits, so that
/// they do not keep ending each other's sessions, and takes over when the newer one is gone.
#[test]
fn two_processes_of_one_name_do_not_keep_replacing_each_other() {
    let mut cluster = owned_by(&["a", "b"], &["b"]);
    let bundle = bundle(0, 1);
    cluster.replace(&broker("b"), seconds(30));
    cluster.advance(seconds(60)).unwrap();
    let session = cluster.members().session_of(&broker("b"));
    let end = cluster.end();
    cluster.advance(seconds(600)).unwrap();
    assert_eq!(cluster.members().session_of(&broker("b")), session);
    assert_eq!(cluster.end(), end, "nobody registers again");
    assert!(cluster.is_mine(&broker("b"), &bundle).is_some());
    // The newer process dies, and the one that waited begins a session.
    cluster.crash(&broker("b"));
    let next = |cluster: &deedbook::sim::SimulatedCluster| {
        let now = cluster.members().session_of(&broker("b"));
        now.is_some() && now > session
    };
    assert!(cluster.advance_until(seconds(60), next).unwrap());
}

/// Drives one protocol through an outage of the registry, and counts its requests.
fn requests_in_outage(minutes: u64) -> (usize, Tick) {
    let error = || Error::Unavailable(AppendError::Unknown(Doubt::NoAnswer));
    let (mut protocol, mut effects) = Protocol::start(
        broker("a"),
        config(),
        Box::new(AtRandom::default()),
        Tick::ZERO,
    );
    let end = Tick::ZERO.after(seconds(60 * minutes));
    let mut now = Tick::ZERO;
    let mut asked = 0;
    let mut answers: std::collections::BTreeSet<(Tick, Tick)> = Default::default();
    loop {
        for effect in effects {
            if matches!(effect, Effect::Register) {
                asked += 1;
                // No two answers take the same time.
                let takes = Duration::from_millis(500 + 37 * (asked as u64 % 41));
                answers.insert((now.after(takes), now));
            }
        }
        let answer = answers
            .first()
            .copied()
            .filter(|(at, _)| protocol.next_wake().is_none_or(|wake| *at <= wake));
        let input = match answer {
            Some((at, sent_at)) => {
                answers.pop_first();
                now = at;
                let result = Err(error());
                Input::Registry(RegistryAnswer::Registered { sent_at, result })
            }
            None => {
                now = protocol.next_wake().unwrap();
                Input::Wake
            }
        };
        if now >= end || asked > 100_000 {
            return (asked, now);
        }
        effects = protocol.step(now, input);
    }
}

#[test]
fn registry_calls_are_paced_during_an_outage() {
    let (asked, now) = requests_in_outage(10);
    let seconds = now.since(Tick::ZERO).as_secs();
    assert!(asked as u64 <= seconds, "{asked} requests in {seconds} s");
    assert!(asked >= 100, "but it keeps asking: {asked}");
}

/// Each new session brings its own renewals, and those of earlier sessions end.
#[test]
fn ended_sessions_leave_no_timers() {
    let mut cluster = cluster(&["a", "b"]);
    for _ in 0..20 {
        cluster.cut_registry(&broker("b"), config().session_ttl + seconds(2));
        cluster.advance(config().session_ttl * 2).unwrap();
    }
    cluster.advance(seconds(30)).unwrap();
    let minute_ago = cluster.now().nanos() / 1_000_000_000;
    cluster.advance(seconds(60)).unwrap();
    let time = |line: &str| line.split('.').next().unwrap().parse::<u64>().unwrap();
    let renewals = cluster
        .trace()
        .lines()
        .filter(|line| line.contains("b.1 > renew"));
    let renewed = renewals.filter(|line| time(line) >= minute_ago).count();
    let due = 60 / config().renew_interval().as_secs();
    assert!(
        (due - 3..=due + 1).contains(&(renewed as u64)),
        "{renewed} renewals in a minute"
    );
}

/// A broker that reads many membership records requests one list, and one more for those that it
/// read before the answer.
#[test]
fn backlog_of_membership_records_causes_one_request() {
    let placement = Box::new(AtRandom::default());
    let now = Tick::ZERO;
    let (mut protocol, _) = Protocol::start(broker("a"), config(), placement, now);
    let next = Position::new(1);
    protocol.step(now, Input::Tail(TailItem::CaughtUp { next }));
    let mut asked = Vec::new();
    for position in 1..=100 {
        let session = SessionToken::new(position);
        let item = TailItem::Payload {
            position: Position::new(position),
            payload: Payload::Member(Member::Left { session }),
        };
        asked.extend(requests(&protocol.step(now, Input::Tail(item))));
    }
    assert_eq!(asked.len(), 1);
    let mut answer = |request| {
        let result = Ok(Members::default());
        let answer = RegistryAnswer::Members { request, result };
        requests(&protocol.step(now, Input::Registry(answer)))
    };
    let again = answer(asked[0]);
    assert_eq!(again.len(), 1, "changes read meanwhile");
    assert_eq!(answer(again[0]), [0; 0]);
}

/// Returns the request IDs of the `ListMembers` effects.
fn requests(effects: &[Effect]) -> Vec<u64> {
    let lists = effects.iter().filter_map(|effect| match effect {
        Effect::ListMembers { request } => Some(*request),
        _ => None,
    });
    lists.collect()
}

/// A process knows that its own earlier session has stopped serving. So its next session reclaims
/// the bundle at once, with a new fence.
#[test]
fn process_reclaims_the_bundles_of_its_last_session_immediately() {
    let mut own = ManualBroker::new(Box::new(AtRandom::default()), &[]);
    let created = own.ask(1, create_whole());
    own.read(created);
    let bundle = bundle(0, 1);
    let assigned = own.ask(2, request(&bundle, assign("a")));
    own.read(assigned);
    let fence = |own: &ManualBroker| match own.protocol.is_mine(Tick::ZERO, &bundle) {
        Mine::Yes { fence } => fence,
        other => panic!("{other:?}"),
    };
    let before = fence(&own);
    let taken_back = own.lose_session();
    own.read(taken_back);
    assert!(fence(&own) > before);
}

/// Creates a namespace, and returns the entry that assigns its bundle to the broker, still unread.
fn assignment_to_itself(own: &mut ManualBroker) -> Payload {
    let entries = own.ask(1, create_whole());
    own.read(entries);
    let request = deedbook::protocol::Request::Bundle {
        bundle: bundle(0, 1),
        expected: None,
        action: assign("a"),
    };
    Payload::Entry(own.ask(2, request).remove(0))
}

/// An assignment belongs to the last session of the broker before it, even if the tail delivers the
/// record of an earlier session again. Otherwise two processes would use one fencing token.
#[test]
fn repeated_record_does_not_hide_a_later_process_of_the_name() {
    let acquires = |is_replaced| {
        let mut own = ManualBroker::new(Box::new(AtRandom::new(1)), &[]);
        let assignment = assignment_to_itself(&mut own);
        let first = Position::new(own.protocol.session().unwrap().session.get());
        let joined = Payload::Member(Member::Joined {
            broker: broker("a"),
        });
        let mut read = |position: Option<Position>, payload| {
            let position = position.unwrap_or(own.protocol.table().next());
            let item = TailItem::Payload { position, payload };
            own.protocol.step(Tick::ZERO, Input::Tail(item))
        };
        if is_replaced {
            read(None, joined.clone());
        }
        read(Some(first), joined);
        let mut effects = read(None, assignment).into_iter();
        effects.any(|effect| matches!(effect, Effect::RunHook { .. }))
    };
    assert!(acquires(false));
    assert!(!acquires(true));
}

/// `Owned` announces that a bundle is served, and completes the command.
#[test]
fn broker_that_registered_during_replay_acquires_before_it_confirms() {
    let mut own = ManualBroker::after_replay(Box::new(AtRandom::new(1)));
    let assignment = TailItem::Payload {
        payload: assignment_to_itself(&mut own),
        position: own.protocol.table().next(),
    };
    let effects = own.protocol.step(Tick::ZERO, Input::Tail(assignment));
    let has = |is_match: fn(&Effect) -> bool| effects.iter().any(is_match);
    assert!(has(|effect| matches!(effect, Effect::RunHook { .. })));
    assert!(!has(|effect| matches!(effect, Effect::Append { .. })));
}

/// An unknown protocol version stops the broker permanently: it applies no later record, not even
/// about members.
#[test]
fn reader_stops_at_a_newer_protocol_version() {
    let mut own = ManualBroker::new(Box::new(AtRandom::new(1)), &[]);
    let raise = Entry {
        author: holder("b", 1),
        counter: 1,
        epoch: Some(Epoch::new(9)),
        body: Body::RaiseRules {
            version: RULES_VERSION + 1,
        },
    };
    let before = own.protocol.table().next();
    own.read(vec![Arc::new(raise)]);
    assert!(own.protocol.stopped().is_some());
    assert!(own.protocol.session().is_none(), "others take over");
    let position = before.next();
    let payload = Payload::Member(Member::Joined {
        broker: broker("c"),
    });
    let item = TailItem::Payload { position, payload };
    own.protocol.step(Tick::ZERO, Input::Tail(item));
    assert_eq!(own.protocol.table().next(), before);
}

/// Before a broker has a session and has read the log, it refuses all commands and `is_mine` is
/// unknown.
#[test]
fn broker_refuses_requests_until_it_is_ready() {
    let mut cluster = owned_by(&["a", "b"], &["a"]);
    let bundle = bundle(0, 1);
    cluster.add_broker(&broker("c"));
    let asked = [assign("a"), Action::Unload, transfer("b")]
        .map(|action| ask(&mut cluster, "c", &bundle, action));
    for ticket in asked {
        let outcome = cluster.outcome(ticket);
        let refused = Outcome::Answered(Answer::Refused(Refused::NotReady));
        assert_eq!(outcome, Some(&refused));
    }
    assert_eq!(cluster.mine(&broker("c"), &bundle), Some(Mine::Unknown));
}
