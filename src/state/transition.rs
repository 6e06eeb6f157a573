//! Validates one change of one bundle against the tables in [`rules`](super::rules).

use super::entry::Change;
use super::record::{Record, Row, State};
use super::rejection::Rejection;
use super::rules::{By, FORCED, OFFERS, ORDINARY, Rule, Term, find};
use super::view::Phase;
use crate::ids::{BrokerId, BundleId, Cuts, Fence, Holder, Position};
use std::borrow::Borrow;

/// Validates one change of a bundle whose current row is `current`, under protocol version 1, and
/// returns the bundle's new row. [`resolve_entry`](super::resolve_entry) handles children,
/// namespaces and later versions.
///
/// # Errors
///
/// The [`Rejection`] if the change is not allowed.
#[inline]
pub fn resolve_change(
    current: Option<&Row>,
    change: &Change<impl Borrow<BundleId>, impl Borrow<BrokerId>>,
    context: Context<'_>,
) -> Result<Option<Row>, Rejection> {
    let table = if context.forced { FORCED } else { ORDINARY };
    resolve_by(table, current, change, context)
}

/// Returns whether changing `current` to `next` is one of the transitions in [`OFFERS`]: making an
/// offer, withdrawing one, or aborting a split.
pub(super) fn is_offer_change(current: &Row, next: &Record<impl Borrow<BrokerId>>) -> bool {
    match (current.record.state(), next.state()) {
        // If the holder stays, this withdraws an offer. Otherwise it is the ordinary transition by
        // which a restarted broker reclaims its bundle.
        (State::Owned, State::Owned) => holder(next) == holder(&current.record),
        (from, to) => find(OFFERS, from, to).is_some(),
    }
}

/// Validates one change against the rules in `table`, and returns the bundle's new row, or `None`
/// if the change removes it.
#[inline(always)]
pub(super) fn resolve_by(
    table: &'static [Rule],
    current: Option<&Row>,
    change: &Change<impl Borrow<BundleId>, impl Borrow<BrokerId>>,
    context: Context<'_>,
) -> Result<Option<Row>, Rejection> {
    let rule = validate(table, current, change, context)
        .map_err(|fault| fault.into_rejection(current, change, context))?;
    let Some((current, next)) = current.zip(change.next.as_ref()) else {
        // The change removes the row.
        return Ok(None);
    };
    Ok(Some(Row {
        fence: next_fence(current, next, rule, context.position),
        record: next.map(|name| name.borrow().clone()),
        version: context.position,
    }))
}

/// Validates a change under protocol version 1, and applies it to `row` in place. The change must
/// not be a removal.
#[inline(always)]
pub(crate) fn change_row(
    row: &mut Row,
    change: &Change<&BundleId, &BrokerId>,
    context: Context<'_>,
) -> Result<(), Fault> {
    let table = if context.forced { FORCED } else { ORDINARY };
    let rule = validate(table, Some(row), change, context)?;
    if let Some(next) = &change.next {
        row.fence = next_fence(row, next, rule, context.position);
        row.version = context.position;
        row.record.assign(next);
    }
    Ok(())
}

/// Checks a change's expected version, transition, author and conditions, and returns the rule in
/// `table` that allows the change.
#[inline(always)]
fn validate(
    table: &'static [Rule],
    current: Option<&Row>,
    change: &Change<impl Borrow<BundleId>, impl Borrow<BrokerId>>,
    context: Context<'_>,
) -> Result<&'static Rule, Fault> {
    // This comparison settles races: the first of two conflicting changes gives the row a new
    // version, so every reader rejects the second.
    let found = Row::version_of(current);
    if change.expected != found {
        return Err(Fault::Version);
    }
    let next = change.next.as_ref();
    let to = next.map_or(State::Init, Record::state);
    // No rule starts from an absent row.
    let current = current.ok_or(Fault::Transition)?;
    let rule = find(table, current.record.state(), to).ok_or(Fault::Transition)?;
    if !is_authorized(rule.by, &current.record, context.author) {
        return Err(Fault::Author(rule.by));
    }
    for &term in rule.terms {
        if !meets_condition(term, &current.record, next, change.bundle.borrow(), context) {
            return Err(Fault::Term(term));
        }
    }
    Ok(rule)
}

/// What is wrong with a change: a [`Rejection`] without its details, which a replay does not need.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Fault {
    Version,
    Transition,
    Author(By),
    Term(Term),
}

impl Fault {
    fn into_rejection<Broker>(
        self,
        current: Option<&Row>,
        change: &Change<impl Borrow<BundleId>, Broker>,
        context: Context<'_>,
    ) -> Rejection {
        let bundle = change.bundle.borrow().clone();
        match self {
            Self::Version => Rejection::StaleVersion {
                bundle,
                expected: change.expected,
                found: Row::version_of(current),
            },
            Self::Transition => Rejection::InvalidTransition {
                bundle,
                from: Row::state_of(current),
                to: change.next.as_ref().map_or(State::Init, Record::state),
                forced: context.forced,
            },
            Self::Author(needed) => Rejection::WrongAuthor { bundle, needed },
            Self::Term(Term::CutsDivide) => Rejection::NotAPartition { bundle },
            Self::Term(Term::NamespaceStays | Term::NamespaceStaysIfDestination) => {
                Rejection::NamespaceBeingDeleted {
                    namespace: bundle.namespace().clone(),
                }
            }
            Self::Term(term) => Rejection::TermBroken { bundle, term },
        }
    }
}

/// The inputs for validating a change, other than the row of its bundle.
#[derive(Clone, Copy, Debug)]
pub struct Context<'a> {
    /// The position of the entry.
    pub position: Position,
    /// The author of the entry.
    pub author: Holder<&'a BrokerId>,
    /// Whether the author writes as leader, with an epoch that is not stale.
    pub forced: bool,
    /// The phase of the bundle's namespace.
    pub phase: Phase,
}

/// The session that may still use the resources of the bundle.
fn holder(record: &Record<impl Borrow<BrokerId>>) -> Option<Holder<&BrokerId>> {
    record.holder().map(|holder| holder.map(Borrow::borrow))
}

/// Returns the broker that is to own the bundle next, or `None` if `record` names no destination.
pub(super) fn destination(record: &Record<impl Borrow<BrokerId>>) -> Option<&BrokerId> {
    record.destination().map(Borrow::borrow)
}

/// Whether the author may make the transition. The caller has checked that the epoch of a leader is
/// not outdated.
#[inline(always)]
fn is_authorized(by: By, current: &Record, author: Holder<&BrokerId>) -> bool {
    match by {
        By::Anyone | By::Leader => true,
        By::Destination => destination(current) == Some(author.broker),
        By::Source => holder(current) == Some(author),
        By::Successor => holder(current).is_some_and(|holder| {
            holder.broker == author.broker && holder.session < author.session
        }),
    }
}

/// Whether the new record meets a condition. A change without a record violates every condition.
#[inline(always)]
fn meets_condition(
    term: Term,
    current: &Record,
    next: Option<&Record<impl Borrow<BrokerId>>>,
    bundle: &BundleId,
    context: Context<'_>,
) -> bool {
    let Some(next) = next else {
        return false;
    };
    let live = context.phase == Phase::Live;
    match term {
        Term::HolderIsAuthor => holder(next) == Some(context.author),
        Term::HolderStays => holder(next) == holder(current),
        Term::HolderChanges => holder(next) != holder(current),
        Term::DestinationChanges => destination(next) != destination(current),
        Term::DestinationStays => destination(next) == destination(current),
        Term::DestinationIsNotHolder => destination(next)
            .is_none_or(|next| holder(current).is_none_or(|holder| holder.broker != next)),
        Term::NobodyWaits => current.destination().is_none() || !live,
        Term::CutsStay => cuts_of(next) == cuts_of(current),
        Term::CutsDivide => cuts_of(next).is_some_and(|cuts| cuts.divide(bundle.range())),
        Term::NamespaceStays => live,
        Term::NamespaceStaysIfDestination => live || next.destination().is_none(),
        // The resolver creates the children itself, so an entry cannot get them wrong.
        Term::ChildrenAreBorn => true,
    }
}

fn cuts_of<Broker>(record: &Record<Broker>) -> Option<&Cuts> {
    match record {
        Record::Splitting { cuts, .. } => Some(cuts),
        _ => None,
    }
}

/// Returns the fencing token of the new record.
///
/// If this entry chooses the owner, the token is the entry's position. Positions only increase, so
/// it exceeds the token of every earlier owner. An owner that was chosen earlier keeps its token,
/// and a record without an owner has none.
fn next_fence<Broker>(
    current: &Row,
    next: &Record<Broker>,
    rule: &Rule,
    position: Position,
) -> Fence {
    match next {
        Record::Assigning { .. } => Fence::at(position),
        _ if next.holder().is_none() => Fence::default(),
        _ if matches!(rule.by, By::Successor | By::Leader) => Fence::at(position),
        _ => current.fence,
    }
}
