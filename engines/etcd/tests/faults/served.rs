//! Measures which keys no broker serves, and for how long.

use crate::kv::{Fenced, Fences, Node, Shared, Storage};
use crate::workload::is_for_figures;
use deedbook::clock::{BootClock, Clock, Tick};
use deedbook::ids::{Fence, KeyRange, Namespace};
use deedbook::protocol::Mine;
use deedbook_test_support::sleep;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The key space is monitored in this many equal parts, one for each initial bundle.
const PARTS: usize = 8;
const PART_BITS: u32 = u32::BITS - PARTS.ilog2();

/// A bundle that only moves is unserved for less than this.
const OUTAGE_MIN: Duration = Duration::from_secs(1);

/// Measures the longest time between two events.
pub(crate) struct Pause {
    last: Tick,
    pub(crate) longest: Duration,
}

impl Pause {
    pub(crate) fn new() -> Self {
        let last = BootClock.now();
        let longest = Duration::ZERO;
        Self { last, longest }
    }

    pub(crate) fn end(&mut self) {
        let now = BootClock.now();
        self.longest = self.longest.max(now.since(self.last));
        self.last = now;
    }
}

/// The storage of the nodes. It records when each part of the keys is written.
pub(crate) struct MonitoredStorage {
    storage: Storage,
    /// Guards the pauses between writes of each part, once there was one.
    parts: Mutex<[Option<Pause>; PARTS]>,
}

/// How much was not served for longer than a move takes.
pub(crate) struct Unserved {
    parts: usize,
    longest: Duration,
}

impl MonitoredStorage {
    pub(crate) fn new() -> Arc<Self> {
        let storage = Storage::new(Fences::Checked);
        let parts = Mutex::default();
        Arc::new(Self { storage, parts })
    }

    pub(crate) fn violations(&self) -> u64 {
        self.storage.violations()
    }

    pub(crate) fn unserved(&self) -> Unserved {
        let mut parts = self.parts.lock();
        // What is not served now counts too.
        parts.iter_mut().flatten().for_each(Pause::end);
        let longest = parts.iter().flatten().map(|part| part.longest);
        Unserved {
            parts: longest
                .clone()
                .filter(|longest| *longest >= OUTAGE_MIN)
                .count(),
            longest: longest.max().unwrap(),
        }
    }
}

/// Repeatedly writes to each part of the keys, through every node that claims to serve it.
pub(crate) fn probe(nodes: &[Node], storage: &dyn Shared, is_stopped: &AtomicBool) {
    let namespace: Namespace = "acme/counters".parse().unwrap();
    while !is_stopped.load(Ordering::Relaxed) {
        for part in 0..PARTS as u32 {
            // Clients count other keys.
            let key = (part << PART_BITS) + 1;
            for node in nodes {
                let bundle = node.channel.read(|table| {
                    let found = table.at_key(&namespace, key);
                    found.map(|(bundle, _)| bundle.clone())
                });
                let mine = bundle.map(|bundle| node.channel.is_mine(&bundle));
                if let Some(Mine::Yes { fence }) = mine {
                    // The storage may know a newer owner.
                    let _ = storage.write(key, BootClock.now().nanos(), fence);
                }
            }
        }
        sleep(Duration::from_millis(if is_for_figures() { 5 } else { 25 }));
    }
}

impl Shared for MonitoredStorage {
    fn open(&self, range: KeyRange, fence: Fence) -> BTreeMap<u32, u64> {
        self.storage.open(range, fence)
    }

    fn write(&self, key: u32, value: u64, fence: Fence) -> Result<(), Fenced> {
        self.storage.write(key, value, fence)?;
        let part = (key >> PART_BITS) as usize;
        self.parts.lock()[part].get_or_insert_with(Pause::new).end();
        Ok(())
    }
}

impl fmt::Display for Unserved {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let longest = self.longest.as_secs_f64();
        match self.parts {
            0 => write!(f, "nothing"),
            parts => write!(f, "{parts}/{PARTS} of the keys for {longest:.2} s"),
        }
    }
}
