//! The load model: what it consists of, and how events change it.

use super::demand::Demands;
use super::hooks::SyntheticHooks;
use super::keyed_rng::KeyedRng;
use super::machine::Machine;
use super::metric::SyntheticMetric;
use super::shape::Shape;
use super::trace::LoadTrace;
use crate::ids::{BrokerId, BundleId, Namespace, key_of};
use crate::planner::{Labels, Traffic};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A model that computes the load of brokers and bundles at any time of a scenario, for any
/// assignment of bundles to brokers.
#[derive(Clone, Debug)]
pub struct LoadModel {
    pub(super) rng: KeyedRng,
    /// The successive states of the machines and bundles, sorted by time. The first one also
    /// applies before its start time. A synthetic cluster has exactly one.
    pub(super) moments: Vec<Moment>,
    /// Every broker that appears in any of `moments`. Every round needs them, so collecting them on
    /// demand would make a replay quadratic in the length of the history.
    pub(super) brokers: BTreeSet<BrokerId>,
    /// The load settings of each synthetic namespace, in the order of the cluster's description.
    /// Empty for recorded load.
    pub(super) groups: Vec<Group>,
    /// Measured load factors of the synthetic namespaces over time. If set, they replace the
    /// namespaces' [`Shape`]s.
    pub(super) trace: Option<LoadTrace>,
    /// Whether a broker's reported CPU usage is capped at its limit. This is `false` if a recording
    /// shows a broker above its limit, because the limit is then not its real capacity.
    pub(super) enforces_cpu_limit: bool,
    /// The factor by which events have multiplied the traffic of all namespaces. `factors` has the
    /// additional factors of single namespaces.
    pub(super) factor: f64,
    pub(super) factors: BTreeMap<Namespace, f64>,
    /// The topics that events have added.
    pub(super) topics: Vec<Topic>,
    pub(in crate::sim) metrics: BTreeMap<String, SyntheticMetric>,
    pub(super) labels: BTreeMap<BrokerId, Labels>,
    /// For each namespace, the extra time for which a bundle is unavailable when the strategy moves
    /// it.
    pub(super) move_costs: BTreeMap<Namespace, Duration>,
    /// Whether the next owner of a bundle opens it while the current one serves.
    pub(in crate::sim) prepares: bool,
    pub(in crate::sim) hooks: Vec<SyntheticHooks>,
    /// How long balancing pauses after a broker has left. `None` selects the default that a real
    /// broker has with the scenario's strategy.
    pub(in crate::sim) roll_out_pause: Option<Duration>,
    /// The rounds before which another leader takes over.
    pub(in crate::sim) leader_changes: BTreeSet<u32>,
}

/// The machines of the brokers and the base load of the bundles, from the time `from` until the
/// model's next moment.
#[derive(Clone, Debug)]
pub(super) struct Moment {
    pub(super) from: Duration,
    pub(super) machines: BTreeMap<BrokerId, Machine>,
    pub(super) demands: Demands,
    /// The bundles of each broker in the recorded reports; empty for a synthetic cluster.
    pub(super) owners: BTreeMap<BrokerId, BTreeSet<BundleId>>,
}

/// The load settings that all bundles of one synthetic namespace share.
#[derive(Clone, Debug)]
pub(super) struct Group {
    pub(super) shape: Shape,
    /// The Pareto exponent of the bundles' loads, or `None` if their loads are equal; see
    /// [`SyntheticNamespace::tail`](super::SyntheticNamespace::tail).
    pub(super) tail: Option<f64>,
}

/// A topic that an event has added.
#[derive(Clone, Debug)]
pub(super) struct Topic {
    pub(super) namespace: Namespace,
    pub(super) key: u32,
    pub(super) traffic: Traffic,
}

impl LoadModel {
    pub(super) fn new(mut moments: Vec<Moment>, groups: Vec<Group>) -> Self {
        moments.sort_by_key(|moment| moment.from);
        let brokers = moments.iter().flat_map(|moment| moment.machines.keys());
        let brokers = brokers.cloned().collect();
        Self {
            rng: KeyedRng::default(),
            moments,
            brokers,
            groups,
            trace: None,
            enforces_cpu_limit: true,
            factor: 1.0,
            factors: BTreeMap::new(),
            topics: Vec::new(),
            metrics: BTreeMap::new(),
            prepares: false,
            roll_out_pause: None,
            hooks: Vec::new(),
            leader_changes: BTreeSet::new(),
            labels: BTreeMap::new(),
            move_costs: BTreeMap::new(),
        }
    }

    /// Adds a broker with the machine and the labels of another.
    pub(in crate::sim) fn add_copy(&mut self, original: &BrokerId, copy: &BrokerId) {
        if self.has(original) {
            self.brokers.insert(copy.clone());
        }
        for moment in &mut self.moments {
            let machine = moment.machines.get(original).cloned();
            moment
                .machines
                .extend(machine.map(|machine| (copy.clone(), machine)));
        }
        let labels = self.labels.get(original).cloned();
        self.labels
            .extend(labels.map(|labels| (copy.clone(), labels)));
    }

    /// Makes a synthetic cluster's load follow a measured trace instead of its namespaces'
    /// [`Shape`]s. `rows` has a row for each `step` of time, with a load factor for each namespace
    /// in the order of the description. The last row applies forever.
    #[doc(hidden)]
    pub fn set_trace(&mut self, step: Duration, rows: Vec<Vec<f32>>) {
        let rows = rows.into();
        self.trace = Some(LoadTrace { step, rows });
    }

    /// Returns the model with this random seed.
    #[must_use]
    pub fn seeded(mut self, seed: u64) -> Self {
        self.rng = KeyedRng::new(seed);
        for moment in &mut self.moments {
            // By group: the sum of the drawn shares, and their count.
            let mut drawn = vec![(0.0, 0.0); self.groups.len()];
            let tail = |group: Option<usize>| Some((group?, self.groups.get(group?)?.tail?));
            for demand in moment.demands.iter_mut() {
                let Some((group, tail)) = tail(demand.group) else {
                    continue;
                };
                demand.share = (1.0 - self.rng.unit("tail", demand.number, 0)).powf(-1.0 / tail);
                if let Some((sum, count)) = drawn.get_mut(group) {
                    (*sum, *count) = (*sum + demand.share, *count + 1.0);
                }
            }
            for demand in moment.demands.iter_mut() {
                let of_group = tail(demand.group).and_then(|(group, _)| drawn.get(group));
                if let Some((sum, count)) = of_group {
                    demand.share *= count / sum;
                }
            }
        }
        self
    }

    /// Returns whether the load is independent of time, so that only events and moves change it.
    #[must_use]
    pub fn is_constant(&self) -> bool {
        let machines = self
            .moments
            .iter()
            .flat_map(|moment| moment.machines.values());
        self.moments.len() < 2
            && self.trace.is_none()
            && self.groups.iter().all(|group| group.shape.is_constant())
            && machines
                .into_iter()
                .all(|machine| machine.foreign_shape.is_constant())
    }

    /// Multiplies the traffic of `namespace`, or of all namespaces if it is `None`, by `factor`.
    /// Topics added with [`add_topic`](Self::add_topic) are not affected.
    pub fn multiply(&mut self, namespace: Option<&Namespace>, factor: f64) {
        match namespace {
            None => self.factor *= factor,
            Some(namespace) => *self.factors.entry(namespace.clone()).or_insert(1.0) *= factor,
        }
    }

    /// Adds a topic with constant traffic. Its traffic belongs to the bundle with its key, also
    /// after splits: a topic cannot be divided.
    pub fn add_topic(&mut self, namespace: Namespace, topic: &str, traffic: Traffic) {
        let key = key_of(topic);
        self.topics.push(Topic {
            namespace,
            key,
            traffic,
        });
    }
}
