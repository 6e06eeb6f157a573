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
    /// Since when a membership record has been unread, and nothing else was read.
    behind_since: Option<Tick>,
    /// Since when it has failed to read back any of its entries.
    waiting_since: Option<Tick>,
    stall: Option<Stall>,
    /// How far it had read when it ended its session for being isolated, until it reads more.
    pub(crate) left_at: Option<Position>,
    /// Ages the changes that wait for other brokers.
    pub(crate) checkpoint: Checkpoint,
    /// The sessions that have shown since then that they can use the log.
    pub(crate) heard_from: BTreeSet<SessionToken>,
    /// Ages the changes that wait for this broker.
    pub(crate) own_checkpoint: Checkpoint,
    /// Why the log last refused to write, unless it has recovered.
    pub(crate) refusal: Option<Refusal>,
    /// The version of the last assignment that a command has asked another broker to change.
    pub(crate) requested: Position,
}

/// The rows with a version below `before` have not changed since `since`.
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

/// None of this broker's entries has come back for [`in_flight_limit`](Config::in_flight_limit).
#[derive(Debug)]
struct Stall {
    /// How far the table had read when it began.
    read_to: Position,
    /// The leader at that time. It may be idle, and so proves nothing about the log.
    first_epoch: Option<Epoch>,
    /// The current leader, if it was elected later, and since when it is known.
    successor: Option<(Epoch, Tick)>,
}

/// What a check observes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sample {
    pub(crate) now: Tick,
    /// How far the table has read.
    pub(crate) read_to: Position,
    /// The newest membership record that the registry knows.
    pub(crate) newest: Position,
    pub(crate) leader: Option<Epoch>,
    pub(crate) has_entries_in_flight: bool,
    /// Whether the log has acknowledged one of them.
    pub(crate) has_acknowledged: bool,
}

impl LogHealth {
    pub(crate) const fn is_stalled(&self) -> bool {
        self.stall.is_some()
    }

    /// Whether it has read nothing since it stalled, and so cannot know which bundles it holds.
    pub(crate) fn has_read_nothing(&self) -> bool {
        self.stall
            .as_ref()
            .is_some_and(|stall| stall.read_to == self.read_to)
    }

    /// Whether this leader was in office before the stall.
    pub(crate) fn predates_stall(&self, leader: Epoch) -> bool {
        self.stall
            .as_ref()
            .is_some_and(|stall| stall.first_epoch == Some(leader))
    }

    /// Whether it has stalled while the log works for others. A new leader has to append, and would
    /// have resigned by now if it could not.
    pub(crate) fn is_isolated(&self, now: Tick, config: &Config) -> bool {
        let limit = config
            .in_flight_limit
            .saturating_add(config.session_ttl * 2);
        let successor = self.stall.as_ref().and_then(|stall| stall.successor);
        successor.is_some_and(|(_, since)| now.since(since) > limit)
    }

    /// An entry of this broker was read, or the broker has caught up.
    pub(crate) const fn on_round_trip(&mut self) {
        self.waiting_since = None;
        self.stall = None;
    }

    /// The log has refused an entry.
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

    /// Returns whether the broker should append an entry to test the log.
    pub(crate) fn check(&mut self, config: &Config, sample: Sample) -> bool {
        let Sample { now, read_to, .. } = sample;
        let has_read = std::mem::replace(&mut self.read_to, read_to) < read_to;
        let is_behind = sample.newest >= read_to && !has_read;
        self.behind_since = is_behind.then(|| self.behind_since.unwrap_or(now));
        // It appends and reads, and only has a backlog.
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
