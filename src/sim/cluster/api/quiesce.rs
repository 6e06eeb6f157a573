//! The end of a run: without faults and work the cluster must become quiescent.

use super::failure::Failure;
use crate::sim::cluster::checkers::Orphans;
use crate::sim::cluster::runtime::event::SWEEP_INTERVAL;
use crate::sim::cluster::state::SimulatedCluster;
use std::time::Duration;

impl SimulatedCluster {
    /// Ends the faults and the workload, waits until the cluster is quiescent, and checks its
    /// state: each bundle is free or owned by a live broker, no bundle is in flight, no request is
    /// pending, there is a leader, hooks agree with the table, and no counter has lost an
    /// increment.
    ///
    /// # Errors
    ///
    /// [`Failure`] if an invariant is violated, or the cluster is not quiescent within
    /// [`quiet_limit`](Self::quiet_limit). That limit is extended by the backoff of bundles that
    /// have crashed their brokers.
    pub fn quiesce(&mut self) -> Result<(), Box<Failure>> {
        self.end_workload();
        self.end_faults();
        self.wait_until_quiescent(&mut |_| {}).map(|_| ())
    }

    /// Returns the time within which a cluster without faults and workload must become quiescent:
    /// requests complete, orphaned bundles get an owner, and closed brokers restart.
    #[must_use]
    pub fn quiet_limit(&self) -> Duration {
        let orphans = Orphans::bound(&self.world.config);
        let hooks = self.world.config.hook_limit * 2;
        // The deletion of a namespace may wait for the leader's next check.
        let namespaces = self.world.config.monitor_interval * 2;
        orphans * 2 + hooks + namespaces + self.world.config.command_limit + Duration::from_secs(60)
    }

    /// Waits until the cluster has been quiescent for long enough that the leader has checked every
    /// bundle again. Returns how long it took to become quiescent. Calls `observe` after each
    /// event.
    pub(in crate::sim) fn wait_until_quiescent(
        &mut self,
        observe: &mut dyn FnMut(&Self),
    ) -> Result<Duration, Box<Failure>> {
        let began = self.now();
        let crashes = self
            .table()
            .crashed()
            .map(|bundle| self.table().crashes(bundle));
        let backoff = self
            .world
            .config
            .crash_backoff(crashes.max().map_or(0, |most| most + 1));
        let limit = self.quiet_limit() + backoff * 2;
        let round = self.world.config.monitor_interval * 2;
        let mut since = None;
        loop {
            self.advance_until(SWEEP_INTERVAL, |cluster| {
                observe(cluster);
                false
            })?;
            let now = self.now();
            match self.checkers.check_quiescent(&self.world) {
                Ok(()) => {
                    let since = *since.get_or_insert(now);
                    if now.since(since) >= round {
                        self.counters
                            .check_counters(&self.world, &mut self.checkers);
                        return self.run_result().map(|()| since.since(began));
                    }
                }
                Err(violation) if now.since(began) >= limit => {
                    return Err(Box::new(self.failure(violation)));
                }
                Err(_) => since = None,
            }
        }
    }
}
