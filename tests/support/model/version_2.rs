//! What protocol version 2 adds to the model.

use super::{Bundle, Model, NamespacePhase, Offers, Reason, Written, holder_pair, reject_if};
use deedbook::ids::{BundleId, KeyRange};
use deedbook::state::{Change, Entry, Record, State};

/// Owned by the same session with the same fence.
pub(super) fn owned(old: &Bundle, position: u64) -> Bundle {
    Bundle {
        state: State::Owned,
        cuts: Vec::new(),
        version: position,
        ..old.clone()
    }
}

/// Whether the change makes or withdraws an offer, or cancels a split.
pub(super) fn stays_owned(
    old: &Bundle,
    change: &Change,
    phase: NamespacePhase,
    entry: &Entry,
    offers: &mut Offers,
) -> Result<bool, Reason> {
    match (old.state, &change.next) {
        (State::Owned, Some(Record::Assigning { destination })) => {
            let is_owner = old.holder.as_ref().unwrap().0 == destination.as_str();
            reject_if(is_owner || phase == NamespacePhase::Ending, "terms")?;
            offers.push((change.bundle.clone(), destination.to_string()));
            Ok(true)
        }
        (State::Owned, Some(Record::Owned { owner })) => Ok(old.holder == Some(holder_pair(owner))),
        (State::Splitting, Some(Record::Owned { owner })) => {
            reject_if(
                old.holder != Some(holder_pair(&entry.author)),
                "wrong_author",
            )?;
            reject_if(old.holder != Some(holder_pair(owner)), "terms")?;
            Ok(true)
        }
        _ => Ok(false),
    }
}

/// Two neighbours of one owner, which are both deleted or both offered to it.
pub(super) fn parts_of_merge<'a>(model: &Model, changes: &'a [Change]) -> Option<[&'a Change; 2]> {
    let [left, right] = changes else { return None };
    let (one, other) = (
        model.bundles.get(&left.bundle)?,
        model.bundles.get(&right.bundle)?,
    );
    let to_owner = Record::Assigning {
        destination: one.holder.as_ref()?.0.parse().ok()?,
    };
    let is_merge = left.bundle.namespace() == right.bundle.namespace()
        && left.bundle.range().upper() == right.bundle.range().lower()
        && [one.state, other.state] == [State::Owned; 2]
        && one.holder == other.holder
        && left.next == right.next
        && [Some(Record::Deleted), Some(to_owner)].contains(&left.next);
    is_merge.then_some([left, right])
}

pub(super) fn merge(
    model: &Model,
    position: u64,
    entry: &Entry,
    [left, right]: [&Change; 2],
) -> Result<(Written, Offers), Reason> {
    let namespace = left.bundle.namespace();
    let is_done = left.next == Some(Record::Deleted);
    let mut written = Written::new();
    for part in [left, right] {
        let old = &model.bundles[&part.bundle];
        reject_if(part.expected.get() != old.version, "stale_version")?;
        reject_if(
            is_done && old.holder != Some(holder_pair(&entry.author)),
            "wrong_author",
        )?;
        reject_if(
            model.namespaces[namespace.as_str()] == NamespacePhase::Ending,
            "terms",
        )?;
        let new = if is_done {
            Bundle::new(&Record::Deleted, position, 0)
        } else {
            owned(old, position)
        };
        written.push((part.bundle.clone(), Some(new)));
    }
    if !is_done {
        return Ok((
            written,
            vec![(left.bundle.clone(), right.bundle.to_string())],
        ));
    }
    let range = KeyRange::new(left.bundle.range().lower(), right.bundle.range().upper()).unwrap();
    let merged = Bundle {
        fence: position,
        ..owned(&model.bundles[&left.bundle], position)
    };
    written.push((BundleId::new(namespace.clone(), range), Some(merged)));
    Ok((written, Offers::new()))
}
