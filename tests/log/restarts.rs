//! What earlier processes have written counts towards the next compaction.

use crate::support::files::append_now;
use crate::support::{assigning, broker, bundle, change, create, entry, free};
use crate::workload::builder;
use deedbook::clock::BootClock;
use deedbook::compactor::Policy;
use deedbook::log::EventLog;
use deedbook::state::{Body, Entry};
use deedbook::storage::MemoryStorage;
use deedbook::{Channel, Cluster};
use deedbook_test_support::{TIMEOUT, until};
use std::sync::Arc;
use std::time::Duration;

#[test]
fn new_leader_counts_the_changes_of_earlier_entries() {
    let files = builder(&MemoryStorage::new()).clock(Arc::new(BootClock));
    let log = files.clone().open().unwrap();
    let write = |body| {
        let counter = log.end().get();
        let entry = Entry {
            counter,
            ..entry("a1", None, body)
        };
        append_now(&log, &Arc::new(entry)).unwrap().position.get()
    };
    // The default policy waits for 10,000 changes. These are 12,000, in 60 entries.
    let mut version = write(create("t/n", &Vec::from_iter(1..=200), 0));
    for record in [assigning("a"), free()].iter().cycle().take(60) {
        let changed = |key| change(&bundle(key, key + 1), version, Some(record.clone()));
        version = write(Body::Changes((0..200).map(changed).collect()));
    }
    drop(log);

    let log = Arc::new(files.open().unwrap());
    let cluster = Cluster::embedded(log.clone(), Arc::new(BootClock), TIMEOUT);
    let mut policy = Policy::default();
    policy.interval_min = Duration::ZERO;
    let leader = Channel::join(cluster, broker("a")).compaction(policy);
    let _leader = leader.start().unwrap();
    until("it compacts", || log.snapshot().unwrap().is_some());
}
