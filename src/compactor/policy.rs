//! When to compact.

use crate::clock::Tick;
use std::time::Duration;

/// Decides when to compact. It performs no I/O: the caller follows the log, maintains the
/// [`Counters`], and calls [`due`](Policy::due).
///
/// A snapshot holds no removed rows. So a removed row costs new readers time only until the next
/// snapshot, which comes after [`interval_max`](Policy::interval_max) even if the removal is the
/// only new entry.
///
/// To change a broker's policy, start from [`with_history`](Policy::with_history), and pass the
/// result to [`Builder::compaction`](crate::channel::Builder::compaction). `Policy::default()`
/// keeps no history.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Policy {
    /// Compact once this many entries follow the snapshot. Default: 100,000, which a new reader
    /// replays in a fraction of a second. A channel counts each change as an entry.
    pub entries_max: u64,
    /// Compact once the entries after the snapshot take this many bytes. Default: 64 MiB.
    ///
    /// This field applies only to your own calls of [`due`](Policy::due). Brokers and an
    /// `OwnershipLog` do not count bytes, so they ignore it.
    pub bytes_max: u64,
    /// Compact once this percentage of what a new reader reads (the snapshot's rows and the entries
    /// after it) is obsolete. Default: 50.
    pub dead_percent_min: u8,
    /// The number of entries that must follow the snapshot before
    /// [`dead_percent_min`](Policy::dead_percent_min) applies. Default: 10,000.
    pub dead_entries_min: u64,
    /// Compact after this interval if there is any entry after the snapshot. The interval starts
    /// again with each new leader. Default: 1 h.
    ///
    /// A leader also trims a quiet log on a server at this interval, but at most once a second.
    /// That writes no snapshot.
    pub interval_max: Duration,
    /// The minimum time between two compactions, including failed ones. Default: 10 s.
    ///
    /// If a log in files has filled its volume, the leader applies the policy as if another hour
    /// had passed. With the defaults, it then compacts at once.
    pub interval_min: Duration,
    /// How many of the newest changes a leader leaves in a log on PostgreSQL or etcd, however old
    /// they are. The `deedbook` command answers questions about the past from them. Every new
    /// reader replays them, so a longer history lengthens a broker's start. They do not count
    /// towards the other thresholds of the policy.
    ///
    /// Logs in files and in memory ignore this field. An explicit compaction and a recovery of
    /// PostgreSQL keep no history.
    ///
    /// Default: 0. Default of a broker: 10,000, which applies if it is given no policy, and in
    /// [`with_history`](Policy::with_history).
    pub changes_kept: u64,
}

impl Default for Policy {
    fn default() -> Self {
        Self {
            entries_max: 100_000,
            bytes_max: 64 << 20,
            dead_percent_min: 50,
            dead_entries_min: 10_000,
            interval_max: Duration::from_secs(3_600),
            interval_min: Duration::from_secs(10),
            changes_kept: 0,
        }
    }
}

/// The input of [`Policy::due`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// How many entries follow the newest snapshot, including membership records.
    pub entries: u64,
    /// The size of the entries after the newest snapshot in bytes, or `None` if it is unknown.
    pub bytes: Option<u64>,
    /// How many rows the newest snapshot has.
    pub snapshot_rows: u64,
    /// How many rows the table has now.
    pub rows: u64,
    /// When the last compaction ended, successfully or not. Before the first one, this is when the
    /// counting began.
    pub last_attempt: Tick,
}

/// Why compaction is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reason {
    /// [`Policy::entries_max`] is reached.
    Entries,
    /// [`Policy::bytes_max`] is reached.
    Bytes,
    /// [`Policy::dead_percent_min`] is reached.
    Dead,
    /// [`Policy::interval_max`] has passed.
    Interval,
}

impl Policy {
    /// Returns the policy of a broker that is given none: the default, with
    /// [`changes_kept`](Self::changes_kept) at 10,000. Start from it to change one setting of a
    /// broker and keep the others.
    // The default keeps no history, because released programs derive policies from it that are
    // expected to empty the log.
    #[must_use]
    pub fn with_history() -> Self {
        Self {
            changes_kept: 10_000,
            ..Self::default()
        }
    }

    /// Returns why a compaction is due at `now`, or `None` if none is due.
    #[must_use]
    pub fn due(&self, counters: &Counters, now: Tick) -> Option<Reason> {
        let idle = now.since(counters.last_attempt);
        if counters.entries == 0 || idle < self.interval_min {
            None
        } else if counters.entries >= self.entries_max {
            Some(Reason::Entries)
        } else if counters.bytes.is_some_and(|bytes| bytes >= self.bytes_max) {
            Some(Reason::Bytes)
        } else if counters.entries >= self.dead_entries_min && self.exceeds_dead_percent(counters) {
            Some(Reason::Dead)
        } else if idle >= self.interval_max {
            Some(Reason::Interval)
        } else {
            None
        }
    }

    fn exceeds_dead_percent(&self, counters: &Counters) -> bool {
        let read = u128::from(counters.snapshot_rows) + u128::from(counters.entries);
        let dead = read.saturating_sub(u128::from(counters.rows));
        dead * 100 >= read * u128::from(self.dead_percent_min)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3_600);

    /// Applies the default policy one second less than an hour after the last attempt.
    fn due(counters: Counters) -> Option<Reason> {
        let now = Tick::ZERO.after(HOUR - Duration::from_secs(1));
        Policy::default().due(&counters, now)
    }

    #[test]
    fn each_threshold_triggers_at_its_exact_value() {
        let base = Counters {
            rows: 1_000_000,
            snapshot_rows: 1_000_000,
            ..Counters::default()
        };
        let entries = |entries| due(Counters { entries, ..base });
        assert_eq!(entries(99_999), None);
        assert_eq!(entries(100_000), Some(Reason::Entries));
        let bytes = |bytes| {
            due(Counters {
                entries: 1,
                bytes: Some(bytes),
                ..base
            })
        };
        assert_eq!(bytes((64 << 20) - 1), None);
        assert_eq!(bytes(64 << 20), Some(Reason::Bytes));
    }

    #[test]
    fn dead_percent_counts_obsolete_rows_and_entries() {
        let dead = |snapshot_rows, entries, rows| {
            due(Counters {
                entries,
                snapshot_rows,
                rows,
                ..Counters::default()
            })
        };
        // 10,000 rows and 10,000 changes to them: half of what is read is obsolete.
        assert_eq!(dead(10_000, 10_000, 10_000), Some(Reason::Dead));
        assert_eq!(dead(10_001, 10_000, 10_001), None);
        // All rows were removed: everything is obsolete.
        assert_eq!(dead(10_000, 10_000, 0), Some(Reason::Dead));
        assert_eq!(dead(0, 9_999, 0), None, "too few to tell");
        // One entry may create many rows.
        assert_eq!(dead(0, 10_000, 1_000_000), None);
    }

    /// Even if hardly anything happens, new readers read a removed row no longer than the interval.
    #[test]
    fn single_removal_is_compacted_after_interval_max() {
        let counters = Counters {
            entries: 1,
            snapshot_rows: 5,
            rows: 4,
            last_attempt: Tick::ZERO.after(HOUR),
            ..Counters::default()
        };
        let policy = Policy::default();
        let at = |wait| policy.due(&counters, Tick::ZERO.after(HOUR + wait));
        assert_eq!(at(HOUR - Duration::from_nanos(1)), None);
        assert_eq!(at(HOUR), Some(Reason::Interval));
        let nothing = Counters {
            entries: 0,
            ..counters
        };
        assert_eq!(policy.due(&nothing, Tick::ZERO.after(HOUR * 100)), None);
    }

    #[test]
    fn attempts_are_at_least_interval_min_apart() {
        let counters = Counters {
            entries: 1 << 40,
            last_attempt: Tick::ZERO.after(HOUR),
            ..Counters::default()
        };
        let at = |wait| Policy::default().due(&counters, Tick::ZERO.after(HOUR + wait));
        assert_eq!(at(Duration::from_millis(9_999)), None);
        assert_eq!(at(Duration::from_secs(10)), Some(Reason::Entries));
    }
}
