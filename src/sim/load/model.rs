//! The load model.

use super::chance::Chance;
use super::demand::{Demand, Demands, ServedLoad};
use super::hooks::SyntheticHooks;
use super::machine::Machine;
use super::metric::SyntheticMetric;
use super::shape::Shape;
use crate::ids::{BrokerId, BundleId, Namespace, key_of};
use crate::planner::{BrokerLoad, BundleLoad, ClusterLoad, Labels, Traffic};
use crate::state::{Record, Row};
use crate::table::Table;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The load of all brokers and bundles at any time, for any ownership.
#[derive(Clone, Debug)]
pub struct LoadModel {
    pub(super) chance: Chance,
    /// The recordings, one after the other. There is at least one, and the first holds from the
    /// beginning.
    moments: Vec<Moment>,
    /// What the bundles of each namespace have in common.
    groups: Vec<Group>,
    /// The factor of all traffic that events have set, and those of single namespaces.
    factor: f64,
    factors: BTreeMap<Namespace, f64>,
    /// The topics that events have added.
    topics: Vec<Topic>,
    pub(in crate::sim) metrics: BTreeMap<String, SyntheticMetric>,
    pub(super) labels: BTreeMap<BrokerId, Labels>,
    /// How much longer the bundles of a namespace are unavailable when they move.
    pub(super) move_costs: BTreeMap<Namespace, Duration>,
    /// Whether the next owner of a bundle opens it while the current one serves.
    pub(in crate::sim) prepares: bool,
    pub(in crate::sim) hooks: Vec<SyntheticHooks>,
    /// Whether brokers place bundles as a channel with the strategy does, instead of by hash.
    pub(in crate::sim) places_like_channel: bool,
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
struct Topic {
    namespace: Namespace,
    key: u32,
    traffic: Traffic,
}

impl LoadModel {
    /// A model that always returns `reports` for the ownership in them.
    #[must_use]
    pub fn from_reports(reports: &ClusterLoad) -> Self {
        Self::recorded([(Duration::ZERO, reports)])
    }

    /// A model that returns each of several reports from its moment on, until the next one. The
    /// first report also holds before its moment.
    #[must_use]
    pub fn recorded<'a>(history: impl IntoIterator<Item = (Duration, &'a ClusterLoad)>) -> Self {
        let moments = history.into_iter().map(|(from, reports)| Moment {
            from,
            machines: Machine::all_from(reports),
            demands: Demands::reported(reports),
            owners: (reports.brokers.iter())
                .map(|(broker, load)| (broker.clone(), load.bundles.keys().cloned().collect()))
                .collect(),
        });
        Self::new(moments.collect(), Vec::new())
    }

    pub(super) fn new(mut moments: Vec<Moment>, groups: Vec<Group>) -> Self {
        moments.sort_by_key(|moment| moment.from);
        Self {
            chance: Chance::default(),
            moments,
            groups,
            factor: 1.0,
            factors: BTreeMap::new(),
            topics: Vec::new(),
            metrics: BTreeMap::new(),
            prepares: false,
            places_like_channel: false,
            hooks: Vec::new(),
            leader_changes: BTreeSet::new(),
            labels: BTreeMap::new(),
            move_costs: BTreeMap::new(),
        }
    }

    /// Adds a broker with the machine and the labels of another.
    pub(in crate::sim) fn add_copy(&mut self, original: &BrokerId, copy: &BrokerId) {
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

    /// The same model with this random seed.
    #[must_use]
    pub fn seeded(mut self, seed: u64) -> Self {
        self.chance = Chance::new(seed);
        for moment in &mut self.moments {
            // By group: the sum of the drawn shares, and their count.
            let mut drawn = vec![(0.0, 0.0); self.groups.len()];
            let tail = |group: Option<usize>| Some((group?, self.groups.get(group?)?.tail?));
            for demand in moment.demands.iter_mut() {
                let Some((group, tail)) = tail(demand.group) else {
                    continue;
                };
                demand.share = (1.0 - self.chance.unit("tail", demand.number, 0)).powf(-1.0 / tail);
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

    /// All brokers of the model, by name.
    pub fn brokers(&self) -> impl Iterator<Item = &BrokerId> {
        let all = self
            .moments
            .iter()
            .flat_map(|moment| moment.machines.keys());
        all.collect::<BTreeSet<_>>().into_iter()
    }

    /// The bundles of all recorded reports. A bundle comes once for each report that has it.
    #[doc(hidden)]
    pub fn recorded_bundles(&self) -> impl Iterator<Item = &BundleId> {
        let owners = self.moments.iter().map(|moment| &moment.owners);
        owners.flat_map(BTreeMap::values).flatten()
    }

    /// The recorded bundles of each broker at two times, if different reports hold at these.
    pub(in crate::sim) fn recorded_change(
        &self,
        earlier: Duration,
        later: Duration,
    ) -> Option<[&BTreeMap<BrokerId, BTreeSet<BundleId>>; 2]> {
        let (before, after) = (self.moment(earlier)?, self.moment(later)?);
        (before.from != after.from).then_some([&before.owners, &after.owners])
    }

    /// Whether the model has this broker.
    #[must_use]
    pub fn has(&self, broker: &BrokerId) -> bool {
        let mut moments = self.moments.iter();
        moments.any(|moment| moment.machines.contains_key(broker))
    }

    /// Whether the load can only change by events and moves from here on.
    #[must_use]
    pub fn is_constant(&self) -> bool {
        let machines = self
            .moments
            .iter()
            .flat_map(|moment| moment.machines.values());
        self.moments.len() < 2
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

    /// The load of one bundle at a moment. A part of a split bundle has the load of its share of
    /// the keys.
    #[must_use]
    pub fn bundle(&self, bundle: &BundleId, at: Duration) -> BundleLoad {
        self.served(bundle, at).load
    }

    /// What a broker uses at a moment, if it serves these bundles; `None` if the model has no such
    /// broker. The loads of the bundles are not listed.
    #[must_use]
    pub fn broker<'a>(
        &self,
        broker: &BrokerId,
        bundles: impl Iterator<Item = &'a BundleId>,
        at: Duration,
    ) -> Option<BrokerLoad> {
        self.under(broker, bundles.map(|bundle| self.served(bundle, at)), at)
    }

    /// As [`broker`](Self::broker), with the load of each bundle.
    #[must_use]
    pub fn report<'a>(
        &self,
        broker: &BrokerId,
        bundles: impl Iterator<Item = &'a BundleId>,
        at: Duration,
    ) -> Option<BrokerLoad> {
        let mut listed = Vec::new();
        let served = bundles.map(|bundle| {
            let served = self.served(bundle, at);
            listed.push((bundle.clone(), Some(served.load)));
            served
        });
        let mut load = self.under(broker, served, at)?;
        load.bundles = listed.into_iter().collect();
        Some(load)
    }

    /// The load of the brokers for which `is_alive` holds, under the ownership in `table`.
    #[must_use]
    pub fn at(
        &self,
        table: &Table,
        is_alive: impl Fn(&BrokerId) -> bool,
        at: Duration,
    ) -> ClusterLoad {
        let mut owned: BTreeMap<&BrokerId, Vec<&BundleId>> = BTreeMap::new();
        for (bundle, row) in table.rows() {
            if let Some(broker) = server(row) {
                owned.entry(broker).or_default().push(bundle);
            }
        }
        let machines = self
            .moment(at)
            .into_iter()
            .flat_map(|moment| moment.machines.keys());
        let alive = machines.filter(|broker| is_alive(broker));
        let brokers = alive.filter_map(|broker| {
            let bundles = owned.remove(broker).unwrap_or_default();
            Some((
                broker.clone(),
                self.report(broker, bundles.into_iter(), at)?,
            ))
        });
        brokers.collect()
    }

    /// What a broker uses under this load.
    fn under(
        &self,
        broker: &BrokerId,
        served: impl Iterator<Item = ServedLoad>,
        at: Duration,
    ) -> Option<BrokerLoad> {
        let machine = self.moment(at)?.machines.get(broker)?;
        Some(machine.under(served.sum(), at, self.chance))
    }

    pub(super) fn moment(&self, at: Duration) -> Option<&Moment> {
        let after = self.moments.partition_point(|moment| moment.from <= at);
        self.moments.get(after.saturating_sub(1))
    }

    pub(super) fn served(&self, bundle: &BundleId, at: Duration) -> ServedLoad {
        let Some(moment) = self.moment(at) else {
            return ServedLoad::default();
        };
        let mut served = match moment.demands.get(bundle) {
            Some(demand) => self.now(demand, bundle, at),
            None => {
                let parts = moment.demands.overlapping(bundle);
                parts
                    .map(|(of, share)| self.now(of, bundle, at).part(share))
                    .sum()
            }
        };
        for topic in &self.topics {
            if topic.namespace == *bundle.namespace() && bundle.range().contains(topic.key) {
                served.load.short_term = served.load.short_term + topic.traffic;
                served.load.topics += 1;
                served.work += topic.traffic.messages() * self.work_of(moment, bundle);
            }
        }
        served
    }

    fn now(&self, demand: &Demand, bundle: &BundleId, at: Duration) -> ServedLoad {
        let group = demand.group.and_then(|group| self.groups.get(group));
        let shaped = group.map_or(1.0, |group| {
            group.shape.factor(at, self.chance, demand.whose())
        });
        let factor = if self.factors.is_empty() {
            1.0
        } else {
            self.factors.get(bundle.namespace()).copied().unwrap_or(1.0)
        };
        demand.times(shaped * factor * self.factor)
    }

    /// The cost of a message in a bundle: that of the bundles from which it was split.
    fn work_of(&self, moment: &Moment, bundle: &BundleId) -> f64 {
        let mut parts = moment.demands.overlapping(bundle);
        parts
            .next()
            .map_or(1.0, |(demand, _)| demand.work_per_message)
    }
}

/// The broker that serves a bundle.
fn server(row: &Row) -> Option<&BrokerId> {
    match &row.record {
        Record::Owned { owner: holder }
        | Record::Splitting {
            source: Some(holder),
            ..
        } => Some(&holder.broker),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{Fence, Holder, Position, SessionToken};
    use crate::planner::Resource;
    use crate::state::{Facts, Phase};

    fn broker(name: &str) -> BrokerId {
        BrokerId::new(name).unwrap()
    }

    fn bundle(range: &str) -> BundleId {
        format!("t/n/{range}").parse().unwrap()
    }

    fn traffic(messages: f64) -> Traffic {
        Traffic {
            message_rate_in: messages,
            ..Traffic::default()
        }
    }

    /// The first bundle is on the busy broker, the second on this one.
    fn table(second: &str) -> Table {
        let owners = [
            ("0x00000000_0x80000000", "busy"),
            ("0x80000000_0xffffffff", second),
        ];
        let mut facts = Facts::default();
        facts.namespaces.insert("t/n".parse().unwrap(), Phase::Live);
        let rows = owners.iter().map(|(range, owner)| {
            let owner = Holder::new(broker(owner), SessionToken::new(1));
            let record = Record::Owned { owner };
            let row = Row {
                record,
                version: Position::new(1),
                fence: Fence::new(1),
            };
            (bundle(range), row)
        });
        Table::from_snapshot(Position::new(2), facts, rows).unwrap()
    }

    /// A busy broker with two bundles of 300 and 100 messages, and an idle one that uses a tenth.
    fn reports() -> ClusterLoad {
        let load = |messages| {
            Some(BundleLoad {
                short_term: traffic(messages),
                ..BundleLoad::default()
            })
        };
        let busy = BrokerLoad {
            cpu: Some(Resource::new(90.0, 100.0)),
            traffic: traffic(400.0),
            bundles: BTreeMap::from([
                (bundle("0x00000000_0x80000000"), load(300.0)),
                (bundle("0x80000000_0xffffffff"), load(100.0)),
            ]),
            ..BrokerLoad::default()
        };
        let idle = BrokerLoad {
            cpu: Some(Resource::new(20.0, 200.0)),
            ..BrokerLoad::default()
        };
        ClusterLoad::from_iter([(broker("busy"), busy), (broker("idle"), idle)])
    }

    fn cpu(load: &ClusterLoad, name: &str) -> f64 {
        load.brokers[&broker(name)].cpu.unwrap().usage
    }

    #[test]
    fn the_reports_come_back_under_their_own_ownership() {
        let model = LoadModel::from_reports(&reports());
        let table = table("busy");
        assert_eq!(model.at(&table, |_| true, Duration::ZERO), reports());
    }

    #[test]
    fn load_follows_a_bundle_at_the_cost_of_its_new_broker() {
        let model = LoadModel::from_reports(&reports());
        let table = table("idle");
        let load = model.at(&table, |_| true, Duration::ZERO);
        // An idle broker uses a tenth: 10 of 100. The other 80 are 0.2 for each of 400 messages.
        assert!((cpu(&load, "busy") - 70.0).abs() < 1e-9);
        assert!((cpu(&load, "idle") - 40.0).abs() < 1e-9);
        let lost = model.at(&table, |name| *name != broker("idle"), Duration::ZERO);
        assert_eq!(lost.brokers.len(), 1);
    }

    #[test]
    fn a_broker_that_uses_less_than_an_idle_one_still_pays_for_what_it_gets() {
        let mut reports = reports();
        let cool = BrokerLoad {
            cpu: Some(Resource::new(5.0, 100.0)),
            traffic: traffic(10.0),
            ..BrokerLoad::default()
        };
        reports.brokers.insert(broker("cool"), cool);
        let model = LoadModel::from_reports(&reports);
        let table = table("cool");
        // 0.2 for each message, as the busy broker pays: 5 for its own 10 and 100 more.
        assert!((cpu(&model.at(&table, |_| true, Duration::ZERO), "cool") - 25.0).abs() < 1e-9);
    }

    #[test]
    fn health_checks_do_not_set_the_price_of_a_message() {
        let mut reports = reports();
        let idle = reports.brokers.get_mut(&broker("idle")).unwrap();
        idle.traffic = traffic(0.05);
        let table = table("idle");
        let load = LoadModel::from_reports(&reports).at(&table, |_| true, Duration::ZERO);
        // Still a tenth when idle, and 0.2 for each of the 100 messages that it gets.
        assert!((cpu(&load, "idle") - 40.0).abs() < 1e-9);
    }

    #[test]
    fn a_few_messages_do_not_set_the_price_of_a_message_either() {
        let table = table("idle");
        for (usage, messages) in [(20.0, 8.0), (20.0, 40.0), (0.0, 0.05)] {
            let mut reports = reports();
            let idle = reports.brokers.get_mut(&broker("idle")).unwrap();
            idle.traffic = traffic(messages);
            idle.cpu = Some(Resource::new(usage, 200.0));
            let load = LoadModel::from_reports(&reports).at(&table, |_| true, Duration::ZERO);
            // The 100 messages that it gets cost the busy broker 20 to 25.
            let more = cpu(&load, "idle") - usage;
            assert!((20.0..30.0).contains(&more), "{usage} {messages}: {more}");
        }
    }

    #[test]
    fn a_child_bears_its_share_of_the_keys() {
        let model = LoadModel::from_reports(&reports());
        let quarter = bundle("0x00000000_0x20000000");
        let bears = model.bundle(&quarter, Duration::ZERO);
        assert!((bears.short_term.message_rate_in - 75.0).abs() < 1e-9);
        let mut reports = reports();
        let busy = reports.brokers.get_mut(&broker("busy")).unwrap();
        let load = BundleLoad {
            topics: 100,
            producers: 40,
            consumers: 8,
            ..BundleLoad::default()
        };
        busy.bundles
            .insert(bundle("0x00000000_0x80000000"), Some(load));
        let bears = LoadModel::from_reports(&reports).bundle(&quarter, Duration::ZERO);
        assert_eq!(
            (bears.topics, bears.producers, bears.consumers),
            (25, 10, 2)
        );
    }
}
