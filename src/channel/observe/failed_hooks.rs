//! The most recent hook failures.

use crate::clock::Tick;
use crate::ids::BundleId;
use crate::protocol::HookId;
use crate::sync::Mutex;
use std::collections::VecDeque;
use std::time::Duration;

/// The maximum number of hook failures that are kept.
const FAILURES_MAX: usize = 100;

/// A hook that failed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FailedHook {
    /// The hook's name: `prepare`, `acquire`, `release` or `split`.
    pub kind: &'static str,
    /// The bundle that the hook was called for.
    pub bundle: BundleId,
    /// The application's error message.
    pub reason: String,
    /// The time since the hook failed.
    pub ago: Duration,
}

/// A bounded list of hook failures.
#[derive(Debug, Default)]
pub(crate) struct FailedHooks {
    /// Guards the failures, oldest first. Held to add or copy them.
    last: Mutex<VecDeque<Failure>>,
}

#[derive(Clone, Debug)]
pub(crate) struct Failure {
    pub(crate) id: HookId,
    pub(crate) kind: &'static str,
    pub(crate) bundle: BundleId,
    pub(crate) reason: String,
    pub(crate) at: Tick,
}

impl FailedHooks {
    pub(crate) fn record(&self, failure: Failure) {
        let mut last = self.last.lock();
        last.push_back(failure);
        if last.len() > FAILURES_MAX {
            last.pop_front();
        }
    }

    /// Returns the failure of a hook run.
    pub(crate) fn find(&self, id: HookId) -> Option<Failure> {
        let last = self.last.lock();
        last.iter().rev().find(|failure| failure.id == id).cloned()
    }

    /// Returns the retained failures, oldest first.
    pub(crate) fn list(&self, now: Tick) -> Vec<FailedHook> {
        let last = self.last.lock();
        last.iter().map(|failure| failure.to_public(now)).collect()
    }

    pub(crate) fn last(&self, now: Tick) -> Option<FailedHook> {
        self.last
            .lock()
            .back()
            .map(|failure| failure.to_public(now))
    }
}

impl Failure {
    fn to_public(&self, now: Tick) -> FailedHook {
        FailedHook {
            kind: self.kind,
            bundle: self.bundle.clone(),
            reason: self.reason.clone(),
            ago: now.since(self.at),
        }
    }
}
