//! Checks that entries, snapshots and leases survive a restart of the engine's server.

use super::assertions::{expect, expect_eq, expect_ok, violated};
use super::entries::{broker, entry};
use super::leases::{Lease, STEPS_PER_TTL};
use super::retries::RETRY_PAUSE;
use super::rules;
use super::subject::{Subject, TIMEOUT};
use super::trims::{BLOCK, expect_trimmed_or_whole, join};
use super::upload::put_snapshot;
use crate::clock::{BootClock, Clock};
use crate::ids::Position;
use crate::log::{Payload, ReadError, SnapshotError, Tail, TailItem};
use crate::registry::Error;
use std::time::Duration;

/// The maximum number of attempts to compact the log. An attempt is repeated with a new leader if
/// the lease runs out before the snapshot is published.
const COMPACTIONS_MAX: u64 = 5;

/// The downtime of the server in the test of a quick restart. It is not shorter, because the tool
/// that stops a server may count whole seconds, and treat zero as unlimited.
const QUICK_DOWNTIME: Duration = Duration::from_secs(1);

/// Checks that the engine recovers from an outage longer than the session TTL: existing connections
/// work again, no acknowledged entry is lost, and positions, session tokens and epochs continue to
/// grow. A session may survive the outage or end.
///
/// Also checks that a restart shorter than the TTL keeps the snapshot, allows no early takeover,
/// and leaves no session that never expires.
pub fn an_outage_longer_than_a_session_loses_nothing(subject: &Subject) {
    check_long_outage(subject);
    check_quick_restart(subject);
}

fn check_long_outage(subject: &Subject) {
    let registry = subject.retrying();
    let mut lease = Lease::register(subject, broker(1));
    let session = lease.holder.session;
    let epoch = subject.elect(session);
    let before = subject.must_append(9, 1);
    let mut tail = subject.tail(before.next());
    restart(subject, subject.registry.ttl().mul_f64(1.2));
    let renewed = lease.renew();
    let is_alive = subject.members().is_alive(session);
    match renewed {
        Ok(()) => expect(rules::NEVER_REVIVED, is_alive || !lease.is_running()),
        Err(Error::SessionLost { .. }) => expect(rules::NEVER_REVIVED, !is_alive),
        Err(error) => violated(&format!("{}: {error}", rules::RECONNECTS)),
    }
    // A retry would write a lost entry again, so the log is read first.
    let mut all = vec![(before, entry(9, 1))];
    expect_eq(rules::DURABLE, &subject.entries(Position::ZERO), &all);
    expect_eq(rules::IDEMPOTENT, subject.must_append(9, 1), before);
    let after = subject.must_append(9, 2);
    expect(rules::POSITIONS_GROW, after > before);
    all.push((after, entry(9, 2)));
    expect_eq(rules::SAME_RECORDS, subject.entries(Position::ZERO), all);
    if subject.log.is_on_server() {
        expect_eq(rules::RECONNECTS, next_entry(subject, &mut *tail), after);
    }

    expect_ok("any epoch can be ended", registry.resign(epoch));
    let (successor, next_epoch) = subject.lead(&broker(2));
    expect(rules::TOKENS_GROW, successor.session > session);
    expect(rules::EPOCHS_GROW, next_epoch > epoch);
    for session in [session, successor.session] {
        expect_ok("a session can leave", registry.leave(session));
    }
}

fn check_quick_restart(subject: &Subject) {
    let whole = subject.read(Position::ZERO);
    let (mut silent, last) = compact_all(subject);
    // Makes the lease count from a renewal, which the server may have kept only in memory.
    for _ in 0..STEPS_PER_TTL / 10 {
        silent.step(&[]);
    }
    restart(subject, QUICK_DOWNTIME.min(subject.registry.ttl() / 2));

    // The restart may end the session, as long as a takeover waits for its lease.
    let check = |listed: &_| silent.expect_no_early_takeover(rules::RESTART_KEEPS_LEASES, listed);
    check(&subject.members());
    let first = subject.must_append(9, 3);
    expect(rules::POSITIONS_GROW, first > last);
    let mut survivor = Lease::register(subject, broker(4));
    expect(
        rules::TOKENS_GROW,
        survivor.holder.session > silent.holder.session,
    );
    survivor.step_until(&[], |listed| {
        check(listed);
        !silent.is_running() && !listed.is_alive(silent.holder.session)
    });

    let read = join(subject, rules::RESTART_KEEPS_SNAPSHOT, last.next());
    expect(
        rules::SAME_RECORDS,
        read.contains(&(first, Payload::Entry(entry(9, 3)))),
    );
    expect_trimmed_or_whole(subject, subject.other(), Position::ZERO, &whole, first);
}

/// Elects a leader, which publishes a snapshot and trims all records. Returns the leader's lease,
/// and the position of the last trimmed record.
fn compact_all(subject: &Subject) -> (Lease<'_>, Position) {
    for attempt in 1..=COMPACTIONS_MAX {
        let leader = Lease::register(subject, broker(3));
        let epoch = subject.elect(leader.holder.session);
        let last = subject.must_append(8, attempt);
        match put_snapshot(subject, last.next(), epoch, &[BLOCK]) {
            Err(SnapshotError::Fenced) if !leader.is_running() => continue,
            published => expect_ok("a snapshot can be published", published),
        }
        expect_ok(
            "positions below a snapshot can be trimmed",
            subject.trim(last.next()),
        );
        return (leader, last);
    }
    violated("a snapshot can be published within one TTL")
}

/// Stops the server for `downtime`, and waits until its registry answers again.
fn restart(subject: &Subject, downtime: Duration) {
    subject.stop_for(downtime);
    // An engine may back off for several TTLs of its own clock. Time advances in small steps, so
    // that most of the lease is left to check if the engine reconnects sooner.
    for _ in 0..10 * STEPS_PER_TTL {
        if subject.registry.members().is_ok() {
            return;
        }
        subject.advance(subject.registry.ttl() / STEPS_PER_TTL);
    }
    expect_ok(
        rules::RECONNECTS,
        subject.retry(|| subject.registry.members()),
    );
}

/// Waits for the next entry from `tail`, which may first have to reconnect, and returns the entry's
/// position.
fn next_entry(subject: &Subject, tail: &mut dyn Tail) -> Position {
    let deadline = BootClock.now().after(2 * TIMEOUT);
    while BootClock.now() < deadline {
        match tail.next(RETRY_PAUSE) {
            Ok(Some(TailItem::Payload {
                position,
                payload: Payload::Entry(_),
            })) => return position,
            Ok(_) | Err(ReadError::Unavailable { .. }) => subject.advance(RETRY_PAUSE),
            Err(error) => violated(&format!("{}: {error}", rules::RECONNECTS)),
        }
    }
    violated(rules::RECONNECTS)
}
