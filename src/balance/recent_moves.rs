//! Tracks which bundles the leaders have moved recently, by reading the log.

use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId, Position, SessionToken};
use crate::protocol::Protocol;
use crate::state::{Entry, OFFERS_SINCE, State};
use crate::table::{Destination, Table};
use std::collections::BTreeMap;
use std::time::Duration;

/// The shortest time between two removals of old moves. Without it, a strategy that has no
/// cool-down would cause a scan for every log entry.
const SWEEP_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// The bundles that leaders have moved recently. Every broker that may lead keeps this, so that a
/// new leader respects the cool-downs of its predecessor's moves.
///
/// Bundles that leave a closing broker, or that have lost their owner, do not count: load did not
/// decide where they went. Nor do splits, merges and probes, which move nothing.
///
/// # Examples
///
/// ```
/// use deedbook::balance::RecentMoves;
/// use std::time::Duration;
///
/// let recent = RecentMoves::new(Duration::from_secs(1800));
/// assert_eq!(recent.moved().count(), 0);
/// ```
#[derive(Debug)]
pub struct RecentMoves {
    kept: Duration,
    moved: BTreeMap<BundleId, Departure>,
    /// When to remove old moves next.
    sweep_at: Tick,
}

/// The move of a bundle away from a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Departure {
    /// The broker that the bundle left.
    pub from: BrokerId,
    /// When the bundle left the broker.
    pub at: Tick,
}

impl RecentMoves {
    /// Creates an empty record, which remembers each move for at least `kept`.
    #[must_use]
    pub fn new(kept: Duration) -> Self {
        Self {
            kept,
            moved: BTreeMap::new(),
            sweep_at: Tick::ZERO,
        }
    }

    /// Processes an entry that the table has applied: records the bundles that it takes from their
    /// owners, if the leader wrote it.
    #[doc(alias = "record")]
    pub fn note(
        &mut self,
        now: Tick,
        leader: Option<SessionToken>,
        position: Position,
        entry: &Entry,
        table: &Table,
    ) {
        if leader != Some(entry.author.session) {
            return;
        }
        for change in entry.changes() {
            // The row has this version only if the entry was accepted.
            if let Some(row) = table.get(&change.bundle)
                && row.version == position
                && let Some(source) = row.record.holder()
                && begins_move(table, &change.bundle, row.record.state())
            {
                let from = source.broker.clone();
                let departure = Departure { from, at: now };
                self.moved.insert(change.bundle.clone(), departure);
            }
        }
        // This runs for every entry of the leader, so it must not scan all moves each time.
        if now >= self.sweep_at {
            let kept = self.kept;
            // The next leader also takes over the slots of the moves that have not succeeded.
            let is_unfinished = |bundle: &BundleId| {
                table.destination(bundle).is_some() || table.attempts().of(bundle).is_some()
            };
            self.moved
                .retain(|bundle, moved| now.since(moved.at) < kept || is_unfinished(bundle));
            self.sweep_at = now.after(kept.max(SWEEP_INTERVAL_MIN));
        }
    }

    /// Calls [`note`](Self::note) for the entry that a broker has just applied, with the leader and
    /// the table from its protocol.
    pub(crate) fn note_at(
        &mut self,
        now: Tick,
        protocol: &Protocol,
        position: Position,
        entry: &Entry,
    ) {
        // A leader that is leaving hands over its own bundles, and does not balance.
        let leader = protocol
            .members()
            .and_then(|members| members.leader_holder());
        let leader = leader.filter(|(_, holder)| protocol.is_destination(&holder.broker));
        let leader = leader.map(|(_, holder)| holder.session);
        self.note(now, leader, position, entry, protocol.table());
    }

    /// Returns when each bundle moved, and from which broker. Some moves may be too old to count.
    pub fn moved(&self) -> impl Iterator<Item = (&BundleId, &Departure)> {
        self.moved.iter()
    }
}

/// Returns whether the change that led to `state` is the first one of a move or an unload. In
/// protocol versions with offers, a release to a broker only continues the move that an offer
/// began, whoever made that offer.
fn begins_move(table: &Table, bundle: &BundleId, state: State) -> bool {
    match (state, table.destination(bundle)) {
        (State::Owned, Some(Destination::Broker(_))) | (State::Releasing, None) => true,
        (State::Releasing, Some(Destination::Broker(_))) => {
            table.facts().rules_version < OFFERS_SINCE
        }
        _ => false,
    }
}
