//! Checks of clusters that have run for a long time, on both engines.

mod history;
mod leader;
mod mixed;
mod start;

pub use history::{assert_crash_can_be_explained, assert_newest_changes_are_kept, run_victim};
pub use leader::{Leader, YEAR};
pub use mixed::{Release, assert_releases_agree};
pub use start::{assert_history_is_not_replayed_as_events, measure_start};

use crate::TIMEOUT;
use deedbook::ids::{Holder, SessionToken};
use deedbook::log::{Append, Guard, Payload, TailItem};
use deedbook::state::{Body, Change, Entry, Record};
use deedbook::{BundleId, Cluster, KeyRange, Position};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Appends `entries` entries of `changes` changes each, which all readers reject.
pub fn fill(cluster: &Cluster, entries: usize, changes: usize) {
    static COUNTER: AtomicU64 = AtomicU64::new(1);
    let change = Change {
        bundle: BundleId::new("absent/filler".parse().unwrap(), KeyRange::FULL),
        expected: Position::new(1),
        next: Some(Record::Free),
    };
    let appends = (0..entries).map(|_| Append {
        entry: Arc::new(Entry {
            author: Holder::new("filler".parse().unwrap(), SessionToken::new(0)),
            counter: COUNTER.fetch_add(1, Ordering::Relaxed),
            epoch: None,
            body: Body::Changes(vec![change.clone(); changes]),
        }),
        guard: Guard::None,
    });
    for pending in Vec::from_iter(appends.map(|append| cluster.log().append(append))) {
        pending.wait().unwrap().unwrap();
    }
}

/// The horizon of the newest snapshot; zero if there is none.
pub fn horizon(cluster: &Cluster) -> Position {
    let snapshot = cluster.log().snapshot().unwrap();
    snapshot.map_or(Position::ZERO, |snapshot| snapshot.horizon())
}

/// How many changes follow the newest snapshot.
fn retained_changes(cluster: &Cluster) -> usize {
    let mut tail = cluster.log().tail(horizon(cluster)).unwrap();
    let mut changes = 0;
    while let TailItem::Payload { payload, .. } = tail.next(TIMEOUT).unwrap().unwrap() {
        if let Payload::Entry(entry) = payload {
            changes += entry.changes().len();
        }
    }
    changes
}
