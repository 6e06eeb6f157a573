//! What a scenario needs of the brokers that it runs on, and the load that they report.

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

    /// Starts the scenario's time, its log entries and its unavailability at zero.
    fn begin(&mut self);

    /// The time since the scenario began.
    fn now(&self) -> Duration;

    /// Returns the current simulated time on the clock of the leader's loop.
    fn tick(&self) -> Tick {
        Tick::ZERO.after(self.now())
    }

    /// The ownership table.
    fn table(&self) -> &Table;

    /// How many entries were written since the scenario began.
    fn entries(&self) -> u64;

    /// Whether a broker is a member of the cluster.
    fn is_alive(&self, broker: &BrokerId) -> bool;

    /// The bundles that a live broker serves, in order.
    fn served_by(&self, broker: &BrokerId) -> impl Iterator<Item = &BundleId>;

    /// The failing brokers and bundles, as the leader knows them.
    fn failures(&self) -> Failures {
        Failures::default()
    }

    /// Called before the events of each round.
    fn begin_round(&mut self, round: u32) {
        let _ = round;
    }

    /// Whether any running broker accepts commands.
    fn accept_commands(&self) -> bool;

    /// For how long bundles were unavailable since the last call, added up over all bundles.
    fn take_unavailable(&mut self) -> Duration;

    /// Advances to a time, unless it has passed.
    fn advance(&mut self, until: Duration) -> Result<(), Self::Error>;

    /// Advances time until every command has ended and no bundle is in flight.
    fn settle(&mut self) -> Result<(), Self::Error>;

    /// Creates a namespace that is cut into bundles.
    fn create(&mut self, namespace: Namespace, cuts: Option<Cuts>);

    /// Gives a free bundle to a broker.
    fn assign(&mut self, bundle: &BundleId, broker: &BrokerId);

    /// Takes a bundle from its owner and leaves it free.
    fn unload(&mut self, bundle: &BundleId);

    /// Called before events happen, while every broker still reports.
    fn before_events(&mut self, loads: &mut Loads);

    /// Starts a broker; false if it runs already.
    fn start(&mut self, broker: &BrokerId) -> bool;

    /// Kills a broker.
    fn crash(&mut self, broker: &BrokerId, loads: &mut Loads) -> Result<(), Self::Error>;

    /// Closes a broker gracefully, with a handover of its bundles.
    fn close(&mut self, broker: &BrokerId, loads: &mut Loads) -> Result<(), Self::Error>;

    /// Finds a broker for each of these free bundles.
    fn place(&mut self, bundles: BTreeSet<BundleId>, loads: &mut Loads) -> Result<(), Self::Error>;

    /// Begins these moves, and waits until one or more of all moves have ended; returns those.
    /// Does not wait if the scenario describes hooks.
    fn transfer(
        &mut self,
        due: Vec<Transfer>,
        loads: &mut Loads,
    ) -> Result<Vec<(BundleId, Answer)>, Self::Error>;

    /// Names the brokers in a crash loop, for brokers without a protocol that would know them.
    fn use_last(&mut self, _unstable: BTreeSet<BrokerId>) {}

    /// Splits bundles, and returns the outcome of each split.
    fn split(&mut self, due: Vec<SplitOrder>) -> Result<Vec<(BundleId, Answer)>, Self::Error>;
}

/// The placement of a channel with this strategy and the scenario's placement; `None` for random
/// placement.
pub(super) fn placement(
    scenario: &Scenario,
    shedder: &dyn Shedder,
) -> Result<Option<Box<dyn Placement>>, planner::Error> {
    let given = scenario.placement;
    let given = given.map(|(kind, mode)| kind.build(mode, scenario.seed));
    Ok(placement_for(shedder, given.transpose()?))
}

impl Loads {
    /// The load as the leader knows it.
    pub(super) fn known(&mut self, brokers: &impl Brokers) -> ClusterLoad {
        let model = &self.model;
        let mut known = self.reporter.known(brokers.now(), || {
            let load = |broker: &BrokerId| Some((broker.clone(), load(model, brokers, broker)?));
            model.brokers().filter_map(load).collect()
        });
        known.brokers.retain(|broker, _| brokers.is_alive(broker));
        known
    }

    /// Sends the reports that are due. Those that became due during a wait describe the load at its
    /// end.
    pub(super) fn report(&mut self, brokers: &impl Brokers) {
        let model = &self.model;
        self.reporter
            .send(brokers.now(), |broker| load(model, brokers, broker));
    }

    /// Advances time while brokers report.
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

/// What a broker would report now; `None` if it is not alive.
fn load(model: &LoadModel, brokers: &impl Brokers, broker: &BrokerId) -> Option<BrokerLoad> {
    let alive = brokers.is_alive(broker).then_some(broker)?;
    let demand = model.report(alive, brokers.served_by(alive), brokers.now())?;
    Some(model.throttle(demand))
}
