//! The thread that compacts on request.

use super::attempt::{Attempt, Config, End, Progress, Report};
use super::error::Error;
use super::history::History;
use crate::ids::{Epoch, Position};
use crate::log::{EventLog, Payload, TailItem};
use crate::pending::{self, Completer, Pending};
use crate::sync::thread::{self, JoinHandle};
use crate::sync::{Condvar, Mutex};
use crate::table::{self, Feed, FeedItem};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

/// How long the thread waits for the log before it checks whether it has to stop.
const STOP_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// A thread that runs one compaction [`Attempt`] at a time.
///
/// # Examples
///
/// ```
/// use deedbook::clock::BootClock;
/// use deedbook::compactor::{Compactor, Config, End};
/// use deedbook::ids::{Epoch, LogId, SessionToken};
/// use deedbook::log::{Member, MemberLog, MemoryLog};
/// use std::sync::Arc;
///
/// let log = Arc::new(MemoryLog::new(LogId::new(1), Arc::new(BootClock)));
/// let session = SessionToken::new(1);
/// log.append_member(Member::Joined { broker: "b:1".parse().unwrap() });
/// log.append_member(Member::Elected { session });
///
/// let compactor = Compactor::start(log.clone(), Config::default())?;
/// let report = compactor.request(Epoch::new(2), End::CaughtUp).wait().unwrap()?;
/// assert_eq!(report.horizon_after, log.end());
/// compactor.stop();
/// # Ok::<(), deedbook::compactor::Error>(())
/// ```
#[derive(Debug)]
#[doc(alias("StrategicTwoPhaseCompactor"))]
pub struct Compactor {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Debug)]
struct Shared {
    log: Arc<dyn EventLog>,
    config: Config,
    /// Guards the requests. No other lock is taken and no step is done while it is held.
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    queued: Option<Request>,
    paused: bool,
    /// Why the thread has stopped, if it has.
    stop_reason: Option<Error>,
}

/// How far to compact. If the log is only trimmed, no table is read and the [`Report`] is empty.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Goal {
    /// Compact the log up to this point.
    UpTo(End),
    /// Leave this many of the newest changes after the snapshot. If the log has no older records to
    /// compact, only trim it.
    Keep(u64),
    /// Only trim to the existing snapshot, which lets the engine free its space.
    Trim,
}

#[derive(Debug)]
struct Request {
    epoch: Epoch,
    goal: Goal,
    completer: Completer<Result<Report, Error>>,
    pending: Pending<Result<Report, Error>>,
}

impl Compactor {
    /// Starts the compactor's thread, which then waits for requests.
    ///
    /// # Errors
    ///
    /// [`Error::NoThread`] if the thread cannot be spawned.
    pub fn start(log: Arc<dyn EventLog>, config: Config) -> Result<Self, Error> {
        let shared = Arc::new(Shared {
            log,
            config,
            state: Mutex::new(State::default()),
            changed: Condvar::new(),
        });
        let thread = thread::Builder::new().name("deedbook-compactor".to_owned());
        let worker = Arc::clone(&shared);
        let thread = thread.spawn(move || worker.run());
        let thread = thread.map_err(|error| Error::NoThread { kind: error.kind() })?;
        Ok(Self {
            shared,
            thread: Some(thread),
        })
    }

    /// Requests a compaction on behalf of the leader of `epoch`, after the current one. If another
    /// request is already queued, both share one attempt, with the epoch and end of the later
    /// request.
    pub fn request(&self, epoch: Epoch, end: End) -> Pending<Result<Report, Error>> {
        self.request_goal(epoch, Goal::UpTo(end))
    }

    /// Queues a compaction with the given goal. As in [`request`](Self::request), a later request
    /// replaces the epoch and goal of one that is still queued.
    pub(crate) fn request_goal(&self, epoch: Epoch, goal: Goal) -> Pending<Result<Report, Error>> {
        let mut state = self.shared.state.lock();
        if let Some(error) = &state.stop_reason {
            return pending::ready(Err(error.clone()));
        }
        let pending = match &mut state.queued {
            Some(queued) => {
                queued.epoch = epoch;
                queued.goal = goal;
                queued.pending.clone()
            }
            queued => {
                let (completer, pending) = pending::channel();
                *queued = Some(Request {
                    epoch,
                    goal,
                    completer,
                    pending: pending.clone(),
                });
                pending
            }
        };
        drop(state);
        self.shared.changed.notify_all();
        pending
    }

    /// Pauses the thread after its current step, until [`resume`](Self::resume).
    pub fn pause(&self) {
        self.shared.state.lock().paused = true;
    }

    /// Continues after a pause.
    pub fn resume(&self) {
        self.shared.state.lock().paused = false;
        self.shared.changed.notify_all();
    }

    /// Stops the thread after its current step, and waits for it. Unfinished requests get
    /// [`Error::Stopped`]. Dropping the compactor does the same.
    pub fn stop(self) {}
}

impl Drop for Compactor {
    fn drop(&mut self) {
        self.shared.shut_down(Error::Stopped);
        if let Some(thread) = self.thread.take() {
            // A panic was caught and reported by the thread.
            let _ = thread.join();
        }
    }
}

impl Shared {
    fn run(&self) {
        while let Some(request) = self.next_request() {
            let outcome = catch_unwind(AssertUnwindSafe(|| self.compact(&request)));
            let result = outcome.unwrap_or_else(|_| {
                self.shut_down(Error::Panicked);
                Err(Error::Panicked)
            });
            request.completer.complete(result);
        }
    }

    /// Waits for the next request. Returns `None` once the compactor is stopped.
    fn next_request(&self) -> Option<Request> {
        let mut state = self.state.lock();
        loop {
            if state.stop_reason.is_some() {
                return None;
            }
            if !state.paused
                && let Some(request) = state.queued.take()
            {
                return Some(request);
            }
            self.changed.wait(&mut state);
        }
    }

    fn compact(&self, request: &Request) -> Result<Report, Error> {
        let end = match request.goal {
            Goal::UpTo(end) => Some(end),
            Goal::Keep(changes) => self.find_history_start(changes)?.map(End::At),
            Goal::Trim => None,
        };
        let Some(end) = end else {
            let horizon = self.horizon()?;
            let trimmed = self.log.trim(horizon);
            trimmed.map_err(|source| Error::Trim { horizon, source })?;
            return Ok(Report::default());
        };
        let log = Arc::clone(&self.log);
        let mut attempt =
            Attempt::new(log, request.epoch, end, self.config.clone()).in_background();
        loop {
            self.wait_while_paused()?;
            if let Progress::Done(report) = attempt.step(STOP_CHECK_INTERVAL)? {
                return Ok(report);
            }
        }
    }

    /// The horizon of the newest snapshot; zero if there is none.
    fn horizon(&self) -> Result<Position, table::Error> {
        let snapshot = self.log.snapshot()?;
        Ok(snapshot.map_or(Position::ZERO, |snapshot| snapshot.horizon()))
    }

    /// Returns the position from which the log holds its newest `changes_kept` changes, or `None`
    /// if no older record follows the snapshot. This reads the log, because positions have gaps and
    /// an entry can have many changes.
    fn find_history_start(&self, changes_kept: u64) -> Result<Option<Position>, Error> {
        let mut feed = Feed::new(Arc::clone(&self.log), self.horizon()?);
        let mut history = History::new(changes_kept);
        loop {
            self.wait_while_paused()?;
            match feed.wait(STOP_CHECK_INTERVAL)? {
                Some(FeedItem::Tail(TailItem::Payload { position, payload })) => match payload {
                    Payload::Entry(entry) => history.push(position, entry.changes().len() as u64),
                    Payload::Member(_) => history.push(position, 0),
                },
                Some(FeedItem::Tail(TailItem::CaughtUp { .. })) => return Ok(history.start()),
                Some(FeedItem::Jump(_)) => history = History::new(changes_kept),
                None => {}
            }
        }
    }

    /// Waits while the compactor is paused.
    fn wait_while_paused(&self) -> Result<(), Error> {
        let mut state = self.state.lock();
        loop {
            match &state.stop_reason {
                Some(error) => return Err(error.clone()),
                None if !state.paused => return Ok(()),
                None => self.changed.wait(&mut state),
            }
        }
    }

    /// Stops the compactor with `error`, and fails the queued request. If it was already stopped,
    /// the earlier error is kept.
    fn shut_down(&self, error: Error) {
        let mut state = self.state.lock();
        let reason = state.stop_reason.get_or_insert(error).clone();
        let queued = state.queued.take();
        drop(state);
        self.changed.notify_all();
        if let Some(request) = queued {
            request.completer.complete(Err(reason));
        }
    }
}
