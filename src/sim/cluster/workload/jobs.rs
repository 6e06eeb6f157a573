//! The jobs of a chaos run, and the workers that run them.
//!
//! Workers use the channel's own job code. Each runs only some of the jobs, and on some workers a
//! job's tasks always fail although `acquire` succeeds, as after a bad deployment.

use crate::channel::{self, HookError, HookTask};
use crate::ids::{BrokerId, BundleId, KeyRange, Namespace};
use crate::sim::rng::Rng;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

const JOB_NAMES: [&str; 2] = ["tenant/outbox", "tenant/indexer"];

/// The number of partitions of each job.
const PARTITIONS: u32 = 4;

/// The jobs of each worker. Clones share the state of the tasks.
#[derive(Clone, Debug, Default)]
pub(in crate::sim) struct Jobs {
    workers: BTreeMap<BrokerId, Vec<Arc<Deployment>>>,
}

/// The state of one job on one worker, which survives restarts of the worker.
#[derive(Debug)]
struct Deployment {
    job: Namespace,
    is_broken: AtomicBool,
    /// How many tasks run, by the index of their partition.
    running: BTreeMap<u32, AtomicU32>,
}

/// Counts a task as running until its future is dropped.
struct RunningTask<'a>(&'a AtomicU32);

impl Jobs {
    /// Draws three to five workers, their jobs, and which of those are broken.
    pub(in crate::sim) fn draw(rng: &mut Rng) -> Self {
        let mut jobs = Self::default();
        let names = (1..=3 + rng.below(3)).flat_map(|number| BrokerId::new(format!("w{number}")));
        for worker in names {
            for job in JOB_NAMES.into_iter().flat_map(Namespace::new) {
                if rng.per_mille(250) {
                    continue;
                }
                let deployment = Deployment {
                    job,
                    is_broken: AtomicBool::new(rng.per_mille(500)),
                    running: (0..PARTITIONS)
                        .map(|index| (index, AtomicU32::new(0)))
                        .collect(),
                };
                let deployments = jobs.workers.entry(worker.clone()).or_default();
                deployments.push(Arc::new(deployment));
            }
        }
        jobs
    }

    pub(in crate::sim) fn workers(&self) -> impl Iterator<Item = &BrokerId> {
        self.workers.keys()
    }

    /// Adds the jobs of `worker` to the builder of its new process, which serves no other
    /// namespaces.
    pub(in crate::sim) fn configure(
        &self,
        worker: &BrokerId,
        mut builder: channel::Builder,
        runtime: fn(HookTask),
    ) -> channel::Builder {
        for deployment in self.workers.get(worker).into_iter().flatten() {
            let shared = Arc::clone(deployment);
            let task = move |index, _| Arc::clone(&shared).run_task(index);
            builder = builder.run(deployment.job.as_str(), PARTITIONS, runtime, task);
        }
        builder.serves([])
    }

    /// The partitions of all jobs, once for each worker that runs them.
    pub(in crate::sim) fn partitions(&self) -> impl Iterator<Item = BundleId> {
        let deployments = self.workers.values().flatten();
        let namespaces = deployments.flat_map(|deployment| {
            (0..PARTITIONS).flat_map(|index| deployment.job.job_partition(index))
        });
        namespaces.map(|namespace| BundleId::new(namespace, KeyRange::FULL))
    }

    /// Whether a bundle is a partition of one of these jobs.
    pub(in crate::sim) fn has_partition(&self, bundle: &BundleId) -> bool {
        self.workers()
            .any(|worker| self.deployment(worker, bundle).is_some())
    }

    /// Whether a bundle is a partition whose task always fails on this worker.
    pub(in crate::sim) fn fails(&self, worker: &BrokerId, bundle: &BundleId) -> bool {
        let deployment = self.deployment(worker, bundle);
        deployment.is_some_and(|deployment| deployment.is_broken.load(Ordering::Relaxed))
    }

    /// Whether a bundle is a partition whose task is not running on this broker.
    pub(in crate::sim) fn is_idle(&self, broker: &BrokerId, bundle: &BundleId) -> bool {
        let Some((_, index)) = bundle.namespace().job() else {
            return false;
        };
        let deployment = self.deployment(broker, bundle);
        let tasks = deployment.and_then(|deployment| deployment.running.get(&index));
        self.has_partition(bundle) && tasks.is_none_or(|tasks| tasks.load(Ordering::Relaxed) == 0)
    }

    /// Repairs all broken jobs, so that their tasks no longer fail from their next start on.
    pub(in crate::sim) fn repair(&mut self) {
        for deployment in self.workers.values().flatten() {
            deployment.is_broken.store(false, Ordering::Relaxed);
        }
    }

    fn deployment(&self, worker: &BrokerId, bundle: &BundleId) -> Option<&Arc<Deployment>> {
        let deployments = self.workers.get(worker)?;
        let (job, _) = bundle.namespace().job()?;
        deployments
            .iter()
            .find(|deployment| deployment.job.as_str() == job)
    }
}

impl Deployment {
    async fn run_task(self: Arc<Self>, index: u32) -> Result<(), HookError> {
        if self.is_broken.load(Ordering::Relaxed) {
            return Err("an injected fault".into());
        }
        let _running = self.running.get(&index).map(RunningTask::new);
        std::future::pending().await
    }
}

impl<'a> RunningTask<'a> {
    fn new(count: &'a AtomicU32) -> Self {
        count.fetch_add(1, Ordering::Relaxed);
        Self(count)
    }
}

impl Drop for RunningTask<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
