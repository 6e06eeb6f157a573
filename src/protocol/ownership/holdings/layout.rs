//! The bundles of one namespace in the routing table: one thread writes, any may read.

use super::{Hold, Holding};
use crate::ids::{Fence, KeyRange, SessionToken, count_starting_by};
use crate::sync::atomic::AtomicU64;
use crate::sync::atomic::Ordering::{Acquire, Release};
use std::collections::BTreeMap;

/// All smaller numbers are fences. A fence is a position, and no log gets this far.
const NOT_HELD: u64 = u64::MAX - 2;
const RELEASING: u64 = u64::MAX - 1;
const ACQUIRING: u64 = u64::MAX;

/// The slots of a namespace, ordered by range. The ranges do not overlap, and never change.
#[derive(Debug)]
pub(super) struct Layout(Vec<Slot>);

/// A bundle and its [`Holding`].
#[derive(Debug)]
pub(super) struct Slot {
    pub(super) range: KeyRange,
    session: AtomicU64,
    hold: AtomicU64,
}

impl Layout {
    /// Copies a layout with some ranges added and, with `None`, removed. Returns `None` if no range
    /// is left.
    pub(super) fn changed(
        old: Option<&Self>,
        changes: BTreeMap<KeyRange, Option<Holding>>,
    ) -> Option<Self> {
        let mut rest = old.map_or(&[][..], |old| &old.0);
        let mut slots = Vec::with_capacity(rest.len() + changes.len());
        for (range, holding) in changes {
            let (before, after) = rest.split_at(rest.partition_point(|slot| slot.range < range));
            slots.extend(before.iter().map(Slot::copy));
            slots.extend(holding.map(|holding| Slot::new(range, holding)));
            rest = match after {
                [same, after @ ..] if same.range == range => after,
                _ => after,
            };
        }
        slots.extend(rest.iter().map(Slot::copy));
        (!slots.is_empty()).then_some(Self(slots))
    }

    #[inline]
    pub(super) fn at_key(&self, key: u32) -> Option<&Slot> {
        let count = count_starting_by(&self.0, key, |slot| slot.range);
        let slot = self.0.get(count.checked_sub(1)?)?;
        slot.range.contains(key).then_some(slot)
    }

    pub(super) fn get(&self, range: KeyRange) -> Option<&Slot> {
        self.at_key(range.lower())
            .filter(|slot| slot.range == range)
    }
}

impl Slot {
    fn new(range: KeyRange, holding: Holding) -> Self {
        Self {
            range,
            session: AtomicU64::new(holding.session.get()),
            hold: AtomicU64::new(encode(holding.hold)),
        }
    }

    fn copy(&self) -> Self {
        Self {
            range: self.range,
            session: AtomicU64::new(self.session.load(Acquire)),
            hold: AtomicU64::new(self.hold.load(Acquire)),
        }
    }

    /// The session is written last and read first, so it never comes with an older hold.
    pub(super) fn store(&self, holding: Holding) {
        self.hold.store(encode(holding.hold), Release);
        self.session.store(holding.session.get(), Release);
    }

    #[inline]
    pub(super) fn load(&self) -> Holding {
        let session = SessionToken::new(self.session.load(Acquire));
        let hold = match self.hold.load(Acquire) {
            NOT_HELD => None,
            ACQUIRING => Some(Hold::Acquiring),
            RELEASING => Some(Hold::Releasing),
            fence => Some(Hold::Served(Fence::new(fence))),
        };
        Holding { session, hold }
    }
}

const fn encode(hold: Option<Hold>) -> u64 {
    match hold {
        None => NOT_HELD,
        Some(Hold::Acquiring) => ACQUIRING,
        Some(Hold::Releasing) => RELEASING,
        Some(Hold::Served(fence)) => fence.get(),
    }
}
