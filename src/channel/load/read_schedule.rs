//! When a broker reads the load reports of all brokers from a server.
//!
//! If every broker kept reading all reports, a server's traffic would grow with the square of the
//! brokers. So only the leader does. The others skip these reads while the log is idle, and otherwise
//! take turns. In between, their placement follows the table, with the last known load of each bundle.
//! A broker catches up before it hands its bundles over. It also reads when it is elected, but takeovers
//! do not wait for that: if the read takes more than about 100 ms, they use the older loads.

use crate::ids::{BrokerId, key_of};
use crate::log::Members;
use crate::protocol::Protocol;
use crate::sync::atomic::{AtomicU64, Ordering};

/// The approximate number of brokers besides the leader that read all load reports in each
/// interval, however large the cluster is.
const READERS: usize = 5;

/// The condition under which a broker other than the leader reads all load reports after publishing
/// its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reads {
    Always,
    /// The broker reads if the log has changed since its last read.
    AfterChanges,
    /// The broker reads if it is its turn, and the log has changed since its last read.
    InTurns,
}

/// Decides whether this broker reads the other brokers' load reports each time it publishes its
/// own.
#[derive(Debug)]
pub(super) struct ReadSchedule {
    reads: Reads,
    /// The table's next position when this broker last decided to read all load reports. It shows
    /// whether the log has changed since.
    read_at: AtomicU64,
    /// How many reports this broker has published.
    published: AtomicU64,
}

impl ReadSchedule {
    pub(super) fn new(reads: Reads) -> Self {
        Self {
            reads,
            read_at: AtomicU64::new(u64::MAX),
            published: AtomicU64::new(0),
        }
    }

    /// Counts a published report, and returns whether a read is due.
    pub(super) fn on_report(&self, broker: &BrokerId, protocol: &Protocol) -> bool {
        let published = self.published.fetch_add(1, Ordering::Relaxed);
        let needs_all = protocol.epoch().is_some() || protocol.constraints().need_load();
        let reads = if needs_all { Reads::Always } else { self.reads };
        let has_turn = |members| has_turn(members, broker, published);
        if reads == Reads::InTurns && !protocol.members().is_none_or(has_turn) {
            return false;
        }
        let position = protocol.table().next().get();
        let has_log_changed = self.read_at.swap(position, Ordering::Relaxed) != position;
        reads == Reads::Always || has_log_changed
    }
}

/// Returns whether it is a broker's turn to read all load reports, given how many it has
/// `published` before. A broker always reads with its first report.
fn has_turn(members: &Members, broker: &BrokerId, published: u64) -> bool {
    // Gateways are listed as draining, and read no reports.
    let readers = members.sessions().values().filter(|it| !it.draining);
    let turns = readers.count().div_ceil(READERS).max(1) as u64;
    // A rank among the members would change during a deploy, and could keep missing its turn.
    let offset = u64::from(key_of(broker.as_str()));
    published == 0 || (published + offset).is_multiple_of(turns)
}
