//! A reference model of the table, as simple as possible: one flat map, and an `if` for each rule.
//!
//! It shares nothing with the rules of `state` but the types of entries. If an entry breaks several
//! rules, it reports the first in this order: the author's session, the namespace, the version, the
//! states, the author's role, and then the conditions.

use deedbook::ids::{BundleId, Holder, KeyRange};
use deedbook::state::{Body, Change, Entry, Offer, Phase, Record, Rejection, Row, State};
use deedbook::table::Table;
use std::collections::BTreeMap;

mod version_2;

/// The state of one bundle.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Bundle {
    pub(crate) state: State,
    /// Owner or source: broker and session.
    pub(crate) holder: Option<(String, u64)>,
    pub(crate) to: Option<String>,
    pub(crate) cuts: Vec<u32>,
    pub(crate) version: u64,
    pub(crate) fence: u64,
}

/// The phase of a namespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NamespacePhase {
    Live,
    Ending,
}

/// The model of the table.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub(crate) struct Model {
    pub(crate) namespaces: BTreeMap<String, NamespacePhase>,
    pub(crate) bundles: BTreeMap<BundleId, Bundle>,
    pub(crate) sessions: BTreeMap<String, u64>,
    pub(crate) epoch: u64,
    pub(crate) floor: u64,
    /// Whether protocol version 2 applies.
    pub(crate) is_version_2: bool,
    /// To which broker a bundle is offered, or with which bundle it is to be merged.
    pub(crate) offers: BTreeMap<BundleId, String>,
}

/// Why an entry is rejected: the name of the reason, or `terms` for any violated condition on the
/// new record.
pub(crate) type Reason = &'static str;

/// The model's name for a rejection of the table.
pub(crate) fn reason_of(rejection: &Rejection) -> Reason {
    match rejection {
        Rejection::TermBroken { .. }
        | Rejection::NotAPartition { .. }
        | Rejection::NamespaceBeingDeleted { .. } => "terms",
        other => other.name(),
    }
}

type Written = Vec<(BundleId, Option<Bundle>)>;
type Offers = Vec<(BundleId, String)>;

impl Bundle {
    pub(crate) fn new(record: &Record, version: u64, fence: u64) -> Self {
        let mut new = Self {
            state: State::Free,
            holder: None,
            to: None,
            cuts: Vec::new(),
            version,
            fence,
        };
        match record {
            Record::Free => new.state = State::Free,
            Record::Assigning { destination } => {
                new.state = State::Assigning;
                new.to = Some(destination.as_str().to_owned());
            }
            Record::Owned { owner } => {
                new.state = State::Owned;
                new.holder = Some(holder_pair(owner));
            }
            Record::Releasing {
                source,
                destination,
            } => {
                new.state = State::Releasing;
                new.holder = Some(holder_pair(source));
                new.to = destination.as_ref().map(|to| to.as_str().to_owned());
            }
            Record::Splitting { source, cuts } => {
                new.state = State::Splitting;
                new.holder = source.as_ref().map(holder_pair);
                new.cuts = cuts.as_slice().to_vec();
            }
            Record::Deleted => new.state = State::Deleted,
        }
        new
    }
}

pub(crate) fn holder_pair(holder: &Holder) -> (String, u64) {
    (holder.broker.as_str().to_owned(), holder.session.get())
}

fn offer_target(offer: &Offer) -> String {
    match offer {
        Offer::Transfer { destination } => destination.to_string(),
        Offer::Merge { right } => right.to_string(),
        other => panic!("{other:?}"),
    }
}

fn reject_if(is_violated: bool, reason: Reason) -> Result<(), Reason> {
    if is_violated { Err(reason) } else { Ok(()) }
}

impl Model {
    /// Converts a table to the model's form.
    pub(crate) fn from_table(table: &Table) -> Self {
        let facts = table.facts();
        let convert_phase = |phase: &Phase| match phase {
            Phase::Live => NamespacePhase::Live,
            Phase::BeingDeleted => NamespacePhase::Ending,
        };
        let plain_row = |row: &Row| Bundle::new(&row.record, row.version.get(), row.fence.get());
        let namespaces = facts.namespaces.iter();
        let sessions = facts.sessions.iter();
        Self {
            namespaces: namespaces
                .map(|(name, phase)| (name.as_str().to_owned(), convert_phase(phase)))
                .collect(),
            bundles: table
                .rows()
                .map(|(id, row)| (id.clone(), plain_row(row)))
                .collect(),
            sessions: sessions
                .map(|(name, session)| (name.as_str().to_owned(), session.get()))
                .collect(),
            epoch: facts.epoch.get(),
            floor: facts.floor.get(),
            is_version_2: facts.rules_version == 2,
            offers: table
                .offers()
                .map(|(id, offer)| (id.clone(), offer_target(offer)))
                .collect(),
        }
    }

    pub(crate) fn apply(&mut self, position: u64, entry: &Entry) -> Result<(), Reason> {
        self.check_and_record_author(entry)?;
        match &entry.body {
            Body::Changes(changes) => {
                let (written, offers) = self.changes(position, entry, changes)?;
                self.write(position, written);
                self.offers.extend(offers);
            }
            Body::CreateNamespace {
                namespace,
                cuts,
                applied,
            } => {
                let cuts = cuts.as_ref().map_or(&[][..], |cuts| cuts.as_slice());
                reject_if(
                    self.namespaces.contains_key(namespace.as_str()),
                    "namespace_exists",
                )?;
                reject_if(applied.get() < self.floor, "stale_view")?;
                reject_if(cuts.first() == Some(&0), "terms")?;
                reject_if(cuts.last() == Some(&u32::MAX), "terms")?;
                self.namespaces
                    .insert(namespace.as_str().to_owned(), NamespacePhase::Live);
                for range in split_range(KeyRange::FULL, cuts) {
                    let free = Bundle::new(&Record::Free, position, 0);
                    self.bundles
                        .insert(BundleId::new(namespace.clone(), range), free);
                }
            }
            Body::DeleteNamespace { namespace, applied } => {
                let phase = self
                    .namespaces
                    .get_mut(namespace.as_str())
                    .ok_or("unknown_namespace")?;
                reject_if(*phase == NamespacePhase::Ending, "terms")?;
                reject_if(applied.get() < self.floor, "stale_view")?;
                *phase = NamespacePhase::Ending;
            }
            Body::EndNamespace { namespace } => {
                reject_if(entry.epoch.is_none(), "no_epoch")?;
                let phase = *self
                    .namespaces
                    .get(namespace.as_str())
                    .ok_or("unknown_namespace")?;
                reject_if(phase == NamespacePhase::Live, "namespace_not_marked")?;
                let inside = |bundle: &BundleId| bundle.namespace() == namespace;
                let mut states = self
                    .bundles
                    .iter()
                    .filter(|(id, _)| inside(id))
                    .map(|(_, bundle)| bundle.state);
                let all_over = states.all(|state| matches!(state, State::Free | State::Deleted));
                reject_if(!all_over, "namespace_in_use")?;
                self.bundles.retain(|id, _| !inside(id));
                self.namespaces.remove(namespace.as_str());
                self.floor = position;
            }
            Body::LeaderStarted => reject_if(entry.epoch.is_none(), "no_epoch")?,
            Body::RaiseRules { version } => {
                reject_if(entry.epoch.is_none(), "no_epoch")?;
                reject_if(*version <= 1 || self.is_version_2, "rules_not_newer")?;
                self.is_version_2 = true;
            }
        }
        Ok(())
    }

    /// Rejects an older session. Records a newer session, and a newer epoch.
    fn check_and_record_author(&mut self, entry: &Entry) -> Result<(), Reason> {
        let (broker, session) = holder_pair(&entry.author);
        let highest = self.sessions.entry(broker).or_insert(session);
        reject_if(session < *highest, "stale_session")?;
        *highest = session;
        if let Some(epoch) = entry.epoch {
            reject_if(epoch.get() < self.epoch, "stale_epoch")?;
            self.epoch = epoch.get();
        }
        Ok(())
    }

    fn write(&mut self, position: u64, written: Written) {
        for (id, bundle) in written {
            self.offers.remove(&id);
            match bundle {
                Some(bundle) => _ = self.bundles.insert(id, bundle),
                None => {
                    self.bundles.remove(&id);
                    self.floor = position;
                }
            }
        }
    }

    fn changes(
        &self,
        position: u64,
        entry: &Entry,
        changes: &[Change],
    ) -> Result<(Written, Offers), Reason> {
        reject_if(changes.is_empty() || changes.len() > 1000, "change_count")?;
        let (mut written, mut offers) = (Written::new(), Offers::new());
        let is_version_2 = self.is_version_2 && entry.epoch.is_none();
        if is_version_2 && let Some(parts) = version_2::parts_of_merge(self, changes) {
            return version_2::merge(self, position, entry, parts);
        }
        for change in changes {
            let phase = self.namespaces.get(change.bundle.namespace().as_str());
            let phase = *phase.ok_or("unknown_namespace")?;
            let Some(old) = self.bundles.get(&change.bundle) else {
                reject_if(change.expected.get() != 0, "stale_version")?;
                // Its keys belong to a bundle already.
                return Err(if change.next.is_some() {
                    "overlaps"
                } else {
                    "invalid_transition"
                });
            };
            reject_if(change.expected.get() != old.version, "stale_version")?;
            if is_version_2 && version_2::stays_owned(old, change, phase, entry, &mut offers)? {
                written.push((change.bundle.clone(), Some(version_2::owned(old, position))));
                continue;
            }
            let fence = if entry.epoch.is_some() {
                check_forced(old, change, phase, position)?
            } else {
                check_ordinary(old, change, phase, position, &holder_pair(&entry.author))?
            };
            let new = change
                .next
                .as_ref()
                .map(|record| Bundle::new(record, position, fence));
            if change.next == Some(Record::Deleted) {
                for range in split_range(change.bundle.range(), &old.cuts) {
                    let child = Bundle {
                        state: State::Owned,
                        holder: old.holder.clone(),
                        to: None,
                        cuts: Vec::new(),
                        version: position,
                        fence: position,
                    };
                    let id = BundleId::new(change.bundle.namespace().clone(), range);
                    written.push((id, Some(child)));
                }
            }
            written.push((change.bundle.clone(), new));
        }
        for (n, (id, _)) in written.iter().enumerate() {
            let twice = written.iter().take(n).any(|(other, _)| other == id);
            reject_if(twice, "duplicate_bundle")?;
        }
        Ok((written, offers))
    }

    /// Whether each namespace's bundles, except deleted ones, cover its keys without gaps.
    pub(crate) fn covers_key_space(&self) -> bool {
        self.namespaces.keys().all(|namespace| {
            let bundles = self.bundles.iter().filter(|(id, bundle)| {
                id.namespace().as_str() == namespace && bundle.state != State::Deleted
            });
            let mut ranges: Vec<_> = bundles
                .map(|(id, _)| (id.range().lower(), id.range().upper()))
                .collect();
            ranges.sort_unstable();
            let meets = ranges
                .iter()
                .zip(ranges.iter().skip(1))
                .all(|(a, b)| a.1 == b.0);
            meets
                && ranges.first().is_some_and(|first| first.0 == 0)
                && ranges.last().is_some_and(|last| last.1 == u32::MAX)
        })
    }
}

/// Splits a range at its inner boundaries.
fn split_range(range: KeyRange, cuts: &[u32]) -> Vec<KeyRange> {
    let mut bounds = vec![range.lower()];
    bounds.extend(cuts);
    bounds.push(range.upper());
    let pairs = bounds.iter().zip(bounds.iter().skip(1));
    pairs
        .filter_map(|(&lower, &upper)| KeyRange::new(lower, upper).ok())
        .collect()
}

/// Checks a change without the leader's epoch, and returns the fence of the new record.
fn check_ordinary(
    old: &Bundle,
    change: &Change,
    phase: NamespacePhase,
    position: u64,
    author: &(String, u64),
) -> Result<u64, Reason> {
    let next = change.next.as_ref().ok_or("invalid_transition")?;
    let new = Bundle::new(next, 0, 0);
    let ending = phase == NamespacePhase::Ending;
    let is_destination = old.to.as_ref() == Some(&author.0);
    let is_holder = old.holder.as_ref() == Some(author);
    let is_successor = old
        .holder
        .as_ref()
        .is_some_and(|held| held.0 == author.0 && held.1 < author.1);
    let names_author = new.holder.as_ref() == Some(author);
    match (old.state, new.state) {
        (State::Free, State::Assigning) => {
            reject_if(ending, "terms")?;
            Ok(position)
        }
        (State::Assigning, State::Owned) => {
            reject_if(!is_destination, "wrong_author")?;
            reject_if(!names_author, "terms")?;
            Ok(old.fence)
        }
        (State::Assigning, State::Assigning) => {
            reject_if(!is_destination, "wrong_author")?;
            reject_if(new.to == old.to || ending, "terms")?;
            Ok(position)
        }
        (State::Assigning, State::Free) => {
            reject_if(!is_destination, "wrong_author")?;
            Ok(0)
        }
        (State::Owned, State::Releasing | State::Splitting) => {
            reject_if(new.holder != old.holder, "terms")?;
            check_release_or_split(old, &new, change.bundle.range(), ending)?;
            Ok(old.fence)
        }
        (State::Owned, State::Owned)
        | (State::Releasing, State::Releasing)
        | (State::Splitting, State::Splitting) => {
            reject_if(!is_successor, "wrong_author")?;
            reject_if(
                !names_author || new.to != old.to || new.cuts != old.cuts,
                "terms",
            )?;
            Ok(position)
        }
        (State::Releasing, State::Assigning) => {
            reject_if(!is_holder, "wrong_author")?;
            reject_if(new.to != old.to || ending, "terms")?;
            Ok(position)
        }
        (State::Releasing, State::Free) => {
            reject_if(!is_holder, "wrong_author")?;
            reject_if(old.to.is_some() && !ending, "terms")?;
            Ok(0)
        }
        (State::Splitting, State::Deleted) => {
            reject_if(!is_holder, "wrong_author")?;
            Ok(0)
        }
        _ => Err("invalid_transition"),
    }
}

/// Checks a request to an owner to release the range or to split it.
fn check_release_or_split(
    old: &Bundle,
    new: &Bundle,
    range: KeyRange,
    ending: bool,
) -> Result<(), Reason> {
    if new.state == State::Splitting {
        reject_if(ending, "terms")?;
        let inside = |&cut: &u32| range.lower() < cut && cut < range.upper();
        return reject_if(!new.cuts.iter().all(inside), "terms");
    }
    let owner = old.holder.as_ref().map(|held| &held.0);
    reject_if(
        new.to.is_some() && (ending || new.to.as_ref() == owner),
        "terms",
    )
}

/// Checks a change with the leader's epoch, and returns the fence of the new record.
fn check_forced(
    old: &Bundle,
    change: &Change,
    phase: NamespacePhase,
    position: u64,
) -> Result<u64, Reason> {
    let Some(next) = &change.next else {
        reject_if(old.state != State::Deleted, "invalid_transition")?;
        return Ok(0);
    };
    let new = Bundle::new(next, 0, 0);
    match (old.state, new.state) {
        (State::Assigning | State::Owned | State::Releasing, State::Free) => Ok(0),
        (State::Assigning | State::Owned | State::Releasing, State::Assigning) => {
            let same = old.state == State::Assigning && new.to == old.to;
            reject_if(same || phase == NamespacePhase::Ending, "terms")?;
            Ok(position)
        }
        (State::Splitting, State::Splitting) => {
            reject_if(new.holder == old.holder || new.cuts != old.cuts, "terms")?;
            Ok(if new.holder.is_some() { position } else { 0 })
        }
        _ => Err("invalid_transition"),
    }
}
