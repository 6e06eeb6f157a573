//! Keeps the partitions of jobs assigned, and finds those that do not run.

use super::runner::{Failing, Runner};
use crate::clock::Tick;
use crate::ids::BundleId;
use crate::protocol::{Ask, Protocol, Request};
use crate::state::{AttemptState, Record};
use std::collections::BTreeMap;

/// The number of consecutive task failures after which a partition moves to another broker, as if
/// its `acquire` had failed.
const FAILURES_MAX: u32 = 5;

/// Checks all partitions once in each retry interval. Every broker that runs a job does this, so it
/// does not depend on the leader; of conflicting requests the first one wins.
///
/// Workers that start a new job together therefore each create all of its partitions. A worker cannot
/// see the others' entries in flight, so it could avoid that only by waiting for them. That would
/// delay the partitions whenever one of those workers has died.
#[derive(Debug, Default)]
pub(crate) struct Keeper {
    due: Tick,
}

impl Keeper {
    /// When the next check is due, if there are jobs.
    pub(crate) fn next_check(&self, jobs: &Runner) -> Option<Tick> {
        (!jobs.partitions.is_empty()).then_some(self.due)
    }

    /// Checks the partitions if that is due, and returns the requests that they need. The next
    /// check sees their outcome. Call it only while the broker is ready.
    pub(crate) fn check(&mut self, jobs: &Runner, protocol: &Protocol, now: Tick) -> Vec<Ask> {
        if now < self.due {
            return Vec::new();
        }
        self.due = now.after(jobs.retry_interval);
        let partitions = jobs.partitions.keys();
        let repairs = partitions.filter_map(|bundle| repair(protocol, bundle));
        let mut requests = Vec::from_iter(repairs);
        for bundle in jobs.partitions.keys() {
            if let Some(attempts) = protocol.table().attempts().of(bundle)
                && attempts.current == Some(AttemptState::Unproven)
                && jobs.is_proven(bundle, attempts, now)
            {
                requests.push(Ask::ReportTask {
                    bundle: bundle.clone(),
                    outcome: Ok(()),
                });
            }
        }
        for failing in jobs.failing(now) {
            // Without another broker, the task is simply restarted here.
            if failing.is_in_backoff
                && failing.failures >= FAILURES_MAX
                && protocol.has_other_destination(&failing.bundle)
            {
                requests.push(Ask::ReportTask {
                    bundle: failing.bundle,
                    outcome: Err(failing.error),
                });
            }
        }
        requests
    }
}

/// Returns the request that creates, assigns or moves a partition so that it can run, or `None` if
/// it needs none.
fn repair(protocol: &Protocol, bundle: &BundleId) -> Option<Ask> {
    let namespace = || bundle.namespace().clone();
    let Some(row) = protocol.table().get(bundle) else {
        let create = Request::CreateNamespace {
            namespace: namespace(),
            cuts: None,
            expected: None,
        };
        return Some(create.into());
    };
    match &row.record {
        Record::Free => {
            let namespace = namespace();
            Some(Request::Locate { namespace, key: 0 }.into())
        }
        // A leader of an earlier release may have given it to a broker that does not run it.
        Record::Owned { owner } => {
            let members = protocol.members()?;
            let runs = members.serves(&owner.broker, bundle.namespace());
            (members.is_alive(owner.session) && !runs).then(|| move_away(bundle.clone()))
        }
        _ => None,
    }
}

fn move_away(bundle: BundleId) -> Ask {
    let expected = None;
    Ask::MoveAway { bundle, expected }
}

impl Runner {
    /// Returns the partitions that no broker serves, and those whose task is waiting on this broker
    /// to be restarted.
    pub(crate) fn idle(&self, now: Tick, is_served: impl Fn(&BundleId) -> bool) -> Vec<BundleId> {
        let is_unserved = |bundle: &&BundleId| !is_served(bundle);
        let unserved = self.partitions.keys().filter(is_unserved).cloned();
        let failing = self.failing(now).into_iter();
        let failing = failing.filter_map(|failing| failing.is_in_backoff.then_some(failing.bundle));
        let mut idle: Vec<_> = unserved.chain(failing).collect();
        idle.sort_unstable();
        idle.dedup();
        idle
    }

    /// Returns a problem description for each job whose tasks fail on this broker.
    pub(crate) fn problems(&self, now: Tick) -> Vec<String> {
        let mut by_job = BTreeMap::new();
        for Failing { bundle, error, .. } in self.failing(now) {
            if let Some((job, index)) = self.partitions.get(&bundle) {
                by_job.entry(&job.name).or_insert((0, index, error)).0 += 1;
            }
        }
        let describe = |(job, (count, index, error))| match count {
            1 => {
                format!("partition {index} of job {job} has failed and is being restarted: {error}")
            }
            _ => format!(
                "{count} partitions of job {job} have failed and are being restarted; \
                 partition {index}: {error}"
            ),
        };
        by_job.into_iter().map(describe).collect()
    }
}
