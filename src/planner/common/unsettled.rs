//! Remembers planned moves that the reports do not show yet.

use crate::ids::{BrokerId, BundleId};
use crate::planner::{ClusterLoad, Move};
use std::collections::BTreeSet;

/// The maximum number of rounds for which a broker waits until its report shows a move.
const UNREPORTED_ROUNDS_MAX: u32 = 3;

/// The planned moves that the reports do not show yet. Planning with the old numbers would move the
/// same excess load twice.
#[derive(Clone, Debug, Default)]
pub(crate) struct UnreportedMoves {
    moves: Vec<Unreported>,
}

/// The planned moves between two brokers that the reports do not show yet, and the rounds left to
/// wait for them.
#[derive(Clone, Debug)]
struct Unreported {
    from: BrokerId,
    to: BrokerId,
    bundles: Vec<BundleId>,
    rounds: u32,
}

impl UnreportedMoves {
    /// Counts one round of waiting, and returns the brokers whose reports do not show a planned
    /// move yet.
    pub(crate) fn unsettled(&mut self, load: &ClusterLoad) -> BTreeSet<BrokerId> {
        let mut unsettled = BTreeSet::new();
        self.moves.retain_mut(|awaited| {
            let Some(rounds) = awaited.rounds.checked_sub(1) else {
                return false;
            };
            awaited.rounds = rounds;
            let source = load.brokers.get(&awaited.from);
            let destination = load.brokers.get(&awaited.to);
            let mut any_there = false;
            let mut any_missing = false;
            awaited.bundles.retain(|bundle| {
                let is_there = source.is_some_and(|report| report.bundles.contains_key(bundle));
                let is_missing =
                    destination.is_some_and(|report| !report.bundles.contains_key(bundle));
                any_there |= is_there;
                any_missing |= is_missing;
                is_there || is_missing
            });
            if any_there {
                unsettled.insert(awaited.from.clone());
            }
            if any_missing {
                unsettled.insert(awaited.to.clone());
            }
            !awaited.bundles.is_empty()
        });
        unsettled
    }

    /// Remembers planned moves until the reports show them, for at most [`UNREPORTED_ROUNDS_MAX`]
    /// rounds.
    pub(crate) fn add(&mut self, moves: &[Move]) {
        let alike = moves.chunk_by(|a, b| a.from == b.from && a.to == b.to);
        self.moves.extend(alike.filter_map(|moves| {
            let first = moves.first()?;
            Some(Unreported {
                from: first.from.clone(),
                to: first.to.clone(),
                bundles: moves.iter().map(|planned| planned.bundle.clone()).collect(),
                rounds: UNREPORTED_ROUNDS_MAX,
            })
        }));
    }
}
