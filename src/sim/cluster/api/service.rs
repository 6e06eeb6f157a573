//! Controls the simulated application: its pool, its health check and its cached writes.

use crate::ids::{BrokerId, BundleId};
use crate::sim::cluster::hooks::pool::HookPool;
use crate::sim::cluster::state::SimulatedCluster;
use std::collections::BTreeSet;
use std::time::Duration;

/// A handle that controls the simulated application on a cluster's brokers. The application keeps
/// counters, most of them in a write-back cache that `release` flushes.
#[derive(Debug)]
pub struct SimulatedService<'a> {
    cluster: &'a mut SimulatedCluster,
}

impl<'a> SimulatedService<'a> {
    /// Creates a handle to the simulated application of `cluster`.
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

    /// Makes the health check of a broker's running process fail for `time`.
    pub fn fail_health_check(&mut self, broker: &BrokerId, time: Duration) {
        let world = &mut self.cluster.world;
        if let Some(id) = world.running(broker) {
            world.node_mut(id).link.check_fails = world.now().after(time);
        }
    }

    /// Makes the health check of a broker's running process hang for `time`.
    pub fn hang_health_check(&mut self, broker: &BrokerId, time: Duration) {
        let world = &mut self.cluster.world;
        if let Some(id) = world.running(broker) {
            world.node_mut(id).link.check_hangs = world.now().after(time);
        }
    }

    /// Puts a broker on the host with the number `host`. Other processes on that host can detect
    /// the broker's exit, and expire its session early.
    pub fn set_host(&mut self, broker: &BrokerId, host: u64) {
        self.cluster.witnesses.set_host(broker.clone(), host);
    }

    /// Increments every counter that a broker currently serves. Each namespace has 16 counters, of
    /// which 12 are write-back and 4 are write-through.
    pub fn write_to_all_keys(&mut self) {
        for id in self.cluster.world.node_ids() {
            for key in self.cluster.world.node(id).cache.keys() {
                self.cluster.serve_increment(id, key);
            }
        }
    }

    /// Makes it a violation from now on if a broker loses an acknowledged write without crashing,
    /// even if it reports the loss. Each process also keeps writing in the background.
    pub const fn forbid_losses(&mut self) {
        self.cluster.checkers.losses.are_forbidden = true;
    }
}
