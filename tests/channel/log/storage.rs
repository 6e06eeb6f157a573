//! A broker gets the entries of the file log, whichever thread writes or reads them, and a leader
//! writes snapshots in the format of the cluster's protocol version.

use crate::setup::*;
use deedbook::channel::{AsyncHandler, HookError};
use deedbook::clock::BootClock;
use deedbook::compactor::Policy;
use deedbook::ids::{Holder, SessionToken};
use deedbook::log::file::{FileLog, FileLogBuilder};
use deedbook::log::{Append, EventLog, Guard};
use deedbook::snapshot::Snapshot;
use deedbook::state::{Body, Entry};
use deedbook::storage::MemoryStorage;
use deedbook::table::Table;
use deedbook::{BundleId, Channel, Cluster, Fence, NextState, OwnershipLog, Position};
use std::sync::{Arc, mpsc};
use std::time::Duration;

fn start_on(log: &FileLog) -> Channel {
    let cluster = Cluster::embedded(
        Arc::new(log.clone()),
        Arc::new(BootClock),
        Duration::from_secs(60),
    );
    let broker = Channel::join(cluster, "a".parse().unwrap())
        .start()
        .unwrap();
    broker.ready().wait().unwrap();
    broker
}

fn builder() -> FileLogBuilder {
    FileLogBuilder::on(Arc::new(MemoryStorage::new())).segment_bytes(1 << 16)
}

#[test]
fn broker_writes_a_log_that_has_no_threads() {
    let broker = start_on(&builder().without_threads().open().unwrap());
    let created = broker.create_namespace(&"acme/orders".parse().unwrap(), None);
    created.wait_result().unwrap();
    assert_eq!(broker.read(Table::row_count), 1);
}

#[test]
fn broker_with_a_new_name_does_not_wait_for_the_leases_of_a_reopened_log() {
    let directory = tempfile::tempdir().unwrap();
    let namespace = "acme/orders".parse().unwrap();
    let owner = "earlier".parse().unwrap();
    let mut log = OwnershipLog::open(directory.path()).unwrap();
    let bundle = log.ensure_namespace(&namespace, None).unwrap().remove(0);
    for next in [NextState::Assigning { to: &owner }, NextState::Owned] {
        log.append(&owner, &bundle, next).unwrap().unwrap();
    }
    drop(log);

    // The lookup would time out long before a lease has passed.
    let lease = Duration::from_secs(3_600);
    let log = Arc::new(FileLog::open(directory.path()).unwrap());
    let cluster = Cluster::embedded(log, Arc::new(BootClock), lease);
    let broker = Channel::join(cluster, "a".parse().unwrap())
        .start()
        .unwrap();
    broker.ready().wait().unwrap();
    let lookup = broker.locate_key(&namespace, 0, Duration::from_secs(60));
    lookup.wait_result().unwrap();
    assert_eq!(broker.served().len(), 1);
}

#[test]
fn stalled_broker_blocks_no_append_and_misses_no_entry() {
    let log = builder().open().unwrap();
    let broker = start_on(&log);
    let (resume, waits) = mpsc::channel::<()>();
    broker.listen(move |_, _| _ = waits.recv());
    // More entries than its queue holds.
    for counter in 0..3000 {
        let namespace = format!("acme/n{counter}").parse().unwrap();
        let entry = Arc::new(Entry {
            author: Holder::new("b".parse().unwrap(), SessionToken::new(99)),
            counter,
            epoch: None,
            body: Body::CreateNamespace {
                namespace,
                cuts: None,
                applied: Position::ZERO,
            },
        });
        log.append(Append {
            entry,
            guard: Guard::None,
        })
        .wait()
        .unwrap()
        .unwrap();
    }
    drop(resume);
    broker.refresh(log.end().previous()).wait().unwrap();
    assert_eq!(broker.read(Table::row_count), 3000);
}

struct CannotOpen;

impl AsyncHandler for CannotOpen {
    type Value = ();

    async fn acquire(&self, _: &BundleId, _: Fence) -> Result<(), HookError> {
        Err("wrong password".into())
    }
}

/// A leader writes complete snapshots that earlier releases can read.
#[test]
fn snapshots_keep_failed_attempts_in_the_format_of_their_protocol_version() {
    for version in [1, 2] {
        let (cluster, clock) = manual_cluster();
        let mut policy = Policy::default();
        policy.entries_max = 1;
        policy.interval_min = Duration::from_millis(100);
        let join = |broker| {
            Channel::join(cluster.clone(), name(broker))
                .rules(version)
                .compaction(policy.clone())
        };
        let leader = start(join("a"));
        wait_until_leader(&leader);
        let _broken = start(join("b").async_handler(CannotOpen, run_now));
        until(|| leader.status().rules_version == version);
        until(|| leader.members().session_of(&name("b")).is_some());
        assert!(leader.on(&whole()).assign(name("b")).wait_result().is_err());

        // Wait until the failed bundle is back, and for a snapshot that covers that.
        let served = here(&leader, 0).fence();
        let newest = || cluster.log().snapshot().unwrap();
        advance_until(&clock, &[&leader], || {
            newest().is_some_and(|snapshot| snapshot.horizon().get() > served.get())
        });
        let head = newest().unwrap().next_block().unwrap().unwrap();
        assert_eq!(u32::from(head[8]), version);
        let table = Table::load(Snapshot::open(newest().unwrap()).unwrap()).unwrap();
        assert!(!table.attempts().is_empty());
    }
}
