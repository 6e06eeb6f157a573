//! The owners of bundles, stored in deedbook or in a peer.

use super::history::{History, Move};
use crate::compare::stores::{self, KeyValue};
use deedbook::ids::{BrokerId, BundleId};
use deedbook::log::file::FileLog;
use deedbook::ownership_log::Step;
use deedbook::state::{Record, State};
use deedbook::table::{Feed, FeedItem, Table};
use deedbook::{Cuts, NextState, OwnershipLog};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::path::Path;
use std::sync::Arc;

pub(super) const OURS: &str = "deedbook";
pub(super) const READ_ONLY: &str = "deedbook, read-only";

/// How many steps deedbook appends at once. Larger batches no longer fit into the CPU cache.
const BATCH_STEPS: usize = 2_000;

/// A peer's value begins with the state, the session, the version and the fencing token. The name
/// of the broker follows, and that of the destination if there is one.
const VALUE_HEADER_BYTES: usize = 1 + 3 * size_of::<u64>();

/// An open store.
pub(super) enum Owners {
    Ours(Box<OwnershipLog>),
    ReadOnly(Box<Table>),
    Peer(Box<dyn KeyValue>),
}

/// A bundle and its owner, borrowed from a store.
#[derive(Hash)]
pub(super) struct Owned<'a> {
    namespace: &'a [u8],
    range: u64,
    owner: &'a [u8],
}

impl Owners {
    pub(super) fn open(store: &str, dir: &Path) -> Self {
        if store == OURS {
            return Self::Ours(Box::new(OwnershipLog::open(dir).unwrap()));
        }
        if store == READ_ONLY {
            let log = Arc::new(FileLog::open_read_only(dir).unwrap());
            let Some(FeedItem::Jump(table)) = Feed::gathered(log).poll().unwrap() else {
                panic!("the first item is the whole table");
            };
            return Self::ReadOnly(table);
        }
        let peer = stores::KEY_VALUE.iter().find(|(name, _)| *name == store);
        let (_, open) = peer.expect("the store is part of this build");
        Self::Peer(open(dir))
    }

    /// Visits all owned bundles in key order. A peer neither copies nor validates a row.
    pub(super) fn scan(&self, mut visit: impl FnMut(Owned<'_>)) {
        match self {
            Self::Ours(log) => scan_table(log.view(), visit),
            Self::ReadOnly(table) => scan_table(table, visit),
            Self::Peer(peer) => peer.scan(&mut |key, value| {
                if value[0] == State::Owned as u8 {
                    let (namespace, range) = key.split_last_chunk().unwrap();
                    visit(Owned {
                        namespace,
                        range: u64::from_be_bytes(*range),
                        owner: &value[VALUE_HEADER_BYTES..],
                    });
                }
            }),
        }
    }

    pub(super) fn create_bundles(&mut self, history: &History) {
        // In a peer, a free bundle needs no row.
        let Self::Ours(log) = self else { return };
        for bundles in history
            .bundles
            .chunk_by(|a, b| a.namespace() == b.namespace())
        {
            let cuts = Cuts::bundles(bundles.len().try_into().unwrap());
            log.ensure_namespace(bundles[0].namespace(), cuts).unwrap();
        }
    }

    pub(super) fn write(&mut self, history: &History, moves: &[Move]) {
        match self {
            Self::Ours(log) => {
                for batch in steps(history, moves).chunks(BATCH_STEPS) {
                    let verdicts = log.append_batch(batch.iter().copied()).unwrap();
                    assert!(verdicts.iter().all(Result::is_ok));
                }
            }
            Self::ReadOnly(_) => unreachable!("a writer fills the store"),
            Self::Peer(peer) => peer.put(&rows(history, moves)),
        }
    }

    pub(super) fn compact(&mut self) {
        match self {
            Self::Ours(log) => _ = log.compact().unwrap(),
            Self::ReadOnly(_) => unreachable!("a writer fills the store"),
            Self::Peer(peer) => peer.compact(),
        }
    }
}

impl<'a> Owned<'a> {
    pub(super) fn new(bundle: &'a BundleId, owner: &'a BrokerId) -> Self {
        Self {
            namespace: bundle.namespace().as_str().as_bytes(),
            range: packed_range(bundle),
            owner: owner.as_str().as_bytes(),
        }
    }

    /// Adds this row to a checksum that does not depend on the order of rows.
    pub(super) fn add_to(&self, checksum: u64) -> u64 {
        checksum.wrapping_add(BuildHasherDefault::<DefaultHasher>::new().hash_one(self))
    }
}

fn scan_table(table: &Table, mut visit: impl FnMut(Owned<'_>)) {
    table.rows().for_each(|(bundle, row)| {
        if let Record::Owned { owner } = &row.record {
            visit(Owned::new(bundle, &owner.broker));
        }
    });
}

fn packed_range(bundle: &BundleId) -> u64 {
    (u64::from(bundle.range().lower()) << 32) | u64::from(bundle.range().upper())
}

fn steps<'a>(history: &'a History, moves: &[Move]) -> Vec<Step<'a>> {
    let mut steps = Vec::new();
    for next in moves {
        let bundle = &history.bundles[next.bundle];
        let from = next.from.map(|from| &history.brokers[from]);
        let to = &history.brokers[next.to];
        if let Some(from) = from {
            steps.push(Step::new(
                from,
                bundle,
                NextState::Releasing { to: Some(to) },
            ));
        }
        steps.push(Step::new(
            from.unwrap_or(to),
            bundle,
            NextState::Assigning { to },
        ));
        steps.push(Step::new(to, bundle, NextState::Owned));
    }
    steps
}

/// A key and a value for each transition, with the fields of deedbook's rows.
fn rows(history: &History, moves: &[Move]) -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut rows = Vec::new();
    for next in moves {
        let bundle = &history.bundles[next.bundle];
        let namespace = bundle.namespace().as_str().as_bytes();
        let key = [namespace, &packed_range(bundle).to_be_bytes()].concat();
        let fence = next.position + usize::from(next.from.is_some());
        let mut push = |state: State, version: usize, broker: usize, destination: &str| {
            // Each broker has one session, so its index serves as the token.
            let numbers = [broker, version, fence].map(|number| (number as u64).to_le_bytes());
            let name = history.brokers[broker].as_str().as_bytes();
            let fields = [
                &[state as u8],
                numbers.as_flattened(),
                name,
                destination.as_bytes(),
            ];
            rows.push((key.clone(), fields.concat()));
        };
        if let Some(from) = next.from {
            push(
                State::Releasing,
                next.position,
                from,
                history.brokers[next.to].as_str(),
            );
        }
        push(State::Assigning, fence, next.to, "");
        push(State::Owned, fence + 1, next.to, "");
    }
    rows
}
