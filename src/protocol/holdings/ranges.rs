//! The bundles of one namespace that a session holds: one thread writes, any may read.
//!
//! It is a hash table of numbers, so a bundle needs no allocation. A bucket keeps its range for
//! ever, and so a reader never takes the hold of one range for that of another. A table that is
//! half full is replaced by a copy of what is still held.

use super::Hold;
use crate::ids::{Fence, KeyRange, Namespace, SessionToken, place_of, scattered_hash};
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicU64, AtomicUsize};

/// No range has these bounds.
const VACANT: u64 = 0;

/// All smaller numbers are fences. A fence is a position, and no log gets this far.
const NOT_HELD: u64 = u64::MAX - 2;
const RELEASING: u64 = u64::MAX - 1;
const ACQUIRING: u64 = u64::MAX;

#[derive(Debug)]
pub(super) struct HeldRanges {
    pub(super) session: SessionToken,
    /// The hash of the namespace, so that nobody can choose ranges that collide again and again.
    seed: u64,
    /// As many as a power of two.
    buckets: Box<[Bucket]>,
    /// How many buckets have a range, and how many of these are held. For the writer alone.
    used: AtomicUsize,
    held: AtomicUsize,
}

#[derive(Debug, Default)]
struct Bucket {
    bounds: AtomicU64,
    hold: AtomicU64,
}

/// There is no room for another range.
#[derive(Debug)]
pub(super) struct Full;

impl HeldRanges {
    /// A table with one range, and with all that `others` holds.
    pub(super) fn new(
        session: SessionToken,
        namespace: &Namespace,
        (range, hold): (KeyRange, Hold),
        others: Option<&Self>,
    ) -> Self {
        let count = 1 + others.map_or(0, |others| others.held.load(Relaxed));
        let size = (3 * count).next_power_of_two();
        let table = Self {
            session,
            seed: scattered_hash(namespace),
            buckets: (0..size).map(|_| Bucket::default()).collect(),
            used: count.into(),
            held: count.into(),
        };
        let others = others.into_iter().flat_map(|others| &others.buckets);
        others
            .map(|other| (other.bounds.load(Relaxed), other.hold.load(Relaxed)))
            .filter(|(bounds, hold)| *bounds != VACANT && *hold != NOT_HELD)
            .chain([(bounds_of(range), encode(Some(hold)))])
            .for_each(|(bounds, hold)| {
                let (Ok(bucket) | Err(bucket)) = table.find(bounds);
                bucket.fill(bounds, hold);
            });
        table
    }

    pub(super) fn get(&self, range: KeyRange) -> Option<Hold> {
        decode(self.find(bounds_of(range)).ok()?.hold.load(Acquire))
    }

    /// Publishes how far a range is. Says whether any is held.
    pub(super) fn set(&self, range: KeyRange, hold: Option<Hold>) -> Result<bool, Full> {
        let (used, mut held) = (self.used.load(Relaxed), self.held.load(Relaxed));
        match self.find(bounds_of(range)) {
            Ok(bucket) => {
                held -= usize::from(bucket.hold.load(Relaxed) != NOT_HELD);
                bucket.hold.store(encode(hold), Release);
            }
            Err(_) if hold.is_none() => return Ok(held > 0),
            Err(_) if 2 * used >= self.buckets.len() => return Err(Full),
            Err(vacant) => {
                vacant.fill(bounds_of(range), encode(hold));
                self.used.store(used + 1, Relaxed);
            }
        }
        held += usize::from(hold.is_some());
        self.held.store(held, Relaxed);
        Ok(held > 0)
    }

    /// The bucket with these bounds, or else the vacant one for them. Neighbours try neighbouring
    /// buckets first, so work in order reads memory in order.
    fn find(&self, bounds: u64) -> Result<&Bucket, &Bucket> {
        let (lower, upper) = ((bounds >> 32) as u32, bounds as u32);
        let mut index = place_of(lower, upper) as usize;
        loop {
            index &= self.buckets.len() - 1;
            let bucket = self.buckets.get(index).expect("it is a remainder");
            match bucket.bounds.load(Acquire) {
                found if found == bounds => return Ok(bucket),
                VACANT => return Err(bucket),
                // An odd stride reaches every bucket.
                _ => {
                    index =
                        index.wrapping_add(scattered_hash(&(self.seed, lower, upper)) as usize | 1)
                }
            }
        }
    }
}

impl Bucket {
    /// The hold comes first: a reader that finds the bounds reads it next.
    fn fill(&self, bounds: u64, hold: u64) {
        self.hold.store(hold, Relaxed);
        self.bounds.store(bounds, Release);
    }
}

fn bounds_of(range: KeyRange) -> u64 {
    u64::from(range.lower()) << 32 | u64::from(range.upper())
}

const fn encode(hold: Option<Hold>) -> u64 {
    match hold {
        None => NOT_HELD,
        Some(Hold::Acquiring) => ACQUIRING,
        Some(Hold::Releasing) => RELEASING,
        Some(Hold::Served(fence)) => fence.get(),
    }
}

const fn decode(hold: u64) -> Option<Hold> {
    match hold {
        NOT_HELD => None,
        ACQUIRING => Some(Hold::Acquiring),
        RELEASING => Some(Hold::Releasing),
        fence => Some(Hold::Served(Fence::new(fence))),
    }
}
