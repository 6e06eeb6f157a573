//! Computes the load of bundles and the resource usage of brokers at a given time, under any
//! ownership.

use super::demand::{Demand, ServedLoad};
use super::model::{LoadModel, Moment};
use crate::ids::{BrokerId, BundleId};
use crate::planner::{BrokerLoad, BundleLoad, ClusterLoad};
use crate::state::{Record, Row};
use crate::table::Table;
use std::collections::BTreeMap;
use std::time::Duration;

impl LoadModel {
    /// Returns the load of a bundle at time `at` since the start of the scenario. The child of a
    /// split bundle gets its parent's load in proportion to its share of the keys.
    #[must_use]
    pub fn bundle(&self, bundle: &BundleId, at: Duration) -> BundleLoad {
        self.served(bundle, at).load
    }

    /// Returns a broker's resource usage and total traffic at time `at`, if it serves `bundles`, or
    /// `None` if the model has no such broker at that time. Unlike [`report`](Self::report), this
    /// does not list the bundles.
    #[must_use]
    pub fn broker<'a>(
        &self,
        broker: &BrokerId,
        bundles: impl Iterator<Item = &'a BundleId>,
        at: Duration,
    ) -> Option<BrokerLoad> {
        self.report_under(broker, bundles.map(|bundle| self.served(bundle, at)), at)
    }

    /// Returns a broker's full load report at time `at`, if it serves `bundles`: its resource
    /// usage, its traffic and the load of each bundle. Returns `None` if the model has no such
    /// broker at that time.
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
        let mut load = self.report_under(broker, served, at)?;
        load.bundles = listed.into_iter().collect();
        Some(load)
    }

    /// Caps the CPU usage in `load` at its limit, and scales traffic and bandwidth down in
    /// proportion, as a saturated broker would measure them. Changes nothing unless
    /// `enforces_cpu_limit` is set.
    pub(in crate::sim) fn throttle(&self, mut load: BrokerLoad) -> BrokerLoad {
        if self.enforces_cpu_limit
            && let Some(cpu) = &mut load.cpu
            && cpu.limit > 0.0
            && cpu.usage > cpu.limit
        {
            let handled = cpu.limit / cpu.usage;
            cpu.usage = cpu.limit;
            load.traffic = load.traffic * handled;
            for bundle in load.bundles.values_mut().flatten() {
                bundle.short_term = bundle.short_term * handled;
            }
            for bandwidth in load.bandwidth_in.iter_mut().chain(&mut load.bandwidth_out) {
                bandwidth.usage *= handled;
            }
        }
        load
    }

    /// Returns the load reports at time `at` of the brokers for which `is_alive` holds, under the
    /// ownership in `table`.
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

    /// Returns a broker's resource usage under the sum of the loads in `served`, or `None` if the
    /// model has no such broker at time `at`.
    fn report_under(
        &self,
        broker: &BrokerId,
        served: impl Iterator<Item = ServedLoad>,
        at: Duration,
    ) -> Option<BrokerLoad> {
        let machine = self.moment(at)?.machines.get(broker)?;
        Some(machine.report_under(served.sum(), at, self.rng))
    }

    pub(super) fn served(&self, bundle: &BundleId, at: Duration) -> ServedLoad {
        let Some(moment) = self.moment(at) else {
            return ServedLoad::default();
        };
        let mut served = match moment.demands.get(bundle) {
            Some(demand) => self.demanded(demand, bundle, at),
            None => {
                let parts = moment.demands.overlapping(bundle);
                parts
                    .map(|(demand, share)| self.demanded(demand, bundle, at).part(share))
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

    fn demanded(&self, demand: &Demand, bundle: &BundleId, at: Duration) -> ServedLoad {
        let shaped = demand.group.and_then(|group| match &self.trace {
            Some(trace) => trace.factor(group, at),
            None => {
                let shape = &self.groups.get(group)?.shape;
                Some(shape.factor(at, self.rng, demand.streams()))
            }
        });
        let shaped = shaped.unwrap_or(1.0);
        let factor = if self.factors.is_empty() {
            1.0
        } else {
            self.factors.get(bundle.namespace()).copied().unwrap_or(1.0)
        };
        demand.times(shaped * factor * self.factor)
    }

    /// Returns the CPU work per message in `bundle`, taken from the first bundle of `moment` that
    /// overlaps it, or 1 if none does.
    fn work_of(&self, moment: &Moment, bundle: &BundleId) -> f64 {
        let mut parts = moment.demands.overlapping(bundle);
        parts
            .next()
            .map_or(1.0, |(demand, _)| demand.work_per_message)
    }
}

/// Returns the broker that owns or is splitting the row's bundle, or `None` in any other state.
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
    use crate::planner::{Resource, Traffic};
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

    /// Builds a table of two bundles, the first owned by the broker `busy` and the other by
    /// `second`.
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

    /// Returns the reports of a busy broker, whose two bundles have 300 and 100 messages per
    /// second, and of an idle broker that uses a tenth of its CPU.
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
    fn model_reproduces_the_reports_under_the_reported_ownership() {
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
    fn broker_below_idle_usage_still_has_a_cost_per_message() {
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
    fn message_cost_is_not_inferred_from_health_checks() {
        let mut reports = reports();
        let idle = reports.brokers.get_mut(&broker("idle")).unwrap();
        idle.traffic = traffic(0.05);
        let table = table("idle");
        let load = LoadModel::from_reports(&reports).at(&table, |_| true, Duration::ZERO);
        // Still a tenth when idle, and 0.2 for each of the 100 messages that it gets.
        assert!((cpu(&load, "idle") - 40.0).abs() < 1e-9);
    }

    #[test]
    fn message_cost_is_not_inferred_from_a_few_messages() {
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
    fn child_load_is_proportional_to_its_key_range() {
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
