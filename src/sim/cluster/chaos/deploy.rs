//! The fourth phase of a chaos run: a planned stop or move, without faults and with enough time. It
//! must lose no write (I13).
//!
//! This phase reuses the processes that went through the faults, so it also detects leaked handover
//! slots, which make it stall.

use crate::ids::{BrokerId, BundleId, Cuts, KeyRange, Namespace};
use crate::protocol::{Action, Request};
use crate::sim::cluster::api::failure::Failure;
use crate::sim::cluster::api::service::SimulatedService;
use crate::sim::cluster::data::registers::KEY_COUNT;
use crate::sim::cluster::hooks::pool::HookPool;
use crate::sim::cluster::runtime::event::Event;
use crate::sim::cluster::state::SimulatedCluster;
use crate::sim::rng::Span;
use std::time::Duration;

/// The hooks' connection pool during the deploy phase. It refuses a flush that has about 50 others
/// ahead of it. Eight destinations that each try four moves stay below that.
const POOL: HookPool = HookPool {
    size: 4,
    patience: Duration::from_millis(2_500),
    // Slow preparations would pace the releases by accident.
    prepare: Span::millis(0, 0),
    acquire: Span::millis(1, 50),
    release: Span::millis(150, 250),
};

/// The number of extra namespaces that are assigned to one broker before the deploy, each with a
/// bundle per client key. Together they have more bundles than the broker's pool can flush at once.
const NAMESPACES: u32 = 5;

/// The timeout of commands and shutdowns in the deploy phase. It is so long that no broker has to
/// speed up its handovers to meet a deadline.
const TIMEOUT: Duration = Duration::from_secs(24 * 3600);

/// The phase of a chaos run that checks that planned stops and moves lose no cached write.
pub(in crate::sim) struct Deploy<'a> {
    cluster: &'a mut SimulatedCluster,
    /// A callback that is called after each simulated event.
    observe: &'a mut dyn FnMut(&SimulatedCluster),
}

impl<'a> Deploy<'a> {
    pub(in crate::sim) fn new(
        cluster: &'a mut SimulatedCluster,
        observe: &'a mut dyn FnMut(&SimulatedCluster),
    ) -> Self {
        Self { cluster, observe }
    }

    /// Fills one broker's cache with unflushed writes, takes its bundles away by a randomly chosen
    /// drain, transfer, unload or restart, and waits until the cluster is quiescent.
    pub(in crate::sim) fn run(&mut self) -> Result<(), Box<Failure>> {
        let brokers = self.pooled_brokers();
        let Some(source) = self.cluster.world.rng.pick(&brokers) else {
            return Ok(());
        };
        self.cluster
            .world
            .trace_operator(format_args!("begins a deploy with {source}"));
        SimulatedService::new(self.cluster).set_pool(POOL);
        let bundles = self.fill(source)?;
        let mut service = SimulatedService::new(self.cluster);
        service.forbid_losses();
        service.write_to_all_keys();

        let others: Vec<&BrokerId> = brokers.iter().filter(|other| *other != source).collect();
        let other = self.cluster.world.rng.pick(&others).copied();
        match (self.cluster.world.rng.below(6), other) {
            (0 | 1, Some(other)) => {
                let drain = Request::Drain {
                    broker: source.clone(),
                    expected: None,
                };
                self.ask_all(other, [drain])?;
                self.restart(source);
            }
            (2, Some(other)) => {
                let destination = other.clone();
                self.command_all(other, &bundles, &Action::Transfer { destination })?;
            }
            (3, _) => self.command_all(other.unwrap_or(source), &bundles, &Action::Unload)?,
            (4, _) => brokers.iter().for_each(|broker| self.restart(broker)),
            _ => self.restart(source),
        }
        self.cluster.wait_until_quiescent(self.observe).map(drop)
    }

    /// Returns the running brokers that use the built-in simulated application, and may receive
    /// bundles.
    fn pooled_brokers(&self) -> Vec<BrokerId> {
        let world = &self.cluster.world;
        let running = world.brokers.keys().filter_map(|name| world.running(name));
        running
            .filter(|id| !world.handlers.has_handler(*id))
            .map(|id| world.node(id))
            .filter(|node| node.protocol.is_destination(&node.broker))
            .map(|node| node.broker.clone())
            .collect()
    }

    /// Creates [`NAMESPACES`] namespaces, assigns all their bundles to `broker`, and returns the
    /// bundles.
    fn fill(&mut self, broker: &BrokerId) -> Result<Vec<BundleId>, Box<Failure>> {
        let name = |number| Namespace::new(format!("deploy/n{number}")).ok();
        let namespaces: Vec<Namespace> = (0..NAMESPACES).filter_map(name).collect();
        let create = |namespace: &Namespace| Request::CreateNamespace {
            namespace: namespace.clone(),
            cuts: Cuts::even(KeyRange::FULL, KEY_COUNT),
            expected: None,
        };
        self.ask_all(broker, namespaces.iter().map(create))?;
        let all = self.cluster.table().rows().map(|(bundle, _)| bundle);
        let created = all.filter(|bundle| namespaces.contains(bundle.namespace()));
        let bundles: Vec<BundleId> = created.cloned().collect();
        let destination = Some(broker.clone());
        self.command_all(broker, &bundles, &Action::Assign { destination })?;
        // Under protocol version 1, an assignment completes before its `acquire`.
        self.cluster.advance_observed(POOL.patience, self.observe)?;
        Ok(bundles)
    }

    fn command_all(
        &mut self,
        asked: &BrokerId,
        bundles: &[BundleId],
        action: &Action,
    ) -> Result<(), Box<Failure>> {
        let request = |bundle: &BundleId| Request::Bundle {
            bundle: bundle.clone(),
            expected: None,
            action: action.clone(),
        };
        self.ask_all(asked, bundles.iter().map(request))
    }

    /// Sends all `requests` to the broker `asked` at once, and waits a limited time for their
    /// answers. A request that never ends fails the final check of quiescence.
    fn ask_all(
        &mut self,
        asked: &BrokerId,
        requests: impl IntoIterator<Item = Request>,
    ) -> Result<(), Box<Failure>> {
        for request in requests {
            self.cluster.ask_within(asked, request, Some(TIMEOUT));
        }
        let limit = self.cluster.quiet_limit();
        self.cluster.advance_until(limit, |cluster| {
            (self.observe)(cluster);
            cluster.waiting_count() == 0
        })?;
        Ok(())
    }

    /// Begins a broker's graceful shutdown, and schedules it to start with the newest release once
    /// it has exited.
    fn restart(&mut self, broker: &BrokerId) {
        let cluster = &mut *self.cluster;
        cluster
            .world
            .trace_operator(format_args!("closes {broker}"));
        cluster.close(broker, TIMEOUT);
        cluster.world.upgrade.older.remove(broker);
        cluster
            .world
            .queue
            .schedule(Duration::ZERO, Event::Start(broker.clone()));
    }
}
