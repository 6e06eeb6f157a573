//! Divides balancing between the leader and the workers of jobs.
//!
//! The leader may belong to another service, which has no balancer or does not know the workers'
//! constraints. So each job has a *coordinator*, its oldest worker, which runs the same loop as the
//! leader over the partitions alone. That needs no election: a transfer names the version of its
//! row, so two coordinators cannot both move a partition.

use super::LeaderBalancer;
use crate::balance::{Balancer, Reported, counted_load};
use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId, Epoch, SessionToken};
use crate::planner::count::CountShedder;
use crate::planner::{AverageTraffic, Constraints, Plan, Profiles, Traffic};
use crate::protocol::Protocol;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The average message rate of a job's partitions, per second, at which the balancer discounts the
/// traffic differences between them by half. At lower rates the differences are mostly noise, so
/// the partitions are treated as nearly equal.
const QUIET_RATE: f64 = 0.1;

/// What a balancer moves.
#[derive(Debug)]
pub(super) enum BalancedBundles {
    /// While this broker leads: all bundles, except the partitions of jobs with a coordinator.
    Cluster,
    /// The partitions of the jobs that this broker coordinates.
    Jobs(PartitionTraffic, CoolDowns),
}

/// The moving average of each partition's traffic.
#[derive(Debug)]
pub(super) struct PartitionTraffic {
    averages: BTreeMap<BundleId, (Unit, AverageTraffic)>,
    /// How many times faster than real time the moving averages decay.
    speedup: u32,
}

/// The unit in which a partition's load is measured. A job's partitions can have different units
/// while its workers switch between `balance_by_traffic` and `balance_by_cpu`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Unit {
    Messages,
    CpuMilliseconds,
}

/// Keeps a partition that has moved for its traffic in place, so that a wandering hot spot does not
/// restart tasks in every round. Counts do not fluctuate, so other partitions need no cool-down.
#[derive(Debug, Default)]
pub(super) struct CoolDowns {
    duration: Duration,
    workers: Vec<BrokerId>,
    /// The owner that each partition had in the last round, for the jobs that are weighed by
    /// traffic.
    owners: BTreeMap<BundleId, BrokerId>,
    moved_at: BTreeMap<BundleId, Tick>,
}

/// The session that coordinates each job. Workers without a balancer, and those of release 0.3.0,
/// coordinate nothing.
struct Coordinators<'a>(BTreeMap<&'a str, SessionToken>);

impl LeaderBalancer {
    /// Creates the loop that spreads a worker's jobs. It takes its schedule and its limits from the
    /// worker's own balancer.
    pub(crate) fn for_jobs(own: &Self) -> Self {
        let limits = own.balancer.config.clone();
        let balancer = Balancer::new(Box::<CountShedder>::default(), limits);
        let mut spreading = Self::new(balancer, own.schedule.clone());
        spreading.switch(own.switch);
        let traffic = PartitionTraffic {
            averages: BTreeMap::new(),
            speedup: own.balancer.speedup,
        };
        spreading.scope = BalancedBundles::Jobs(traffic, CoolDowns::new(own.cool_down()));
        spreading
    }
}

impl BalancedBundles {
    /// Returns the epoch in which this broker balances these bundles, or `None` if it is not in
    /// charge of them. The coordinator of a job is not elected, so its session token is used as the
    /// epoch.
    pub(super) fn term(&self, now: Tick, protocol: &Protocol) -> Option<Epoch> {
        if matches!(self, Self::Cluster) {
            return protocol.acting_epoch();
        }
        let own = own_session(protocol).filter(|_| protocol.is_ready(now))?;
        let mut coordinators = Coordinators::of(protocol).0.into_values();
        coordinators
            .any(|session| session == own)
            .then(|| Epoch::new(own.get()))
    }

    /// Pins the partitions that another balancer moves.
    pub(super) fn pin_others(&self, protocol: &Protocol, constraints: &mut Constraints) {
        let coordinators = Coordinators::of(protocol);
        if coordinators.0.is_empty() {
            return;
        }
        let own = self.coordinator(protocol);
        for (bundle, _) in protocol.table().rows() {
            if bundle.namespace().job().is_some() && coordinators.get(bundle) != own {
                constraints.pinned.insert(bundle.clone());
            }
        }
    }

    /// Returns `plan` without the moves of bundles that another balancer is responsible for.
    pub(super) fn own_part(&self, protocol: &Protocol, mut plan: Plan) -> Plan {
        let coordinators = Coordinators::of(protocol);
        let own = self.coordinator(protocol);
        plan.moves
            .retain(|planned| coordinators.get(&planned.bundle) == own);
        plan
    }

    /// Returns this broker's session if the balancer spreads jobs, or `None` if it is the leader's
    /// balancer for the cluster.
    fn coordinator(&self, protocol: &Protocol) -> Option<SessionToken> {
        match self {
            Self::Cluster => None,
            Self::Jobs(..) => own_session(protocol),
        }
    }
}

impl PartitionTraffic {
    /// Returns a report for each worker of this coordinator's jobs. It lists the worker's
    /// partitions, each with its weight as the message rate.
    pub(super) fn weigh(
        &mut self,
        now: Tick,
        protocol: &Protocol,
        brokers: &[BrokerId],
        measured: &[Reported],
        profiles: &Profiles,
    ) -> Vec<Reported> {
        let coordinators = Coordinators::of(protocol);
        let (Some(own), Some(members)) = (own_session(protocol), protocol.members()) else {
            return Vec::new();
        };
        let mut workers = brokers.to_vec();
        workers.retain(|broker| {
            let mut jobs = members.metadata_of(broker).jobs.keys();
            jobs.any(|job| coordinators.0.get(job.as_str()) == Some(&own))
        });
        // Only the jobs of older coordinators count towards the totals. If two coordinators reacted
        // to each other, they could pass their remainders back and forth.
        let counts = |bundle: &BundleId| coordinators.get(bundle).is_some_and(|other| other <= own);
        let mut reports = counted_load::count(now, protocol.table(), &workers);
        for report in &mut reports {
            report.load.bundles.retain(|bundle, _| counts(bundle));
        }

        self.averages
            .retain(|bundle, _| counts(bundle) && protocol.table().get(bundle).is_some());
        for report in measured {
            let cpu = profiles
                .get(&report.broker)
                .and_then(|it| it.cpu_by_bundle());
            for (bundle, load) in report.load.bundles.iter().filter(|it| counts(it.0)) {
                if let Some(cores) = cpu.and_then(|cpu| cpu.bundles.get(bundle)) {
                    let time = Traffic {
                        message_rate_in: cores * 1e3,
                        ..Traffic::default()
                    };
                    self.record(bundle, report.at, Unit::CpuMilliseconds, time);
                } else if let Some(load) = load {
                    self.record(bundle, report.at, Unit::Messages, load.short_term);
                }
            }
        }
        let weights = self.weights();
        for report in &mut reports {
            for (bundle, load) in &mut report.load.bundles {
                if let (Some(load), Some(weight)) = (load, weights.get(bundle)) {
                    load.short_term.message_rate_in = *weight;
                }
            }
            // Probes and repairs choose by the score, which must not include other bundles.
            let held = report.load.bundles.len() as f64;
            report.load.traffic.message_rate_in = held;
            if let Some(cpu) = &mut report.load.cpu {
                cpu.usage = held;
            }
        }
        reports
    }

    fn record(&mut self, bundle: &BundleId, measured_at: Tick, unit: Unit, traffic: Traffic) {
        // Averages have single precision.
        let is_valid = |amount: f64| (0.0..f64::from(f32::MAX)).contains(&amount);
        if is_valid(traffic.messages()) && is_valid(traffic.bytes()) {
            if let Some((_, average)) = self.averages.get_mut(bundle).filter(|it| it.0 == unit) {
                average.record(measured_at, traffic, self.speedup);
            } else {
                let average = AverageTraffic::new(measured_at, traffic);
                self.averages.insert(bundle.clone(), (unit, average));
            }
        }
    }

    /// The weight of each measured partition. The average of each job is 1.
    fn weights(&self) -> BTreeMap<&BundleId, f64> {
        let mut jobs: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (bundle, (unit, traffic)) in &self.averages {
            jobs.entry((job_of(bundle), unit))
                .or_default()
                .push((bundle, traffic.get()));
        }
        let mut weights = BTreeMap::new();
        for partitions in jobs.into_values() {
            let sum: Traffic = partitions.iter().map(|(_, traffic)| *traffic).sum();
            let average = sum * (partitions.len() as f64).recip();
            for (bundle, traffic) in partitions {
                weights.insert(bundle, weight(traffic, average));
            }
        }
        weights
    }
}

/// The traffic of a partition relative to its job's average. Messages and bytes count equally.
fn weight(traffic: Traffic, average: Traffic) -> f64 {
    let ratio = |amount: f64, average: f64| average.is_normal().then(|| amount / average);
    let by_bytes = ratio(traffic.bytes(), average.bytes());
    let Some(by_messages) = ratio(traffic.messages(), average.messages()) else {
        return by_bytes.unwrap_or(1.0);
    };
    let measured = by_messages.midpoint(by_bytes.unwrap_or(by_messages));
    let confidence = average.messages() / (average.messages() + QUIET_RATE);
    1.0 + (measured - 1.0) * confidence
}

impl CoolDowns {
    fn new(duration: Duration) -> Self {
        Self {
            duration,
            ..Self::default()
        }
    }

    /// Records which worker owns each partition of the jobs that have traffic, and returns the
    /// partitions that must not move because they are still in their cool-down. A change in the
    /// list of workers ends all cool-downs.
    pub(super) fn update(
        &mut self,
        now: Tick,
        traffic: &PartitionTraffic,
        reports: &[Reported],
    ) -> Vec<BundleId> {
        let workers = Vec::from_iter(reports.iter().map(|report| report.broker.clone()));
        if workers != self.workers {
            // A new worker has to be filled, also with partitions that have just moved.
            *self = Self::new(self.duration);
            self.workers = workers;
        }
        let busy = traffic
            .averages
            .iter()
            .filter(|(_, (_, average))| average.get() != Traffic::default());
        let weighed_jobs = BTreeSet::from_iter(busy.map(|(bundle, _)| job_of(bundle)));
        for report in reports {
            let bundles = report.load.bundles.keys();
            for bundle in bundles.filter(|bundle| weighed_jobs.contains(&job_of(bundle))) {
                let before = self.owners.insert(bundle.clone(), report.broker.clone());
                if before.is_some_and(|before| before != report.broker) {
                    self.moved_at.insert(bundle.clone(), now);
                }
            }
        }
        self.moved_at.retain(|_, at| now.since(*at) < self.duration);
        self.moved_at.keys().cloned().collect()
    }
}

impl<'a> Coordinators<'a> {
    fn of(protocol: &'a Protocol) -> Self {
        let mut oldest = BTreeMap::new();
        let Some(members) = protocol.members() else {
            return Self(oldest);
        };
        // Sessions are ordered by age.
        for (session, member) in members.sessions() {
            let metadata = members.metadata_of(&member.broker);
            if metadata.spreads_jobs && protocol.is_destination(&member.broker) {
                for job in metadata.jobs.keys() {
                    oldest.entry(job.as_str()).or_insert(*session);
                }
            }
        }
        Self(oldest)
    }

    fn get(&self, bundle: &BundleId) -> Option<SessionToken> {
        let (job, _) = bundle.namespace().job()?;
        self.0.get(job).copied()
    }
}

fn own_session(protocol: &Protocol) -> Option<SessionToken> {
    protocol.session().map(|holder| holder.session)
}

fn job_of(bundle: &BundleId) -> Option<&str> {
    bundle.namespace().job().map(|(job, _)| job)
}
