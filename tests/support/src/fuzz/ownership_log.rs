//! Drives writes, compactions, reopenings and disk faults through an `OwnershipLog`, beside a map of
//! owners.
//!
//! - An acknowledged write survives, with its versions and fencing tokens.
//! - A refused write never appears. One with an unknown outcome appears whole or not at all, and the
//!   next successful opening decides which.
//! - A call fails only after a fault, and the log works again once it is reopened without faults.
//!
//! The same input also drives [`ownership_batches`](super::ownership_batches), whose steps may be invalid.

use super::bytes::Bytes;
use crate::fixtures::{broker, namespace, split_plan};
use deedbook::clock::ManualClock;
use deedbook::ids::{BrokerId, BundleId, Cuts, KeyRange, LogId};
use deedbook::log::AppendError;
use deedbook::log::file::{FileLogBuilder, SEGMENT_BYTES_MIN};
use deedbook::ownership_log::{Error, Step};
use deedbook::state::{Record, Row};
use deedbook::storage::{Access, MemoryStorage, Storage};
use deedbook::{NextState, OwnershipLog};
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

/// The most actions that one input runs.
const ACTIONS_MAX: usize = 200;

/// The model: the owner of each bundle, or `None` if it is free.
type Owners = BTreeMap<BundleId, Option<BrokerId>>;

/// Runs the actions that `data` describes.
pub fn check(data: &[u8]) {
    super::ownership_batches::check(data);

    let mut bytes = Bytes::new(data);
    let mut world = World::new(&mut bytes);
    let mut log = world.open();
    for _ in 0..ACTIONS_MAX {
        if bytes.is_empty() {
            break;
        }
        match bytes.below(16) {
            0 => {
                let result = log.compact();
                world.check_unchanged(&log, result.err());
            }
            1 => {
                let result = log.rebuild();
                world.check_unchanged(&log, result.err());
            }
            2 => world.inject_fault(&mut bytes),
            3 => {
                // By the default policy, the next write then makes a compaction due.
                log.auto_compact();
                world.clock.advance(Duration::from_secs(3_600));
            }
            4 | 5 => log = world.reopen(log, &mut bytes),
            _ => world.write(&mut log, &mut bytes),
        }
    }

    world.storage = world.storage.crash(|_| false);
    world.clear_faults();
    let mut log = world.open();
    world.write(&mut log, &mut bytes);
    log.compact().unwrap();
    log.rebuild().unwrap();
    world.check_unchanged(&log, None);
}

/// The disk, and what it should hold.
struct World {
    storage: MemoryStorage,
    clock: Arc<ManualClock>,
    first_segment_bytes: u64,
    segment_bytes: u64,
    /// Whether a fault was injected since the faults were last cleared.
    may_fail: bool,
    /// The owners after the last acknowledged write.
    owners: Owners,
    /// The rows that the log showed after the last acknowledged write.
    rows: Vec<(BundleId, Row)>,
    /// The owners that would result from each write with an unknown outcome since the last
    /// acknowledged one.
    undecided: Vec<Owners>,
}

impl World {
    fn new(bytes: &mut Bytes<'_>) -> Self {
        // With small sectors and segments, a single transfer crosses their boundaries.
        let storage = MemoryStorage::with_sector_bytes(bytes.pick(&[512, 64, 16]));
        storage.drop_pages_of_failed_syncs(bytes.pick(&[false, true]));
        let first_segment_bytes = bytes.pick(&[SEGMENT_BYTES_MIN, 256, 1024]);
        Self {
            storage,
            clock: Arc::default(),
            first_segment_bytes,
            segment_bytes: first_segment_bytes * bytes.pick(&[16, 4, 1]),
            may_fail: false,
            owners: Owners::new(),
            rows: Vec::new(),
            undecided: Vec::new(),
        }
    }

    /// Opens the log. If a fault prevents that, clears the faults and tries again.
    fn open(&mut self) -> OwnershipLog {
        let builder = FileLogBuilder::on(Arc::new(self.storage.clone()))
            .segment_bytes(self.segment_bytes)
            .first_segment_bytes(self.first_segment_bytes)
            .clock(self.clock.clone())
            .new_log(LogId::new(1));
        match OwnershipLog::with_builder(builder) {
            Ok(log) => {
                let found = owners_of(&log);
                if std::mem::take(&mut self.undecided).contains(&found) {
                    self.acknowledge(&log, found);
                }
                self.check_unchanged(&log, None);
                log
            }
            Err(error) => {
                assert!(self.may_fail, "opening failed without a fault: {error}");
                self.clear_faults();
                self.open()
            }
        }
    }

    /// Closes the log, kills its process or crashes the machine, and then opens the log again.
    fn reopen(&mut self, log: OwnershipLog, bytes: &mut Bytes<'_>) -> OwnershipLog {
        match bytes.below(4) {
            0 => drop(log),
            1 => self.storage = self.storage.restart(),
            _ => {
                let mut survivors = bytes.pair();
                self.storage = self.storage.crash(|_| {
                    survivors = survivors.rotate_right(1);
                    survivors & 1 == 1
                });
            }
        }
        match bytes.below(4) {
            0 => self.inject_fault(bytes),
            // A full disk stays full.
            1 => {}
            _ => self.clear_faults(),
        }
        self.open()
    }

    fn inject_fault(&mut self, bytes: &mut Bytes<'_>) {
        self.may_fail = true;
        let storage = &self.storage;
        let operation = storage.operation_count() + 1 + bytes.number_below(48);
        match bytes.below(6) {
            0 => storage.fail_at(operation),
            1 => storage.fail_at_with(operation, ErrorKind::StorageFull),
            2 => storage.halt_at(operation),
            3 => storage.fail_next_sync(),
            4 => {
                let free = 16 * u64::from(bytes.byte());
                storage.set_capacity(used_bytes(storage).map(|used| used + free));
            }
            _ => storage.set_capacity(None),
        }
    }

    fn clear_faults(&mut self) {
        self.storage = self.storage.restart();
        self.storage.set_capacity(None);
        self.may_fail = false;
    }

    fn write(&mut self, log: &mut OwnershipLog, bytes: &mut Bytes<'_>) {
        let mut after = self.owners.clone();
        match write_both(log, &mut after, bytes) {
            Ok(()) => self.acknowledge(log, after),
            Err(error @ Error::Append(AppendError::Unknown(_))) => {
                self.undecided.push(after);
                self.check_unchanged(log, Some(error));
            }
            Err(error @ Error::Append(AppendError::Refused(_))) => {
                self.check_unchanged(log, Some(error))
            }
            Err(error) => panic!("a valid write failed: {error}"),
        }
        let error = log.compaction_error();
        assert!(
            self.may_fail || error.is_none(),
            "a compaction failed without a fault: {error:?}"
        );
    }

    fn acknowledge(&mut self, log: &OwnershipLog, owners: Owners) {
        assert_eq!(owners_of(log), owners);
        self.owners = owners;
        self.rows = rows_of(log);
        self.undecided.clear();
    }

    /// Checks the log after a call that must change no row, whether or not it failed.
    fn check_unchanged(&self, log: &OwnershipLog, error: Option<Error>) {
        assert!(
            self.may_fail || error.is_none(),
            "a call failed without a fault: {error:?}"
        );
        assert_eq!(rows_of(log), self.rows, "the last error is {error:?}");
    }
}

/// Makes one valid change to both the log and the model.
fn write_both(
    log: &mut OwnershipLog,
    owners: &mut Owners,
    bytes: &mut Bytes<'_>,
) -> Result<(), Error> {
    if owners.is_empty() {
        let whole = BundleId::new(namespace("t/n"), KeyRange::FULL);
        let cuts = Cuts::bundles(4).unwrap();
        owners.extend(whole.children(&cuts).map(|bundle| (bundle, None)));
        return log
            .ensure_namespace(whole.namespace(), Some(cuts))
            .map(drop);
    }

    let bundle = bytes.pick(&Vec::from_iter(owners.keys())).clone();
    let to = broker(bytes.pick(&["a", "b", "c", "a-broker-with-a-long-name.example:8080"]));
    let Some(owner) = owners[&bundle].clone() else {
        owners.insert(bundle.clone(), Some(to.clone()));
        return log.assign(&bundle, &to);
    };
    match (bytes.below(9), Cuts::even(bundle.range(), 2)) {
        (0..=3, _) if to != owner => {
            owners.insert(bundle.clone(), Some(to.clone()));
            log.transfer(&bundle, &to)
        }
        (4, Some(cuts)) => {
            owners.remove(&bundle);
            owners.extend(
                bundle
                    .children(&cuts)
                    .map(|child| (child, Some(owner.clone()))),
            );
            log.split(&bundle, 2).map(drop)
        }
        (5, _) => {
            owners.insert(bundle.clone(), None);
            log.force(&bundle, NextState::Free)?.unwrap();
            Ok(())
        }
        (6, _) => unload_all(log, owners),
        (8, _) => split_by_plan(log, owners, bytes),
        _ => {
            owners.insert(bundle.clone(), None);
            log.unload(&bundle)
        }
    }
}

/// Splits up to three bundles at any keys, in one plan. After that the plan is stale.
fn split_by_plan(
    log: &mut OwnershipLog,
    owners: &mut Owners,
    bytes: &mut Bytes<'_>,
) -> Result<(), Error> {
    let splits = owners.iter().filter_map(|(bundle, owner)| {
        let owner = owner.as_ref()?;
        let key = bundle.range().lower().checked_add(bytes.pair().into())?;
        let cuts = Cuts::new(vec![key]).ok()?;
        cuts.divide(bundle.range()).then_some((bundle, owner, cuts))
    });
    let plan = split_plan(splits.take(3));
    if plan.splits.is_empty() {
        // An empty plan succeeds without a write, so it would not decide earlier unknown outcomes.
        return unload_all(log, owners);
    }
    for split in &plan.splits {
        owners.remove(&split.bundle);
        for child in split.bundle.children(&split.cuts) {
            owners.insert(child, Some(split.broker.clone()));
        }
    }
    log.carry_out_splits(&plan)?;
    let repeated = log.carry_out_splits(&plan);
    assert!(
        matches!(repeated, Err(Error::StalePlan { .. })),
        "{repeated:?}"
    );
    Ok(())
}

/// Unloads all bundles in one batch, which can be larger than a segment.
fn unload_all(log: &mut OwnershipLog, owners: &mut Owners) -> Result<(), Error> {
    let owned = owners
        .iter_mut()
        .filter_map(|(bundle, owner)| Some((bundle, owner.take()?)));
    let owned = Vec::from_iter(owned);
    let steps = owned.iter().flat_map(|(bundle, owner)| {
        [NextState::Releasing { to: None }, NextState::Free]
            .map(|next| Step::new(owner, bundle, next))
    });
    for verdict in log.append_batch(steps)? {
        verdict.unwrap();
    }
    Ok(())
}

fn owners_of(log: &OwnershipLog) -> Owners {
    let mut owners = Owners::new();
    for (bundle, row) in rows_of(log) {
        match row.record {
            Record::Free => owners.insert(bundle, None),
            Record::Owned { owner } => owners.insert(bundle, Some(owner.broker)),
            Record::Deleted => continue,
            record => panic!("part of a write is stored: {bundle} is {record:?}"),
        };
    }
    owners
}

fn rows_of(log: &OwnershipLog) -> Vec<(BundleId, Row)> {
    let rows = log.view().rows();
    rows.map(|(bundle, row)| (bundle.clone(), row.clone()))
        .collect()
}

/// The size of all files, unless the process has halted.
fn used_bytes(storage: &MemoryStorage) -> Option<u64> {
    let size = |name: &String| storage.open(name, Access::Read).ok()?.size().ok();
    storage.list().ok()?.iter().map(size).sum()
}
