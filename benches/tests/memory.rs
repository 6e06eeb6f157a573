//! How much memory a bundle takes in a table, with its share of names and indexes, and how much
//! more a compaction takes.
#![cfg(test)]

use deedbook::clock::ManualClock;
use deedbook::compactor::{Attempt, Config, End};
use deedbook::ids::{Epoch, Fence, Holder, LogId, Position, SessionToken};
use deedbook::log::file::{Durability, FileLog};
use deedbook::log::{EventLog, Member, MemberLog, MemoryLog};
use deedbook::snapshot::Snapshot;
use deedbook::state::{Body, Change, Entry, Facts, Phase, RULES_VERSION, Record, Row};
use deedbook::table::Table;
use deedbook::{BrokerId, Channel, Cluster, Cuts, KeyRange, Route};
use deedbook_bench::compare::corpus::{broker, bundles};
use deedbook_cli::history::{Shape, write_log};
use parking_lot::{Mutex, MutexGuard};
use peak_alloc::PeakAlloc;
use std::fs;
use std::sync::Arc;
use std::time::Duration;

#[global_allocator]
static ALLOCATOR: PeakAlloc = PeakAlloc;

/// Takes the lock that a test holds while it measures, because all tests of a process share the
/// allocator's counter.
fn alone() -> MutexGuard<'static, ()> {
    static ALONE: Mutex<()> = Mutex::new(());
    ALONE.lock()
}

/// The memory that the operating system has given to the process, in bytes.
fn resident_bytes() -> usize {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kib = line.and_then(|line| line.split_whitespace().next()?.parse::<usize>().ok());
    kib.unwrap_or_default() << 10
}

/// The most memory that a table may take for a bundle.
const BYTES_A_BUNDLE_MAX: usize = 160;

/// The table sizes to measure. The first is just above a power of two, where maps that double have
/// the most unused room.
const BUNDLES: [usize; 2] = [132_000, 1_000_000];

/// The table is made from its rows, as from a snapshot. Memory that the rows already shared is
/// counted as well, as only the table keeps it alive.
#[test]
fn table_memory_per_bundle_is_bounded() {
    let _alone = alone();
    for count in BUNDLES {
        let before = ALLOCATOR.current_usage();
        let resident = resident_bytes();
        let table = table(count);
        let held: usize = table.holders().map(|who| table.held_by(who).count()).sum();
        let bytes = ALLOCATOR.current_usage() - before;
        assert_eq!((table.row_count(), held), (count, count));
        let each = bytes / count;
        let resident = resident_bytes().saturating_sub(resident) / count;
        println!("{each} bytes a bundle of {count}, {resident} more from the operating system");
        assert!(
            each <= BYTES_A_BUNDLE_MAX,
            "{each} bytes a bundle of {count}"
        );
    }
}

fn table(count: usize) -> Table {
    let bundles = bundles(count);
    let mut facts = Facts::default();
    for bundle in &bundles {
        facts
            .namespaces
            .insert(bundle.namespace().clone(), Phase::Live);
    }
    let owner = |index| Holder::new(broker(index), SessionToken::new(1));
    let owners: Vec<_> = (0..100).map(owner).collect();
    let rows = bundles.into_iter().zip(owners.iter().cycle());
    let rows = rows.map(|(bundle, owner)| {
        let row = Row {
            record: Record::Owned {
                owner: owner.clone(),
            },
            version: Position::new(1),
            fence: Fence::new(1),
        };
        (bundle, row)
    });
    Table::from_snapshot(Position::new(2), facts, rows).unwrap()
}

/// All bundles are offered, and then released. Only their entries in the indexes should remain.
#[test]
fn table_returns_the_memory_of_ended_offers() {
    const COUNT: usize = 30_000;
    let _alone = alone();
    let mut table = table(COUNT);
    let holders = Vec::from_iter(table.holders().cloned());
    let apply = |table: &mut Table, author: &Holder, epoch, body| {
        let entry = Entry {
            author: author.clone(),
            counter: table.next().get(),
            epoch,
            body,
        };
        let applied = table.apply(table.next(), &entry).unwrap().unwrap();
        applied.outcome.unwrap();
    };
    let raise = Body::RaiseRules {
        version: RULES_VERSION,
    };
    apply(&mut table, &holders[0], Some(Epoch::new(1)), raise);

    let before = ALLOCATOR.current_usage();
    let successor = BrokerId::new("successor").unwrap();
    let offer = Record::Assigning {
        destination: successor.clone(),
    };
    let [offered, ended] = [Some(offer), None].map(|offer| {
        for holder in &holders {
            let release = Record::Releasing {
                source: holder.clone(),
                destination: Some(successor.clone()),
            };
            let changes = Vec::from_iter(table.held_by(holder).map(|(bundle, row)| Change {
                bundle: bundle.clone(),
                expected: row.version,
                next: Some(offer.as_ref().unwrap_or(&release).clone()),
            }));
            apply(&mut table, holder, None, Body::Changes(changes));
        }
        ALLOCATOR.current_usage() - before
    });
    assert!(ended < offered / 2, "{ended} of {offered} bytes are left");
}

/// The size of the buffers for reading, for what is decoded ahead, and for writing, in bytes.
const BUFFER_BYTES: usize = 3 << 20;

/// For a log of any length, a compaction takes the memory of its table,
/// twice the size of the snapshot, and buffers.
#[test]
fn compaction_memory_is_independent_of_the_log_length() {
    let _alone = alone();
    for changes in [100_000, 800_000] {
        let (peak, snapshot, table) = compact(changes);
        println!("{changes} changes: {peak} bytes, a table {table}, a snapshot {snapshot}");
        let allowed = table + 2 * snapshot + BUFFER_BYTES;
        assert!(
            peak <= allowed,
            "{peak} of {allowed} bytes for {changes} changes"
        );
    }
}

/// Compacts this many changes of 20,000 bundles. Gives the peak of memory, the size of the snapshot
/// on the disk, and the size of its table in memory.
fn compact(changes: u64) -> (usize, usize, usize) {
    let dir = tempfile::tempdir().unwrap();
    let log = FileLog::builder(dir.path()).durability(Durability::Never);
    let log = Arc::new(log.segment_bytes(4 << 20).open().unwrap());
    let shape = Shape {
        bundles: 20_000,
        changes,
        invalid_percent: 10,
        brokers: 100,
        seed: 1,
    };
    write_log(&log, shape, |_| true).unwrap();
    let member = |member| log.append_member(member).wait().unwrap().unwrap().position;
    let broker = broker(0);
    let session = SessionToken::at(member(Member::Joined { broker }));
    let epoch = Epoch::at(member(Member::Elected { session }));
    let attempt = Attempt::new(log.clone(), epoch, End::CaughtUp, Config::default());

    let before = ALLOCATOR.current_usage();
    ALLOCATOR.reset_peak_usage();
    attempt.run().unwrap();
    let peak = ALLOCATOR.peak_usage() - before;

    let files = fs::read_dir(dir.path()).unwrap().map(|file| file.unwrap());
    let snapshot = files.filter(|file| file.path().extension().is_some_and(|it| it == "snapshot"));
    let snapshot = snapshot
        .map(|file| file.metadata().unwrap().len())
        .sum::<u64>();
    let before = ALLOCATOR.current_usage();
    let _table = Table::load(Snapshot::open(log.snapshot().unwrap().unwrap()).unwrap()).unwrap();
    let table = ALLOCATOR.current_usage() - before;
    (peak, usize::try_from(snapshot).unwrap(), table)
}

/// A subscriber keeps two pointers for each bundle, in a map that is at least 40 % full. The
/// changes themselves are shared.
#[test]
fn slow_subscribers_share_what_they_have_missed() {
    const SUBSCRIBERS: usize = 200;
    const BUNDLES: u32 = 10_000;
    let _alone = alone();
    let channel = Channel::join(Cluster::memory(), broker(0)).start().unwrap();
    channel.ready().wait().unwrap();
    let before = ALLOCATOR.current_usage();
    let _subscribers: Vec<_> = (0..SUBSCRIBERS).map(|_| channel.subscribe()).collect();
    let cuts = Cuts::even(KeyRange::FULL, BUNDLES);
    channel
        .create_namespace(&"t/n".parse().unwrap(), cuts)
        .wait_result()
        .unwrap();
    let each = (ALLOCATOR.current_usage() - before) / SUBSCRIBERS / BUNDLES as usize;
    println!("{each} bytes for each subscriber and bundle");
    assert!(each <= 48, "{each}");
}

#[test]
fn known_route_allocates_nothing() {
    let _alone = alone();
    // The clock stands still, so that the brokers have nothing to do meanwhile.
    let clock = Arc::new(ManualClock::default());
    let log = Arc::new(MemoryLog::new(LogId::new(1), clock.clone()));
    let limit = Duration::from_secs(3600);
    let name = "persistent://acme/orders/eu";
    let cluster = Cluster::embedded(log, clock, limit);
    let channels = [0, 1].map(|n| Channel::join(cluster.clone(), broker(n)).start().unwrap());
    let route = |channel: &Channel| channel.route_within(&name.parse().unwrap(), limit).wait();
    for channel in &channels {
        channel.ready().wait().unwrap();
        let created = channel.ensure_namespace(&"acme/orders".parse().unwrap(), None);
        created.wait_result().unwrap();
        while matches!(route(channel), Route::NotYet { .. }) {}
    }
    let allocates_nothing = || {
        let before = ALLOCATOR.current_usage();
        ALLOCATOR.reset_peak_usage();
        let routes = channels.each_ref().map(route);
        assert!(matches!(
            routes,
            [Route::Here(_), Route::Elsewhere { .. }] | [Route::Elsewhere { .. }, Route::Here(_)]
        ));
        ALLOCATOR.peak_usage() == before
    };
    // Other threads may still allocate for a moment, but not during each of these calls.
    assert!((0..100_000).any(|_| allocates_nothing()));
}
