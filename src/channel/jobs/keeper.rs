//! Keeps the partitions of jobs assigned, and finds those that do not run.

use super::runner::Runner;
use crate::channel::commands::command::BundleCommand;
use crate::channel::runtime::core::Core;
use crate::channel::runtime::replies::ReplyTo;
use crate::clock::Tick;
use crate::ids::BundleId;
use crate::protocol::{Protocol, Request};
use crate::state::Record;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Checks all partitions once in each retry interval. Every broker that runs a job does this, so it
/// does not depend on the leader; of conflicting requests the first one wins.
#[derive(Debug, Default)]
pub(crate) struct Keeper {
    due: Tick,
}

/// What a partition needs.
enum Repair {
    Create,
    Assign,
    /// A leader of an earlier release has given it to a broker that does not run it.
    Move,
}

impl Keeper {
    /// Checks the partitions if that is due, and returns when it is due next. Call it only while
    /// the broker is ready.
    pub(crate) fn run(&mut self, core: &Arc<Core>, now: Tick) -> Option<Tick> {
        let jobs = &core.jobs;
        if self.due <= now && !jobs.partitions.is_empty() {
            self.due = now.after(jobs.retry_interval);
            let protocol = core.protocol.read();
            let needed = |bundle| Some((bundle, Repair::of(&protocol, bundle)?));
            let repairs: Vec<_> = jobs.partitions.keys().filter_map(needed).collect();
            drop(protocol);
            for (bundle, repair) in repairs {
                repair.submit(core, bundle);
            }
        }
        (!jobs.partitions.is_empty()).then_some(self.due)
    }
}

impl Repair {
    fn of(protocol: &Protocol, bundle: &BundleId) -> Option<Self> {
        let Some(row) = protocol.table().get(bundle) else {
            return Some(Self::Create);
        };
        match &row.record {
            Record::Free => Some(Self::Assign),
            Record::Owned { owner } => {
                let members = protocol.members()?;
                let runs = members.serves(&owner.broker, bundle.namespace());
                (members.is_alive(owner.session) && !runs).then_some(Self::Move)
            }
            _ => None,
        }
    }

    /// The next check sees what became of it.
    fn submit(self, core: &Arc<Core>, bundle: &BundleId) {
        let (namespace, timeout) = (bundle.namespace().clone(), core.jobs.retry_interval);
        match self {
            Self::Create => {
                let request = Request::CreateNamespace {
                    namespace: namespace.clone(),
                    cuts: None,
                    expected: None,
                };
                let asked = Arc::clone(core);
                let assign = move |_| asked.locate(namespace, 0, timeout, || {});
                core.submit(request, Some(timeout), ReplyTo::Internal(Box::new(assign)));
            }
            Self::Assign => core.locate(namespace, 0, timeout, || {}),
            Self::Move => {
                _ = BundleCommand::new(core, bundle.clone())
                    .within(timeout)
                    .move_away()
            }
        }
    }
}

impl Runner {
    /// The partitions that no broker serves, and those whose task is in its backoff here.
    pub(crate) fn idle(&self, core: &Core, protocol: &Protocol) -> Vec<BundleId> {
        let is_unserved = |bundle: &&BundleId| core.served_at(protocol, bundle).is_none();
        let unserved = self.partitions.keys().filter(is_unserved).cloned();
        let failing = self.failing().into_iter().map(|(bundle, _)| bundle);
        let mut idle: Vec<_> = unserved.chain(failing).collect();
        idle.sort_unstable();
        idle.dedup();
        idle
    }

    /// One sentence for each job whose tasks fail on this broker.
    pub(crate) fn problems(&self) -> Vec<String> {
        let mut by_job = BTreeMap::new();
        for (bundle, error) in self.failing() {
            if let Some((job, index)) = self.partitions.get(&bundle) {
                by_job.entry(&job.name).or_insert((0, index, error)).0 += 1;
            }
        }
        let describe = |(job, (count, index, error))| match count {
            1 => format!("partition {index} of job {job} is waiting to be restarted: {error}"),
            _ => format!(
                "{count} partitions of job {job} are waiting to be restarted; partition {index}: \
                 {error}"
            ),
        };
        by_job.into_iter().map(describe).collect()
    }
}
