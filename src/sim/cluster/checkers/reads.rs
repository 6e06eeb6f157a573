//! Checks that clients' reads and writes of the simulated application's registers are linearizable.
//!
//! Each write has a value of its own, so a read identifies the write that it saw. Two times matter
//! for each value: the earliest end and the latest start of the requests that wrote or read it.
//! Between the two, in its *zone*, the value must have been there for some time. An order exists if
//! and only if no two values need the same time (Gibbons and Korach, Testing Shared Memories,
//! 1997). A write without a known outcome may have happened at any time after it began, or never.

use super::Violation;
use crate::ids::Namespace;
use std::collections::BTreeMap;

/// How many values of a key are kept before the replaced ones are pruned.
const VALUES_MAX: usize = 64;

/// The linearizability checker, which tracks the reads and writes that clients have observed for
/// each key.
#[derive(Debug, Default)]
pub(in crate::sim) struct Reads {
    registers: BTreeMap<(Namespace, u32), Register>,
    clock: u64,
    /// The number of client reads that were checked for linearizability.
    pub(in crate::sim) checked: u64,
}

/// The values of one key that clients have written or read, and its reads in progress.
#[derive(Debug, Default)]
struct Register {
    values: BTreeMap<u64, Zone>,
    /// The logical start time of each read in progress, by request number.
    open: BTreeMap<u64, u64>,
}

#[derive(Clone, Copy, Debug)]
struct Zone {
    /// The earliest logical time at which a request that wrote or read the value ended; `None` if
    /// none has ended.
    first_end: Option<u64>,
    /// The latest logical time at which a request that wrote or read the value began.
    last_start: u64,
}

impl Zone {
    /// Returns whether the key would have had to hold the values of both zones at once, which
    /// violates linearizability. Two values that each need only one instant within their zones
    /// never conflict, because either can come first.
    fn conflicts_with(self, other: Self) -> bool {
        let (Some(first_end), Some(other_first_end)) = (self.first_end, other.first_end) else {
            return false;
        };
        let throughout = first_end < self.last_start || other_first_end < other.last_start;
        throughout && first_end < other.last_start && other_first_end < self.last_start
    }

    /// Returns whether the value of `newer` had certainly replaced this zone's value before the
    /// logical time `tick`. A read that begins then must not see the old value.
    fn is_replaced_before(self, newer: Self, tick: u64) -> bool {
        match (self.first_end, newer.first_end) {
            (Some(first_end), Some(end)) => {
                first_end < end.min(newer.last_start) && end.max(newer.last_start) < tick
            }
            _ => false,
        }
    }
}

impl Reads {
    fn tick(&mut self) -> u64 {
        self.clock += 1;
        self.clock
    }

    /// Records that a client begins to write the value `number` to a key.
    pub(in crate::sim) fn begin_write(&mut self, namespace: &Namespace, key: u32, number: u64) {
        let last_start = self.tick();
        let zone = Zone {
            first_end: None,
            last_start,
        };
        self.register(namespace, key).values.insert(number, zone);
    }

    /// Records that a client begins to read a key. `number` identifies the request.
    pub(in crate::sim) fn begin_read(&mut self, namespace: &Namespace, key: u32, number: u64) {
        let last_start = self.tick();
        self.register(namespace, key)
            .open
            .insert(number, last_start);
    }

    /// Forgets the read with the request number `number`, which has ended without a value.
    pub(in crate::sim) fn abandon_read(&mut self, namespace: &Namespace, key: u32, number: u64) {
        self.register(namespace, key).open.remove(&number);
    }

    /// Records that the write of the value `number` was refused. Fails if a client has already read
    /// that value.
    pub(in crate::sim) fn refused(
        &mut self,
        namespace: &Namespace,
        key: u32,
        number: u64,
    ) -> Result<(), Violation> {
        let before = self.register(namespace, key).values.remove(&number);
        match before {
            Some(Zone {
                first_end: Some(_), ..
            }) => Err(Violation::Unexplained {
                namespace: namespace.clone(),
                key,
                value: number,
                why: "a write that was refused",
            }),
            _ => Ok(()),
        }
    }

    /// Records that the write of the value `number` was acknowledged, and checks that the key's
    /// history is still linearizable.
    pub(in crate::sim) fn written(
        &mut self,
        namespace: &Namespace,
        key: u32,
        number: u64,
    ) -> Result<(), Violation> {
        self.observe_value(namespace, key, number, 0)
    }

    /// Records that the read with the request number `number` returned `value`, and checks that the
    /// key's history is still linearizable.
    pub(in crate::sim) fn read(
        &mut self,
        namespace: &Namespace,
        key: u32,
        number: u64,
        value: u64,
    ) -> Result<(), Violation> {
        let Some(last_start) = self.register(namespace, key).open.remove(&number) else {
            return Ok(());
        };
        self.checked += 1;
        self.observe_value(namespace, key, value, last_start)
    }

    /// Records the end of a request that wrote or read `value` and began at the logical time
    /// `last_start`. Fails if the key's history is no longer linearizable.
    fn observe_value(
        &mut self,
        namespace: &Namespace,
        key: u32,
        value: u64,
        last_start: u64,
    ) -> Result<(), Violation> {
        let now = self.tick();
        let register = self.register(namespace, key);
        let wrong = |why| Violation::Unexplained {
            namespace: namespace.clone(),
            key,
            value,
            why,
        };
        let Some(zone) = register.values.get_mut(&value) else {
            return Err(wrong("a value that was never written, or that was gone"));
        };
        zone.first_end.get_or_insert(now);
        zone.last_start = zone.last_start.max(last_start);
        let zone = *zone;
        let mut others = register.values.iter().filter(|(other, _)| **other != value);
        if others.any(|(_, other)| zone.conflicts_with(*other)) {
            return Err(wrong("a value that a later one had replaced"));
        }
        register.prune(now);
        Ok(())
    }

    fn register(&mut self, namespace: &Namespace, key: u32) -> &mut Register {
        let registers = self.registers.entry((namespace.clone(), key));
        registers.or_insert_with(|| {
            // All clients know that there is no value before the first write.
            let nothing = Zone {
                first_end: Some(0),
                last_start: 0,
            };
            Register {
                values: BTreeMap::from([(0, nothing)]),
                open: BTreeMap::new(),
            }
        })
    }
}

impl Register {
    /// Drops the values that no read may return any more, if there are more than [`VALUES_MAX`]. A
    /// later read of a dropped value is still a violation, because the value is then unknown.
    fn prune(&mut self, now: u64) {
        if self.values.len() <= VALUES_MAX {
            return;
        }
        let tick = self.open.values().copied().min().unwrap_or(now);
        let zones: Vec<Zone> = self.values.values().copied().collect();
        self.values.retain(|_, zone| {
            !zones
                .iter()
                .any(|newer| zone.is_replaced_before(*newer, tick))
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: u32 = 7;

    fn namespace() -> Namespace {
        Namespace::new("t/n").unwrap()
    }

    /// Returns a checker that has seen sequential, acknowledged writes of `values`.
    fn written(values: impl IntoIterator<Item = u64>) -> Reads {
        let mut reads = Reads::default();
        for value in values {
            reads.begin_write(&namespace(), KEY, value);
            reads.written(&namespace(), KEY, value).unwrap();
        }
        reads
    }

    fn read(reads: &mut Reads, value: u64) -> Result<(), Violation> {
        reads.begin_read(&namespace(), KEY, 1_000);
        reads.read(&namespace(), KEY, 1_000, value)
    }

    #[test]
    fn read_must_return_the_last_write() {
        assert_eq!(read(&mut written([1, 2]), 2), Ok(()));
        assert!(read(&mut written([1, 2]), 1).is_err(), "overwritten");
        assert!(read(&mut written([1, 2]), 0).is_err(), "from before");
        assert!(read(&mut written([1, 2]), 3).is_err(), "never written");
        assert_eq!(read(&mut written([]), 0), Ok(()));
    }

    #[test]
    fn indeterminate_write_applies_at_most_once() {
        let mut reads = written([1]);
        reads.begin_write(&namespace(), KEY, 2);
        assert_eq!(read(&mut reads, 1), Ok(()));
        assert_eq!(read(&mut reads, 2), Ok(()), "it happened now");
        assert_eq!(read(&mut reads, 2), Ok(()));
        assert!(read(&mut reads, 1).is_err(), "there is no way back");
    }

    #[test]
    fn reads_concurrent_with_a_write_see_values_in_order() {
        let namespace = &namespace();
        let key = KEY;
        let mut reads = written([1]);
        reads.begin_write(namespace, key, 2);
        reads.begin_read(namespace, key, 10);
        reads.begin_read(namespace, key, 11);
        assert_eq!(reads.read(namespace, key, 10, 2), Ok(()));
        assert_eq!(reads.read(namespace, key, 11, 1), Ok(()), "it began before");
        assert!(read(&mut reads, 1).is_err(), "this one began after");
    }

    #[test]
    fn refused_write_is_never_read() {
        let namespace = &namespace();
        let key = KEY;
        let mut reads = written([1]);
        reads.begin_write(namespace, key, 2);
        assert_eq!(reads.refused(namespace, key, 2), Ok(()));
        assert!(read(&mut reads, 2).is_err());
        reads.begin_write(namespace, key, 3);
        assert_eq!(read(&mut reads, 3), Ok(()));
        assert!(reads.refused(namespace, key, 3).is_err(), "it was seen");
    }

    #[test]
    fn pruning_drops_only_replaced_values() {
        let last = 10 * VALUES_MAX as u64;
        let mut reads = written(1..=last);
        let register = &reads.registers[&(namespace(), KEY)];
        assert!(register.values.len() <= VALUES_MAX + 1);
        assert_eq!(read(&mut reads, last), Ok(()));
        assert!(read(&mut reads, 1).is_err());
    }
}
