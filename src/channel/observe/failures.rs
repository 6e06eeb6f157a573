//! The failures of background work, which has no caller to return an error to.

use crate::clock::{BootClock, Clock, Tick};
use crate::sync::Mutex;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

/// How long retried work may keep failing before it is listed as a problem. A broken connection or
/// an election in the store takes less.
const TOLERATED: Duration = Duration::from_secs(5);

/// How long a failure of retried work is kept after the last attempt. Work that is not attempted
/// again by then is no longer needed. The slowest periodic work runs once a minute.
const RETRY_RETENTION: Duration = Duration::from_secs(150);

/// How long a single event is listed: long enough for an alert to fire.
const EVENT_RETENTION: Duration = Duration::from_secs(600);

/// The kind of background work that has failed. Each source has at most one problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Source {
    /// The thread with this name has panicked.
    Thread(&'static str),
    /// A later process has registered under this broker's name.
    Name,
    /// The work with this description keeps failing.
    Retried(&'static str),
    /// The last compaction failed.
    Compaction,
    /// The strategy failed in the last round.
    Strategy,
    /// The last round of spreading jobs failed.
    Spreading,
    /// The strategy could not use the load reports.
    Reports,
    /// The load stays uneven, and the strategy moves nothing.
    Imbalance,
    /// A measurement of this broker's load failed.
    Meter,
    /// The load store drops a part of this broker's reports.
    LoadStore,
    /// This broker's splitter could not use its load report.
    Splitter,
    /// The leader ignores this broker's measurements.
    Leader,
    /// The witness directory cannot be used.
    Witness,
    /// The application's placement has panicked.
    Placement,
    /// A listener has panicked.
    Listener,
    /// A `cancel` hook has panicked.
    Cancel,
}

/// The current failures of background work, which [`Status::problems`](crate::Status::problems)
/// lists. Each broker has one, and so has each connection of an engine.
#[derive(Debug)]
pub struct Failures {
    clock: Arc<dyn Clock>,
    /// Guards the current failure of each kind of background work. Held to replace or copy them.
    by_source: Mutex<BTreeMap<Source, Failure>>,
}

#[derive(Debug)]
struct Failure {
    /// The description of the problem, or `None` while retried work has failed for less than
    /// [`TOLERATED`].
    text: Option<String>,
    since: Tick,
    expires: Option<Tick>,
}

impl Failure {
    fn is_current(&self, now: Tick) -> bool {
        self.expires.is_none_or(|expires| now < expires)
    }
}

impl Default for Failures {
    fn default() -> Self {
        Self::new(Arc::new(BootClock))
    }
}

impl Failures {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Self {
        let by_source = Mutex::default();
        Self { clock, by_source }
    }

    /// Returns the source and description of each current problem.
    pub(crate) fn list(&self) -> Vec<(Source, String)> {
        let now = self.clock.now();
        let by_source = self.by_source.lock();
        by_source
            .iter()
            .filter(|(_, failure)| failure.is_current(now))
            .filter_map(|(source, failure)| Some((*source, failure.text.clone()?)))
            .collect()
    }

    /// Sets or clears a problem that lasts until the next call.
    pub(crate) fn set(&self, source: Source, problem: Option<String>) {
        match problem {
            Some(text) => self.insert(source, text, None),
            None => _ = self.by_source.lock().remove(&source),
        }
    }

    /// Lists a one-time failure as a problem for `EVENT_RETENTION`. It has to expire, because the
    /// work is not retried, and so no later success would clear it.
    pub(crate) fn record_event(&self, source: Source, text: String) {
        self.insert(source, text, Some(EVENT_RETENTION));
    }

    /// Records an attempt at work that is retried. `work` completes the sentence "cannot ...".
    pub fn record_attempt<T>(&self, work: &'static str, result: &Result<T, impl Display>) {
        let Err(error) = result else {
            return self.clear(work);
        };
        let text = format!("cannot {work}: {error}");
        let source = Source::Retried(work);
        let now = self.clock.now();
        let mut by_source = self.by_source.lock();
        let earlier = by_source.get(&source).filter(|it| it.is_current(now));
        let since = earlier.map_or(now, |earlier| earlier.since);
        let failure = Failure {
            text: (now.since(since) >= TOLERATED).then_some(text),
            since,
            expires: Some(now.after(RETRY_RETENTION)),
        };
        by_source.insert(source, failure);
    }

    /// Forgets the failed attempts at work that has succeeded, or is no longer needed.
    pub fn clear(&self, work: &'static str) {
        self.set(Source::Retried(work), None);
    }

    fn insert(&self, source: Source, text: String, retention: Option<Duration>) {
        let now = self.clock.now();
        let failure = Failure {
            text: Some(text),
            since: now,
            expires: retention.map(|retention| now.after(retention)),
        };
        self.by_source.lock().insert(source, failure);
    }
}
