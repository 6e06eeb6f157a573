//! Whether this broker can use the log. Its heartbeats may arrive although it cannot.

use crate::clock::Tick;
use crate::ids::{Epoch, Position, SessionToken};
use crate::log::AppendRefused;
use crate::protocol::io::config::Config;
use std::collections::BTreeSet;

/// Detects that this broker cannot read or append. It is checked with each member list.
#[derive(Debug, Default)]
pub(crate) struct LogHealth {
    /// How far the table had read at the last check.
    read_to: Position,
    /// The time since which the registry has known of an unread membership record, while the reader
    /// made no progress.
    behind_since: Option<Tick>,
    /// The time since which the broker has been trying to append without reading any of its entries
    /// back.
    waiting_since: Option<Tick>,
    stall: Option<Stall>,
    /// The read position at which the broker ended its session because it alone could not use the
    /// log. Cleared when it reads further.
    pub(crate) left_at: Option<Position>,
    /// The reference point for timing how long changes have waited for other brokers.
    pub(crate) checkpoint: Checkpoint,
    /// The sessions that have shown since `checkpoint` that they can use the log.
    pub(crate) heard_from: BTreeSet<SessionToken>,
    /// The reference point for timing how long changes have waited for this broker.
    pub(crate) own_checkpoint: Checkpoint,
    /// Why the log last refused to write, unless it has recovered.
    pub(crate) refusal: Option<Refusal>,
    /// The version of the last assignment that a command has asked another broker to change.
    pub(crate) requested: Position,
}

/// A log position and the time at which it was reached. The rows with a version below `before` have
/// not changed since `since`.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Checkpoint {
    pub(crate) before: Position,
    pub(crate) since: Tick,
}

#[derive(Debug)]
pub(crate) struct Refusal {
    cause: AppendRefused,
    at: Tick,
}

/// A period in which this broker has read none of its entries back for at least
/// [`in_flight_limit`](Config::in_flight_limit).
#[derive(Debug)]
struct Stall {
    /// The table's read position when the stall was detected.
    read_to: Position,
    /// The leader's epoch when the stall was detected. That leader may be idle, and so proves
    /// nothing about the log.
    first_epoch: Option<Epoch>,
    /// The epoch of the current leader and when it was first seen, if it was elected during the
    /// stall.
    successor: Option<(Epoch, Tick)>,
}

/// The inputs of one check of the log's health.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sample {
    pub(crate) now: Tick,
    /// How far the table has read.
    pub(crate) read_to: Position,
    /// The newest membership record that the registry knows.
    pub(crate) newest: Position,
    pub(crate) leader: Option<Epoch>,
    pub(crate) has_entries_in_flight: bool,
    /// Whether the log has acknowledged one of this broker's entries in flight.
    pub(crate) has_acknowledged: bool,
}

impl LogHealth {
    pub(crate) const fn is_stalled(&self) -> bool {
        self.stall.is_some()
    }

    /// Returns whether the broker is stalled and has read nothing since the stall was detected, so
    /// that it cannot know which bundles it holds.
    pub(crate) fn has_read_nothing(&self) -> bool {
        self.stall
            .as_ref()
            .is_some_and(|stall| stall.read_to == self.read_to)
    }

    /// Returns whether this broker is stalled, and the leader with this epoch was already in office
    /// when the stall was detected.
    pub(crate) fn predates_stall(&self, leader: Epoch) -> bool {
        self.stall
            .as_ref()
            .is_some_and(|stall| stall.first_epoch == Some(leader))
    }

    /// Returns whether this broker cannot use the log although other brokers can. A new leader has
    /// to append, and would have resigned by now if it could not.
    pub(crate) fn is_isolated(&self, now: Tick, config: &Config) -> bool {
        let limit = config
            .in_flight_limit
            .saturating_add(config.session_ttl * 2);
        let successor = self.stall.as_ref().and_then(|stall| stall.successor);
        successor.is_some_and(|(_, since)| now.since(since) > limit)
    }

    /// Clears any stall, after the broker has read back one of its entries or has caught up.
    pub(crate) const fn on_round_trip(&mut self) {
        self.waiting_since = None;
        self.stall = None;
    }

    /// Records that the log has refused an entry, which counts towards a stall.
    pub(crate) fn on_refused(&mut self, now: Tick, cause: &AppendRefused) {
        self.waiting_since.get_or_insert(now);
        self.record_refusal(now, cause);
    }

    /// Remembers a refusal, unless it concerns only that one entry.
    pub(crate) fn record_refusal(&mut self, at: Tick, cause: &AppendRefused) {
        use AppendRefused::{Busy, Codec, Fenced, TooLarge};
        if !matches!(cause, Fenced | TooLarge { .. } | Codec(_) | Busy { .. }) {
            self.refusal = Some(Refusal {
                cause: cause.clone(),
                at,
            });
        }
    }

    /// Describes why this broker cannot use the log, if it cannot.
    pub(crate) fn problem(&self) -> Option<String> {
        match &self.refusal {
            Some(Refusal { cause, .. }) => {
                Some(format!("the log refuses changes of ownership: {cause}"))
            }
            None if self.is_stalled() => {
                Some("this broker cannot write to the log, or cannot read it back".to_owned())
            }
            None => None,
        }
    }

    /// Updates the stall detection with a sample. Returns whether the broker should append an entry
    /// to test the log.
    pub(crate) fn check(&mut self, config: &Config, sample: Sample) -> bool {
        let Sample { now, read_to, .. } = sample;
        let has_read = std::mem::replace(&mut self.read_to, read_to) < read_to;
        let is_behind = sample.newest >= read_to && !has_read;
        self.behind_since = is_behind.then(|| self.behind_since.unwrap_or(now));
        // The broker appends and reads, and only has a backlog.
        if has_read && sample.has_acknowledged {
            self.on_round_trip();
        }
        if sample.has_entries_in_flight {
            self.waiting_since.get_or_insert(now);
        }
        let Some(since) = self.waiting_since else {
            // The empty entry that tests the log may fit on a disk that is too full for any other.
            // So a refusal ends with an accepted change, or when none has followed it for a while.
            self.refusal
                .take_if(|last| now.since(last.at) >= config.in_flight_limit);
            return self
                .behind_since
                .is_some_and(|at| now.since(at) >= config.renew_interval());
        };
        if now.since(since) >= config.in_flight_limit {
            let stall = self.stall.get_or_insert(Stall {
                read_to,
                first_epoch: sample.leader,
                successor: None,
            });
            let later = sample.leader.filter(|_| sample.leader != stall.first_epoch);
            let known = stall.successor.filter(|(epoch, _)| later == Some(*epoch));
            stall.successor = known.or(later.map(|epoch| (epoch, now)));
        }
        !sample.has_entries_in_flight
    }
}
