//! Keeps jobs spread when their partitions are placed, so that no round has to move them again.

use crate::ids::{BrokerId, BundleId, IdMap, Namespace};

/// How many partitions each broker has, or is about to get.
#[derive(Debug, Default)]
pub(super) struct JobCounts {
    locations: IdMap<BundleId, BrokerId>,
    /// By broker and job. No count is zero, and no map is empty.
    counts: IdMap<BrokerId, IdMap<Namespace, usize>>,
}

/// Orders the brokers for a partition, the best first.
#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
struct Fullness {
    of_job: usize,
    of_all_jobs: usize,
}

impl JobCounts {
    /// The candidates with the fewest partitions of a job and, among those, of all jobs.
    pub(super) fn emptiest(&self, job: &Namespace, candidates: &[BrokerId]) -> Vec<BrokerId> {
        let fullness = |broker: &BrokerId| match self.counts.get(broker) {
            Some(counts) => Fullness {
                of_job: counts.get(job).copied().unwrap_or(0),
                of_all_jobs: counts.values().sum(),
            },
            None => Fullness::default(),
        };
        let least = candidates.iter().map(fullness).min();
        let mut emptiest = candidates.to_vec();
        emptiest.retain(|broker| Some(fullness(broker)) == least);
        emptiest
    }

    /// Records where a bundle is, if it is a partition of a job.
    pub(super) fn locate(&mut self, bundle: &BundleId, broker: Option<&BrokerId>) {
        let Some(job) = bundle.namespace().job_name() else {
            return;
        };
        if let Some(before) = self.locations.remove(bundle)
            && let Some(counts) = self.counts.get_mut(&before)
        {
            match counts.get_mut(&job) {
                Some(count) if *count > 1 => *count -= 1,
                _ => _ = counts.remove(&job),
            }
            if counts.is_empty() {
                self.counts.remove(&before);
            }
        }
        if let Some(broker) = broker {
            self.locations.insert(bundle.clone(), broker.clone());
            let counts = self.counts.entry(broker.clone()).or_default();
            *counts.entry(job).or_default() += 1;
        }
    }
}
