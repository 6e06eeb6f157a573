//! The results of a `ClusterRun`: its rounds, its compaction during a transfer, and its final
//! state.

use crate::balance::{MoveReport, SplitReport};
use crate::ids::{BundleId, Position};
use crate::planner::split::SplitPlan;
use crate::planner::{ClusterLoad, Plan};
use crate::sim::scenario::EventKind;
use crate::state::Row;
use crate::table::Digest;
use std::collections::BTreeMap;
use std::time::Duration;

/// A compaction that a run performs once in the middle of a transfer, to test that a snapshot
/// preserves a bundle in flight.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Compacted {
    /// The bundle that was being moved.
    pub bundle: BundleId,
    /// The moving bundle's row in the table when the log was compacted.
    pub row: Row,
    /// The snapshot's horizon: the first log position that it does not cover.
    pub horizon: Position,
}

/// The results of one balancing round of a scenario: its events, plans, moves and splits.
#[derive(Clone, Debug)]
pub struct Round {
    /// The round's number, from 1.
    pub number: u32,
    /// When the round began, since the start of the scenario.
    pub at: Duration,
    /// The events that happened just before this round.
    pub events: Vec<EventKind>,
    /// The load reports that the leader had in this round.
    pub load: ClusterLoad,
    /// The moves that the strategy planned in this round, with its reasons.
    pub plan: Plan,
    /// The results of the moves that ended in this round.
    pub moves: Vec<MoveReport>,
    /// The splits planned in this round, and the reasons why other oversized bundles were not
    /// split.
    pub split_plan: SplitPlan,
    /// The results of the splits that ended in this round.
    pub splits: Vec<SplitReport>,
    /// The run's one compaction during a transfer, or `None` if it did not happen in this round.
    pub compacted: Option<Compacted>,
}

/// The final state of a scenario's cluster: its load, its ownership and statistics of its log.
#[derive(Clone, Debug)]
#[doc(alias = "FinalState")]
pub struct Ending {
    /// The load reports that the leader had at the end of the run.
    pub load: ClusterLoad,
    /// Digest of the ownership rebuilt from the whole history.
    pub whole: Digest,
    /// Digest of the ownership rebuilt from the newest snapshot and the entries after it.
    pub compacted: Digest,
    /// The first log position that the final snapshot does not cover. `None` if there was no leader
    /// to compact the log at the end.
    pub horizon: Option<Position>,
    /// The position after the last entry of the log.
    pub end: Position,
    /// How many entries were rejected, by reason.
    pub rejected: BTreeMap<&'static str, u64>,
    /// How many events the simulator processed.
    pub events: u64,
}

impl Ending {
    /// Whether the whole history and its compacted form give the same ownership.
    #[must_use]
    pub fn agrees(&self) -> bool {
        self.whole == self.compacted
    }
}
