//! The guarantees of appends.

use super::assertions::{expect, expect_eq, expect_ok, violated};
use super::entries::{at_limits, broker, entry, entry_of};
use super::retries::Failure;
use super::rules;
use super::subject::{Subject, TIMEOUT};
use super::upload::compact;
use crate::ids::{Holder, Position};
use crate::log::{
    Append, AppendError, AppendRefused, Appended, ENTRY_BYTES_MAX, Guard, Indeterminate,
};

/// Checks that every new log position is greater than all earlier ones, even after the whole log
/// was trimmed, and that the trim changes neither the sessions nor the leader.
#[doc(alias = "positions_strictly_increase")]
pub fn positions_grow_and_none_is_given_twice(subject: &Subject) {
    let (_, epoch) = subject.lead(&broker(0));
    let mut last = subject.must_append(9, 1);
    for counter in 2..=20 {
        let position = subject.must_append(9, counter);
        expect(rules::POSITIONS_GROW, position > last);
        if subject.log.limits().contiguous {
            expect_eq(rules::CONTIGUOUS, position, last.next());
        }
        last = position;
    }
    let before = subject.members();
    compact(subject, last.next(), epoch, &[b"all"]);
    let after = subject.members();
    expect_eq(
        rules::TRIM_KEEPS_MEMBERS,
        after.sessions(),
        before.sessions(),
    );
    expect_eq(rules::TRIM_KEEPS_MEMBERS, after.leader(), before.leader());
    expect(rules::POSITIONS_GROW, subject.must_append(9, 21) > last);
}

/// Checks that appends are idempotent: a repeated entry is not written again, and its append
/// returns the original position.
#[doc(alias = "append_is_idempotent")]
pub fn an_append_that_is_repeated_is_the_same_append(subject: &Subject) {
    let positions: Vec<_> = (1..=10).map(|n| subject.must_append(9, n)).collect();
    for (counter, &position) in (1..).zip(&positions) {
        let again = expect_ok(
            "a repeated append is answered",
            subject.append(&entry(9, counter), Guard::None),
        );
        let already = true;
        expect_eq(rules::IDEMPOTENT, again, Appended { position, already });
    }
    let read = subject.entries(Position::ZERO);
    let found: Vec<_> = read.iter().map(|(position, _)| *position).collect();
    expect_eq(rules::IDEMPOTENT, found, positions);

    // Counters exceed 32 bits, have gaps, and may arrive out of order.
    let is_acknowledged_as_new = |session, counter| {
        let entry = entry(session, counter);
        let appended = expect_ok(rules::ENTRY_IDS, subject.append(&entry, Guard::None));
        let read = subject.entries(appended.position);
        expect_eq(rules::ENTRY_IDS, read, vec![(appended.position, entry)]);
        !appended.already
    };
    is_acknowledged_as_new(8, 1);
    // After a lost answer, `already` is true for a new entry too. So the test fails only if
    // `already` consistently depends on the order of the counters.
    let depends_on_order = (1..=10).all(|counter| {
        let in_order = is_acknowledged_as_new(9, (1 << 50) + counter);
        let late = [10, 20].map(|base| is_acknowledged_as_new(9, base + counter));
        let in_order_again = is_acknowledged_as_new(8, 1 + counter);
        in_order && in_order_again && late == [false; 2]
    });
    expect(rules::ENTRY_IDS, !depends_on_order);
    // On a contiguous log, this read fails if the retries have left gaps between positions.
    subject.read(Position::ZERO);
}

/// Checks that a batch of appends returns one result for each entry, in order, even if one of the
/// entries is already in the log.
#[doc(alias = "batch_has_one_result_per_entry")]
pub fn a_batch_says_what_became_of_each_entry(subject: &Subject) {
    subject.must_append(9, 3);
    let append = |counter| Append {
        entry: entry(9, counter),
        guard: Guard::None,
    };
    let results = subject.retry(|| {
        let answer = subject.log.append_batch((1..=5).map(append).collect());
        let Some(answer) = answer.wait_for(TIMEOUT) else {
            violated("a batch is answered");
        };
        answer.map_err(|_| AppendError::Unknown(Indeterminate::NoAnswer))
    });
    let results = expect_ok("a batch is answered", results);
    expect_eq(rules::BATCH_RESULTS, results.iter().count(), 5);
    for (counter, result) in (1..).zip(results.iter()) {
        // Repeating the append returns the entry's position.
        let position = subject.must_append(9, counter);
        if !matches!(&result, Err(error) if error.is_transient()) {
            expect_eq(
                rules::BATCH_RESULTS,
                expect_ok("an entry is accepted", result).position,
                position,
            );
        }
    }
    expect_eq(rules::IDEMPOTENT, subject.entries(Position::ZERO).len(), 5);
}

/// Checks that the log refuses an append whose [`Guard`] names a session or epoch that has ended,
/// but still acknowledges the retry of an entry that it already has. Does nothing if the engine
/// does not declare support for guards.
#[doc(alias = "stale_guard_is_refused")]
pub fn a_guard_that_does_not_hold_is_refused(subject: &Subject) {
    if !subject.log.limits().guards {
        return;
    }
    let fenced = || Err(AppendError::Refused(AppendRefused::Fenced));
    let (leader, epoch) = subject.lead(&broker(0));
    let by_leader = |counter| entry_of(leader.clone(), counter);
    let session = Guard::Session(leader.session);
    let lead = Guard::Epoch(epoch);
    expect_ok(
        "a session may append",
        subject.append(&by_leader(1), session),
    );
    expect_ok("a leader may append", subject.append(&by_leader(2), lead));

    expect_ok("a leader can resign", subject.retrying().resign(epoch));
    expect_eq(rules::GUARDS, subject.append(&by_leader(3), lead), fenced());
    expect_eq(
        rules::REFUSAL_IS_FINAL,
        subject.entries(Position::ZERO).len(),
        2,
    );
    expect_ok(
        "a session outlives its epoch",
        subject.append(&by_leader(3), session),
    );

    let again = expect_ok(
        "a former leader can campaign again",
        subject.retrying().campaign(leader.session),
    );
    let lead_again = again.map_or(Guard::None, Guard::Epoch);
    expect_ok(
        "a leader may append in its new epoch",
        subject.append(&by_leader(4), lead_again),
    );
    expect_eq(rules::GUARDS, subject.append(&by_leader(5), lead), fenced());

    expect_ok(
        "a session can end",
        subject.retrying().leave(leader.session),
    );
    expect_eq(
        rules::GUARDS,
        subject.append(&by_leader(5), session),
        fenced(),
    );
    expect_eq(
        rules::GUARDS,
        subject.append(&by_leader(5), lead_again),
        fenced(),
    );
    let first = subject.append(&by_leader(1), session);
    expect(
        rules::RETRY_BEFORE_GUARD,
        first.is_ok_and(|first| first.already),
    );

    let (replaced, epoch) = subject.lead(&broker(1));
    let successor = Holder::new(broker(1), subject.register(&broker(1)));
    for guard in [Guard::Session(replaced.session), Guard::Epoch(epoch)] {
        let appended = subject.append(&entry_of(replaced.clone(), 1), guard);
        expect_eq(rules::GUARDS, appended, fenced());
    }
    let guard = Guard::Session(successor.session);
    expect_ok(
        "a session may append",
        subject.append(&entry_of(successor, 1), guard),
    );
    expect_eq(
        rules::REFUSAL_IS_FINAL,
        subject.entries(Position::ZERO).len(),
        5,
    );
}

/// Checks each size limit of an entry: the log must accept an entry exactly at the limit, and
/// refuse one just beyond it without writing anything.
#[doc(alias = "entry_limits_are_exact")]
pub fn what_is_too_large_is_refused_and_the_largest_is_taken(subject: &Subject) {
    expect_eq(
        rules::ENTRY_LIMITS,
        subject.log.limits().entry_bytes_max,
        ENTRY_BYTES_MAX,
    );
    let mut taken = Vec::new();
    for limit in at_limits() {
        let refused = subject.append(&limit.beyond, Guard::None);
        expect_eq(
            rules::ENTRY_LIMITS,
            refused,
            Err(AppendError::Refused(limit.refusal)),
        );
        expect_eq(
            rules::REFUSAL_IS_FINAL,
            &subject.entries(Position::ZERO),
            &taken,
        );
        let appended = subject.append(&limit.within, Guard::None);
        let position = expect_ok(rules::ENTRY_LIMITS, appended).position;
        taken.push((position, limit.within));
        expect_eq(
            rules::SAME_RECORDS,
            &subject.entries(Position::ZERO),
            &taken,
        );
    }
}
