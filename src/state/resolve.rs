//! Decides whether an entry is accepted, and what it changes. The table, the compactor and the
//! protocol all use this rule.
//!
//! The rule is pure: the result depends on the earlier entries and on this one, never on clocks or
//! on which brokers are alive.

use super::OFFERS_SINCE;
use super::effect::{Accepted, Fact, Verdict};
use super::entry::{Body, CHANGES_MAX, Change, Entry, Signature};
use super::offer::Offer;
use super::record::{Record, Row, State};
use super::rejection::Rejection;
use super::rules::{MERGES, OFFERS};
use super::transition::{Context, destination, is_offer_change, resolve_by, resolve_change};
use super::view::{Phase, View};
use crate::ids::{
    BrokerId, BundleId, Cuts, Epoch, Fence, Holder, KeyRange, Namespace, Position, first_repeated,
};
use std::borrow::Borrow;

/// Validates the entry at `position` against the state before it.
///
/// # Errors
///
/// Returns the reason if the entry is rejected, in which case it changes no row.
#[doc(alias("ServiceUnitStateDataConflictResolver"))]
pub fn resolve_entry(view: &impl View, position: Position, entry: &Entry) -> Verdict {
    let mut resolved = Resolved::default();
    let fact = resolve_into(view, position, entry, &mut resolved)?;
    let rows = resolved.rows;
    Ok(Accepted { rows, fact })
}

/// What an accepted entry does to bundles.
#[derive(Clone, Debug, Default)]
pub(crate) struct Resolved {
    /// Each changed bundle with its new row, or none if the row is removed.
    pub(crate) rows: Vec<(BundleId, Option<Row>)>,
    /// The offers that come with the new rows.
    pub(crate) offers: Vec<(BundleId, Offer)>,
}

impl Resolved {
    fn clear(&mut self) {
        self.rows.clear();
        self.offers.clear();
    }
}

/// Validates an entry like [`resolve_entry`], but writes the changed rows and offers into the
/// reusable buffer `resolved`. Returns the change to the table's metadata, if any. After a
/// rejection the buffer's content is unspecified.
pub(crate) fn resolve_into(
    view: &impl View,
    position: Position,
    entry: &Entry,
    resolved: &mut Resolved,
) -> Result<Option<Fact>, Rejection> {
    if let Body::Changes(changes) = &entry.body {
        return resolve_changes(view, position, entry.signature(), changes, resolved);
    }
    resolved.clear();
    let rows = &mut resolved.rows;
    check_author(view, entry.signature())?;
    let fact = match &entry.body {
        // Handled above.
        Body::Changes(_) => return Ok(None),
        Body::CreateNamespace {
            namespace,
            cuts,
            applied,
        } => create_namespace(view, position, namespace, cuts.as_ref(), *applied, rows)?,
        Body::DeleteNamespace { namespace, applied } => mark_namespace(view, namespace, *applied)?,
        Body::EndNamespace { namespace } => {
            require_epoch(entry)?;
            end_namespace(view, namespace, rows)?
        }
        Body::LeaderStarted => Fact::LeaderStarted(require_epoch(entry)?),
        Body::RaiseRules { version } => {
            require_epoch(entry)?;
            let current = view.rules_version();
            if *version <= current {
                return Err(Rejection::RulesNotNewer {
                    version: *version,
                    current,
                });
            }
            Fact::RulesRaised(*version)
        }
    };
    Ok(Some(fact))
}

/// Rejects an author whose session or epoch is superseded.
///
/// An append can be delayed for any length of time, so it may reach the log after its broker has
/// restarted or another leader has been elected.
fn check_author(view: &impl View, signature: Signature<'_>) -> Result<(), Rejection> {
    let Holder { broker, session } = signature.author;
    if let Some(highest) = view.session_of(broker).filter(|highest| *highest > session) {
        return Err(Rejection::StaleSession {
            broker: broker.clone(),
            session,
            highest,
        });
    }
    match signature.epoch {
        Some(epoch) if epoch < view.epoch() => Err(Rejection::StaleEpoch {
            epoch,
            highest: view.epoch(),
        }),
        _ => Ok(()),
    }
}

/// Returns the entry's epoch, or [`Rejection::NoEpoch`] if its author did not write as leader.
fn require_epoch(entry: &Entry) -> Result<Epoch, Rejection> {
    entry.epoch.ok_or(Rejection::NoEpoch)
}

fn phase_of(view: &impl View, namespace: &Namespace) -> Result<Phase, Rejection> {
    view.namespace(namespace)
        .ok_or_else(|| Rejection::UnknownNamespace {
            namespace: namespace.clone(),
        })
}

/// Validates an entry of changes at `position`, like [`resolve_into`]. The changes may own their
/// names or borrow them.
pub(crate) fn resolve_changes(
    view: &impl View,
    position: Position,
    signature: Signature<'_>,
    changes: &[Change<impl Borrow<BundleId>, impl Borrow<BrokerId>>],
    resolved: &mut Resolved,
) -> Result<Option<Fact>, Rejection> {
    resolved.clear();
    let Resolved { rows, offers } = resolved;
    check_author(view, signature)?;
    if changes.is_empty() || changes.len() > CHANGES_MAX {
        return Err(Rejection::ChangeCount {
            count: changes.len(),
        });
    }

    // `Owned -> Assigning` is an offer in an ordinary entry, but a takeover in one that carries the
    // leader's epoch.
    let has_offers = view.rules_version() >= OFFERS_SINCE && signature.epoch.is_none();
    let merge = has_offers.then(|| Merge::detect(view, changes)).flatten();

    // The changes of an entry usually share a namespace, so remember the last lookup.
    let mut last = None;
    for change in changes {
        let bundle: &BundleId = change.bundle.borrow();
        let namespace = bundle.namespace();
        let phase = match last {
            Some((last_namespace, phase)) if last_namespace == namespace => phase,
            _ => phase_of(view, namespace)?,
        };
        last = Some((namespace, phase));
        let context = Context {
            position,
            author: signature.author,
            forced: signature.epoch.is_some(),
            phase,
        };

        let current = view.row(bundle);
        if current.is_none() && change.expected == Position::ZERO && change.next.is_some() {
            // Some bundle has held these keys since the namespace was created. A new bundle can
            // only come from a split or a merge.
            return Err(Rejection::Overlaps {
                bundles: view.covering(bundle),
            });
        }
        let after = match (current, &change.next) {
            (Some(current), Some(next))
                if merge.is_some() || (has_offers && is_offer_change(current, next)) =>
            {
                let table = if merge.is_some() { MERGES } else { OFFERS };
                let after = resolve_by(table, Some(current), change, context)?;
                // A merge has one offer for both of its bundles, which is added after the loop.
                if merge.is_none()
                    && let Some(destination) = destination(next).cloned()
                {
                    offers.push((bundle.clone(), Offer::Transfer { destination }));
                }
                after.map(|after| keep_row_if_offer(current, after))
            }
            _ => resolve_change(current, change, context)?,
        };

        // The children appear in the same entry that deletes their parent, so that every key
        // belongs to exactly one bundle at every position.
        let parent = current.filter(|current| current.record.state() == State::Splitting);
        let children = parent.map(|parent| split_children(bundle, parent, after.as_ref()));
        rows.push((bundle.clone(), after));
        if let Some(children) = children {
            rows.extend(children);
        }
    }
    if let Some(merge) = merge {
        merge.add_to(resolved, position);
    }

    // Each change was validated against the table before the entry, so two changes of the same
    // bundle could both have passed.
    if let Some((_, duplicate)) = first_repeated(resolved.rows.iter().map(|(bundle, _)| bundle)) {
        return Err(Rejection::DuplicateBundle {
            bundle: duplicate.clone(),
        });
    }
    Ok(None)
}

/// Returns the row to store for a change that the rules for offers have accepted. An offer is
/// written as `Assigning`, but the owner continues to serve the bundle, so the result is `current`
/// with the version of `after`. For any other change, the result is `after`.
fn keep_row_if_offer(current: &Row, after: Row) -> Row {
    match after.record {
        Record::Assigning { .. } => Row {
            version: after.version,
            ..current.clone()
        },
        _ => after,
    }
}

/// The additional effect of a merge entry, beyond changing its two bundles: a merge offer, or the
/// creation of the merged bundle.
enum Merge {
    Offered { left: BundleId, right: BundleId },
    Done { merged: BundleId, owner: Holder },
}

impl Merge {
    /// Recognises a merge. A merge has no record of its own: it is an entry that makes the same
    /// change to two adjacent bundles with the same owner.
    fn detect(
        view: &impl View,
        changes: &[Change<impl Borrow<BundleId>, impl Borrow<BrokerId>>],
    ) -> Option<Self> {
        let [left, right] = changes else { return None };
        let next = [left.next.as_ref()?, right.next.as_ref()?];
        let left: &BundleId = left.bundle.borrow();
        let right: &BundleId = right.bundle.borrow();
        let merged = left.merged_with(right)?;
        let record = &view.row(left)?.record;
        let Record::Owned { owner } = record else {
            return None;
        };
        if view.row(right)?.record != *record {
            return None;
        }
        match next.map(Record::state) {
            [State::Deleted, State::Deleted] => Some(Self::Done {
                merged,
                owner: owner.clone(),
            }),
            [State::Assigning, State::Assigning]
                if next.map(destination) == [Some(&owner.broker); 2] =>
            {
                Some(Self::Offered {
                    left: left.clone(),
                    right: right.clone(),
                })
            }
            _ => None,
        }
    }

    fn add_to(self, resolved: &mut Resolved, position: Position) {
        match self {
            Self::Offered { left, right } => resolved.offers.push((left, Offer::Merge { right })),
            Self::Done { merged, owner } => {
                // The two parts may have had different fencing tokens. A new one exceeds both.
                let row = Row {
                    record: Record::Owned { owner },
                    version: position,
                    fence: Fence::at(position),
                };
                resolved.rows.push((merged, Some(row)));
            }
        }
    }
}

/// The children that a finished split creates. Their ranges come from the splitting record, and its
/// source owns them.
fn split_children(
    parent: &BundleId,
    current: &Row,
    after: Option<&Row>,
) -> Vec<(BundleId, Option<Row>)> {
    let Record::Splitting {
        source: Some(source),
        cuts,
    } = &current.record
    else {
        return Vec::new();
    };
    // A split that is cancelled or taken over creates no children.
    let Some(after) = after.filter(|after| after.record == Record::Deleted) else {
        return Vec::new();
    };
    let row = Row {
        record: Record::Owned {
            owner: source.clone(),
        },
        version: after.version,
        fence: Fence::at(after.version),
    };
    parent
        .children(cuts)
        .map(|child| (child, Some(row.clone())))
        .collect()
}

fn create_namespace(
    view: &impl View,
    position: Position,
    namespace: &Namespace,
    cuts: Option<&Cuts>,
    applied: Position,
    rows: &mut Vec<(BundleId, Option<Row>)>,
) -> Result<Fact, Rejection> {
    if view.namespace(namespace).is_some() {
        return Err(Rejection::NamespaceExists {
            namespace: namespace.clone(),
        });
    }
    // A removed namespace leaves no version to compare with. Without this check, a delayed entry
    // could bring back a namespace that was created and deleted in the meantime.
    if applied < view.floor() {
        return Err(Rejection::StaleView {
            applied,
            floor: view.floor(),
        });
    }
    let whole = BundleId::new(namespace.clone(), KeyRange::FULL);
    let bundles: Vec<BundleId> = match cuts {
        None => vec![whole],
        Some(cuts) if cuts.divide(KeyRange::FULL) => whole.children(cuts).collect(),
        Some(_) => return Err(Rejection::NotAPartition { bundle: whole }),
    };
    let free = Row {
        record: Record::Free,
        version: position,
        fence: Fence::default(),
    };
    let created = bundles.into_iter();
    rows.extend(created.map(|bundle| (bundle, Some(free.clone()))));
    Ok(Fact::NamespaceCreated(namespace.clone()))
}

/// Begins the deletion of a namespace. Its rows remain until their owners have released them.
fn mark_namespace(
    view: &impl View,
    namespace: &Namespace,
    applied: Position,
) -> Result<Fact, Rejection> {
    match phase_of(view, namespace)? {
        Phase::BeingDeleted => Err(Rejection::NamespaceBeingDeleted {
            namespace: namespace.clone(),
        }),
        // The author may mean an earlier namespace with the same name.
        Phase::Live if applied < view.floor() => Err(Rejection::StaleView {
            applied,
            floor: view.floor(),
        }),
        Phase::Live => Ok(Fact::NamespaceMarked(namespace.clone())),
    }
}

/// Completes the deletion of a namespace by removing all its rows.
fn end_namespace(
    view: &impl View,
    namespace: &Namespace,
    rows: &mut Vec<(BundleId, Option<Row>)>,
) -> Result<Fact, Rejection> {
    if phase_of(view, namespace)? == Phase::Live {
        return Err(Rejection::NamespaceNotMarked {
            namespace: namespace.clone(),
        });
    }
    for (bundle, row) in view.rows_of(namespace) {
        let state = row.record.state();
        if !matches!(state, State::Free | State::Deleted) {
            let namespace = namespace.clone();
            let bundle = bundle.clone();
            return Err(Rejection::NamespaceInUse {
                namespace,
                bundle,
                state,
            });
        }
        rows.push((bundle.clone(), None));
    }
    Ok(Fact::NamespaceEnded(namespace.clone()))
}
