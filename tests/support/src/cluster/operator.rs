//! A guest of the cluster, through which a test moves bundles.

use crate::{TIMEOUT, eventually};
use deedbook::ids::Holder;
use deedbook::state::State;
use deedbook::{BrokerId, BundleId, Channel, Cluster, Cuts, Fence, KeyRange};
use std::ops::Deref;

pub struct Operator(Channel);

/// The live session that serves a bundle, and its fencing token.
pub struct Owner {
    pub holder: Holder,
    pub fence: Fence,
}

impl Operator {
    pub(super) fn join(cluster: Cluster) -> Self {
        let guest = Channel::guest(cluster, "operator".parse().unwrap());
        let guest = guest.start().unwrap();
        assert!(guest.wait_ready(TIMEOUT));
        Self(guest)
    }

    pub fn live_owner(&self, bundle: &BundleId) -> Option<Owner> {
        let row = self.read(|table| table.get(bundle).cloned())?;
        let holder = row.record.holder()?.clone();
        let is_alive = self.members().is_alive(holder.session);
        let is_served = is_alive && row.record.state() == State::Owned;
        is_served.then_some(Owner {
            holder,
            fence: row.fence,
        })
    }

    /// Creates a namespace of equal bundles.
    pub fn create_bundles(&self, namespace: &str, count: u32) -> Vec<BundleId> {
        let whole = BundleId::new(namespace.parse().unwrap(), KeyRange::FULL);
        let cuts = Cuts::even(KeyRange::FULL, count).unwrap();
        let bundles = whole.children(&cuts).collect();
        let created = self.create_namespace(whole.namespace(), Some(cuts));
        created.wait_result().unwrap();
        bundles
    }

    /// Assigns or transfers a bundle, and waits until the broker serves it.
    pub fn give(&self, bundle: &BundleId, broker: &BrokerId) -> Owner {
        let as_wanted = |owner: &Owner| owner.holder.broker == *broker;
        eventually("the broker serves the bundle", || {
            // A command fails if the operator does not know the broker yet, or races with a move.
            let _ = match self.live_owner(bundle) {
                Some(owner) if as_wanted(&owner) => return Some(owner),
                Some(_) => self.transfer(bundle, broker).wait(),
                None => self.on(bundle).assign(broker.clone()).wait(),
            };
            self.live_owner(bundle).filter(as_wanted)
        })
    }
}

impl Deref for Operator {
    type Target = Channel;

    fn deref(&self) -> &Channel {
        &self.0
    }
}

impl Drop for Operator {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.read(|table| eprintln!("rows: {:?}", Vec::from_iter(table.rows())));
            eprintln!("the operator's members: {:?}", self.members());
        }
    }
}
