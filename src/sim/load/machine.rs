//! The machine of one broker: how much of its resources the traffic uses.

use super::demand::ServedLoad;
use super::keyed_rng::KeyedRng;
use super::shape::{Shape, Streams};
use crate::ids::BrokerId;
use crate::planner::{BrokerLoad, ClusterLoad, Resource, Traffic};
use std::collections::BTreeMap;
use std::time::Duration;

/// One number for each resource that is scored: CPU, bandwidth in and out, then the
/// metrics. Missing ones are 0.
pub(super) type PerResource = Vec<f64>;

/// A broker's usage of each resource, in percent of its limit, as a linear function of the load of
/// its bundles: `idle + slope * load`.
#[derive(Clone, Debug)]
pub(super) struct Capacity {
    pub(super) idle: PerResource,
    pub(super) slope: PerResource,
}

/// The resources of one broker's machine.
#[derive(Clone, Debug, Default)]
pub(super) struct Machine {
    pub(super) cpu: Option<Line>,
    pub(super) memory: Option<Resource>,
    pub(super) direct_memory: Option<Line>,
    pub(super) bandwidth_in: Option<Line>,
    pub(super) bandwidth_out: Option<Line>,
    /// Traffic that the reports do not assign to a bundle. It stays on this broker.
    pub(super) own: Traffic,
    /// The CPU usage of other programs on the machine, in the same unit as the CPU limit.
    pub(super) foreign: f64,
    /// How the CPU usage of other programs varies over time.
    pub(super) foreign_shape: Shape,
    /// The machine's number, which selects its random stream.
    pub(super) number: u64,
}

/// A broker with less than this share of the busiest one's traffic counts as idle. It serves little
/// more than its own health checks, so its usage is nearly all base load.
const IDLE_SHARE: f64 = 0.01;

/// The usage of one resource as a linear function, `idle + cost * traffic`, in the unit of `limit`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Line {
    pub(super) idle: f64,
    pub(super) cost: f64,
    pub(super) limit: f64,
}

/// A function that selects the rate on which a resource's usage depends, such as messages per
/// second for the CPU.
type Driver = fn(&Traffic) -> f64;

/// A function that selects one resource from a broker's load report.
type Part = fn(&BrokerLoad) -> Option<Resource>;

impl Line {
    fn at(self, traffic: f64) -> Resource {
        // Where a broker uses less than others for its traffic, the line begins below zero.
        Resource::new((self.idle + self.cost * traffic).max(0.0), self.limit)
    }
}

impl Machine {
    /// Estimates a model of each broker's machine from a cluster's load reports.
    ///
    /// The idle usage, as a fraction of the limit, is the lowest usage among brokers with hardly
    /// any traffic, or zero if there are no such brokers. The less a broker serves, the less its
    /// usage reveals about the cost of a message. So its own cost is weighted by its traffic
    /// relative to the busiest broker, and the rest of the weight goes to a least-squares fit over
    /// all brokers.
    pub(super) fn all_from(reports: &ClusterLoad) -> BTreeMap<BrokerId, Self> {
        let cpu = lines(reports, |load| load.cpu, Traffic::messages);
        let direct_memory = lines(reports, |load| load.direct_memory, Traffic::bytes);
        let bandwidth_in = lines(reports, |load| load.bandwidth_in, |t| t.throughput_in);
        let bandwidth_out = lines(reports, |load| load.bandwidth_out, |t| t.throughput_out);
        let machine = |(number, (broker, load)): (u64, (&BrokerId, &BrokerLoad))| {
            let bundles = load.bundles.values().flatten();
            let of_bundles = bundles.map(|bundle| bundle.short_term).sum();
            let machine = Self {
                cpu: cpu.get(broker).copied(),
                memory: load.memory,
                direct_memory: direct_memory.get(broker).copied(),
                bandwidth_in: bandwidth_in.get(broker).copied(),
                bandwidth_out: bandwidth_out.get(broker).copied(),
                own: load
                    .traffic
                    .zip(of_bundles, |all, of_bundles| (all - of_bundles).max(0.0)),
                number,
                ..Self::default()
            };
            (broker.clone(), machine)
        };
        (0..).zip(&reports.brokers).map(machine).collect()
    }

    /// Returns the machine's usage of CPU, inbound and outbound bandwidth at time `at`, in percent,
    /// as linear functions of its bundles' CPU work and bytes per second.
    pub(super) fn capacity(&self, at: Duration, rng: KeyedRng) -> Capacity {
        let lines = [
            (self.cpu, self.own.messages(), self.foreign_at(at, rng)),
            (self.bandwidth_in, self.own.throughput_in, 0.0),
            (self.bandwidth_out, self.own.throughput_out, 0.0),
        ];
        Capacity {
            idle: lines
                .map(|(line, own, foreign)| {
                    line.map_or(0.0, |line| {
                        (line.idle + line.cost * own + foreign) * 100.0 / line.limit
                    })
                })
                .into(),
            slope: lines
                .map(|(line, ..)| line.map_or(0.0, |line| line.cost * 100.0 / line.limit))
                .into(),
        }
    }

    /// Returns the CPU usage of other programs at time `at`, in the same unit as the CPU limit.
    fn foreign_at(&self, at: Duration, rng: KeyedRng) -> f64 {
        let streams = Streams {
            one: u64::MAX - self.number,
            all: u64::MAX,
        };
        if self.foreign > 0.0 {
            self.foreign * self.foreign_shape.factor(at, rng, streams)
        } else {
            0.0
        }
    }

    /// Returns the broker's resource usage and traffic at time `at`, if its bundles have the total
    /// load `served`. The result lists no bundles.
    pub(super) fn report_under(
        &self,
        served: ServedLoad,
        at: Duration,
        rng: KeyedRng,
    ) -> BrokerLoad {
        let traffic = served.load.short_term + self.own;
        let work = served.work + self.own.messages();
        let foreign = self.foreign_at(at, rng);
        let cpu = self.cpu.map(|line| line.at(work));
        BrokerLoad {
            cpu: cpu.map(|cpu| Resource::new(cpu.usage + foreign, cpu.limit)),
            memory: self.memory,
            direct_memory: self.direct_memory.map(|line| line.at(traffic.bytes())),
            bandwidth_in: self.bandwidth_in.map(|line| line.at(traffic.throughput_in)),
            bandwidth_out: self
                .bandwidth_out
                .map(|line| line.at(traffic.throughput_out)),
            traffic,
            ..BrokerLoad::default()
        }
    }
}

/// Fits the usage of the resource that `part` selects as a linear function of the traffic that
/// `driver` selects, for each broker with a valid report of that resource.
fn lines(reports: &ClusterLoad, part: Part, driver: Driver) -> BTreeMap<BrokerId, Line> {
    let known: Vec<(&BrokerId, Resource, f64)> = (reports.brokers.iter())
        .filter_map(|(broker, load)| Some((broker, part(load)?, driver(&load.traffic))))
        .filter(|(_, resource, _)| resource.ratio().is_some())
        .collect();
    let busiest = known
        .iter()
        .map(|(.., traffic)| *traffic)
        .fold(0.0, f64::max);
    let is_idle = |traffic: f64| traffic <= busiest * IDLE_SHARE;
    let quiet = known.iter().filter(|(_, _, traffic)| is_idle(*traffic));
    let idle = quiet
        .filter_map(|(_, resource, _)| resource.ratio())
        .reduce(f64::min);
    let idle = idle.unwrap_or(0.0);
    let cost = |resource: &Resource, traffic: f64| {
        ((resource.usage - idle * resource.limit) / traffic).max(0.0)
    };
    let busy = (known.iter())
        .filter(|(_, resource, traffic)| !is_idle(*traffic) && cost(resource, *traffic) > 0.0);
    let (above, below) = busy.fold((0.0, 0.0), |(above, below), (_, resource, traffic)| {
        let square = traffic * traffic;
        (above + cost(resource, *traffic) * square, below + square)
    });
    let common = if below > 0.0 { above / below } else { 0.0 };
    let line = |(broker, resource, traffic): (&BrokerId, Resource, f64)| {
        let own = if is_idle(traffic) {
            0.0
        } else {
            cost(&resource, traffic)
        };
        // The reports reveal no cost for an idle broker, or for one that uses less than an idle
        // one.
        let cost = if own > 0.0 {
            common + (own - common) * traffic / busiest
        } else {
            common
        };
        let line = Line {
            idle: resource.usage - cost * traffic,
            cost,
            limit: resource.limit,
        };
        (broker.clone(), line)
    };
    known.into_iter().map(line).collect()
}
