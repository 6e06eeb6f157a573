//! Checks that no acknowledged increment of the simulated application's counters is lost or counted
//! twice.
//!
//! A write-through increment must never be lost. An increment in a write-back cache may be lost
//! only if its owner crashes or loses its session, `release` fails, a hook times out, or an
//! operator forces the move.

use super::Violation;
use crate::ids::Namespace;
use std::collections::{BTreeMap, BTreeSet};

/// A namespace, and a hashed key in that namespace.
pub(in crate::sim) type Key = (Namespace, u32);

/// Tracks the acknowledged increments of all counters, to check that none is lost or counted twice.
#[derive(Debug, Default)]
pub(in crate::sim) struct Increments {
    numbers: u64,
    /// The IDs of each key's acknowledged increments. The value is `true` if the increment is
    /// allowed to be lost.
    known: BTreeMap<Key, BTreeMap<u64, bool>>,
    pub(in crate::sim) acknowledged: u64,
    /// The number of increments that were lost for an allowed reason, such as their owner's crash.
    pub(in crate::sim) lost: u64,
}

impl Increments {
    /// Allocates a unique ID for a new increment.
    pub(in crate::sim) const fn next_number(&mut self) -> u64 {
        self.numbers += 1;
        self.numbers
    }

    pub(in crate::sim) fn keys(&self) -> Vec<Key> {
        self.known.keys().cloned().collect()
    }

    pub(in crate::sim) fn acknowledged(&mut self, key: &Key, number: u64) {
        self.acknowledged += 1;
        let known = self.known.entry(key.clone()).or_default();
        known.insert(number, false);
    }

    /// Allows the loss of an increment, until a counter is seen to contain it.
    pub(in crate::sim) fn allow_loss(&mut self, key: &Key, number: u64) {
        let known = self.known.get_mut(key);
        if let Some(may_be_lost) = known.and_then(|known| known.get_mut(&number)) {
            *may_be_lost = true;
        }
    }

    /// Checks a counter's value, given in `count` as the IDs of its increments. No ID may occur
    /// twice, and no acknowledged increment may be missing unless its loss was allowed.
    pub(in crate::sim) fn check(&mut self, key: &Key, count: &[u64]) -> Result<(), Violation> {
        let wrong = |increment, wrong| Violation::WrongCount {
            namespace: key.0.clone(),
            key: key.1,
            increment,
            wrong,
        };
        let mut counted = BTreeSet::new();
        if let Some(twice) = count.iter().find(|number| !counted.insert(**number)) {
            return Err(wrong(*twice, "counted twice"));
        }
        let Some(known) = self.known.get_mut(key) else {
            return Ok(());
        };
        let mut needed = known.iter().filter(|(_, may_be_lost)| !**may_be_lost);
        if let Some((lost, _)) = needed.find(|(number, _)| !counted.contains(number)) {
            return Err(wrong(*lost, "acknowledged and lost"));
        }
        known.retain(|number, may_be_lost| {
            *may_be_lost = false;
            self.lost += u64::from(!counted.contains(number));
            counted.contains(number)
        });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key() -> Key {
        ("t/n".parse().unwrap(), 7)
    }

    fn acknowledged(numbers: &[u64]) -> Increments {
        let mut increments = Increments::default();
        for number in numbers {
            increments.acknowledged(&key(), *number);
        }
        increments
    }

    fn verdict(increments: &mut Increments, count: &[u64]) -> Option<(u64, &'static str)> {
        match increments.check(&key(), count).err()? {
            Violation::WrongCount {
                increment, wrong, ..
            } => Some((increment, wrong)),
            other => panic!("{other}"),
        }
    }

    #[test]
    fn check_rejects_lost_or_repeated_increments_only() {
        let mut increments = acknowledged(&[1, 2]);
        assert_eq!(verdict(&mut increments, &[1, 2, 3]), None);
        let lost = verdict(&mut increments, &[1, 3]);
        assert_eq!(lost, Some((2, "acknowledged and lost")));
        let repeated = verdict(&mut increments, &[1, 2, 1]);
        assert_eq!(repeated, Some((1, "counted twice")));
    }

    #[test]
    fn allowed_loss_covers_one_increment_until_it_is_stored() {
        let mut increments = acknowledged(&[1, 2, 3]);
        increments.allow_loss(&key(), 2);
        increments.allow_loss(&key(), 3);
        assert!(verdict(&mut increments, &[2, 3]).is_some());
        assert_eq!(verdict(&mut increments, &[1, 2]), None);
        assert_eq!(increments.lost, 1);
        assert!(verdict(&mut increments, &[1]).is_some());
    }
}
