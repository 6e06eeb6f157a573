//! A deadline overrides the [pace](crate::protocol::ownership::pace) of planned moves.
//!
//! Only the broker that closes, or that was given a command, knows the deadline. It watches the moves
//! in the table, and names those that can wait no longer:
//!
//! - Moves start at least at the even rate that starts them all in a third of the timeout.
//! - That third shrinks gradually once a `release` or `acquire` has run for a twentieth of the timeout,
//!   because each remaining move may need the rest of the time. Only a hook's time among the oldest
//!   few counts: before that it may be waiting for a connection, and starting more would lengthen
//!   that queue.

use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId, Position};
use crate::protocol::io::output::Output;
use crate::protocol::io::timers::Timer;
use crate::protocol::requests::operations::Operations;
use crate::protocol::requests::outgoing::bundles_at;
use crate::protocol::session::view::BrokerView;
use crate::state::{Record, Row};
use crate::table::Destination;
use std::collections::BTreeMap;
use std::time::Duration;

/// All moves of a batch start within the batch's timeout divided by this number.
const START_DIVISOR: u32 = 3;

/// A hook counts as slow once it has run for the batch's timeout divided by this number. Quicker
/// hooks easily meet the deadline, so starting them sooner would only make them wait longer for a
/// connection.
const SLOW_DIVISOR: u32 = 20;

/// The number of seconds by which the period for starting all moves shrinks, for each second that a
/// hook runs after it counts as slow. If the first hooks do not end, all moves start after about a
/// tenth of the timeout.
const SHRINK_FACTOR: u32 = 4;

/// The number of a batch's oldest unfinished hooks that are assumed to be running, rather than
/// waiting in a queue. Connection pools commonly have ten connections.
const RUNNING_HOOKS: usize = 8;

/// The number of times that moves are checked within their timeout, unless [`INTERVAL_MIN`] or
/// [`INTERVAL_MAX`] limits the interval.
const CHECKS: u32 = 100;
const INTERVAL_MIN: Duration = Duration::from_millis(1);
const INTERVAL_MAX: Duration = Duration::from_secs(1);

/// The planned moves whose deadline this broker knows.
#[derive(Debug, Default)]
pub(crate) struct Deadlines {
    batches: BTreeMap<u64, Batch>,
    last_id: u64,
}

/// Moves that were requested together.
#[derive(Debug)]
struct Batch {
    began: Tick,
    timeout: Duration,
    interval: Duration,
    /// Whether each move of the batch was requested by a command of its own. Such a move is no
    /// longer tracked once its bundle has no command in flight.
    has_commands: bool,
    /// The longest estimated run time of a hook in this batch. A hook is timed only while it is one
    /// of the [`RUNNING_HOOKS`] oldest, because newer ones are presumably queued.
    longest_hook: Duration,
    total: usize,
    /// The moves that had not ended at the last check.
    moves: Vec<WatchedMove>,
}

#[derive(Debug)]
struct WatchedMove {
    bundle: BundleId,
    source: BrokerId,
    /// The version of the row at the last check.
    version: Position,
    progress: Progress,
    /// The last known index of the bundle's row in the table, as a hint for the next lookup. A
    /// closing broker checks all its bundles many times.
    row_slot: u32,
    /// The time of the first check that found the move's current hook among the oldest
    /// [`RUNNING_HOOKS`].
    running_since: Option<Tick>,
    /// Whether the move was told to start at once, for the current version of its row.
    is_expedited: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    Waiting,
    Paused,
    Ended,
}

impl Deadlines {
    /// Tracks all bundles of a leaving broker, so that their moves start in time for `deadline`.
    pub(crate) fn add_departure(
        &mut self,
        view: &BrokerView,
        output: &mut Output,
        broker: &BrokerId,
        deadline: Tick,
    ) {
        let batch = self.begin_batch(view.now, output, deadline);
        for bundle in bundles_at(view, broker) {
            batch.add(bundle, broker);
        }
    }

    /// Tracks the bundle of a transfer or an unload, so that its move starts in time for
    /// `deadline`.
    pub(crate) fn add_command(
        &mut self,
        view: &BrokerView,
        output: &mut Output,
        bundle: &BundleId,
        deadline: Tick,
    ) {
        let Some(owner) = view.table.get(bundle).and_then(|row| row.record.holder()) else {
            return;
        };
        // A bulk command arrives as one request for each bundle.
        let batch = match self.batches.values_mut().next_back() {
            Some(last) if last.accepts_command(view.now, deadline) => last,
            _ => self.begin_batch(view.now, output, deadline),
        };
        batch.has_commands = true;
        batch.add(bundle.clone(), &owner.broker);
    }

    /// Checks a batch of moves against its deadline. Calls `expedite` for each move that has to start
    /// now. If that returns false, it is called again at the next check.
    pub(crate) fn check(
        &mut self,
        view: &BrokerView,
        operations: &Operations,
        output: &mut Output,
        id: u64,
        mut expedite: impl FnMut(&BundleId, &Row) -> bool,
    ) {
        let Some(batch) = self.batches.get_mut(&id) else {
            return;
        };
        if batch.has_commands {
            batch
                .moves
                .retain(|watched| operations.is_about(&watched.bundle));
        }
        let waiting = batch.update(view);
        let late = waiting.saturating_sub(batch.waiting_max(view.now));
        let moves = batch.moves.iter_mut();
        for watched in moves
            .filter(|watched| watched.progress == Progress::Waiting)
            .take(late)
        {
            if !watched.is_expedited
                && let Some(row) = view
                    .table
                    .get_with_hint(&watched.bundle, &mut watched.row_slot)
            {
                watched.is_expedited = expedite(&watched.bundle, row);
            }
        }

        if waiting > 0 && view.now.since(batch.began) < batch.timeout {
            output.set(view.now.after(batch.interval), Timer::Moves(id));
        } else {
            self.batches.remove(&id);
        }
    }

    fn begin_batch(&mut self, now: Tick, output: &mut Output, deadline: Tick) -> &mut Batch {
        let timeout = deadline.since(now);
        let interval = (timeout / CHECKS).clamp(INTERVAL_MIN, INTERVAL_MAX);
        self.last_id += 1;
        output.set(now.after(interval.min(timeout)), Timer::Moves(self.last_id));
        self.batches.entry(self.last_id).or_insert(Batch {
            began: now,
            timeout,
            interval,
            has_commands: false,
            longest_hook: Duration::ZERO,
            total: 0,
            moves: Vec::new(),
        })
    }
}

impl Batch {
    fn accepts_command(&self, now: Tick, deadline: Tick) -> bool {
        self.has_commands
            && now.since(self.began) < self.interval
            && deadline.since(now).abs_diff(self.timeout) < self.interval
    }

    /// Returns how many of the batch's moves may still be unstarted at `now` without endangering
    /// the deadline.
    fn waiting_max(&self, now: Tick) -> usize {
        let slow_for = self
            .longest_hook
            .saturating_sub(self.timeout / SLOW_DIVISOR);
        let period = (self.timeout / START_DIVISOR).saturating_sub(slow_for * SHRINK_FACTOR);
        let left = period.saturating_sub(now.since(self.began));
        if left < self.interval {
            return 0;
        }
        (self.total as f64 * left.div_duration_f64(period)) as usize
    }

    fn add(&mut self, bundle: BundleId, source: &BrokerId) {
        self.total += 1;
        self.moves.push(WatchedMove {
            bundle,
            source: source.clone(),
            version: Position::ZERO,
            progress: Progress::Ended,
            row_slot: 0,
            running_since: None,
            is_expedited: false,
        });
    }

    /// Drops the batch's moves that have ended, and times the running hooks. Returns the number of
    /// moves that have not started yet.
    fn update(&mut self, view: &BrokerView) -> usize {
        // The version of each paused bundle, and its index among the moves that remain.
        let mut paused = Vec::new();
        let mut waiting = 0;
        self.moves.retain_mut(|watched| {
            let row = view
                .table
                .get_with_hint(&watched.bundle, &mut watched.row_slot);
            let version = Row::version_of(row);
            // Only a change of its row starts a move.
            if version != watched.version || watched.progress != Progress::Waiting {
                watched.progress = watched.progress_in(view, row);
            }
            if version != watched.version {
                watched.version = version;
                watched.running_since = None;
                watched.is_expedited = false;
            }
            match watched.progress {
                Progress::Waiting => waiting += 1,
                Progress::Paused => paused.push((version, waiting + paused.len())),
                Progress::Ended => return false,
            }
            true
        });

        if paused.len() > RUNNING_HOOKS {
            paused.select_nth_unstable(RUNNING_HOOKS);
        }
        for (_, index) in paused.into_iter().take(RUNNING_HOOKS) {
            if let Some(watched) = self.moves.get_mut(index) {
                let since = *watched.running_since.get_or_insert(view.now);
                // The hook may have started up to one interval before a check found it.
                let running_for = view.now.since(since) + self.interval;
                self.longest_hook = self.longest_hook.max(running_for);
            }
        }
        waiting
    }
}

impl WatchedMove {
    fn progress_in(&self, view: &BrokerView, row: Option<&Row>) -> Progress {
        let Some(row) = row else {
            return Progress::Ended;
        };
        let holder = row.record.holder().map(|holder| &holder.broker);
        match &row.record {
            Record::Releasing { .. } => Progress::Paused,
            Record::Assigning { destination } => match Destination::from_name(destination).broker()
            {
                Some(broker) if *broker == self.source => Progress::Waiting,
                Some(_) => Progress::Paused,
                None => Progress::Ended,
            },
            _ if holder == Some(&self.source) => Progress::Waiting,
            _ if view.is_opening(&self.bundle) => Progress::Paused,
            _ => Progress::Ended,
        }
    }
}
