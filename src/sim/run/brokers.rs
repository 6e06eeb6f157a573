//! The interface through which a scenario controls its brokers, and the collection of their load
//! reports.

use super::loads::Loads;
use crate::balance::{Failures, SplitOrder, Transfer, placement_for};
use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId, Cuts, Namespace};
use crate::planner::{self, BrokerLoad, ClusterLoad, Placement, Shedder};
use crate::protocol::Answer;
use crate::sim::load::LoadModel;
use crate::sim::scenario::{self, Scenario};
use crate::table::Table;
use std::collections::BTreeSet;
use std::time::Duration;

/// The brokers that a scenario runs on. Methods that take [`Loads`] let time pass, in which brokers
/// continue reporting.
pub(super) trait Brokers {
    /// Why the scenario cannot continue.
    type Error: From<scenario::Error> + From<planner::Error>;

    /// Marks the end of the setup. The scenario's time, log entries and unavailability are counted
    /// from this call.
    fn begin(&mut self);

    /// The time since the scenario began.
    fn now(&self) -> Duration;

    /// Returns the current simulated time on the clock of the leader's loop.
    fn tick(&self) -> Tick {
        Tick::ZERO.after(self.now())
    }

    /// Returns the cluster's current ownership table.
    fn table(&self) -> &Table;

    /// Returns how many log entries were written since the scenario began.
    fn entries(&self) -> u64;

    /// Whether a broker is a member of the cluster.
    fn is_alive(&self, broker: &BrokerId) -> bool;

    /// The bundles that a live broker serves, in order.
    fn served_by(&self, broker: &BrokerId) -> impl Iterator<Item = &BundleId>;

    /// The failing brokers and bundles, as the leader knows them.
    fn failures(&self) -> Failures {
        Failures::default()
    }

    /// Tells the brokers the number of the round that begins, before its events are applied.
    fn begin_round(&mut self, round: u32) {
        let _ = round;
    }

    /// Whether any running broker accepts commands.
    fn accept_commands(&self) -> bool;

    /// Returns for how long bundles were unavailable since the last call, summed over all bundles.
    fn take_unavailable(&mut self) -> Duration;

    /// Advances virtual time to `until` after the start of the scenario, unless that time has
    /// passed.
    fn advance(&mut self, until: Duration) -> Result<(), Self::Error>;

    /// Advances time until every command has ended and no bundle is in flight.
    fn settle(&mut self) -> Result<(), Self::Error>;

    /// Creates a namespace that is divided into bundles at `cuts`, or has a single bundle if `cuts`
    /// is `None`.
    fn create(&mut self, namespace: Namespace, cuts: Option<Cuts>);

    /// Gives a free bundle to a broker.
    fn assign(&mut self, bundle: &BundleId, broker: &BrokerId);

    /// Takes a bundle from its owner and leaves it free.
    fn unload(&mut self, bundle: &BundleId);

    /// Passes the current load reports to the placement, before a round's events can remove brokers
    /// and their reports.
    fn before_events(&mut self, loads: &mut Loads);

    /// Starts a broker. Returns `false` if it was already running.
    fn start(&mut self, broker: &BrokerId) -> bool;

    /// Kills a broker.
    fn crash(&mut self, broker: &BrokerId, loads: &mut Loads) -> Result<(), Self::Error>;

    /// Closes a broker gracefully, with a handover of its bundles.
    fn close(&mut self, broker: &BrokerId, loads: &mut Loads) -> Result<(), Self::Error>;

    /// Finds a broker for each of these free bundles.
    fn place(&mut self, bundles: BTreeSet<BundleId>, loads: &mut Loads) -> Result<(), Self::Error>;

    /// Starts the moves in `due`, and waits until at least one move in flight has ended. Returns
    /// the bundle and the result of each move that has ended. Does not wait if the scenario has
    /// slow or faulty hooks.
    fn transfer(
        &mut self,
        due: Vec<Transfer>,
        loads: &mut Loads,
    ) -> Result<Vec<(BundleId, Answer)>, Self::Error>;

    /// Makes placement choose the given crash-looping brokers only as a last resort. Does nothing
    /// by default, because brokers that run the real protocol detect crash loops themselves.
    fn use_last(&mut self, _unstable: BTreeSet<BrokerId>) {}

    /// Splits bundles, and returns the outcome of each split.
    fn split(&mut self, due: Vec<SplitOrder>) -> Result<Vec<(BundleId, Answer)>, Self::Error>;
}

/// Builds the placement that a real broker would use with `shedder` and the scenario's placement
/// setting. `None` means that bundles are placed at random.
pub(super) fn placement(
    scenario: &Scenario,
    shedder: &dyn Shedder,
) -> Result<Option<Box<dyn Placement>>, planner::Error> {
    let given = scenario.placement;
    let given = given.map(|(kind, mode)| kind.build(mode, scenario.seed));
    Ok(placement_for(shedder, given.transpose()?))
}

impl Loads {
    /// Returns the newest load report that the leader has of each live broker.
    pub(super) fn known(&mut self, brokers: &impl Brokers) -> ClusterLoad {
        let model = &self.model;
        let mut known = self.reporter.known(brokers.now(), || {
            let load = |broker: &BrokerId| Some((broker.clone(), load(model, brokers, broker)?));
            model.brokers().filter_map(load).collect()
        });
        known.brokers.retain(|broker, _| brokers.is_alive(broker));
        known
    }

    /// Sends the load reports that are due. A report that is overdue describes the current load,
    /// and not the load at its due time.
    pub(super) fn report(&mut self, brokers: &impl Brokers) {
        let model = &self.model;
        self.reporter
            .send(brokers.now(), |broker| load(model, brokers, broker));
    }

    /// Advances virtual time to `until` after the start of the scenario, and sends load reports as
    /// they become due.
    pub(super) fn pass<B: Brokers>(
        &mut self,
        brokers: &mut B,
        until: Duration,
    ) -> Result<(), B::Error> {
        while brokers.now() < until {
            let due = self.reporter.due();
            brokers.advance(due.map_or(until, |due| due.min(until)))?;
            self.report(brokers);
        }
        Ok(())
    }
}

/// Returns a broker's current load before measurement noise, or `None` if the broker is not alive
/// or not in the model.
fn load(model: &LoadModel, brokers: &impl Brokers, broker: &BrokerId) -> Option<BrokerLoad> {
    let alive = brokers.is_alive(broker).then_some(broker)?;
    let demand = model.report(alive, brokers.served_by(alive), brokers.now())?;
    Some(model.throttle(demand))
}
