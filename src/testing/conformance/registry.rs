//! The guarantees of a registry.

use super::assertions::{expect, expect_eq, expect_ok, violated};
use super::entries::{broker, entry_of};
use super::leases::{Lease, STEPS_PER_TTL};
use super::rules;
use super::subject::Subject;
use crate::ids::{Epoch, Holder, Position, SessionToken};
use crate::log::{AppendRefused, Guard, Leader, Members, Metadata, Payload, SessionEnd};
use crate::registry::{Error, Registration};
use std::thread;

/// The number of concurrent registry calls in a race. Each race is repeated [`RACES`] times.
const RACERS: u64 = 4;
const RACES: u32 = 5;

/// Checks that each registration gets a greater session token, and ends the earlier session of the
/// same broker. The earlier process may still serve, so the member list must not allow an immediate
/// takeover of its bundles.
pub fn tokens_grow_and_a_new_session_ends_the_earlier_one(subject: &Subject) {
    let registry = subject.retrying();
    let replaced = Lease::register(subject, broker(1));
    let first = replaced.holder.session;
    let other = subject.register(&broker(2));
    let second = subject.register(&broker(1));
    expect(rules::TOKENS_GROW, first < other && other < second);
    expect_eq(
        rules::ONE_SESSION_PER_BROKER,
        sessions(subject),
        vec![other, second],
    );
    let listed = subject.members();
    let by_name = [1, 2].map(|index| listed.session_of(&broker(index)));
    expect_eq(
        rules::ONE_SESSION_PER_BROKER,
        by_name,
        [Some(second), Some(other)],
    );
    replaced.expect_no_early_takeover(rules::REPLACED_MAY_SERVE, &listed);
    expect_ended(subject, first);

    expect_ok("leaving is idempotent", registry.leave(first));
    replaced.expect_no_early_takeover(rules::LEFT_MAY_SERVE, &subject.members());
    expect_ok("closing is idempotent", registry.close_session(first));
    expect_eq(
        rules::OTHER_SESSIONS_SPARED,
        sessions(subject),
        vec![other, second],
    );
    for session in [other, second] {
        expect_ok(rules::OTHER_SESSIONS_SPARED, registry.renew(session));
        expect_ok("a session can leave", registry.leave(session));
    }
    expect(rules::TOKENS_GROW, subject.register(&broker(1)) > second);

    let shared = &*subject.registry;
    for _ in 0..RACES {
        let mut tokens = race(0..RACERS, |_| shared.register(&broker(1)).ok());
        tokens.sort();
        expect(rules::TOKENS_GROW, tokens.is_sorted_by(|a, b| a < b));
        expect(rules::ONE_SESSION_PER_BROKER, sessions(subject).len() <= 1);
    }
}

/// Checks that a session lasts a whole TTL after each renewal, expires without renewals, and cannot
/// be revived afterwards. If the session was the leader, its leadership must end too.
#[doc(alias = "expired_session_is_never_revived")]
pub fn a_session_lives_while_it_is_renewed_and_never_again(subject: &Subject) {
    let registry = subject.retrying();
    expect(
        rules::TTL_MIN,
        subject.registry.ttl() >= subject.log.limits().session_ttl_min,
    );
    let leader = Lease::register(subject, broker(1));
    let epoch = subject.elect(leader.holder.session);
    let [mut survivor, mut renewed, mut replaced, mut left] =
        [2, 3, 4, 5].map(|index| Lease::register(subject, broker(index)));

    // From here on, three leases count from a renewal, and the leader's from its registration.
    for _ in 0..STEPS_PER_TTL / 5 {
        survivor.step(&[&leader]);
        // A renewal replaces the deadline. If it added a TTL to it, this lease would outlast the test.
        renewed.keep_alive();
    }
    for lease in [&mut renewed, &mut replaced, &mut left] {
        lease.keep_alive();
    }
    let successor = Lease::register(subject, replaced.holder.broker.clone());
    expect_ok("a session can leave", registry.leave(left.holder.session));
    // A broker may crash while it drains.
    let draining = Lease::register(subject, broker(6));
    let drained = registry.drain(draining.holder.session);
    if draining.is_running() {
        expect_ok("a session can drain", drained);
    }
    survivor.outlive(&[&leader, &renewed, &successor, &draining], |listed| {
        replaced.expect_no_early_takeover(rules::REPLACED_MAY_SERVE, listed);
        left.expect_no_early_takeover(rules::LEFT_MAY_SERVE, listed);
        expect(
            rules::ENDS_DIFFER,
            listed.end_of(&leader.holder) != SessionEnd::Closed,
        );
    });

    expect_ended(subject, leader.holder.session);
    if subject.log.limits().guards {
        for guard in [Guard::Session(leader.holder.session), Guard::Epoch(epoch)] {
            let appended = subject.append(&entry_of(leader.holder.clone(), 1), guard);
            expect_eq(rules::GUARDS, appended, Err(AppendRefused::Fenced.into()));
        }
    }
    survivor.keep_alive();
    elect_successor(
        subject,
        rules::LEADERSHIP_ENDS,
        survivor.holder.session,
        epoch,
    );
    expect(
        rules::TOKENS_GROW,
        subject.register(&broker(1)) > successor.holder.session,
    );
}

/// Checks that `Registry::expire` ends a session and its leadership, and lists the session as
/// expired. The call must be idempotent, and must not affect newer sessions of the same broker. A
/// registry that keeps the default implementation, which does nothing, also passes.
pub fn expire_ends_only_the_given_session(subject: &Subject) {
    let registry = subject.retrying();
    let expire = |session| expect_ok("any session can be expired", registry.expire(session));
    let (dead, epoch) = subject.lead(&broker(1));
    let other = Holder::new(broker(2), subject.register(&broker(2)));
    let before = subject.members();

    expire(dead.session);
    let after = subject.members();
    if after == before {
        expect(rules::EXPIRE, !after.end_of(&dead).proves_silence());
        return expect_ok(rules::EXPIRE, registry.renew(dead.session));
    }
    expect_eq(rules::EXPIRE, sessions(subject), vec![other.session]);
    expect_eq(rules::EXPIRE, after.end_of(&dead), SessionEnd::Expired);
    expect_ended(subject, dead.session);
    expire(dead.session);
    expect_eq(rules::EXPIRE, subject.members(), after);
    elect_successor(subject, rules::LEADERSHIP_ENDS, other.session, epoch);

    let replaced = subject.register(&broker(1));
    let newest = subject.register(&broker(1));
    expire(dead.session);
    expire(replaced);
    expect_ok(rules::OTHER_SESSIONS_SPARED, registry.renew(newest));
    expect_eq(
        rules::EXPIRE,
        subject.members().end_of(&dead),
        SessionEnd::Expired,
    );

    // A graceful exit must not turn into a crash.
    expect_ok("a session can close", registry.close_session(other.session));
    let end = subject.members().end_of(&other);
    expire(other.session);
    expect_eq(rules::ENDS_DIFFER, subject.members().end_of(&other), end);
    expect_recorded(subject);
}

/// Checks that no session is elected while there is a leader, even if campaigns are concurrent, and
/// that each election has a greater epoch.
pub fn there_is_one_leader_at_a_time(subject: &Subject) {
    let registry = subject.retrying();
    let leader = || subject.members().leader();
    let [a, b, c] = [1, 2, 3].map(|index| subject.register(&broker(index)));
    let first = subject.elect(a);
    expect_eq(rules::ONE_LEADER, registry.campaign(b), Ok(None));
    expect_eq(
        rules::LEADER_LISTED,
        leader(),
        Some(Leader {
            epoch: first,
            session: a,
        }),
    );

    expect_ok("a leader can resign", registry.resign(first));
    expect_recorded(subject);
    let second = elect_successor(subject, rules::RESIGN, b, first);
    expect_ok("resigning is idempotent", registry.resign(first));
    expect_eq(
        rules::RESIGN,
        leader().map(|leader| leader.epoch),
        Some(second),
    );

    expect_ok("a leader can leave", registry.leave(b));
    let third = elect_successor(subject, rules::LEADERSHIP_ENDS, a, second);
    let restarted = subject.register(&broker(1));
    let fourth = elect_successor(subject, rules::LEADERSHIP_ENDS, c, third);
    expect_ok("a leader can close", registry.close_session(c));
    elect_successor(subject, rules::LEADERSHIP_ENDS, restarted, fourth);
    expect_recorded(subject);

    let candidates = Vec::from_iter((1..=RACERS).map(|index| subject.register(&broker(index))));
    let shared = &*subject.registry;
    for _ in 0..RACES {
        let epochs = race(&candidates, |session| shared.campaign(*session).ok()?);
        expect(rules::ONE_LEADER, epochs.len() <= 1);
        if let Some(leader) = leader() {
            expect_ok("a leader can resign", registry.resign(leader.epoch));
        }
    }
}

/// Checks that the member list shows which sessions are draining, omits those that have left, and
/// does not misreport how a session ended or what it announced at registration.
#[doc(alias = "member_list_shows_drain_and_leave")]
pub fn members_that_drain_or_leave_are_listed_so(subject: &Subject) {
    let registry = subject.retrying();
    let draining = |session| {
        let listed = subject.members();
        listed.sessions().get(&session).map(|info| info.draining)
    };
    let [left, closed] = [1, 2].map(|index| Lease::register(subject, broker(index)));
    let (leaving, closing) = (left.holder.session, closed.holder.session);
    expect_ok("a session can drain", registry.drain(leaving));
    expect_eq(rules::DRAINING_LISTED, draining(leaving), Some(true));
    expect_eq(rules::DRAINING_LISTED, draining(closing), Some(false));
    expect_ok("a draining session can be renewed", registry.renew(leaving));
    expect_eq(rules::DRAINING_LISTED, draining(leaving), Some(true));

    expect_ok("a session can leave", registry.leave(leaving));
    expect_eq(rules::DEPARTURE_LISTED, sessions(subject), vec![closing]);
    left.expect_no_early_takeover(rules::LEFT_MAY_SERVE, &subject.members());
    expect_ended(subject, leaving);

    expect_ok("a session can close", registry.close_session(closing));
    expect_eq(rules::DEPARTURE_LISTED, sessions(subject), vec![]);
    let end = subject.members().end_of(&closed.holder);
    expect(
        rules::ENDS_DIFFER,
        end != SessionEnd::Expired || !closed.is_running(),
    );
    expect_ended(subject, closing);

    let as_guest = Registration::default().as_guest();
    let guest = subject.retry(|| subject.registry.register_with(&broker(3), as_guest));
    let guest = expect_ok("a guest can join", guest);
    expect_eq(rules::DRAINING_LISTED, draining(guest), Some(true));
    expect_recorded(subject);
    // The next session does not drain, whether the earlier one has left or is replaced.
    for name in [broker(1), broker(3)] {
        expect_eq(
            rules::DRAINING_LISTED,
            draining(subject.register(&name)),
            Some(false),
        );
    }
    check_announcements(subject);
}

/// Checks the protocol version and the metadata that a session announces at registration. A
/// registry may omit them from the member list, but must not alter them.
fn check_announcements(subject: &Subject) {
    let name = broker(4);
    let none = Metadata::default();
    let large = Metadata {
        address: Some("x".repeat(Metadata::BYTES_MAX - 100)),
        ..Metadata::default()
    };
    let replaced = Lease::register(subject, name.clone());
    // The second session is a rollback, and must inherit nothing from the first.
    for (version, metadata) in [(2, &large), (1, &none)] {
        let registration = Registration::knowing(version);
        let text = metadata.to_string();
        let session = subject.retry(|| {
            subject
                .registry
                .register_with_metadata(&name, registration, &text)
        });
        let session = expect_ok("a broker can register with metadata", session);
        let listed = subject.members();
        replaced.expect_no_early_takeover(rules::REPLACED_MAY_SERVE, &listed);
        expect(
            rules::VERSION_LISTED,
            [version, 1].contains(&listed.rules_of(session)),
        );
        expect(
            rules::METADATA_LISTED,
            [metadata, &none].contains(&listed.metadata_of(&name)),
        );

        expect_ok(
            "a session can be renewed",
            subject.retrying().renew(session),
        );
        expect_ok("a session can drain", subject.retrying().drain(session));
        let later = subject.members();
        expect_eq(
            rules::VERSION_LISTED,
            later.rules_of(session),
            listed.rules_of(session),
        );
        expect(
            rules::METADATA_LISTED,
            later.metadata_of(&name) == listed.metadata_of(&name),
        );
    }
}

/// Checks that replaying the log's membership records yields the registry's sessions and leader, if
/// the engine declares that it writes such records. On other engines, this checks only that
/// [`Members::newest`] is not ahead of the log.
#[doc(alias = "membership_is_recorded_in_the_log")]
pub fn members_stand_in_the_log(subject: &Subject) {
    let expired = Lease::register(subject, broker(1));
    let mut survivor = Lease::register(subject, broker(2));
    subject.elect(survivor.holder.session);
    let newest = subject.members().newest();
    let position = subject.must_append(9, 1);
    if !subject.log.limits().members_in_order {
        return expect(rules::NEWEST_RECORD, newest < position);
    }
    expect_recorded(subject);
    survivor.outlive(&[&expired], |_| {});
    expect_recorded(subject);
    let drains = subject.register(&broker(3));
    expect_ok("a session can drain", subject.retrying().drain(drains));
    expect_recorded(subject);
}

fn sessions(subject: &Subject) -> Vec<SessionToken> {
    subject.members().sessions().keys().copied().collect()
}

#[track_caller]
fn expect_ended(subject: &Subject, session: SessionToken) {
    let registry = subject.retrying();
    // The second renewal shows that the refused calls have had no effect.
    for result in [
        registry.renew(session),
        registry.campaign(session).map(drop),
        registry.drain(session),
        registry.renew(session),
    ] {
        expect_eq(
            rules::NEVER_REVIVED,
            result,
            Err(Error::SessionLost { session }),
        );
    }
}

/// Elects `session`, checks that its epoch is greater than `previous`, and returns that epoch.
/// Panics with `rule` if there is still a leader or the election fails.
#[track_caller]
fn elect_successor(subject: &Subject, rule: &str, session: SessionToken, previous: Epoch) -> Epoch {
    expect_eq(rule, subject.members().leader(), None);
    let Some(epoch) = expect_ok(rule, subject.retrying().campaign(session)) else {
        violated(rule)
    };
    expect(rules::EPOCHS_GROW, epoch > previous);
    epoch
}

/// Compares the member list with the membership records, if the engine declares that it has them.
#[track_caller]
fn expect_recorded(subject: &Subject) {
    if !subject.log.limits().members_in_order {
        return;
    }
    // On a slow machine, a session may expire while the log is read.
    let (listed, records) = loop {
        let listed = subject.members();
        let records = subject.read(Position::ZERO);
        if subject.members().sessions() == listed.sessions() {
            break (listed, records);
        }
    };
    let mut replayed = Members::default();
    for (position, payload) in records {
        if let Payload::Member(member) = payload {
            replayed.apply(position, &member);
        }
    }
    expect_eq(
        rules::MEMBERS_RECORDED,
        replayed.sessions(),
        listed.sessions(),
    );
    expect_eq(rules::MEMBERS_RECORDED, replayed.leader(), listed.leader());
    expect_eq(rules::NEWEST_RECORD, listed.newest(), replayed.newest());
}

/// Makes a call for each input, each on its own thread, and returns the results of those that
/// succeed. An engine may refuse calls that conflict.
fn race<I: Send, T: Send>(
    inputs: impl IntoIterator<Item = I>,
    call: impl Fn(I) -> Option<T> + Sync,
) -> Vec<T> {
    let call = &call;
    thread::scope(|scope| {
        let spawn = |input| scope.spawn(move || call(input));
        let threads = Vec::from_iter(inputs.into_iter().map(spawn));
        let results = threads.into_iter().map(|thread| thread.join());
        results
            .filter_map(|result| result.unwrap_or_else(|_| violated("no call panics")))
            .collect()
    })
}
