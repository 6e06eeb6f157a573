//! The guarantees of a registry.

use super::assertions::{expect_ok, violated};
use super::entries::broker;
use super::subject::Subject;
use crate::ids::{Holder, Position, SessionToken};
use crate::log::{Member, Members, Payload, SessionEnd};
use crate::registry::{Error, Registration};

fn members(subject: &Subject) -> Members {
    expect_ok("members can be listed", subject.registry.members())
}

fn has_ended(subject: &Subject, session: SessionToken) -> bool {
    subject.registry.renew(session) == Err(Error::SessionLost { session })
}

/// Lets every session end except one, which is renewed in time.
fn expire_other_sessions(subject: &Subject, session: SessionToken) {
    let renew = || {
        let renewed = subject.registry.renew(session);
        expect_ok("a session that is renewed in time stays alive", renewed);
    };
    renew();
    for _ in 0..3 {
        (subject.advance_time)(subject.registry.ttl().mul_f64(0.6));
        renew();
    }
}

/// Each registration gets a greater token, and ends the earlier session of the same broker.
pub fn tokens_grow_and_a_new_session_ends_the_earlier_one(subject: &Subject) {
    let a = broker(1);
    let b = broker(2);
    let first = subject.register(&a);
    let other = subject.register(&b);
    let second = subject.register(&a);
    assert!(first < other && other < second);
    assert!(has_ended(subject, first));
    let listed = members(subject);
    assert!(listed.sessions().keys().eq([&other, &second]));
    assert_eq!(listed.session_of(&a), Some(second));
    assert_eq!(listed.session_of(&b), Some(other));
    expect_ok(
        "other sessions are unaffected",
        subject.registry.renew(other),
    );
    expect_ok("the new session is alive", subject.registry.renew(second));
    // A late `leave` of the earlier session does not end the new one.
    expect_ok("leaving is idempotent", subject.registry.leave(first));
    assert!(members(subject).is_alive(second));
}

/// A session lives for its TTL after each renewal, and is never revived once it has ended.
#[doc(alias = "expired_session_is_never_revived")]
pub fn a_session_lives_while_it_is_renewed_and_never_again(subject: &Subject) {
    let ttl = subject.registry.ttl();
    assert!(ttl >= subject.log.limits().session_ttl_min);
    let kept_alive = subject.register(&broker(1));
    let expired = subject.register(&broker(2));
    expire_other_sessions(subject, kept_alive);
    assert!(members(subject).sessions().keys().eq([&kept_alive]));
    assert!(has_ended(subject, expired));
    assert!(
        has_ended(subject, expired),
        "an expired session stays expired"
    );
    let campaign = subject.registry.campaign(expired);
    assert_eq!(campaign, Err(Error::SessionLost { session: expired }));
    assert!(subject.register(&broker(2)) > kept_alive);
}

/// `expire` ends a session and its leadership, and lists it as expired. It is idempotent, and spares
/// newer sessions of the same broker. A registry may instead keep the default, which does nothing.
pub fn expire_ends_only_the_given_session(subject: &Subject) {
    let expire = |session| {
        expect_ok(
            "any session can be expired",
            subject.registry.expire(session),
        )
    };
    let (dead, _) = subject.lead(&broker(1));
    let other = Holder::new(broker(2), subject.register(&broker(2)));
    let before = members(subject);

    expire(dead.session);
    let after = members(subject);
    if after == before {
        assert!(!after.end_of(&dead).proves_silence());
        return expect_ok(
            "a listed session is alive",
            subject.registry.renew(dead.session),
        );
    }
    assert!(after.sessions().keys().eq([&other.session]));
    assert_eq!(after.end_of(&dead), SessionEnd::Expired);
    assert_eq!(after.leader(), None);
    assert!(has_ended(subject, dead.session));

    expire(dead.session);
    assert_eq!(members(subject), after, "expiring is idempotent");

    let replaced = subject.register(&broker(1));
    let newest = subject.register(&broker(1));
    expire(dead.session);
    expire(replaced);
    expect_ok("a newer session is spared", subject.registry.renew(newest));
    assert_eq!(members(subject).end_of(&dead), SessionEnd::Expired);

    // A graceful exit must not turn into a crash.
    expect_ok(
        "a session can close",
        subject.registry.close_session(other.session),
    );
    let end = members(subject).end_of(&other);
    expire(other.session);
    assert_eq!(members(subject).end_of(&other), end);
}

/// No session is elected while there is a leader, and each election has a greater epoch.
pub fn there_is_one_leader_at_a_time(subject: &Subject) {
    let (leader, first) = subject.lead(&broker(1));
    let other = subject.register(&broker(2));
    let campaign =
        |session| expect_ok("a session may campaign", subject.registry.campaign(session));
    assert_eq!(campaign(other), None);
    let listed = members(subject).leader();
    let listed = listed.map(|listed| (listed.epoch, listed.session));
    assert_eq!(listed, Some((first, leader.session)));

    expect_ok("a leader can resign", subject.registry.resign(first));
    assert_eq!(members(subject).leader(), None);
    let second = campaign(other);
    assert!(second > Some(first));
    // A late resignation does not end the epoch of the next leader.
    expect_ok("resigning is idempotent", subject.registry.resign(first));
    assert_eq!(members(subject).leader().map(|listed| listed.epoch), second);

    expect_ok("a leader can leave", subject.registry.leave(other));
    assert_eq!(members(subject).leader(), None);
    assert!(campaign(leader.session) > second);
    // A leader that registers again is no longer the leader.
    subject.register(&broker(1));
    assert_eq!(members(subject).leader(), None);
}

/// A session that drains is listed as draining, and one that left is not listed.
#[doc(alias = "member_list_shows_drain_and_leave")]
pub fn members_that_drain_or_leave_are_listed_so(subject: &Subject) {
    let leaving = subject.register(&broker(1));
    let staying = subject.register(&broker(2));
    expect_ok("a session can drain", subject.registry.drain(leaving));
    let draining = |session| {
        let listed = members(subject);
        listed.sessions().get(&session).map(|info| info.draining)
    };
    assert_eq!(draining(leaving), Some(true));
    assert_eq!(draining(staying), Some(false));
    expect_ok(
        "a draining session can be renewed",
        subject.registry.renew(leaving),
    );
    assert_eq!(draining(leaving), Some(true));
    expect_ok("a session can leave", subject.registry.leave(leaving));
    assert_eq!(draining(leaving), None);
    let drain = subject.registry.drain(leaving);
    assert_eq!(drain, Err(Error::SessionLost { session: leaving }));
    // After a broker has left, its next session does not drain.
    assert_eq!(draining(subject.register(&broker(1))), Some(false));
    let guest = subject
        .registry
        .register_with(&broker(3), Registration::default().as_guest());
    assert_eq!(draining(expect_ok("a guest can join", guest)), Some(true));
}

/// If the engine declares that it records membership in the log, the log's payloads yield the
/// listed members, and tokens and epochs are log positions.
#[doc(alias = "membership_is_recorded_in_the_log")]
pub fn members_stand_in_the_log(subject: &Subject) {
    if !subject.log.limits().members_in_order {
        return;
    }
    let (leader, epoch) = subject.lead(&broker(1));
    let expired = subject.register(&broker(2));
    subject.must_append(9, 1);
    expire_other_sessions(subject, leader.session);
    let drains = subject.register(&broker(3));
    expect_ok("a session can drain", subject.registry.drain(drains));
    let listed = members(subject);
    assert!(listed.sessions().keys().eq([&leader.session, &drains]));

    let mut replayed = Members::default();
    let mut lost = None;
    for (position, payload) in subject.read(Position::ZERO) {
        if let Payload::Member(member) = payload {
            if member == (Member::Left { session: expired }) {
                lost = Some(position);
            }
            replayed.apply(position, &member);
        }
    }
    assert_eq!(replayed, listed);
    assert_eq!(replayed.leader().map(|leader| leader.epoch), Some(epoch));
    if lost.is_none() {
        violated("the expiry of a session is in the log");
    }
}
