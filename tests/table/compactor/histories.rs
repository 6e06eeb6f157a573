//! Random histories that are compacted, abandoned and read at any time. One reader gets them from a
//! server that stalls and fails.

use super::cluster::{BROKERS, CheckedReader, Cluster, session};
use super::server_reader::ServerReader;
use crate::support::cases::case_count;
use crate::support::remote::outage;
use crate::support::{broker, namespace};
use deedbook::compactor::{Attempt, End, Error, Progress};
use deedbook::ids::{BundleId, Cuts, Holder, Position};
use deedbook::log::SnapshotError;
use deedbook::state::{Body, Change, Record, Row};
use proptest::prelude::*;
use std::time::Duration;

const NAMESPACES: [&str; 3] = ["t/x", "t/y", "u/z"];
const ATTEMPTS: usize = 2;
const READERS: usize = 3;

/// One step of a random history. Its numbers select among the existing bundles, brokers, attempts
/// and readers.
#[derive(Clone, Debug)]
enum Op {
    /// Moves a bundle to one of its next states.
    Change {
        bundle: usize,
        variant: usize,
        broker_index: usize,
    },
    /// Tries to move a bundle to one of its next states, but names a wrong version.
    Stale {
        bundle: usize,
        variant: usize,
        broker_index: usize,
    },
    /// Any change, by any author, to any state.
    Arbitrary {
        bundle: usize,
        variant: usize,
        broker_index: usize,
    },
    Create {
        name: usize,
        parts: u32,
    },
    Delete {
        name: usize,
    },
    End {
        name: usize,
    },
    Elect {
        broker_index: usize,
    },
    /// Begins an attempt in place of another, which is abandoned wherever it is.
    Begin {
        attempt: usize,
        lag: Option<u64>,
    },
    Step {
        attempt: usize,
        steps: usize,
    },
    /// Runs a compaction from start to end.
    Compact,
    Read {
        reader: usize,
        events: usize,
    },
    /// Replaces a reader with a new one.
    ReplaceReader {
        reader: usize,
    },
    /// Changes the condition of the server, and then reads from it.
    ReadFromServer {
        /// Whether a new reader replaces the current one first.
        restart: bool,
        server: Server,
        items: usize,
    },
}

/// The condition of the server. A fault begins after this many more reads.
#[derive(Clone, Copy, Debug)]
enum Server {
    Healthy,
    Stall(usize),
    Outage(usize),
}

fn server() -> impl Strategy<Value = Server> {
    prop_oneof![
        Just(Server::Healthy),
        (0..6_usize).prop_map(Server::Stall),
        (0..6_usize).prop_map(Server::Outage),
    ]
}

fn op() -> impl Strategy<Value = Op> {
    let row = || (0..64_usize, 0..8_usize, 0..BROKERS.len());
    let name = || 0..NAMESPACES.len();
    prop_oneof![
        12 => row().prop_map(|(bundle, variant, broker_index)| {
            Op::Change { bundle, variant, broker_index }
        }),
        3 => row().prop_map(|(bundle, variant, broker_index)| {
            Op::Stale { bundle, variant, broker_index }
        }),
        3 => row().prop_map(|(bundle, variant, broker_index)| {
            Op::Arbitrary { bundle, variant, broker_index }
        }),
        3 => (name(), 1..4_u32).prop_map(|(name, parts)| Op::Create { name, parts }),
        1 => name().prop_map(|name| Op::Delete { name }),
        2 => name().prop_map(|name| Op::End { name }),
        1 => (0..BROKERS.len()).prop_map(|broker_index| Op::Elect { broker_index }),
        2 => (0..ATTEMPTS, prop::option::of(0..6_u64))
            .prop_map(|(attempt, lag)| Op::Begin { attempt, lag }),
        8 => (0..ATTEMPTS, 1..12_usize).prop_map(|(attempt, steps)| Op::Step { attempt, steps }),
        1 => Just(Op::Compact),
        4 => (0..READERS, 1..8_usize).prop_map(|(reader, events)| Op::Read { reader, events }),
        1 => (0..READERS).prop_map(|reader| Op::ReplaceReader { reader }),
        6 => (prop::bool::weighted(0.25), server(), 1..8_usize)
            .prop_map(|(restart, server, items)| Op::ReadFromServer { restart, server, items }),
    ]
}

struct World {
    cluster: Cluster,
    attempts: Vec<Option<Attempt>>,
    readers: Vec<CheckedReader>,
    server_reader: ServerReader,
    horizon: Position,
    published: usize,
}

impl World {
    fn new() -> Self {
        let cluster = Cluster::new();
        Self {
            attempts: (0..ATTEMPTS).map(|_| None).collect(),
            readers: (0..READERS)
                .map(|_| CheckedReader::new(cluster.dyn_log()))
                .collect(),
            server_reader: ServerReader::new(&cluster),
            cluster,
            horizon: Position::ZERO,
            published: 0,
        }
    }

    fn run(&mut self, op: &Op) {
        let cluster = &mut self.cluster;
        match *op {
            Op::Change {
                bundle,
                variant,
                broker_index,
            } => {
                if let Some((bundle, version, next, broker_index)) =
                    next_state(cluster, bundle, variant, broker_index)
                {
                    change(cluster, broker_index, bundle, version, next);
                }
            }
            Op::Stale {
                bundle,
                variant,
                broker_index,
            } => {
                if let Some((bundle, version, next, broker_index)) =
                    next_state(cluster, bundle, variant, broker_index)
                {
                    change(cluster, broker_index, bundle, version.previous(), next);
                }
            }
            Op::Arbitrary {
                bundle,
                variant,
                broker_index,
            } => {
                if let Some((bundle, row)) = row(cluster, bundle) {
                    let next = any_record(variant, broker_index);
                    change(cluster, broker_index, bundle, row.version, next);
                }
            }
            Op::Create { name, parts } => {
                let applied = cluster.table.next();
                let full = deedbook::ids::KeyRange::FULL;
                let body = Body::CreateNamespace {
                    namespace: namespace(NAMESPACES[name]),
                    cuts: Cuts::even(full, parts),
                    applied,
                };
                cluster.append(0, None, body);
            }
            Op::Delete { name } => {
                let namespace = namespace(NAMESPACES[name]);
                let applied = cluster.log.end();
                cluster.append(1, None, Body::DeleteNamespace { namespace, applied });
            }
            Op::End { name } => {
                let namespace = namespace(NAMESPACES[name]);
                let epoch = Some(cluster.epoch);
                cluster.append(0, epoch, Body::EndNamespace { namespace });
            }
            Op::Elect { broker_index } => cluster.elect(broker_index),
            Op::Begin { attempt, lag } => {
                let end = lag.map_or(End::CaughtUp, |lag| {
                    let end = cluster.table.next().get().saturating_sub(lag);
                    End::At(Position::new(end))
                });
                let config = super::cluster::smallest_steps();
                let started = Attempt::new(cluster.dyn_log(), cluster.epoch, end, config);
                self.attempts[attempt] = Some(started);
            }
            Op::Step { attempt, steps } => self.step(attempt, steps),
            Op::Compact => {
                let report = cluster.compact();
                assert_eq!(cluster.first_retained(), report.horizon_after);
            }
            Op::Read { reader, events } => self.readers[reader].poll(events),
            Op::ReplaceReader { reader } => {
                let mut ended = std::mem::replace(
                    &mut self.readers[reader],
                    CheckedReader::new(cluster.dyn_log()),
                );
                ended.check(cluster);
            }
            Op::ReadFromServer {
                restart,
                server,
                items,
            } => {
                let reader = &mut self.server_reader;
                if restart {
                    reader.check(cluster);
                    *reader = ServerReader::new(cluster);
                }
                match server {
                    Server::Healthy => reader.server().recover(),
                    Server::Stall(reads) => reader.server().interrupt_after(reads, Ok(None)),
                    Server::Outage(reads) => reader.server().interrupt_after(reads, Err(outage())),
                }
                reader.read(cluster, items);
            }
        }
        self.check_horizon();
    }

    fn step(&mut self, attempt: usize, steps: usize) {
        let Some(running) = &mut self.attempts[attempt] else {
            return;
        };
        for _ in 0..steps {
            match running.step(Duration::ZERO) {
                Ok(Progress::Done(_)) => {
                    self.attempts[attempt] = None;
                    return;
                }
                Ok(_) => {}
                // The attempt was overtaken by another attempt or another leader. There is no other
                // way to fail here.
                Err(Error::Publish(SnapshotError::Stale { .. } | SnapshotError::Fenced)) => {
                    self.attempts[attempt] = None;
                    return;
                }
                Err(error) => panic!("{error}"),
            }
        }
    }

    /// Checks that the horizon never moves back, and that the snapshot holds exactly what is below
    /// it.
    fn check_horizon(&mut self) {
        let horizon = self.cluster.horizon();
        assert!(horizon >= self.horizon, "the horizon moved back");
        if horizon > self.horizon {
            self.horizon = horizon;
            self.published += 1;
            self.cluster.check_snapshot();
        }
    }

    fn check(&mut self) {
        self.readers
            .push(CheckedReader::new(self.cluster.dyn_log()));
        for reader in &mut self.readers {
            reader.check(&self.cluster);
        }
        self.server_reader.check(&self.cluster);
        self.cluster.compact();
        self.check_horizon();
        self.readers
            .push(CheckedReader::new(self.cluster.dyn_log()));
        for reader in &mut self.readers {
            reader.check(&self.cluster);
        }
        self.cluster.table.check_whole().unwrap();
    }
}

fn row(cluster: &Cluster, bundle: usize) -> Option<(BundleId, Row)> {
    let count = cluster.table.row_count();
    let (bundle, row) = cluster.table.rows().nth(bundle.checked_rem(count)?)?;
    Some((bundle.clone(), row.clone()))
}

fn change(
    cluster: &mut Cluster,
    broker_index: usize,
    bundle: BundleId,
    expected: Position,
    next: Option<Record>,
) {
    let change = Change {
        bundle,
        expected,
        next,
    };
    let epoch = change.next.is_none().then_some(cluster.epoch);
    cluster.append(broker_index, epoch, Body::Changes(vec![change]));
}

fn holder(broker_index: usize) -> Holder {
    Holder::new(broker(BROKERS[broker_index]), session(broker_index))
}

/// Chooses a valid change. Returns the bundle, its version, its next record, and the index of a
/// broker that may write it.
fn next_state(
    cluster: &Cluster,
    bundle: usize,
    variant: usize,
    broker_index: usize,
) -> Option<(BundleId, Position, Option<Record>, usize)> {
    let (bundle, row) = row(cluster, bundle)?;
    let index_of = |name: &str| BROKERS.iter().position(|broker| *broker == name);
    let holder_index = || index_of(row.record.holder()?.broker.as_str());
    let (next, broker_index) = match &row.record {
        Record::Free => (
            Record::Assigning {
                destination: broker(BROKERS[variant % 3]),
            },
            broker_index,
        ),
        Record::Assigning { destination } => {
            let broker_index = index_of(destination.as_str())?;
            (
                Record::Owned {
                    owner: holder(broker_index),
                },
                broker_index,
            )
        }
        Record::Owned { owner } if variant.is_multiple_of(3) => {
            let middle = bundle.range().middle()?;
            let splitting = Record::Splitting {
                source: Some(owner.clone()),
                cuts: Cuts::new(vec![middle]).ok()?,
            };
            (splitting, broker_index)
        }
        Record::Owned { owner } => {
            let releasing = Record::Releasing {
                source: owner.clone(),
                destination: (variant % 3 == 1).then(|| broker(BROKERS[variant % 2])),
            };
            (releasing, broker_index)
        }
        Record::Releasing { destination, .. } => {
            let next = destination
                .clone()
                .map_or(Record::Free, |destination| Record::Assigning {
                    destination,
                });
            (next, holder_index()?)
        }
        Record::Splitting { .. } => (Record::Deleted, holder_index()?),
        Record::Deleted => return Some((bundle, row.version, None, broker_index)),
    };
    Some((bundle, row.version, Some(next), broker_index))
}

fn any_record(variant: usize, broker_index: usize) -> Option<Record> {
    match variant {
        0 => None,
        1 => Some(Record::Free),
        2 => Some(Record::Deleted),
        3 => Some(Record::Owned {
            owner: holder(broker_index),
        }),
        4 => Some(Record::Splitting {
            source: Some(holder(broker_index)),
            cuts: Cuts::new(vec![7]).ok()?,
        }),
        _ => Some(Record::Releasing {
            source: holder(variant % 3),
            destination: None,
        }),
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(case_count(256)))]

    /// Compares random operations with a copy of the whole history. After each one the snapshot is
    /// the fold of everything below its horizon. At the end every reader, from any position, has
    /// the state of the whole log and has reported each change. The reader of the server gets all
    /// existing entries as one table, however often it is interrupted.
    #[test]
    fn snapshot_and_tail_equal_the_whole_log(
        ops in prop::collection::vec(op(), 1..150)
    ) {
        let mut world = World::new();
        for op in &ops {
            world.run(op);
        }
        world.check();
    }
}
