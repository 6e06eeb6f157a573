//! Placement on one broker after the other.

use super::Placement;
use crate::ids::{BrokerId, BundleId};

/// The highest value of the round-robin counter, after which it wraps to 0.
const TURN_MAX: u32 = i32::MAX as u32;

/// Returns one candidate after the other, whatever their load.
///
/// The order is that of the candidates when they were last read. It is read again only if their
/// number changes, or if the next one is no longer a candidate. Like Apache Pulsar's
/// `RoundRobinBrokerSelector`.
#[derive(Clone, Debug, Default)]
pub struct RoundRobin {
    turn: u32,
    order: Vec<BrokerId>,
}

impl RoundRobin {
    /// Creates a placement that starts with the first candidate.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates a placement that continues as if it had already placed `turns` bundles.
    #[must_use]
    pub const fn after(turns: u32) -> Self {
        Self {
            turn: turns,
            order: Vec::new(),
        }
    }

    /// Returns the number of placements so far. The count wraps to 0 after `i32::MAX`.
    #[must_use]
    pub const fn turns(&self) -> u32 {
        self.turn
    }
}

impl Placement for RoundRobin {
    fn place(&mut self, _: &BundleId, candidates: &[BrokerId]) -> Option<BrokerId> {
        let count = u32::try_from(candidates.len()).ok()?;
        let index = usize::try_from(self.turn.checked_rem(count)?).ok()?;
        self.turn = if self.turn < TURN_MAX {
            self.turn + 1
        } else {
            0
        };
        let known = self
            .order
            .get(index)
            .filter(|next| candidates.contains(next));
        if self.order.len() != candidates.len() || known.is_none() {
            self.order = candidates.to_vec();
        }
        self.order.get(index).cloned()
    }
}

/// Returns one candidate after the other by name, whatever their load. Continues after the last
/// chosen name, so it notices new and missing brokers at once.
#[derive(Clone, Debug, Default)]
#[doc(alias = "SafeRoundRobin")]
pub struct InTurn {
    last: Option<BrokerId>,
}

impl InTurn {
    /// Creates a placement that starts with the first candidate.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }
}

impl Placement for InTurn {
    fn place(&mut self, _: &BundleId, candidates: &[BrokerId]) -> Option<BrokerId> {
        let next = candidates
            .iter()
            .find(|candidate| Some(*candidate) > self.last.as_ref());
        self.last = Some(next.or(candidates.first())?.clone());
        self.last.clone()
    }
}
