//! What a full run reports: each round, the compaction in its middle, and its end.

use crate::balance::{MoveReport, SplitReport};
use crate::ids::{BundleId, Position};
use crate::planner::split::SplitPlan;
use crate::planner::{ClusterLoad, Plan};
use crate::sim::scenario::EventKind;
use crate::state::Row;
use crate::table::Digest;
use std::collections::BTreeMap;
use std::time::Duration;

/// The compaction that ran in the middle of a transfer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Compacted {
    /// The bundle that was being moved.
    pub bundle: BundleId,
    /// The bundle's row in the table at that moment.
    pub row: Row,
    /// The horizon of the snapshot.
    pub horizon: Position,
}

/// The results of one round.
#[derive(Clone, Debug)]
pub struct Round {
    /// The round's number, from 1.
    pub number: u32,
    /// When the round began, since the start of the scenario.
    pub at: Duration,
    /// The events that happened just before this round.
    pub events: Vec<EventKind>,
    /// The load as reported.
    pub load: ClusterLoad,
    /// What was planned, and why.
    pub plan: Plan,
    /// How the moves ended.
    pub moves: Vec<MoveReport>,
    /// What was to be split, and why other bundles that are too big stay whole.
    pub split_plan: SplitPlan,
    /// How the splits ended.
    pub splits: Vec<SplitReport>,
    /// The compaction, if it ran in this round.
    pub compacted: Option<Compacted>,
}

/// How a scenario ended.
#[derive(Clone, Debug)]
#[doc(alias = "FinalState")]
pub struct Ending {
    /// The load that would be reported at the end.
    pub load: ClusterLoad,
    /// Digest of the ownership rebuilt from the whole history.
    pub whole: Digest,
    /// Digest of the ownership rebuilt from the newest snapshot and the entries after it.
    pub compacted: Digest,
    /// The horizon of that snapshot; `None` if there was no compaction.
    pub horizon: Option<Position>,
    /// The next position that would be written.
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
