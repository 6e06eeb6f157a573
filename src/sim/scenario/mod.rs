//! A scenario: a cluster to try a strategy on, its load, and the events that happen to it.

mod error;
mod event;
mod limits;
mod reporting;
mod rollout;

pub use error::Error;
pub use event::{Event, EventKind, NewTopic, TrafficChange};
pub use reporting::Reporting;
pub use rollout::{CrashLoop, Deploy};

#[doc(hidden)]
#[deprecated(note = "renamed to `EventKind`")]
pub use EventKind as Happening;

use super::load::{LoadModel, SyntheticCluster, SyntheticHooks};
use crate::balance;
use crate::ids::{BrokerId, BundleId, Cuts, Namespace};
use crate::planner::{ClusterLoad, Constraints, Mode, PlacementKind, split};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A cluster to try a strategy on, its load, and the events that happen to it.
#[derive(Clone, Debug)]
pub struct Scenario {
    /// The seed of all random choices in a run of the scenario.
    pub seed: u64,
    /// The model that gives the load of each broker and bundle over time.
    pub load: LoadModel,
    /// The brokers that run at the beginning, each with its bundles.
    pub owners: BTreeMap<BrokerId, BTreeSet<BundleId>>,
    /// The bundles that do not exist at the start, because an [`EventKind::Create`] event creates
    /// their namespace later.
    pub later: BTreeSet<BundleId>,
    /// How brokers report their load to the leader.
    pub reporting: Reporting,
    /// The average duration of a handover: half for the old owner's release, and half for the new
    /// owner to open the bundle. The bundle is unavailable for all of it, unless handovers are
    /// [prepared](Self::prepare_hand_overs). Default: 200 ms.
    #[doc(alias = "handover")]
    pub hand_over: Duration,
    /// How long the clients of a bundle that moved take to reconnect. Default: 0.
    pub reconnect: Duration,
    /// A move counts as undone if the bundle returns within this time. Default: an hour.
    pub undone_within: Duration,
    /// The constraints on which bundles may move and which brokers may receive them.
    pub constraints: Constraints,
    /// The balancer's limits on carrying out a plan, such as the number of concurrent moves and the
    /// cool-down after a move.
    pub balance: balance::Config,
    /// The placement that chooses destinations where the strategy leaves them open. Default: none,
    /// and such moves are not made.
    pub placement: Option<(PlacementKind, Mode)>,
    /// The settings that decide when a bundle is split, and at which keys. Default: never.
    pub splits: Option<split::Config>,
    /// The interval between balancing rounds, and the conditions that end the run.
    pub rounds: Rounds,
    /// The scheduled events, such as crashes of brokers and changes of traffic.
    pub events: Vec<Event>,
}

/// The interval between a scenario's balancing rounds, and the conditions that end its run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rounds {
    /// The time from one round to the next. Default: 60 s.
    pub interval: Duration,
    /// The maximum number of rounds. Default: 120.
    pub max: u32,
    /// The run ends early after this many consecutive rounds without a move, split or event.
    ///
    /// The run does not end early while an event is still to come, the load varies over time, or
    /// the strategy is waiting to see whether an imbalance lasts.
    ///
    /// Default: 10, which exceeds the 8 rounds that the `avg` strategy waits by default before it
    /// corrects a small imbalance.
    pub quiet: u32,
}

impl Default for Rounds {
    fn default() -> Self {
        Self {
            interval: Duration::from_secs(60),
            max: 120,
            quiet: 10,
        }
    }
}

impl Scenario {
    /// Creates a scenario with this load, and defaults for everything else.
    #[must_use]
    pub fn new(load: &ClusterLoad) -> Self {
        Self::recorded([(Duration::ZERO, load)])
    }

    /// Creates a scenario that replays recorded load. Each item of `history` has a time since the
    /// start of the scenario, and the load that applies from then on.
    ///
    /// Brokers and bundles come and go as recorded. A new bundle, and one whose broker leaves, goes
    /// to its recorded owner. Other recorded moves are left to the strategy.
    #[must_use]
    pub fn recorded<'a>(
        history: impl IntoIterator<Item = (Duration, &'a ClusterLoad), IntoIter: Clone>,
    ) -> Self {
        let history = history.into_iter();
        let first = history.clone().min_by_key(|(from, _)| *from);
        let owners = first.into_iter().flat_map(|(_, load)| &load.brokers);
        let owners = owners
            .map(|(broker, report)| (broker.clone(), report.bundles.keys().cloned().collect()));
        Self::with(LoadModel::recorded(history), owners.collect())
    }

    /// Creates a scenario from the description of a synthetic cluster.
    ///
    /// # Errors
    ///
    /// [`Error`] if the description is inconsistent.
    pub fn synthetic(cluster: &SyntheticCluster) -> Result<Self, Error> {
        let (load, owners, later) = cluster.model()?;
        Ok(Self {
            later,
            ..Self::with(load, owners)
        })
    }

    fn with(load: LoadModel, owners: BTreeMap<BrokerId, BTreeSet<BundleId>>) -> Self {
        Self {
            seed: 1,
            load,
            owners,
            later: BTreeSet::new(),
            reporting: Reporting::default(),
            hand_over: Duration::from_millis(200),
            reconnect: Duration::ZERO,
            undone_within: Duration::from_secs(60 * 60),
            constraints: Constraints::default(),
            balance: balance::Config::default(),
            placement: None,
            splits: None,
            rounds: Rounds::default(),
            events: Vec::new(),
        }
    }

    /// Makes the next owner of a bundle prepare while the current one serves, as in protocol
    /// version 2. A planned move then makes the bundle unavailable only during the release, which
    /// is half of [`hand_over`](Self::hand_over). Replacing [`load`](Self::load) afterwards
    /// discards this setting.
    #[doc(alias = "prepare_handovers")]
    pub const fn prepare_hand_overs(&mut self) {
        self.load.prepares = true;
    }

    /// Makes the hooks of some brokers slow or faulty. A balancing round then no longer waits for
    /// the moves of the previous one. Replacing [`load`](Self::load) afterwards discards this
    /// setting.
    pub fn add_hooks(&mut self, hooks: SyntheticHooks) {
        self.load.hooks.push(hooks);
    }

    /// Schedules a change of leader just before `round`, which discards the strategy's state and
    /// the planned moves. Replacing [`load`](Self::load) afterwards discards this setting.
    pub fn change_leader(&mut self, round: u32) {
        self.load.leader_changes.insert(round);
    }

    /// Checks that the scenario can be run.
    ///
    /// # Errors
    ///
    /// [`Error`] if the scenario has no brokers, has overlapping bundles, names an unknown broker
    /// or namespace, or has a duration or metric out of range.
    pub fn check(&self) -> Result<(), Error> {
        if self.owners.is_empty() {
            return Err(Error::NoBrokers);
        }
        self.check_times()?;
        if let Some((name, _)) = self
            .load
            .metrics
            .iter()
            .find(|(_, metric)| !metric.is_sound())
        {
            return Err(Error::UnsoundMetric { name: name.clone() });
        }
        for hooks in &self.load.hooks {
            if let Some(broker) = hooks.on.iter().find(|broker| !self.load.has(broker)) {
                let broker = broker.clone();
                return Err(Error::UnknownHookBroker { broker });
            }
        }
        let namespaces = self.namespaces()?;
        for Event { round, what } in &self.events {
            let round = *round;
            if let Some(broker) = what.broker().filter(|broker| !self.load.has(broker)) {
                let broker = broker.clone();
                return Err(Error::UnknownBroker { round, broker });
            }
            let unknown = |namespace: &&Namespace| !namespaces.contains_key(*namespace);
            if let Some(namespace) = what.namespace().filter(unknown) {
                let namespace = namespace.clone();
                return Err(Error::UnknownNamespace { round, namespace });
            }
        }
        Ok(())
    }

    /// Returns the events that are due just before `round`, in order.
    #[must_use]
    pub fn due(&self, round: u32) -> Vec<EventKind> {
        let mut due = Vec::new();
        for event in &self.events {
            match &event.what {
                EventKind::RestartAll(every) => {
                    let since = round.checked_sub(event.round);
                    let turn = since.filter(|since| since % (*every).max(1) == 0);
                    let turn = turn.and_then(|since| usize::try_from(since / (*every).max(1)).ok());
                    let broker = turn.and_then(|turn| self.owners.keys().nth(turn));
                    due.extend(broker.cloned().map(EventKind::Restart));
                }
                what if event.round == round => due.push(what.clone()),
                _ => {}
            }
        }
        due
    }

    /// Returns the last round in which an event happens, the leader changes, or a hook behaviour
    /// begins or ends. Returns 0 if there is no such round.
    #[must_use]
    pub fn last_event(&self) -> u32 {
        let last = self.events.iter().map(|event| match event.what {
            EventKind::RestartAll(every) => {
                let brokers = u32::try_from(self.owners.len()).unwrap_or(u32::MAX);
                let turns = brokers.saturating_sub(1);
                event
                    .round
                    .saturating_add(every.max(1).saturating_mul(turns))
            }
            _ => event.round,
        });
        let hooks = self.load.hooks.iter();
        let hooks = hooks.map(|hooks| hooks.until.unwrap_or(hooks.from));
        let leader = self.load.leader_changes.last().copied();
        last.chain(hooks).chain(leader).max().unwrap_or(0)
    }

    /// Returns the scenario's namespaces, each with the cuts that divide it into its initial
    /// bundles, or `None` if it is a single bundle. Key ranges that no bundle of the scenario
    /// covers become bundles without an owner.
    ///
    /// # Errors
    ///
    /// [`Error::Overlap`] if two bundles hold the same keys.
    pub fn namespaces(&self) -> Result<BTreeMap<Namespace, Option<Cuts>>, Error> {
        let owned = self.owners.values().flatten();
        let bundles: BTreeSet<&BundleId> = owned.chain(&self.later).collect();
        let mut cuts: BTreeMap<Namespace, BTreeSet<u32>> = BTreeMap::new();
        let mut before: Option<&BundleId> = None;
        for bundle in bundles {
            if let Some(first) = before.filter(|before| before.overlaps(bundle)) {
                return Err(Error::Overlap {
                    first: first.clone(),
                    second: bundle.clone(),
                });
            }
            let range = bundle.range();
            let ends = [range.lower(), range.upper()];
            let inner = ends.into_iter().filter(|cut| (1..u32::MAX).contains(cut));
            cuts.entry(bundle.namespace().clone())
                .or_default()
                .extend(inner);
            before = Some(bundle);
        }
        // Bundles that only later reports have are cut from their namespace when they appear.
        for namespace in self.load.recorded_bundles().map(BundleId::namespace) {
            if !cuts.contains_key(namespace) {
                cuts.insert(namespace.clone(), BTreeSet::new());
            }
        }
        let cuts = cuts.into_iter();
        Ok(cuts
            .map(|(n, cuts)| (n, Cuts::new(Vec::from_iter(cuts)).ok()))
            .collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::planner::BrokerLoad;

    fn scenario(bundles: &[&str]) -> Scenario {
        let bundles = bundles
            .iter()
            .map(|text| (text.parse().unwrap(), None))
            .collect();
        let broker = BrokerLoad {
            bundles,
            ..BrokerLoad::default()
        };
        Scenario::new(&ClusterLoad::from_iter([("a".parse().unwrap(), broker)]))
    }

    #[test]
    fn namespace_is_cut_at_bundle_boundaries_and_gaps_are_filled() {
        let scenario = scenario(&["t/n/0x00000010_0x00000020", "t/n/0x00000020_0xffffffff"]);
        let namespaces = scenario.namespaces().unwrap();
        let cuts = namespaces[&Namespace::new("t/n").unwrap()]
            .as_ref()
            .unwrap();
        assert_eq!(cuts.as_slice(), [0x10, 0x20]);
    }

    #[test]
    fn overlapping_bundles_are_refused() {
        let scenario = scenario(&["t/n/0x00000000_0x00000020", "t/n/0x00000010_0xffffffff"]);
        assert!(matches!(scenario.check(), Err(Error::Overlap { .. })));
    }

    #[test]
    fn event_for_an_unknown_broker_is_refused() {
        let mut scenario = scenario(&["t/n/0x00000000_0xffffffff"]);
        let broker: BrokerId = "unknown".parse().unwrap();
        scenario.events.push(Event {
            round: 3,
            what: EventKind::Lose(broker.clone()),
        });
        assert_eq!(
            scenario.check(),
            Err(Error::UnknownBroker { round: 3, broker })
        );
    }
}
