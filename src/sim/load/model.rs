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

/// The load of all brokers and bundles at any time, for any ownership.
#[derive(Clone, Debug)]
pub struct LoadModel {
    pub(super) rng: KeyedRng,
    /// The recordings, one after the other. There is at least one, and the first holds from the
    /// beginning.
    pub(super) moments: Vec<Moment>,
    /// The brokers of all moments. Every round needs them, so collecting them on demand would make
    /// a replay quadratic in the length of the history.
    pub(super) brokers: BTreeSet<BrokerId>,
    /// What the bundles of each namespace have in common.
    pub(super) groups: Vec<Group>,
    /// The measured load of each group, which replaces its shape.
    pub(super) trace: Option<LoadTrace>,
    /// Whether brokers saturate. They do not if a recording shows one above its limit, because the
    /// limit is then not its capacity.
    pub(super) enforces_cpu_limit: bool,
    /// The factor of all traffic that events have set, and those of single namespaces.
    pub(super) factor: f64,
    pub(super) factors: BTreeMap<Namespace, f64>,
    /// The topics that events have added.
    pub(super) topics: Vec<Topic>,
    pub(in crate::sim) metrics: BTreeMap<String, SyntheticMetric>,
    pub(super) labels: BTreeMap<BrokerId, Labels>,
    /// How much longer the bundles of a namespace are unavailable when they move.
    pub(super) move_costs: BTreeMap<Namespace, Duration>,
    /// Whether the next owner of a bundle opens it while the current one serves.
    pub(in crate::sim) prepares: bool,
    pub(in crate::sim) hooks: Vec<SyntheticHooks>,
    /// `None` for the default of a channel with the strategy.
    pub(in crate::sim) roll_out_pause: Option<Duration>,
    /// The rounds before which another leader takes over.
    pub(in crate::sim) leader_changes: BTreeSet<u32>,
}

/// Machines and bundles from one moment on.
#[derive(Clone, Debug)]
pub(super) struct Moment {
    pub(super) from: Duration,
    pub(super) machines: BTreeMap<BrokerId, Machine>,
    pub(super) demands: Demands,
    /// The bundles of each broker in the reports; empty for a described cluster.
    pub(super) owners: BTreeMap<BrokerId, BTreeSet<BundleId>>,
}

/// What the bundles of one namespace have in common.
#[derive(Clone, Debug)]
pub(super) struct Group {
    pub(super) shape: Shape,
    /// How uneven their loads are; see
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

    /// Replaces the shapes of a described cluster's load. There is a row for each `step` in time,
    /// with a factor for each namespace in the order of the description.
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

    /// Whether the load can only change by events and moves from here on.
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

    /// Multiplies the traffic of one namespace or of all by `factor` from here on.
    pub fn multiply(&mut self, namespace: Option<&Namespace>, factor: f64) {
        match namespace {
            None => self.factor *= factor,
            Some(namespace) => *self.factors.entry(namespace.clone()).or_insert(1.0) *= factor,
        }
    }

    /// Adds a topic from here on. Its traffic belongs to the bundle with its key, also after
    /// splits: a topic cannot be divided.
    pub fn add_topic(&mut self, namespace: Namespace, topic: &str, traffic: Traffic) {
        let key = key_of(topic);
        self.topics.push(Topic {
            namespace,
            key,
            traffic,
        });
    }
}
