//! Records of Apache Pulsar under the native rules.
//!
//! Such a record has no author, no session and no position. So it gets the benefit of the doubt:
//! its author is the broker that the transition needs, and a session of that broker wrote the
//! current record. [`resolve_change`] judges the rest, as for the library's own logs.

use super::dropped::{Dropped, NotNative};
use super::event::{Event, Observed};
use super::row::AuditRow;
use crate::ids::{BrokerId, BundleId, Cuts, Fence, Holder, KeyRange, Position, SessionToken};
use crate::pulsar::rules::{PulsarRecord, Violation};
use crate::state::rules::{By, FORCED, ORDINARY, find};
use crate::state::{Change, Context, Phase, Record, Rejection, Row, State, resolve_change};
use std::collections::BTreeMap;

/// The placeholder for the session that wrote the current record. Pulsar's records have no
/// sessions.
pub(super) const BEFORE: SessionToken = SessionToken::new(1);

/// The placeholder for the newer session of a broker that takes a bundle over.
const AFTER: SessionToken = SessionToken::new(2);

/// Checks an event against the bundle's current row, `kept`, by deedbook's own rules. `around`
/// holds all bundles of its namespace.
pub(super) fn judge(
    kept: Option<&AuditRow>,
    event: &Event,
    around: &BTreeMap<KeyRange, AuditRow>,
) -> Result<(), Dropped> {
    let next = event.observed.as_ref();
    let Some(next) = next.filter(|next| next.record.state != State::Init) else {
        return removal(kept, &event.bundle);
    };
    let Some(kept) = kept else {
        let record = native(next, event.bundle.range(), BEFORE)?;
        return match record {
            // This is a parent after its split: its children hold its keys.
            Record::Deleted => Ok(()),
            _ => creation(event, around),
        };
    };
    check_version(&kept.observed.record, &next.record)?;
    let from = kept.observed.record.state;
    let to = next.record.state;
    // A forced record may also do what every broker may do.
    let by_force = find(FORCED, from, to).filter(|_| next.record.forced);
    // Only the broker that holds a bundle can take it over in a newer session.
    let is_same_holder = kept.observed.record.holder() == next.record.holder();
    if next.record.forced
        && is_deedbook_only_transition(&kept.observed.record, &next.record, || {
            creation(event, around).is_ok()
        })
    {
        return Ok(());
    }
    let by_any_broker =
        find(ORDINARY, from, to).filter(|rule| rule.by != By::Successor || is_same_holder);
    let Some(rule) = by_force.or(by_any_broker) else {
        return Err(Dropped::Rejected(Rejection::InvalidTransition {
            bundle: event.bundle.clone(),
            from,
            to,
            forced: next.record.forced,
        }));
    };
    let takes_over = matches!(rule.by, By::Successor | By::Leader);
    let session = if takes_over { AFTER } else { BEFORE };
    let range = event.bundle.range();
    let before = native(&kept.observed, range, BEFORE)?;
    let after = native(next, range, session)?;
    let missing = NotNative::NobodyNamed {
        state: from,
        role: "a broker",
    };
    let author = author(rule.by, &before, &after).ok_or(missing)?;
    let row = Row {
        record: before,
        version: Position::new(1),
        fence: Fence::default(),
    };
    let change = Change {
        bundle: event.bundle.clone(),
        expected: row.version,
        next: Some(after),
    };
    let context = Context {
        position: Position::new(2),
        author: author.map(|name| name),
        forced: by_force.is_some(),
        phase: Phase::Live,
    };
    resolve_change(Some(&row), &change, context)?;
    Ok(())
}

/// Returns whether the transition from `kept` to `next` exists only in deedbook, and so is exported
/// as a forced record. Such a transition cancels a split, deletes a bundle in a merge, or recreates
/// a deleted bundle in a merge or split.
fn is_deedbook_only_transition(
    kept: &PulsarRecord,
    next: &PulsarRecord,
    has_room: impl Fn() -> bool,
) -> bool {
    match (kept.state, next.state) {
        (State::Splitting, State::Owned) => kept.holder() == next.holder(),
        (State::Owned, State::Deleted) => true,
        (State::Deleted, State::Owned) => has_room(),
        _ => false,
    }
}

/// Checks the removal of a bundle, which must be `Deleted`, as after a split, or `Free`, as when
/// its namespace is deleted. Removing a bundle that has no row is accepted too.
fn removal(kept: Option<&AuditRow>, bundle: &BundleId) -> Result<(), Dropped> {
    let from = kept.map_or(State::Init, |kept| kept.observed.record.state);
    match from {
        State::Init | State::Free | State::Deleted => Ok(()),
        from => Err(Dropped::Rejected(Rejection::InvalidTransition {
            bundle: bundle.clone(),
            from,
            to: State::Init,
            forced: true,
        })),
    }
}

/// Checks the first record of a bundle: any state is allowed, but no other bundle may hold its
/// keys.
///
/// A bundle is created with its namespace, which these logs do not record, or by a split.
fn creation(event: &Event, around: &BTreeMap<KeyRange, AuditRow>) -> Result<(), Dropped> {
    let range = event.bundle.range();
    let in_the_way = around.iter().filter(|(other, row)| {
        let observed = &row.observed;
        let counts = !matches!(observed.record.state, State::Init | State::Deleted);
        let is_parent =
            observed.record.state == State::Splitting && observed.children.contains_key(&range);
        counts && other.overlaps(range) && !is_parent
    });
    let bundles: Vec<_> = in_the_way
        .take(crate::state::COVERING_MAX)
        .map(|(other, _)| BundleId::new(event.bundle.namespace().clone(), *other))
        .collect();
    if bundles.is_empty() {
        Ok(())
    } else {
        Err(Dropped::Rejected(Rejection::Overlaps { bundles }))
    }
}

/// Checks that the version of `next` directly follows that of `kept`. Both may also be 0, as in
/// logs without versions.
fn check_version(kept: &PulsarRecord, next: &PulsarRecord) -> Result<(), Violation> {
    let kept = kept.version;
    let version = next.version;
    if (kept, version) == (0, 0) || version == kept.wrapping_add(1) {
        Ok(())
    } else if version > kept {
        Err(Violation::Gap { version, kept })
    } else {
        Err(Violation::Stale { version, kept })
    }
}

/// Returns an author that is allowed to make the transition, because Pulsar's records name none. If
/// the rule requires no particular broker, picks one from the two records.
fn author(by: By, before: &Record, after: &Record) -> Option<Holder> {
    let holder = || before.holder().cloned();
    let destination = |record: &Record| {
        let broker = record.destination().cloned();
        broker.map(|broker| Holder::new(broker, BEFORE))
    };
    match by {
        By::Destination => destination(before),
        By::Source => holder(),
        By::Successor => holder().map(|holder| Holder::new(holder.broker, AFTER)),
        By::Anyone | By::Leader => holder()
            .or_else(|| destination(before))
            .or_else(|| destination(after)),
    }
}

/// Converts a Pulsar record into a deedbook record. Fails if it lacks what its state needs.
pub(super) fn native(
    observed: &Observed,
    range: KeyRange,
    session: SessionToken,
) -> Result<Record, NotNative> {
    let record = &observed.record;
    let state = record.state;
    let named = |name: &Option<Box<str>>| BrokerId::new(name.as_deref().unwrap_or_default()).ok();
    let needed =
        |name: &Option<Box<str>>, role| named(name).ok_or(NotNative::NobodyNamed { state, role });
    let holder = |name, role| Ok(Holder::new(needed(name, role)?, session));
    Ok(match state {
        State::Init | State::Free => Record::Free,
        State::Deleted => Record::Deleted,
        State::Assigning => Record::Assigning {
            destination: needed(&record.destination, "a destination")?,
        },
        State::Owned => Record::Owned {
            owner: holder(&record.destination, "an owner")?,
        },
        State::Releasing if record.holder().is_some() && record.holder() == record.successor() => {
            return Err(NotNative::ToItself);
        }
        State::Releasing => Record::Releasing {
            source: holder(&record.source, "a source")?,
            destination: named(&record.destination),
        },
        State::Splitting => Record::Splitting {
            source: Some(holder(&record.source, "a source")?),
            cuts: cuts(observed, range).ok_or(NotNative::NoChildren)?,
        },
    })
}

/// Returns the keys at which a split cuts, if the children partition the bundle.
pub(super) fn cuts(observed: &Observed, range: KeyRange) -> Option<Cuts> {
    let mut next = range.lower();
    let mut cuts = Vec::new();
    for child in observed.children.keys() {
        if child.lower() != next {
            return None;
        }
        if next != range.lower() {
            cuts.push(next);
        }
        next = child.upper();
    }
    let cuts = Cuts::new(cuts).ok()?;
    (next == range.upper() && cuts.divide(range)).then_some(cuts)
}
