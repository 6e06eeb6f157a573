//! The ownership table of a fast run, and the entries that its brokers would write.

use crate::ids::{BrokerId, BundleId, Cuts, Epoch, Holder, Namespace, Position, SessionToken};
use crate::sim::load::Owners;
use crate::state::{Body, Change, Entry, Record, Row};
use crate::table::Table;
use std::collections::{BTreeMap, BTreeSet};

/// The ownership table and the members of a fast run. Entries are applied to the table directly,
/// without a log.
#[derive(Debug, Default)]
pub(super) struct FastTable {
    table: Table,
    last: Position,
    members: BTreeMap<BrokerId, Holder>,
    leader: Option<(Holder, Epoch)>,
    /// The bundles that each broker serves.
    served: Owners,
    entries: u64,
}

impl FastTable {
    pub(super) const fn table(&self) -> &Table {
        &self.table
    }

    /// Returns how many entries a log would have received since the last reset, including
    /// membership records.
    pub(super) const fn entries(&self) -> u64 {
        self.entries
    }

    /// Resets the count of written entries to zero.
    pub(super) const fn reset_entries(&mut self) {
        self.entries = 0;
    }

    pub(super) fn brokers(&self) -> impl Iterator<Item = &BrokerId> {
        self.members.keys()
    }

    pub(super) fn is_alive(&self, broker: &BrokerId) -> bool {
        self.members.contains_key(broker)
    }

    /// The bundles that a broker serves, in order.
    pub(super) fn served_by(&self, broker: &BrokerId) -> impl Iterator<Item = &BundleId> {
        self.served.get(broker).into_iter().flatten()
    }

    /// Gives a broker a new session, and elects a leader if there is none.
    pub(super) fn join(&mut self, broker: &BrokerId) {
        let session = SessionToken::new(self.next_position().get());
        let holder = Holder::new(broker.clone(), session);
        self.members.insert(broker.clone(), holder);
        self.elect();
    }

    /// Removes a broker, and returns the bundles that it served.
    pub(super) fn leave(&mut self, broker: &BrokerId) -> BTreeSet<BundleId> {
        self.next_position();
        self.members.remove(broker);
        self.elect();
        self.served.remove(broker).unwrap_or_default()
    }

    /// Elects the first broker by name, if there is no leader.
    fn elect(&mut self) {
        let is_member =
            |(holder, _): &(Holder, Epoch)| self.members.get(&holder.broker) == Some(holder);
        if self.leader.as_ref().is_some_and(is_member) {
            return;
        }
        let Some(holder) = self.members.values().next().cloned() else {
            return;
        };
        let epoch = Epoch::new(self.next_position().get());
        self.leader = Some((holder.clone(), epoch));
        self.write(holder, Some(epoch), Body::LeaderStarted);
    }

    pub(super) fn create(&mut self, namespace: Namespace, cuts: Option<Cuts>) {
        let applied = self.last;
        let body = Body::CreateNamespace {
            namespace,
            cuts,
            applied,
        };
        self.write_as_leader(None, body);
    }

    /// Gives a free bundle, or one whose owner is gone, to a broker.
    pub(super) fn assign(&mut self, bundle: &BundleId, to: &BrokerId) {
        let is_forced = self.holder(bundle).is_some();
        let epoch = self.leader.as_ref().map(|(_, epoch)| *epoch);
        let destination = to.clone();
        let change = self.change(bundle, Record::Assigning { destination });
        self.write_as_leader(epoch.filter(|_| is_forced), change);
        self.own(bundle, to);
    }

    /// Counts the entry that offers a bundle to its next owner. It changes no owner.
    pub(super) const fn count_offer(&mut self) {
        self.entries += 1;
    }

    /// Begins a move or an unload: marks the bundle as `Releasing` to the broker `to`, if any, so
    /// that its owner stops serving it.
    pub(super) fn release(&mut self, bundle: &BundleId, to: Option<&BrokerId>) {
        let Some(source) = self.holder(bundle) else {
            return;
        };
        if let Some(served) = self.served.get_mut(&source.broker) {
            served.remove(bundle);
        }
        let releasing = Record::Releasing {
            source,
            destination: to.cloned(),
        };
        let change = self.change(bundle, releasing);
        self.write_as_leader(None, change);
    }

    /// Takes a bundle from its owner and leaves it free.
    pub(super) fn unload(&mut self, bundle: &BundleId) {
        self.release(bundle, None);
        if let Some(source) = self.holder(bundle) {
            self.write(source, None, self.change(bundle, Record::Free));
        }
    }

    /// Completes a move by making `to` the owner of the bundle.
    pub(super) fn hand_over(&mut self, bundle: &BundleId, to: &BrokerId) {
        if let Some(source) = self.holder(bundle) {
            let destination = to.clone();
            let change = self.change(bundle, Record::Assigning { destination });
            self.write(source, None, change);
        }
        self.own(bundle, to);
    }

    fn own(&mut self, bundle: &BundleId, broker: &BrokerId) {
        let Some(owner) = self.members.get(broker).cloned() else {
            return;
        };
        let owned = Record::Owned {
            owner: owner.clone(),
        };
        let change = self.change(bundle, owned);
        self.write(owner, None, change);
        let served = self.served.entry(broker.clone()).or_default();
        served.insert(bundle.clone());
    }

    /// Splits a bundle at `cuts`, and leaves the children with its owner. Does nothing if the
    /// bundle has no owner.
    pub(super) fn split(&mut self, bundle: &BundleId, cuts: &Cuts) {
        let Some(owner) = self.holder(bundle) else {
            return;
        };
        let splitting = Record::Splitting {
            source: Some(owner.clone()),
            cuts: cuts.clone(),
        };
        self.write_as_leader(None, self.change(bundle, splitting));
        self.write(owner.clone(), None, self.change(bundle, Record::Deleted));
        let served = self.served.entry(owner.broker).or_default();
        served.remove(bundle);
        served.extend(bundle.children(cuts));
    }

    fn holder(&self, bundle: &BundleId) -> Option<Holder> {
        self.table.get(bundle)?.record.holder().cloned()
    }

    fn change(&self, bundle: &BundleId, next: Record) -> Body {
        Body::Changes(vec![Change {
            bundle: bundle.clone(),
            expected: Row::version_of(self.table.get(bundle)),
            next: Some(next),
        }])
    }

    fn write_as_leader(&mut self, epoch: Option<Epoch>, body: Body) {
        if let Some((leader, _)) = self.leader.clone() {
            self.write(leader, epoch, body);
        }
    }

    fn write(&mut self, author: Holder, epoch: Option<Epoch>, body: Body) {
        let position = self.next_position();
        let entry = Entry {
            author,
            counter: position.get(),
            epoch,
            body,
        };
        let applied = self.table.apply(position, &entry);
        let accepted = matches!(&applied, Ok(Some(applied)) if applied.outcome.is_ok());
        assert!(
            accepted,
            "a fast run writes only what the rules accept: {entry:?} {applied:?}"
        );
    }

    /// Allocates the next log position, and counts one written entry.
    fn next_position(&mut self) -> Position {
        self.last = self.last.next();
        self.entries += 1;
        self.last
    }
}
