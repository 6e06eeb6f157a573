//! The history that every store receives: each bundle is assigned, and then random bundles move to
//! random brokers.

use crate::compare::corpus::{self, XorShift};
use deedbook::ids::{BrokerId, BundleId};

/// How many transitions assign a bundle.
const ASSIGN_TRANSITIONS: usize = 2;

/// How many transitions transfer a bundle.
const TRANSFER_TRANSITIONS: usize = 3;

pub(super) struct History {
    pub(super) bundles: Vec<BundleId>,
    pub(super) brokers: Vec<BrokerId>,
    pub(super) transitions: usize,
}

/// An assignment or a transfer. Bundles and brokers are indexes into the lists of the history.
#[derive(Clone, Copy)]
pub(super) struct Move {
    pub(super) bundle: usize,
    pub(super) from: Option<usize>,
    pub(super) to: usize,
    /// How many transitions precede this move in the history.
    pub(super) position: usize,
}

impl History {
    pub(super) fn new(bundles: usize, transitions: usize) -> Self {
        Self {
            bundles: corpus::bundles(bundles),
            brokers: (0..corpus::BROKER_COUNT).map(corpus::broker).collect(),
            transitions,
        }
    }

    /// The moves. The last one is completed, even if that takes two more transitions.
    pub(super) fn moves(&self) -> impl Iterator<Item = Move> {
        let mut rng = XorShift(7);
        let mut owners = vec![None; self.bundles.len()];
        let mut unassigned = 0..owners.len();
        let mut next_position = 0;
        let moves = std::iter::repeat_with(move || {
            let bundle = unassigned.next().unwrap_or_else(|| rng.below(owners.len()));
            let from = owners[bundle];
            let distance = 1 + rng.below(self.brokers.len() - 1);
            let to = (from.unwrap_or(0) + distance) % self.brokers.len();
            owners[bundle] = Some(to);
            let position = next_position;
            next_position += from.map_or(ASSIGN_TRANSITIONS, |_| TRANSFER_TRANSITIONS);
            Move {
                bundle,
                from,
                to,
                position,
            }
        });
        moves.take_while(|next| next.position < self.transitions)
    }

    /// The bundles with their last owners.
    pub(super) fn owners(&self) -> impl Iterator<Item = (&BundleId, &BrokerId)> {
        let mut owners = vec![None; self.bundles.len()];
        for Move { bundle, to, .. } in self.moves() {
            owners[bundle] = Some(&self.brokers[to]);
        }
        self.bundles
            .iter()
            .zip(owners.into_iter().map(Option::unwrap))
    }
}
