//! Keeps jobs spread when their partitions are placed, so that no round has to move them again.

use crate::ids::{BrokerId, BundleId, IdMap, Namespace};
use crate::planner::{AtRandom, ClusterLoad, DenyReason, Placement, Plan, Profiles};

/// Offers a partition first to the brokers with the fewest of its job, and lets another placement
/// choose among those. It wraps only default placements: the application's own sees all brokers.
#[derive(Debug)]
pub(crate) struct SpreadJobs {
    inner: Box<dyn Placement>,
    jobs: JobCounts,
}

/// How many partitions each broker has, or is about to get.
#[derive(Debug, Default)]
struct JobCounts {
    locations: IdMap<BundleId, BrokerId>,
    /// The number of partitions, by broker and job. No count is zero, and no inner map is empty.
    counts: IdMap<BrokerId, IdMap<Namespace, usize>>,
}

/// A broker's numbers of partitions, of one job and of all jobs. As a sort key, it puts the best
/// broker for a partition of that job first.
#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
struct Fullness {
    of_job: usize,
    of_all_jobs: usize,
}

impl SpreadJobs {
    pub(crate) fn around(inner: Box<dyn Placement>) -> Box<dyn Placement> {
        let jobs = JobCounts::default();
        Box::new(Self { inner, jobs })
    }
}

impl Placement for SpreadJobs {
    fn place(&mut self, bundle: &BundleId, candidates: &[BrokerId]) -> Option<BrokerId> {
        let Some(job) = bundle.namespace().job_name() else {
            return self.inner.place(bundle, candidates);
        };
        self.jobs.locate(bundle, None);
        let emptiest = self.jobs.emptiest(&job, candidates);
        let chosen = self.inner.place(bundle, &emptiest);
        let chosen = chosen.or_else(|| self.inner.place(bundle, candidates));
        self.jobs.locate(bundle, chosen.as_ref());
        chosen
    }

    fn observe(&mut self, load: &ClusterLoad) {
        self.inner.observe(load);
    }

    fn observe_profiles(&mut self, profiles: &Profiles) {
        self.inner.observe_profiles(profiles);
    }

    fn adopt(&mut self, plan: &Plan) {
        self.inner.adopt(plan);
    }

    fn observe_established(&mut self, brokers: &[BrokerId]) {
        self.inner.observe_established(brokers);
    }

    fn observe_takeover(&mut self, bundle: &BundleId) {
        self.inner.observe_takeover(bundle);
    }

    fn follow(&mut self, bundle: &BundleId, broker: Option<&BrokerId>) {
        self.inner.follow(bundle, broker);
        self.jobs.locate(bundle, broker);
    }

    fn anticipate(&mut self, bundle: &BundleId, candidates: &[BrokerId]) -> Option<BrokerId> {
        let Some(job) = bundle.namespace().job_name() else {
            return self.inner.anticipate(bundle, candidates);
        };
        let emptiest = self.jobs.emptiest(&job, candidates);
        // The counts of a job can be predicted even if the choice among equals cannot.
        let chosen = self.inner.anticipate(bundle, &emptiest);
        let chosen = chosen.or_else(|| AtRandom::default().place(bundle, &emptiest))?;
        self.jobs.locate(bundle, Some(&chosen));
        Some(chosen)
    }

    fn deny(&self, bundle: &BundleId, broker: &BrokerId) -> Option<DenyReason> {
        self.inner.deny(bundle, broker)
    }
}

impl JobCounts {
    /// The candidates with the fewest partitions of a job and, among those, of all jobs.
    fn emptiest(&self, job: &Namespace, candidates: &[BrokerId]) -> Vec<BrokerId> {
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
    fn locate(&mut self, bundle: &BundleId, broker: Option<&BrokerId>) {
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::KeyRange;

    #[test]
    fn partitions_of_an_earlier_departure_count_without_a_balancer() {
        let [old, new] = ["old", "new"].map(|name| name.parse::<BrokerId>().unwrap());
        let both = [old.clone(), new.clone()];
        let job: Namespace = "shop/emails".parse().unwrap();
        let partition = |index| BundleId::new(job.job_partition(index).unwrap(), KeyRange::FULL);
        let mut placement = SpreadJobs::around(Box::new(AtRandom::default()));
        for index in 0..4 {
            placement.follow(&partition(index), Some(&old));
        }
        for index in 4..8 {
            let chosen = placement.anticipate(&partition(index), &both);
            assert_eq!(chosen.as_ref(), Some(&new));
        }
        let chosen = [8, 9].map(|index| placement.place(&partition(index), &both));
        assert_ne!(chosen[0], chosen[1]);
    }
}
