//! Random histories. Each step writes an entry that is usually valid in the model's current state,
//! so that deep states are reached. About three in ten are made invalid on purpose.

use super::model::{Bundle, Model, NamespacePhase, Reason};
use super::{at, broker, cuts, namespace};
use deedbook::ids::{BundleId, Cuts, Epoch, Holder, KeyRange, SessionToken};
use deedbook::state::{Body, Change, Entry, Record, State};
use proptest::collection::vec;
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::ops::Range;

pub(crate) const BROKERS: [&str; 3] = ["a", "b", "c"];
pub(crate) const NAMESPACES: [&str; 2] = ["t/m", "t/n"];
const BUNDLES_MAX: usize = 12;

/// Random numbers for one step. Their meaning depends on the model's state.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Step {
    pub(super) pick: usize,
    pub(super) action: usize,
    pub(super) detail: usize,
    /// Out of 100.
    pub(super) corruption_roll: u8,
    /// How many positions are left out before the entry.
    pub(crate) gap: u64,
}

pub(crate) fn steps(count: Range<usize>) -> impl Strategy<Value = Vec<Step>> {
    vec(step(), count)
}

pub(crate) fn step() -> impl Strategy<Value = Step> {
    let number = || 0..1_usize << 20;
    let step = (number(), number(), number(), 0..100_u8, 0..3_u64);
    step.prop_map(|(pick, action, detail, corruption_roll, gap)| Step {
        pick,
        action,
        detail,
        corruption_roll,
        gap,
    })
}

/// The state of a history: the model of the log, and the real sessions and epoch.
#[derive(Clone, Debug)]
pub(crate) struct World {
    pub(crate) model: Model,
    pub(super) position: u64,
    sessions: BTreeMap<&'static str, u64>,
    pub(super) epoch: u64,
    pub(super) written: Vec<Entry>,
}

/// An entry, its position, and the model's verdict.
#[derive(Clone, Debug)]
pub(crate) struct Written {
    pub(crate) position: u64,
    pub(crate) entry: Entry,
    pub(crate) verdict: Result<(), Reason>,
}

/// A possible change of a bundle.
#[derive(Clone, Debug)]
struct Draft {
    author: Holder,
    forced: bool,
    next: Option<Record>,
}

impl Default for World {
    fn default() -> Self {
        Self {
            model: Model::default(),
            position: 0,
            sessions: BROKERS.into_iter().zip([3, 2, 1]).collect(),
            epoch: 1,
            written: Vec::new(),
        }
    }
}

impl World {
    /// A history that begins after a position.
    pub(crate) fn starting_after(position: u64) -> Self {
        Self {
            position,
            ..Self::default()
        }
    }

    /// Skips the positions before `next`, which other records have taken.
    pub(crate) fn skip_to(&mut self, next: u64) {
        self.position = self.position.max(next - 1);
    }

    /// Generates a whole history.
    pub(crate) fn history(steps: &[Step]) -> Vec<Written> {
        let mut world = Self::default();
        steps.iter().map(|step| world.write(step)).collect()
    }

    /// Writes the entry for a step, and applies it to the model.
    pub(crate) fn write(&mut self, step: &Step) -> Written {
        self.change_membership(step);
        let (author, forced, body) = self.draft(step);
        let mut entry = Entry {
            author,
            counter: 0,
            epoch: forced.then(|| Epoch::new(self.epoch)),
            body,
        };
        if step.corruption_roll < 30 {
            self.corrupt(step, &mut entry);
        }
        self.position += 1 + step.gap;
        entry.counter = self.position;
        let verdict = self.model.apply(self.position, &entry);
        self.written.push(entry.clone());
        Written {
            position: self.position,
            entry,
            verdict,
        }
    }

    /// A broker comes back, or another leader is elected.
    fn change_membership(&mut self, step: &Step) {
        match step.action % 20 {
            0 => *self.sessions.entry(BROKERS[step.pick % 3]).or_default() += 4,
            1 => self.epoch += 2,
            _ => {}
        }
    }

    pub(super) fn current_session(&self, name: &str) -> Holder {
        Holder::new(broker(name), SessionToken::new(self.sessions[name]))
    }

    fn random_holder(&self, step: &Step) -> Holder {
        self.current_session(BROKERS[step.detail / 7 % 3])
    }

    /// A valid entry.
    fn draft(&self, step: &Step) -> (Holder, bool, Body) {
        let name = NAMESPACES[step.pick % 2];
        let author = self.random_holder(step);
        let Some(phase) = self.model.namespaces.get(name) else {
            return (author, false, self.create(step, name));
        };
        let mut own_drafts: Vec<(&BundleId, &Bundle)> = self
            .model
            .bundles
            .iter()
            .filter(|(id, _)| id.namespace().as_str() == name)
            .collect();
        let namespace = namespace(name);
        let rare = step.action / 20 % 25;
        match phase {
            NamespacePhase::Live if rare == 0 => {
                let applied = at(self.position);
                return (author, false, Body::DeleteNamespace { namespace, applied });
            }
            NamespacePhase::Live if rare == 1 => return (author, true, Body::LeaderStarted),
            NamespacePhase::Live if rare == 2 && step.detail.is_multiple_of(2) => {
                return (author, true, Body::RaiseRules { version: 2 });
            }
            NamespacePhase::Live => {}
            NamespacePhase::Ending => {
                own_drafts.retain(|(_, b)| !matches!(b.state, State::Free | State::Deleted))
            }
        }
        if own_drafts.is_empty() {
            return (author, true, Body::EndNamespace { namespace });
        }
        let (id, bundle) = own_drafts[step.pick / 2 % own_drafts.len()];
        // It is rejected under protocol version 1.
        if step
            .detail
            .is_multiple_of(if self.model.is_version_2 { 3 } else { 17 })
            && let Some((author, changes)) = self.draft_of_version_2(step, id, bundle)
        {
            return (author, false, Body::Changes(changes));
        }
        let drafts = self.drafts(step, id, bundle, *phase);
        let draft = &drafts[step.action / 20 % drafts.len()];
        let mut changes = vec![to_change(id, bundle, draft)];
        if step.detail.is_multiple_of(4) {
            // Adds more changes to the entry, if the same author may make them.
            for (id, bundle) in own_drafts.iter().filter(|(other, _)| *other != id) {
                let drafts = self.drafts(step, id, bundle, *phase);
                let fits = |d: &&Draft| d.author == draft.author && d.forced == draft.forced;
                if let (Some(more), true) = (drafts.iter().find(fits), changes.len() < 3) {
                    changes.push(to_change(id, bundle, more));
                }
            }
        }
        (draft.author.clone(), draft.forced, Body::Changes(changes))
    }

    /// An offer, its withdrawal, a cancelled split, or one of the two entries of a merge.
    fn draft_of_version_2(
        &self,
        step: &Step,
        id: &BundleId,
        bundle: &Bundle,
    ) -> Option<(Holder, Vec<Change>)> {
        let (name, session) = bundle.holder.as_ref()?;
        let owner = Holder::new(broker(name), SessionToken::new(*session));
        let right = self.model.bundles.iter().find(|(other, row)| {
            other.namespace() == id.namespace()
                && other.range().lower() == id.range().upper()
                && row.state != State::Deleted
        });
        let (author, next, right) = match step.action / 20 % 4 {
            0 => (
                self.random_holder(step),
                super::assigning(BROKERS[step.action % 3]),
                None,
            ),
            1 => (owner.clone(), Record::Owned { owner }, None),
            2 => (self.random_holder(step), super::assigning(name), right),
            _ => (owner, Record::Deleted, right),
        };
        let parts = [(id, bundle)].into_iter().chain(right);
        let changes = parts.map(|(id, row)| super::change(id, row.version, Some(next.clone())));
        Some((author, changes.collect()))
    }

    pub(super) fn create(&self, step: &Step, name: &str) -> Body {
        let at_cuts: [&[u32]; 4] = [&[], &[1 << 31], &[1, 2, 3], &[7, 1 << 31, u32::MAX - 1]];
        let at_cuts = at_cuts[step.detail / 32 % 4];
        Body::CreateNamespace {
            namespace: namespace(name),
            cuts: (!at_cuts.is_empty()).then(|| cuts(at_cuts)),
            applied: at(self.position.max(self.model.floor)),
        }
    }

    /// The possible changes of a bundle. Never empty, so it may hold only an invalid one.
    fn drafts(
        &self,
        step: &Step,
        id: &BundleId,
        bundle: &Bundle,
        phase: NamespacePhase,
    ) -> Vec<Draft> {
        let mut drafts = Vec::new();
        let random_holder = self.random_holder(step);
        let mut add = |author: &Holder, forced, next| {
            drafts.push(Draft {
                author: author.clone(),
                forced,
                next,
            });
        };
        let holder = bundle
            .holder
            .as_ref()
            .map(|(name, session)| Holder::new(broker(name), SessionToken::new(*session)));
        let to = bundle.to.as_deref().map(|to| self.current_session(to));
        let others = || {
            BROKERS
                .into_iter()
                .filter(|name| bundle.to.as_deref() != Some(*name))
        };
        match (bundle.state, &holder, &to) {
            (State::Free, _, _) => {
                others().for_each(|name| add(&random_holder, false, Some(super::assigning(name))));
            }
            (State::Assigning, _, Some(to)) => {
                for _ in 0..4 {
                    add(to, false, Some(Record::Owned { owner: to.clone() }));
                }
                add(to, false, Some(Record::Free));
                others().for_each(|name| add(to, false, Some(super::assigning(name))));
            }
            (State::Owned, Some(held), _) => {
                let split = cuts_for(step, id.range()).filter(|_| self.has_room(id));
                for cuts in split.into_iter().filter(|_| phase == NamespacePhase::Live) {
                    for _ in 0..3 {
                        let source = Some(held.clone());
                        add(
                            &random_holder,
                            false,
                            Some(Record::Splitting {
                                source,
                                cuts: cuts.clone(),
                            }),
                        );
                    }
                }
                for name in others().filter(|name| *name != held.broker.as_str()) {
                    add(&random_holder, false, Some(release(held, Some(name))));
                }
                add(&random_holder, false, Some(release(held, None)));
            }
            (State::Releasing, Some(held), to) => {
                let next = to.as_ref().filter(|_| phase == NamespacePhase::Live);
                let next = next.map_or(Record::Free, |to| super::assigning(to.broker.as_str()));
                (0..3).for_each(|_| add(held, false, Some(next.clone())));
            }
            (State::Splitting, Some(held), _) => {
                (0..3).for_each(|_| add(held, false, Some(Record::Deleted)));
            }
            (State::Deleted, ..) => add(&random_holder, true, None),
            _ => {}
        }
        self.leader_drafts(step, bundle, &mut add);
        self.successor_drafts(bundle, &mut add);
        if phase == NamespacePhase::Ending {
            drafts.retain(|draft| is_allowed_during_deletion(bundle, draft));
        }
        drafts
    }

    /// What a newer session of the holder's broker may do to a bundle.
    fn successor_drafts(
        &self,
        bundle: &Bundle,
        add: &mut impl FnMut(&Holder, bool, Option<Record>),
    ) {
        let Some((name, session)) = &bundle.holder else {
            return;
        };
        let now = self.current_session(name);
        if now.session.get() != *session {
            let mut next = bundle.clone();
            next.holder = Some(super::model::holder_pair(&now));
            (0..3).for_each(|_| add(&now, false, Some(to_record(&next))));
        }
    }

    /// What the leader may do to a bundle.
    fn leader_drafts(
        &self,
        step: &Step,
        bundle: &Bundle,
        add: &mut impl FnMut(&Holder, bool, Option<Record>),
    ) {
        let leader = self.random_holder(step);
        let name = BROKERS[step.detail / 3 % 3];
        match bundle.state {
            State::Assigning | State::Owned | State::Releasing => {
                add(&leader, true, Some(Record::Free));
                if bundle.state != State::Assigning || bundle.to.as_deref() != Some(name) {
                    add(&leader, true, Some(super::assigning(name)));
                }
            }
            State::Splitting => {
                let mut next = bundle.clone();
                next.holder = Some(super::model::holder_pair(&self.current_session(name)));
                if next.holder == bundle.holder {
                    next.holder = None;
                }
                add(&leader, true, Some(to_record(&next)));
            }
            State::Init | State::Free | State::Deleted => {}
        }
    }

    fn has_room(&self, id: &BundleId) -> bool {
        let own_drafts = self
            .model
            .bundles
            .keys()
            .filter(|other| other.namespace() == id.namespace());
        own_drafts.count() < BUNDLES_MAX
    }
}

/// Whether the change is allowed in a namespace that is being deleted.
fn is_allowed_during_deletion(bundle: &Bundle, draft: &Draft) -> bool {
    match &draft.next {
        Some(Record::Assigning { .. }) => false,
        Some(Record::Releasing { destination, .. }) => {
            destination.is_none() || bundle.state == State::Releasing
        }
        _ => true,
    }
}

/// Where to split a range: in the middle, at an end, or into several.
fn cuts_for(step: &Step, range: KeyRange) -> Option<Cuts> {
    let (lower, upper) = (range.lower(), range.upper());
    let wanted: Vec<u32> = match step.detail / 16 % 4 {
        0 => range.middle().into_iter().collect(),
        1 => vec![lower + 1],
        2 => vec![upper - 1],
        _ => vec![lower + 1, lower.saturating_add(2), upper - 1],
    };
    let cuts = Cuts::new(wanted).ok()?;
    cuts.divide(range).then_some(cuts)
}

pub(crate) fn release(source: &Holder, destination: Option<&str>) -> Record {
    Record::Releasing {
        source: source.clone(),
        destination: destination.map(broker),
    }
}

fn to_change(id: &BundleId, bundle: &Bundle, draft: &Draft) -> Change {
    Change {
        bundle: id.clone(),
        expected: at(bundle.version),
        next: draft.next.clone(),
    }
}

/// The record for a bundle of the model.
pub(crate) fn to_record(bundle: &Bundle) -> Record {
    let holder = bundle.holder.as_ref();
    let source =
        holder.map(|(name, session)| Holder::new(broker(name), SessionToken::new(*session)));
    let destination = bundle.to.as_deref().map(broker);
    match (bundle.state, source, destination) {
        (State::Assigning, None, Some(destination)) => Record::Assigning { destination },
        (State::Owned, Some(owner), None) => Record::Owned { owner },
        (State::Releasing, Some(source), destination) => Record::Releasing {
            source,
            destination,
        },
        (State::Splitting, source, None) => Record::Splitting {
            source,
            cuts: cuts(&bundle.cuts),
        },
        (State::Free, None, None) => Record::Free,
        (State::Deleted, None, None) => Record::Deleted,
        _ => panic!("no such record: {bundle:?}"),
    }
}
