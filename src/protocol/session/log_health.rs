//! Whether this broker can use the log. Its heartbeats may arrive although it cannot.

use crate::clock::Tick;
use crate::ids::{Epoch, Position};
use crate::protocol::io::config::Config;

/// Detects that this broker cannot read or append. It is checked with each member list.
#[derive(Debug, Default)]
pub(crate) struct LogHealth {
    /// How far the table had read at the last check.
    read_to: Position,
    /// Since when a membership record has been unread, and nothing else was read.
    behind_since: Option<Tick>,
    /// Since when it has failed to read back any of its entries, and how far it had read then.
    waiting_since: Option<(Tick, Position)>,
    is_stalled: bool,
    /// How far it had read when it ended its session for being isolated, until it reads more.
    pub(crate) left_at: Option<Position>,
    /// Since when another leader has been in office while the log has grown without this broker.
    rival: Option<(Epoch, Tick)>,
}

/// What a check observes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sample {
    pub(crate) now: Tick,
    /// How far the table has read.
    pub(crate) read_to: Position,
    /// The newest membership record that the registry knows.
    pub(crate) newest: Position,
    /// The epoch of the leader, unless that is this broker.
    pub(crate) other_leader: Option<Epoch>,
    pub(crate) has_entries_in_flight: bool,
    /// Whether the log has acknowledged one of them.
    pub(crate) has_acknowledged: bool,
}

impl LogHealth {
    /// Whether none of this broker's entries has come back for
    /// [`in_flight_limit`](Config::in_flight_limit).
    pub(crate) const fn is_stalled(&self) -> bool {
        self.is_stalled
    }

    /// Whether it has stalled while the rest of the cluster works. A leader that has stalled too
    /// would have resigned by now. If the log is down for all, every broker keeps serving.
    pub(crate) fn is_isolated(&self, now: Tick, config: &Config) -> bool {
        let limit = config.in_flight_limit.saturating_add(config.session_ttl);
        self.is_stalled && (self.rival).is_some_and(|(_, since)| now.since(since) > limit)
    }

    /// An entry of this broker was read, or the broker has caught up.
    pub(crate) const fn on_round_trip(&mut self) {
        (self.waiting_since, self.is_stalled, self.rival) = (None, false, None);
    }

    /// The log has refused an entry.
    pub(crate) fn on_refused(&mut self, now: Tick) {
        self.waiting_since.get_or_insert((now, self.read_to));
    }

    /// Returns whether the broker should append an entry to test the log.
    pub(crate) fn check(&mut self, config: &Config, sample: Sample) -> bool {
        let Sample { now, read_to, .. } = sample;
        let has_read = std::mem::replace(&mut self.read_to, read_to) < read_to;
        let is_behind = sample.newest >= read_to;
        self.behind_since = (is_behind && !has_read).then(|| self.behind_since.unwrap_or(now));
        // It appends and reads, and only has a backlog.
        if has_read && sample.has_acknowledged {
            self.on_round_trip();
        }
        if sample.has_entries_in_flight {
            self.waiting_since.get_or_insert((now, read_to));
        }
        let Some((since, read_before)) = self.waiting_since else {
            return (self.behind_since).is_some_and(|at| now.since(at) >= config.renew_interval());
        };
        self.is_stalled = now.since(since) >= config.in_flight_limit;
        let has_grown = is_behind || read_to > read_before;
        self.rival = sample.other_leader.filter(|_| has_grown).map(|epoch| {
            let same = self.rival.filter(|(known, _)| *known == epoch);
            same.unwrap_or((epoch, now))
        });
        !sample.has_entries_in_flight
    }
}
