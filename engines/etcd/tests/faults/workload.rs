//! A cluster under load on real etcd servers, and the checks after each fault.

use crate::kv::{self, Fences, Load, Node, Shared};
use crate::served::{MonitoredStorage, Pause, probe};
use deedbook::channel::Follower;
use deedbook::clock::{BootClock, Clock, Tick};
use deedbook::ids::{BrokerId, Cuts, EntryId, KeyRange, Position};
use deedbook::log::{
    Append, AppendError, AppendRefused, EventLog, Guard, Payload, ReadError, TailItem,
};
use deedbook::state::Record;
use deedbook::table::Table;
use deedbook::testing::conformance::entry;
use deedbook_etcd::{EtcdCluster, Options};
use deedbook_test_support::cluster::ProcessCluster;
use deedbook_test_support::etcd::{Etcd, patient};
use deedbook_test_support::{sleep, until_within};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread::{self, JoinHandle};
use std::time::Duration;

/// Whether the run is for the documented figures, with short sessions and fast writers. That needs
/// a quiet machine: on a busy one, a registration can take longer than such a session.
pub(crate) fn is_for_figures() -> bool {
    std::env::var_os("FIGURES").is_some()
}

pub(crate) fn session_seconds() -> u64 {
    if is_for_figures() { 3 } else { 10 }
}

/// A generous timeout; reaching it fails the test. The tests print the real times.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(120);

/// How many writers count their acknowledged appends.
const WRITERS: u64 = 2;

pub(crate) fn options() -> Options {
    let options = Options::default().session_ttl(Duration::from_secs(session_seconds()));
    options.attempt_timeout(Duration::from_secs(2))
}

pub(crate) fn three_server_cluster() -> ProcessCluster<Etcd> {
    ProcessCluster::new(Etcd::start(3, &[]), Duration::from_secs(session_seconds()))
}

/// The brokers, clients, and writers and readers of the log that run inside the test process.
pub(crate) struct Workload {
    pub(crate) cluster: ProcessCluster<Etcd>,
    pub(crate) storage: Arc<MonitoredStorage>,
    pub(crate) nodes: Vec<Node>,
    names: Vec<BrokerId>,
    is_stopped: Arc<AtomicBool>,
    /// How many requests the nodes of this process have served.
    served: AtomicU64,
    /// The last position that a writer got, once all of them have ended.
    last_written: Arc<OnceLock<Position>>,
    prober: JoinHandle<()>,
    writers: Vec<JoinHandle<WriterResult>>,
    reader: JoinHandle<ReaderResult>,
}

/// The results of a writer.
#[derive(Default)]
struct WriterResult {
    acknowledged: BTreeMap<EntryId, Position>,
    /// How often the outcome of an append was unknown.
    unknown: u64,
    longest_pause: Duration,
}

/// What a reader saw that followed the log from the beginning.
#[derive(Default)]
struct ReaderResult {
    entries: BTreeMap<EntryId, Vec<Position>>,
    longest_pause: Duration,
}

impl Workload {
    /// Starts `brokers` brokers of a cluster with `names` names in this process, each with its own
    /// connection.
    pub(crate) fn start(cluster: ProcessCluster<Etcd>, brokers: usize, names: usize) -> Self {
        Self::beside(cluster, MonitoredStorage::new(), brokers, names)
    }

    /// Starts `brokers` of a cluster's `names` brokers in this process. Brokers in other processes
    /// may share `storage`.
    pub(crate) fn beside(
        cluster: ProcessCluster<Etcd>,
        storage: Arc<MonitoredStorage>,
        brokers: usize,
        names: usize,
    ) -> Self {
        let watched = cluster.server.connect(options());
        let connect = |_| cluster.server.connect(options());
        let clusters: Vec<_> = (0..brokers).map(connect).collect();
        Self::with(cluster, &watched, clusters, names, storage)
    }

    /// Starts the workload with one broker for each of the existing connections in `clusters`.
    pub(crate) fn with(
        cluster: ProcessCluster<Etcd>,
        watched: &EtcdCluster,
        clusters: Vec<EtcdCluster>,
        names: usize,
        storage: Arc<MonitoredStorage>,
    ) -> Self {
        let is_stopped = Arc::new(AtomicBool::new(false));
        let names = kv::names(names).unwrap();
        let nodes = clusters.into_iter().zip(&names);
        let nodes = nodes.map(|(cluster, name)| {
            let storage: Arc<dyn Shared> = storage.clone();
            Node::start(name.clone(), cluster, storage).unwrap()
        });
        let nodes: Vec<_> = nodes.collect();
        assign_all(&nodes[0]);
        let probed = (nodes.clone(), Arc::clone(&storage), Arc::clone(&is_stopped));
        let prober = thread::spawn(move || probe(&probed.0, &*probed.1, &probed.2));
        let writers = (1..=WRITERS).map(|writer| {
            let log = cluster.server.connect(options()).log();
            let is_stopped = Arc::clone(&is_stopped);
            thread::spawn(move || write(&*log, writer, &is_stopped))
        });
        let last_written = Arc::new(OnceLock::new());
        let log = watched.log();
        let stop = Arc::clone(&last_written);
        Self {
            nodes,
            served: AtomicU64::new(0),
            last_written,
            prober,
            writers: writers.collect(),
            reader: thread::spawn(move || read(&*log, &stop)),
            cluster,
            storage,
            names,
            is_stopped,
        }
    }

    /// Keeps the nodes of this process busy for some seconds, and calls `fault` meanwhile.
    pub(crate) fn under_load<T>(&self, seconds: u64, fault: impl FnOnce() -> T) -> T {
        let load = Load {
            seed: 11,
            seconds_max: seconds,
            late_writes_max: u64::MAX,
            fences: Fences::Checked,
        };
        let highest = |table: &Table| table.rows().map(|(_, row)| row.fence).max();
        let fence = || self.nodes[0].channel.read(highest);
        let before = fence();
        thread::scope(|scope| {
            let busy = scope.spawn(move || {
                let report = kv::keep_busy(load, &self.nodes, &self.names).unwrap();
                self.served.fetch_add(report.served, Ordering::Relaxed);
            });
            until_within("bundles move", TIMEOUT, || {
                fence() > before || busy.is_finished()
            });
            let done = fault();
            busy.join().unwrap();
            done
        })
    }

    /// Waits until the log has grown by this many positions, in the view of every node.
    pub(crate) fn advance(&self, positions: u64) {
        let read = || {
            self.nodes
                .iter()
                .map(|node| node.channel.status().next.get())
        };
        let goal = read().max().unwrap() + positions;
        until_within("the log grows", TIMEOUT, || read().all(|next| next >= goal));
    }

    /// Silences a broker at a moment at which it owns a bundle, and returns that moment. Bundles
    /// move all the time, and none moves to a silent broker.
    pub(crate) fn silence_owner(&self, index: usize, silence: impl Fn(), undo: impl Fn()) -> Tick {
        let name = &self.names[index];
        let mut since = BootClock.now();
        until_within("it is silenced with a bundle", TIMEOUT, || {
            silence();
            since = BootClock.now();
            let rows: Vec<_> = self.cluster.read(|table| {
                let rows = table.rows();
                rows.map(|(bundle, row)| (bundle.clone(), row.clone()))
                    .collect()
            });
            let is_its = |record: &Record| match record {
                Record::Owned { owner } => owner.broker == *name,
                _ => false,
            };
            let owns = rows.iter().any(|(_, row)| is_its(&row.record));
            if !owns {
                undo();
                if let Some((bundle, _)) =
                    rows.iter().find(|(_, row)| row.record.holder().is_some())
                {
                    // Another move may come first.
                    let _ = self.nodes[0].channel.transfer(bundle, name).wait();
                }
            }
            owns
        });
        since
    }

    /// Waits until one of these brokers owns each bundle, in the view of all nodes. Returns how
    /// long that took.
    pub(crate) fn recovery_time(&self, by: &[usize]) -> Duration {
        let owners: Vec<_> = by.iter().map(|&index| &self.names[index]).collect();
        let mut shown = BootClock.now();
        until_within("all bundles have a living owner", TIMEOUT, || {
            if BootClock.now().since(shown) > TIMEOUT / 2 {
                shown = BootClock.now();
                self.nodes.iter().for_each(print_state);
            }
            self.nodes.iter().all(|node| {
                node.channel.read(|table| {
                    let mut rows = table.rows().map(|(_, row)| &row.record).peekable();
                    rows.peek().is_some()
                        && rows.all(|record| match record {
                            Record::Owned { owner } => owners.contains(&&owner.broker),
                            Record::Deleted => true,
                            _ => false,
                        })
                })
            })
        })
    }

    /// Ends the load and checks the results: every acknowledged append is in the log once, at its
    /// position; no write of a former owner was accepted; all tables are equal.
    pub(crate) fn check(self, fault: &str, recovery_time: Option<Duration>) {
        let unserved = self.storage.unserved();
        until_within("requests are served", TIMEOUT, || {
            let is_served = self.served.load(Ordering::Relaxed) > 0;
            is_served || self.under_load(1, || false)
        });
        self.is_stopped.store(true, Ordering::Relaxed);
        self.prober.join().unwrap();
        let written: Vec<_> = self
            .writers
            .into_iter()
            .map(|w| w.join().unwrap())
            .collect();
        let positions = written
            .iter()
            .flat_map(|writer| writer.acknowledged.values());
        self.last_written.set(*positions.max().unwrap()).unwrap();
        let mut read = self.reader.join().unwrap();
        let mut acknowledged = 0;
        let mut unknown = 0;
        let mut pause = Duration::ZERO;
        for writer in written {
            acknowledged += writer.acknowledged.len();
            unknown += writer.unknown;
            pause = pause.max(writer.longest_pause);
            for (id, position) in writer.acknowledged {
                let found = read.entries.remove(&id);
                assert_eq!(found, Some(vec![position]), "{fault}: {id:?}");
            }
        }
        // A server that wakes up may carry out an old append again if the entry was trimmed.
        let newest = self
            .cluster
            .server
            .connect(patient())
            .log()
            .snapshot()
            .unwrap();
        let horizon = newest.map_or(Position::ZERO, |snapshot| snapshot.horizon());
        read.entries.retain(|_, found| {
            found.retain(|position| *position >= horizon);
            found.len() > 1
        });
        let twice = read.entries;
        assert!(twice.is_empty(), "{fault}: twice in the log: {twice:?}");
        assert_eq!(self.storage.violations(), 0, "{fault}");

        // The last moves may still be in flight.
        let newcomer = Follower::open(&self.cluster.server.connect(options()).into()).unwrap();
        until_within("all tables are equal", TIMEOUT, || {
            let digest = newcomer.read(Table::digest);
            let mut nodes = self.nodes.iter();
            nodes.all(|node| node.channel.read(Table::digest) == digest)
        });

        let seconds = |time: Duration| format!("{:.2} s", time.as_secs_f64());
        println!(
            "| {} | {fault} | {unserved} | {acknowledged} | {unknown} | {} | {} | {} |",
            self.cluster.server.version(),
            seconds(pause),
            seconds(read.longest_pause),
            recovery_time.map_or_else(|| "-".to_owned(), seconds),
        );
    }
}

/// Prints what a node knows, to explain a failure.
fn print_state(node: &Node) {
    eprintln!("{:?}", node.channel.status());
    node.channel.read(|table| {
        table
            .rows()
            .for_each(|(bundle, row)| eprintln!("{bundle} {:?}", row.record));
    });
}

/// Gives every bundle an owner before the first fault. One that nobody has asked for stays free.
fn assign_all(node: &Node) {
    let channel = &node.channel;
    let namespace = "acme/counters".parse().unwrap();
    until_within("all bundles are assigned", TIMEOUT, || {
        let created = channel.ensure_namespace(&namespace, Cuts::even(KeyRange::FULL, 8));
        let locate = |part: u32| channel.locate_key(&namespace, (part << 29) + 1, TIMEOUT / 6);
        created.wait_result().is_ok()
            && Vec::from_iter((0..8).map(locate))
                .into_iter()
                .all(|pending| pending.wait_result().is_ok())
    });
}

/// Appends one entry after another, and repeats each one until it is acknowledged.
fn write(log: &dyn EventLog, writer: u64, is_stopped: &AtomicBool) -> WriterResult {
    let pace = Duration::from_millis(if is_for_figures() { 2 } else { 20 });
    let mut written = WriterResult::default();
    let mut pause = Pause::new();
    for counter in 1.. {
        if is_stopped.load(Ordering::Relaxed) {
            break;
        }
        let entry = entry(1_000_000 + writer, counter);
        let position = loop {
            let entry = Arc::clone(&entry);
            let guard = Guard::None;
            match log.append(Append { entry, guard }).wait() {
                Ok(Ok(appended)) => break appended.position,
                Ok(Err(AppendError::Refused(AppendRefused::Full { .. }))) => {}
                Ok(Err(AppendError::Unknown(_))) => written.unknown += 1,
                other => panic!("{other:?}"),
            }
            sleep(Duration::from_millis(10));
        };
        pause.end();
        written.acknowledged.insert(entry.id(), position);
        sleep(pace);
    }
    written.longest_pause = pause.longest;
    written
}

/// Reads everything that is written, until the writers have ended.
fn read(log: &dyn EventLog, last_written: &OnceLock<Position>) -> ReaderResult {
    let mut read = ReaderResult::default();
    let mut pause = Pause::new();
    let mut tail = log.tail(Position::ZERO).unwrap();
    let mut next = Position::ZERO;
    let mut quiet = 0;
    while quiet < 5 {
        let item = match tail.next(Duration::from_millis(200)) {
            Err(ReadError::Unavailable { .. }) => continue,
            item => item.unwrap(),
        };
        let Some(item) = item else {
            // An entry that was written twice would follow the last acknowledged one.
            quiet += u32::from(last_written.get().is_some_and(|last| next > *last));
            continue;
        };
        next = item.next();
        if let TailItem::Payload {
            position,
            payload: Payload::Entry(entry),
        } = item
        {
            read.entries.entry(entry.id()).or_default().push(position);
            pause.end();
        }
    }
    read.longest_pause = pause.longest;
    read
}
