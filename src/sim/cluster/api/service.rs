//! Controls the simulated application: its pool, its health check and its cached writes.

use crate::ids::{BrokerId, BundleId};
use crate::sim::cluster::hooks::pool::HookPool;
use crate::sim::cluster::state::SimulatedCluster;
use std::collections::BTreeSet;
use std::time::Duration;

/// The write-back service that runs on the brokers of a simulated cluster.
#[derive(Debug)]
pub struct SimulatedService<'a> {
    cluster: &'a mut SimulatedCluster,
}

impl<'a> SimulatedService<'a> {
    /// Borrows the service of a cluster.
    pub const fn new(cluster: &'a mut SimulatedCluster) -> Self {
        Self { cluster }
    }

    /// The bundles that have lost acknowledged writes, other than by a crash.
    #[must_use]
    pub fn lost_bundles(&self) -> BTreeSet<BundleId> {
        self.cluster.checkers.losses.bundles.clone()
    }

    /// Makes the hooks of each process share a connection pool from now on.
    pub const fn set_pool(&mut self, pool: HookPool) {
        self.cluster.world.pool = Some(pool);
    }

    /// Makes the health check of a broker's process fail for a while.
    pub fn fail_health_check(&mut self, broker: &BrokerId, time: Duration) {
        let world = &mut self.cluster.world;
        if let Some(id) = world.running(broker) {
            world.node_mut(id).link.check_fails = world.now().after(time);
        }
    }

    /// Makes the health check of a broker's process hang for a while.
    pub fn hang_health_check(&mut self, broker: &BrokerId, time: Duration) {
        let world = &mut self.cluster.world;
        if let Some(id) = world.running(broker) {
            world.node_mut(id).link.check_hangs = world.now().after(time);
        }
    }

    /// Puts a broker on a host, whose other brokers can prove its exit.
    pub fn set_host(&mut self, broker: &BrokerId, host: u64) {
        self.cluster.witnesses.set_host(broker.clone(), host);
    }

    /// Increments every counter that is served. A namespace has 16, of which 12 are write-back.
    pub fn write_to_all_keys(&mut self) {
        for id in self.cluster.world.node_ids() {
            for key in self.cluster.world.node(id).cache.keys() {
                self.cluster.serve_increment(id, key);
            }
        }
    }

    /// Makes any loss of an acknowledged write a violation from now on. Each process also keeps
    /// writing in the background.
    pub const fn forbid_losses(&mut self) {
        self.cluster.checkers.losses.are_forbidden = true;
    }
}
