//! Lightweight brokers for fast runs. They have no protocol, network or log, and apply their
//! changes directly to one ownership table.

use super::brokers::{Brokers, placement};
use super::fast_table::FastTable;
use super::loads::Loads;
use crate::balance::{SplitOrder, Transfer};
use crate::ids::{BrokerId, BundleId, Cuts, Namespace, Position};
use crate::planner::{self, AtRandom, ClusterLoad, Constrained, Placement, Shedder};
use crate::protocol::{Answer, Config};
use crate::sim::rng::{Rng, Span};
use crate::sim::scenario::{Error, Scenario};
use crate::table::Table;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The lightweight brokers of a [`FastRun`](super::FastRun), which change the ownership table
/// directly, without protocol, network or log.
#[derive(Debug)]
pub(super) struct FastBrokers {
    table: FastTable,
    /// Chooses a broker for bundles without a destination.
    placement: Constrained,
    /// Whether the scenario sets no placement and the strategy is in safe mode. The placement then
    /// needs the load report of a closing broker to find its successor.
    finds_successors: bool,
    /// The brokers in a crash loop, which placement chooses only as a last resort.
    unstable: BTreeSet<BrokerId>,
    rng: Rng,
    now: Duration,
    /// The average duration of a handover. Each one takes between 0.5 and 1.5 times as long.
    hand_over: Duration,
    /// Whether the next owner prepares while the current one still serves, which halves the
    /// unavailability of a planned handover.
    prepares: bool,
    /// How long the clients of a bundle take to reconnect.
    reconnect: Duration,
    unavailable: Duration,
    /// The destination of each move in flight, keyed by the move's end time and its bundle. `None`
    /// if placement found no destination.
    moving: BTreeMap<(Duration, BundleId), Option<BrokerId>>,
}

impl FastBrokers {
    pub(super) fn new(scenario: &Scenario, shedder: &dyn Shedder) -> Result<Self, planner::Error> {
        let seed = scenario.seed;
        let placement = placement(scenario, shedder)?;
        let placement = placement.unwrap_or_else(|| Box::new(AtRandom::new(seed)));
        let mut table = FastTable::default();
        for broker in scenario.owners.keys() {
            table.join(broker);
        }
        Ok(Self {
            table,
            placement: Constrained::new(placement, scenario.constraints.clone()),
            finds_successors: scenario.placement.is_none() && !shedder.is_reference(),
            unstable: BTreeSet::new(),
            rng: Rng::new(seed),
            now: Duration::ZERO,
            hand_over: scenario.hand_over,
            prepares: scenario.load.prepares,
            reconnect: scenario.reconnect,
            unavailable: Duration::ZERO,
            moving: BTreeMap::new(),
        })
    }

    /// Draws how long one handover takes.
    fn draw_handover_time(&mut self) -> Duration {
        self.rng.between(Span {
            min: self.hand_over / 2,
            max: self.hand_over * 3 / 2,
        })
    }

    /// Passes the table and the delivered reports to the placement.
    fn observe(&mut self, loads: &mut Loads) {
        let known = loads.known(self);
        self.show(&known, loads);
    }

    fn show(&mut self, known: &ClusterLoad, loads: &Loads) {
        for (bundle, row) in self.table.table().rows() {
            let holder = row.record.holder().map(|holder| &holder.broker);
            self.placement.follow(bundle, holder);
        }
        loads.show(known, &mut self.placement);
    }

    fn choose(&mut self, bundle: &BundleId) -> Option<BrokerId> {
        let brokers = self.table.brokers().cloned();
        let (unstable, stable): (Vec<_>, Vec<_>) =
            brokers.partition(|broker| self.unstable.contains(broker));
        let mut ranks = [stable, unstable]
            .into_iter()
            .filter(|rank| !rank.is_empty());
        ranks.find_map(|candidates| self.placement.place(bundle, &candidates))
    }

    /// Assigns `bundles` to the brokers that placement chooses, in batches as large as a real
    /// leader's. `pause` maps the duration of a handover to the time for which its bundle is
    /// unavailable.
    fn place_all(
        &mut self,
        bundles: BTreeSet<BundleId>,
        loads: &mut Loads,
        is_takeover: bool,
        pause: fn(&mut Self, Duration) -> Duration,
    ) -> Result<(), Error> {
        let at_once = Config::default().overrides_max.max(1);
        for (index, bundle) in bundles.iter().enumerate() {
            let takes = self.draw_handover_time();
            if index % at_once == at_once - 1 {
                loads.pass(self, self.now + takes)?;
                loads.report(self);
            }
            let pause = pause(self, takes);
            self.unavailable += pause + self.reconnect;
            if is_takeover {
                self.placement.observe_takeover(bundle);
            }
            if let Some(to) = self.choose(bundle) {
                self.table.assign(bundle, &to);
            }
        }
        Ok(())
    }

    /// Counts the log entry that offers a bundle to its next owner. Returns for how long a handover
    /// of duration `takes` leaves the bundle unserved.
    fn prepare(&mut self, takes: Duration) -> Duration {
        self.table.count_offer();
        if self.prepares { takes / 2 } else { takes }
    }

    fn done(&self) -> Answer {
        Answer::Done {
            position: Position::new(self.table.entries()),
            fence: None,
        }
    }
}

impl Brokers for FastBrokers {
    type Error = Error;

    fn begin(&mut self) {
        self.table.reset_entries();
    }

    fn now(&self) -> Duration {
        self.now
    }

    fn table(&self) -> &Table {
        self.table.table()
    }

    fn entries(&self) -> u64 {
        self.table.entries()
    }

    fn is_alive(&self, broker: &BrokerId) -> bool {
        self.table.is_alive(broker)
    }

    fn served_by(&self, broker: &BrokerId) -> impl Iterator<Item = &BundleId> {
        self.table.served_by(broker)
    }

    fn use_last(&mut self, unstable: BTreeSet<BrokerId>) {
        self.unstable = unstable;
    }

    fn accept_commands(&self) -> bool {
        true
    }

    fn take_unavailable(&mut self) -> Duration {
        std::mem::take(&mut self.unavailable)
    }

    fn advance(&mut self, until: Duration) -> Result<(), Error> {
        self.now = self.now.max(until);
        Ok(())
    }

    fn settle(&mut self) -> Result<(), Error> {
        Ok(())
    }

    fn create(&mut self, namespace: Namespace, cuts: Option<Cuts>) {
        self.table.create(namespace, cuts);
    }

    fn assign(&mut self, bundle: &BundleId, broker: &BrokerId) {
        self.table.assign(bundle, broker);
    }

    fn unload(&mut self, bundle: &BundleId) {
        self.table.unload(bundle);
    }

    fn before_events(&mut self, loads: &mut Loads) {
        self.observe(loads);
    }

    fn start(&mut self, broker: &BrokerId) -> bool {
        let starts = !self.is_alive(broker);
        if starts {
            self.table.join(broker);
        }
        starts
    }

    /// Removes a broker, advances time until its session would have expired, and reassigns its
    /// bundles.
    fn crash(&mut self, broker: &BrokerId, loads: &mut Loads) -> Result<(), Error> {
        let config = Config::default();
        let orphans = self.table.leave(broker);
        let dead = config.session_ttl + config.expiry_margin;
        let count = u32::try_from(orphans.len()).unwrap_or(u32::MAX);
        self.unavailable += dead * count;
        loads.pass(self, self.now + dead)?;
        self.observe(loads);
        self.place_all(orphans, loads, true, |_, takes| takes)
    }

    fn close(&mut self, broker: &BrokerId, loads: &mut Loads) -> Result<(), Error> {
        let earlier = self.finds_successors.then(|| loads.known(self));
        let bundles = self.table.leave(broker);
        let known = earlier.unwrap_or_else(|| loads.known(self));
        self.show(&known, loads);
        self.place_all(bundles, loads, false, Self::prepare)
    }

    fn place(&mut self, bundles: BTreeSet<BundleId>, loads: &mut Loads) -> Result<(), Error> {
        self.observe(loads);
        self.place_all(bundles, loads, false, |_, takes| takes)
    }

    fn transfer(
        &mut self,
        due: Vec<Transfer>,
        loads: &mut Loads,
    ) -> Result<Vec<(BundleId, Answer)>, Error> {
        for Transfer { bundle, to, .. } in due {
            let to = to.or_else(|| self.choose(&bundle));
            self.table.release(&bundle, to.as_ref());
            let takes = self.draw_handover_time();
            let pause = self.prepare(takes);
            self.unavailable += pause + self.reconnect;
            self.moving.insert((self.now + takes, bundle), to);
        }
        let Some(((ends, bundle), to)) = self.moving.pop_first() else {
            return Ok(Vec::new());
        };
        loads.pass(self, ends)?;
        if let Some(to) = to {
            self.table.hand_over(&bundle, &to);
        }
        Ok(vec![(bundle, self.done())])
    }

    fn split(&mut self, due: Vec<SplitOrder>) -> Result<Vec<(BundleId, Answer)>, Error> {
        let split = |SplitOrder { split, .. }: SplitOrder| {
            self.table.split(&split.bundle, &split.cuts);
            (split.bundle, self.done())
        };
        Ok(due.into_iter().map(split).collect())
    }
}
