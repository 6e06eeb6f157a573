//! What may happen in one exploration.

use deedbook::ids::{BrokerId, BundleId, Cuts, KeyRange};
use std::fmt;
use std::ops::RangeInclusive;

/// A command. At first broker 0 leads and owns all bundles.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Operation {
    /// Creates the namespace.
    Create,
    /// Assigns the bundle with this index to broker 0.
    Assign(usize),
    /// Transfers the last bundle to broker 1.
    Transfer,
    /// Transfers the last bundle to broker 0.
    Cancel,
    /// Splits the first bundle.
    Split,
    /// Merges the two bundles.
    Merge,
    /// Drains broker 0.
    Drain,
    /// Ends the drain of the broker that is asked.
    Undrain,
    /// Closes the broker that is asked.
    Close,
}

/// How many faults of each kind may still happen.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(super) struct Faults {
    pub(super) failures: u8,
    pub(super) hangs: u8,
    pub(super) crashes: u8,
}

/// The brokers, commands and faults of an exploration.
#[derive(Clone, Debug, Default)]
pub(super) struct Scope {
    pub(super) brokers: usize,
    /// The commands, each with the index of the broker that is asked. They may come at any time and
    /// in any order.
    pub(super) operations: Vec<(usize, Operation)>,
    pub(super) faults: Faults,
    /// Whether a broker starts again after it has crashed or closed.
    pub(super) restarts: bool,
    /// Whether a new process knows that its predecessor is gone. Without that, it waits for a
    /// lease, and the scope is much larger.
    pub(super) is_supervised: bool,
}

impl Scope {
    pub(super) fn of(brokers: usize) -> Self {
        Self {
            brokers,
            ..Self::default()
        }
    }

    pub(super) fn asking(mut self, broker: usize, operation: Operation) -> Self {
        self.operations.push((broker, operation));
        self
    }

    /// Lets this many hooks fail.
    pub(super) const fn failures(mut self, count: u8) -> Self {
        self.faults.failures = count;
        self
    }

    /// Lets this many async hooks hang until they are dropped.
    pub(super) const fn hangs(mut self, count: u8) -> Self {
        self.faults.hangs = count;
        self
    }

    pub(super) const fn crashes(mut self, count: u8) -> Self {
        self.faults.crashes = count;
        self
    }

    pub(super) const fn restarting(mut self) -> Self {
        self.restarts = true;
        self
    }

    pub(super) const fn supervised(mut self) -> Self {
        self.is_supervised = true;
        self.restarting()
    }

    /// Returns the protocol versions that support all operations of the scope.
    pub(super) fn versions(&self) -> RangeInclusive<u32> {
        1 + u32::from(self.merges())..=2
    }

    /// The cuts of the namespace: it has two bundles for a merge, and otherwise one.
    pub(super) fn cuts(&self) -> Option<Cuts> {
        Cuts::even(KeyRange::FULL, 2).filter(|_| self.merges())
    }

    pub(super) fn bundles(&self) -> Vec<BundleId> {
        let whole = BundleId::new("t/n".parse().unwrap(), KeyRange::FULL);
        match self.cuts() {
            Some(cuts) => whole.children(&cuts).collect(),
            None => vec![whole],
        }
    }

    fn merges(&self) -> bool {
        let mut operations = self.operations.iter();
        operations.any(|(_, operation)| *operation == Operation::Merge)
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "brokers: {}", self.brokers)?;
        for (broker, operation) in &self.operations {
            write!(f, ", {operation:?} at b{broker}")?;
        }
        let faults = [
            ("failed hooks", self.faults.failures),
            ("hung hooks", self.faults.hangs),
            ("crashes", self.faults.crashes),
        ];
        for (name, count) in faults.into_iter().filter(|(_, count)| *count > 0) {
            write!(f, ", {name}: {count}")?;
        }
        f.write_str(match (self.restarts, self.is_supervised) {
            (false, _) => "",
            (true, false) => ", restarts",
            (true, true) => ", supervised restarts",
        })
    }
}

pub(super) fn name(broker: usize) -> BrokerId {
    format!("b{broker}").parse().unwrap()
}
