//! Synthetic clusters, whose load comes from a description of brokers and namespaces instead of
//! from recorded reports.

use super::demand::{Demand, Demands};
use super::machine::{Line, Machine};
use super::model::{Group, LoadModel, Moment};
use super::shape::Shape;
use crate::ids::{BrokerId, BundleId, Cuts, KeyRange, Namespace};
use crate::planner::{BundleLoad, Resource, Traffic};
use crate::sim::scenario::Error;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// One gigabit per second, in bytes per second.
const GIGABIT: f64 = 125e6;

/// The description of a synthetic cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct SyntheticCluster {
    /// The cluster's brokers.
    pub brokers: Vec<SyntheticBroker>,
    /// The cluster's namespaces.
    pub namespaces: Vec<SyntheticNamespace>,
}

/// The description of one broker of a synthetic cluster, or of `count` identical brokers.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SyntheticBroker {
    /// The broker's name. `{n}` in it is replaced by the number of each broker, from 1.
    pub name: String,
    /// The number of identical brokers to create from this description. Default: 1.
    #[serde(default = "one")]
    pub count: u32,
    /// The number of CPU cores of each broker.
    pub cores: u32,
    /// The capacity of the broker's network each way, in gigabits per second. Default: not
    /// measured.
    pub network_gigabits: Option<f64>,
    /// The CPU load of other programs on the broker's machine. Default: none.
    pub foreign: Option<OtherPrograms>,
    /// Whether the broker is down until an event starts it. Default: it runs from the beginning.
    #[serde(default)]
    pub absent: bool,
}

/// The CPU load of other programs on a broker's machine, which adds to the broker's reported usage.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OtherPrograms {
    /// The other programs' use of all the machine's CPU cores, in percent.
    pub cpu_percent: f64,
    /// How the other programs' CPU usage changes over time. Default: it stays the same.
    #[serde(default)]
    pub load: Shape,
}

/// The description of one namespace of a synthetic cluster, or of `count` identical namespaces. Its
/// bundles are assigned to the brokers in turn.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SyntheticNamespace {
    /// The namespace's name. `{n}` in it is replaced by the number of each namespace, from 1.
    pub name: String,
    /// The number of identical namespaces to create from this description. Default: 1.
    #[serde(default = "one")]
    pub count: u32,
    /// The number of bundles in each namespace.
    pub bundles: u32,
    /// How many topics the namespace's bundles have together. Default: 0.
    #[serde(default)]
    pub topics: u64,
    /// The messages per second of all the namespace's bundles, in and out together.
    pub messages_per_second: f64,
    /// The size of each message, in bytes.
    pub bytes_per_message: f64,
    /// The number of the namespace's messages per second that fully use one CPU core. It must be
    /// greater than 0.
    pub messages_per_core: f64,
    /// The exponent of the Pareto distribution from which the loads of the namespace's bundles are
    /// drawn. With 1.16 a fifth of the bundles has four fifths of the load; a higher exponent is
    /// more even. Default: all bundles have the same load.
    pub tail: Option<f64>,
    /// How the namespace's load changes over time. Default: it stays the same.
    #[serde(default)]
    pub load: Shape,
    /// The brokers that own the namespace's bundles at the start. This does not restrict later
    /// moves. Default: all.
    #[serde(default)]
    pub on: BTreeSet<BrokerId>,
    /// Whether the namespace is missing until an event creates it. Default: it exists from the
    /// beginning.
    #[serde(default)]
    pub absent: bool,
}

/// The bundles of each broker.
pub(in crate::sim) type Owners = BTreeMap<BrokerId, BTreeSet<BundleId>>;

const fn one() -> u32 {
    1
}

impl SyntheticCluster {
    /// Validates the description, and returns its load model, the initial bundles of each running
    /// broker, and the bundles of the namespaces that events create later.
    pub(in crate::sim) fn model(&self) -> Result<(LoadModel, Owners, BTreeSet<BundleId>), Error> {
        self.check_size()?;
        let mut owners = Owners::new();
        let mut machines = BTreeMap::new();
        for described in &self.brokers {
            for name in names(&described.name, described.count) {
                let broker: BrokerId = name.parse()?;
                let machine = described.machine(machines.len() as u64);
                if machines.insert(broker.clone(), machine).is_some() {
                    return Err(Error::BrokerTwice { broker });
                }
                if !described.absent {
                    owners.insert(broker, BTreeSet::new());
                }
            }
        }
        if owners.is_empty() {
            return Err(Error::NoBrokers);
        }
        let mut groups = Vec::new();
        let mut demands = Vec::new();
        let mut later = BTreeSet::new();
        let mut seen = BTreeSet::new();
        let mut dealt = 0;
        let dealers: Vec<BrokerId> = owners.keys().cloned().collect();
        for described in &self.namespaces {
            described.check(&machines)?;
            let deals =
                |broker: &&BrokerId| described.on.is_empty() || described.on.contains(*broker);
            let dealers: Vec<&BrokerId> = dealers.iter().filter(deals).collect();
            for name in names(&described.name, described.count) {
                let namespace: Namespace = name.parse()?;
                if !seen.insert(namespace.clone()) {
                    return Err(Error::NamespaceTwice { namespace });
                }
                for bundle in described.bundles(namespace)? {
                    demands.push((bundle.clone(), described.demand(groups.len())));
                    if described.absent {
                        later.insert(bundle);
                    } else if let Some(broker) = dealers.get(dealt % dealers.len().max(1)) {
                        owners.entry((*broker).clone()).or_default().insert(bundle);
                        dealt += 1;
                    }
                }
                groups.push(Group {
                    shape: described.load.clone(),
                    tail: described.tail,
                });
            }
        }
        let moment = Moment {
            from: Duration::ZERO,
            machines,
            demands: Demands::new(demands),
            owners: Owners::new(),
        };
        Ok((LoadModel::new(vec![moment], groups), owners, later))
    }
}

/// Returns `count` names, with `{n}` in `name` replaced by the numbers from 1. The numbers are
/// padded with zeros, so that the names sort numerically.
fn names(name: &str, count: u32) -> impl Iterator<Item = String> + '_ {
    let width = count.to_string().len();
    (1..=count).map(move |number| name.replace("{n}", &format!("{number:0width$}")))
}

impl SyntheticBroker {
    fn machine(&self, number: u64) -> Machine {
        // Load reports measure CPU in percent of one core.
        let limit = f64::from(self.cores) * 100.0;
        let network = self.network_gigabits.map(|gigabits| Line {
            idle: 0.0,
            cost: 1.0,
            limit: gigabits * GIGABIT,
        });
        let foreign = self.foreign.as_ref();
        Machine {
            cpu: Some(Line {
                idle: 0.0,
                cost: 1.0,
                limit,
            }),
            memory: None::<Resource>,
            direct_memory: None,
            bandwidth_in: network,
            bandwidth_out: network,
            own: Traffic::default(),
            foreign: foreign.map_or(0.0, |foreign| foreign.cpu_percent / 100.0 * limit),
            foreign_shape: foreign.map_or_else(Shape::default, |foreign| foreign.load.clone()),
            number,
        }
    }
}

impl SyntheticNamespace {
    /// Checks that every broker in `on` is in `machines`, and that `messages_per_core` and `tail`
    /// are positive.
    fn check(&self, machines: &BTreeMap<BrokerId, Machine>) -> Result<(), Error> {
        let namespace = || self.name.clone();
        if let Some(broker) = self.on.iter().find(|on| !machines.contains_key(*on)) {
            let namespace = namespace();
            let broker = broker.clone();
            return Err(Error::OnNobody { namespace, broker });
        }
        let numbers = [
            ("messages_per_core", self.messages_per_core),
            ("tail", self.tail.unwrap_or(1.0)),
        ];
        match numbers.into_iter().find(|(_, number)| *number <= 0.0) {
            Some((key, _)) => Err(Error::NotPositive {
                namespace: namespace(),
                key,
            }),
            None => Ok(()),
        }
    }

    fn bundles(&self, namespace: Namespace) -> Result<Vec<BundleId>, Error> {
        let whole = BundleId::new(namespace, KeyRange::FULL);
        let cuts = Cuts::even(KeyRange::FULL, self.bundles);
        match (self.bundles, cuts) {
            (1, _) => Ok(vec![whole]),
            (_, Some(cuts)) => Ok(whole.children(&cuts).collect()),
            (bundles, None) => Err(Error::NotDivisible {
                namespace: whole.namespace().clone(),
                bundles,
            }),
        }
    }

    /// Returns the load of an average bundle of the namespace. `group` is the namespace's index in
    /// the load model.
    fn demand(&self, group: usize) -> Demand {
        let messages = self.messages_per_second / f64::from(self.bundles);
        let short_term = super::symmetric(messages, self.bytes_per_message);
        let load = BundleLoad {
            short_term,
            topics: self.topics / u64::from(self.bundles),
            ..BundleLoad::default()
        };
        Demand {
            // Machines measure CPU in percent of one core.
            work_per_message: 100.0 / self.messages_per_core,
            group: Some(group),
            ..Demand::new(load)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn broker(name: &str, cores: u32, foreign: Option<f64>) -> SyntheticBroker {
        SyntheticBroker {
            name: name.to_owned(),
            count: 1,
            cores,
            network_gigabits: None,
            foreign: foreign.map(|cpu_percent| OtherPrograms {
                cpu_percent,
                load: Shape::default(),
            }),
            absent: false,
        }
    }

    fn namespace(bundles: u32, tail: Option<f64>) -> SyntheticNamespace {
        SyntheticNamespace {
            name: "t/n".to_owned(),
            count: 1,
            bundles,
            topics: 0,
            messages_per_second: 9_000.0,
            bytes_per_message: 100.0,
            messages_per_core: 1_000.0,
            tail,
            load: Shape::default(),
            on: BTreeSet::new(),
            absent: false,
        }
    }

    #[test]
    fn usage_is_higher_on_a_weak_or_shared_machine() {
        let described = SyntheticCluster {
            brokers: vec![
                broker("a", 8, None),
                broker("b", 4, None),
                broker("c", 4, Some(10.0)),
            ],
            namespaces: vec![namespace(3, None)],
        };
        let (model, owners, _) = described.model().unwrap();
        let points = owners.iter().map(|(broker, bundles)| {
            let load = model.broker(broker, bundles.iter(), Duration::ZERO);
            load.unwrap().cpu.unwrap().ratio().unwrap() * 100.0
        });
        // Each has 3,000 messages a second, which use three cores.
        assert_eq!(points.collect::<Vec<_>>(), [37.5, 75.0, 85.0]);
    }

    #[test]
    fn heavy_tail_puts_most_load_on_a_fifth_of_the_bundles() {
        let described = SyntheticCluster {
            brokers: vec![broker("a", 8, None)],
            namespaces: vec![namespace(10_000, Some(1.16))],
        };
        let (model, owners, _) = described.model().unwrap();
        let model = model.seeded(7);
        let bundles = owners.values().flatten();
        let messages = |bundle| {
            let load = model.bundle(bundle, Duration::ZERO);
            load.short_term.messages()
        };
        let mut loads: Vec<f64> = bundles.map(messages).collect();
        loads.sort_by(|one, other| other.total_cmp(one));
        let all: f64 = loads.iter().sum();
        assert!((all - 9_000.0).abs() < 1e-6, "what is written down: {all}");
        let fifth = loads.iter().take(2_000).sum::<f64>() / all;
        assert!((0.7..0.95).contains(&fifth), "{fifth}");
    }

    #[test]
    fn invalid_description_is_refused_with_the_name() {
        let refused = |change: fn(&mut SyntheticNamespace)| {
            let mut namespace = namespace(3, None);
            change(&mut namespace);
            let described = SyntheticCluster {
                brokers: vec![broker("a", 8, None)],
                namespaces: vec![namespace],
            };
            described.model().unwrap_err().to_string()
        };
        let stranger = refused(|namespace| _ = namespace.on.insert("b".parse().unwrap()));
        assert!(stranger.contains("on b"), "{stranger}");
        let idle = refused(|namespace| namespace.messages_per_core = 0.0);
        assert!(idle.contains("messages_per_core"), "{idle}");
        let flat = refused(|namespace| namespace.tail = Some(-1.0));
        assert!(flat.contains("tail"), "{flat}");
    }
}
