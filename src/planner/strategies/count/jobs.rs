//! Spreads each job over its workers, and then evens out their totals.
//!
//! Jobs differ in cost, so even totals are not enough. But evening out each job alone would stack
//! the remainders of all jobs on the same workers.

use super::reported;
use crate::ids::{BrokerId, BundleId};
use crate::planner::common::legality::{Legality, ProposedMove};
use crate::planner::{ClusterLoad, Constraints};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The weight of a partition with the average traffic of its job. The messages of different jobs
/// are not comparable, so weights are relative to the job.
const AVERAGE: i64 = 1_000;

/// The weight of an idle partition. If it were zero, one worker could collect them all.
const IDLE: i64 = AVERAGE / 10;

/// A move must leave the destination at least this far below the source's former weight.
const MARGIN_MIN: i64 = AVERAGE / 4;

/// The total weight of the partitions on each worker.
#[derive(Default)]
struct Weights<'a>(BTreeMap<&'a BrokerId, i64>);

struct Partition<'a> {
    /// The partition's current owner and its planned destination, which are the same until the plan
    /// moves it.
    route: ProposedMove<'a>,
    weight: i64,
}

struct Job<'a> {
    partitions: Vec<Partition<'a>>,
    weights: Weights<'a>,
    /// Whether the job's partitions differ in traffic.
    is_weighted: bool,
}

/// The source and the destination of a possible move of a partition. The source's weight exceeds
/// the destination's by `gap`.
#[derive(Clone, Copy)]
struct Pair<'a> {
    from: &'a BrokerId,
    to: &'a BrokerId,
    gap: i64,
}

/// The state that is shared while the partitions of all jobs are spread: the constraint checks, and
/// each worker's total weight over all jobs.
struct Spread<'a, 'b> {
    legality: &'b mut Legality<'a>,
    totals: Weights<'a>,
}

/// Plans moves that spread each job's partitions evenly, and records them in `legality`. Returns at
/// most one move for each partition.
pub(super) fn spread<'a>(
    load: &'a ClusterLoad,
    constraints: &Constraints,
    legality: &mut Legality<'a>,
) -> Vec<ProposedMove<'a>> {
    let mut brokers = Vec::new();
    let mut owned: BTreeMap<&str, Vec<_>> = BTreeMap::new();
    for (broker, report) in &load.brokers {
        if constraints.drained.contains(broker) {
            continue;
        }
        brokers.push(broker);
        for bundle in report.bundles.keys() {
            if let Some((job, _)) = bundle.namespace().job() {
                owned.entry(job).or_default().push((broker, bundle));
            }
        }
    }

    let mut totals = Weights::default();
    let mut jobs = Vec::new();
    for partitions in owned.values() {
        let mut job = Job::new(load, partitions);
        for broker in &brokers {
            let mut bundles = partitions.iter().map(|(_, bundle)| bundle);
            if bundles.any(|bundle| legality.is_allowed(bundle, broker)) {
                job.weights.add(broker, 0);
            }
        }
        for (worker, weight) in &job.weights.0 {
            totals.add(worker, *weight);
        }
        jobs.push(job);
    }

    let mut spread = Spread { legality, totals };
    for job in &mut jobs {
        spread.even_out_job(job);
    }
    spread.even_out_totals(&mut jobs);
    jobs.iter()
        .flat_map(|job| &job.partitions)
        .map(|partition| partition.route)
        .filter(|route| route.from != route.to)
        .collect()
}

impl<'a> Spread<'a, '_> {
    fn even_out_job(&mut self, job: &mut Job<'a>) {
        // Only the first move has to overcome the tolerance. A job that stopped just within the
        // tolerance would leave it again with the next measurement.
        let mut margin = job.weights.tolerance(job.is_weighted);
        loop {
            let workers = job.weights.ranked(&self.totals);
            let has_moved =
                pairs(&workers, margin).any(|pair| self.move_one(job, pair, pair.gap - margin));
            if !has_moved {
                return;
            }
            margin = MARGIN_MIN;
        }
    }

    /// Evens out the workers' totals over all jobs, using only moves that make no job less even.
    fn even_out_totals(&mut self, jobs: &mut [Job<'a>]) {
        let is_weighted = jobs.iter().any(|job| job.is_weighted);
        let margin = self.totals.tolerance(is_weighted);
        loop {
            let workers = self.totals.ranked(&self.totals);
            let has_moved = pairs(&workers, margin).any(|pair| {
                jobs.iter_mut().any(|job| {
                    let job_gap = job.weights.of(pair.from) - job.weights.of(pair.to);
                    self.move_one(job, pair, job_gap.min(pair.gap - margin))
                })
            });
            if !has_moved {
                return;
            }
        }
    }

    /// Moves the partition, of at most `weight_max`, that best evens out a pair of workers. Returns
    /// `false` if none may move.
    fn move_one(&mut self, job: &mut Job<'a>, pair: Pair<'a>, weight_max: i64) -> bool {
        let Pair { from, to, gap } = pair;
        if weight_max < IDLE || !job.weights.0.contains_key(to) {
            return false;
        }
        let mut candidates: Vec<_> = job
            .partitions
            .iter_mut()
            .filter(|partition| partition.weight <= weight_max && partition.route.to == from)
            .collect();
        // Among equals, a partition that this plan moves anyway costs no further handover.
        candidates.sort_by_key(|partition| {
            let is_moved = partition.route.from != from;
            ((gap - 2 * partition.weight).abs(), Reverse(is_moved))
        });
        for partition in candidates {
            let step = ProposedMove {
                from,
                to,
                ..partition.route
            };
            if self.legality.keep_reason(step.bundle).is_some()
                || self.legality.deny_reason(step).is_some()
            {
                continue;
            }
            self.legality.record_move(step);
            partition.route.to = to;
            for weights in [&mut job.weights, &mut self.totals] {
                weights.add(from, -partition.weight);
                weights.add(to, partition.weight);
            }
            return true;
        }
        false
    }
}

impl<'a> Job<'a> {
    fn new(load: &ClusterLoad, owned: &[(&'a BrokerId, &'a BundleId)]) -> Self {
        let rate = |owner, bundle| reported(load, owner, bundle).short_term.messages().max(0.0);
        let sum: f64 = owned
            .iter()
            .map(|&(owner, bundle)| rate(owner, bundle))
            .sum();
        let average_rate = sum / owned.len() as f64;
        let mut job = Self {
            partitions: Vec::new(),
            weights: Weights::default(),
            is_weighted: false,
        };
        for &(owner, bundle) in owned {
            let weight = if average_rate.is_normal() {
                let relative = rate(owner, bundle) / average_rate;
                ((relative * AVERAGE as f64).round() as i64).max(IDLE)
            } else {
                AVERAGE
            };
            let topics = reported(load, owner, bundle).topics;
            let route = ProposedMove::new(bundle, topics, owner, owner);
            job.partitions.push(Partition { route, weight });
            job.weights.add(owner, weight);
            job.is_weighted |= weight != AVERAGE;
        }
        job
    }
}

impl<'a> Weights<'a> {
    fn of(&self, worker: &BrokerId) -> i64 {
        self.0.get(worker).copied().unwrap_or(0)
    }

    /// Returns the workers with their weights, the lightest first.
    fn ranked(&self, tie_breaker: &Self) -> Vec<(&'a BrokerId, i64)> {
        let mut workers = Vec::from_iter(self.0.clone());
        workers.sort_by_key(|&(worker, weight)| (weight, tie_breaker.of(worker)));
        workers
    }

    /// Returns the margin by which a move must leave its destination below the source's former
    /// weight. Weights from traffic (`is_weighted`) fluctuate, so their margin is larger: a quarter
    /// of the average worker's weight, and at least half of an average partition's.
    fn tolerance(&self, is_weighted: bool) -> i64 {
        if !is_weighted {
            return MARGIN_MIN;
        }
        let share = self.0.values().sum::<i64>() / self.0.len().max(1) as i64;
        (share / 4).max(AVERAGE / 2)
    }

    fn add(&mut self, worker: &'a BrokerId, weight: i64) {
        *self.0.entry(worker).or_default() += weight;
    }
}

/// Returns the pairs of ranked workers that differ by more than `margin`, beginning with the
/// extremes.
fn pairs<'a>(workers: &[(&'a BrokerId, i64)], margin: i64) -> impl Iterator<Item = Pair<'a>> {
    workers.iter().rev().flat_map(move |&(from, heavier)| {
        let pair = move |&(to, lighter)| Pair {
            from,
            to,
            gap: heavier - lighter,
        };
        let all = workers.iter().map(pair);
        all.take_while(move |pair| pair.gap > margin)
    })
}
