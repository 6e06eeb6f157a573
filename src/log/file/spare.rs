//! The spare segment: a file of durable zeroes, prepared for use as the next segment.
//!
//! Overwriting zeroes costs a write and a flush. If a file grows, each flush also changes the
//! journal of the file system. A retired segment is zeroed and reused, because its disk blocks are
//! already allocated. So the last frame of a segment is followed only by zeroes, or by one torn
//! write.

use super::directory::{SPARE_RAW, SPARE_READY, segment_name};
use super::reserve::Reserve;
use crate::ids::Position;
use crate::storage::{self, Access, File, Storage, write_zeroes};
use crate::sync::{Condvar, Mutex};
use std::cmp::Ordering;
use std::iter::successors;
use std::sync::Arc;

/// The factor by which a segment is larger than the previous one, until the full size is reached.
const GROWTH: u64 = 4;

/// The growth factor of segments after their size was reset, for example by a compaction. Each
/// compaction discards the unused zeroes of the current segment and of the spare, and slower growth
/// wastes fewer of them.
const GROWTH_AFTER_RESET: u64 = 2;

/// The size, in bytes, of a segment that is taken from the reserved space when the disk is full. It
/// holds hundreds of membership records.
const EMERGENCY_BYTES: u64 = 4096;

/// The sizes of a log's segments, in bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sizes {
    pub(super) first: u64,
    pub(super) full: u64,
}

impl Sizes {
    /// Whether the user has chosen one size for all segments.
    pub(super) const fn is_fixed(self) -> bool {
        self.first >= self.full
    }

    /// The size of the segment that follows one of `bytes` bytes.
    fn after(self, bytes: u64, growth: u64) -> u64 {
        bytes.saturating_mul(growth).max(self.first).min(self.full)
    }
}

/// Prepares the next segment and reuses retired ones.
#[derive(Debug)]
pub(super) struct Spare {
    storage: Arc<dyn Storage>,
    pub(super) sizes: Sizes,
    pub(super) reserve: Reserve,
    /// Guards the size and readiness of the next segment. Held while the files `spare.*` change.
    state: Mutex<State>,
    /// Guards the request to the thread that prepares segments. No other lock is taken while it is
    /// held.
    request: Mutex<Request>,
    requested: Condvar,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Request {
    Idle,
    Prepare,
    Stop,
}

#[derive(Debug)]
struct State {
    /// The size of the next segment, in bytes.
    bytes: u64,
    /// Whether `spare.ready` is known to exist with the size of the next segment.
    is_ready: bool,
    growth: u64,
}

impl State {
    fn restart_at(&mut self, bytes: u64) {
        self.is_ready &= self.bytes == bytes;
        self.bytes = bytes;
        self.growth = GROWTH_AFTER_RESET;
    }
}

impl Spare {
    /// Creates the allocator of a log's segments. `last_bytes` is the size of the log's last
    /// segment, or 0 for a new log.
    pub(super) fn new(storage: Arc<dyn Storage>, sizes: Sizes, last_bytes: u64) -> Self {
        let margin = (!sizes.is_fixed()).then(|| 2 * sizes.first);
        Self {
            reserve: Reserve::new(Arc::clone(&storage), margin),
            storage,
            sizes,
            state: Mutex::new(State {
                bytes: sizes.after(last_bytes, GROWTH),
                growth: GROWTH,
                is_ready: false,
            }),
            request: Mutex::new(Request::Idle),
            requested: Condvar::new(),
        }
    }

    /// Asks the worker to prepare the next segment. Without a worker it is prepared on demand.
    pub(super) fn request_next(&self) {
        let mut request = self.request.lock();
        if *request == Request::Idle {
            *request = Request::Prepare;
            self.requested.notify_one();
        }
    }

    /// Tells the thread that prepares segments to stop.
    pub(super) fn stop(&self) {
        *self.request.lock() = Request::Stop;
        self.requested.notify_one();
    }

    /// Runs the worker, which prepares segments on request.
    pub(super) fn work(&self) {
        loop {
            let mut request = self.request.lock();
            self.requested
                .wait_while(&mut request, |request| *request == Request::Idle);
            if *request == Request::Stop {
                return;
            }
            *request = Request::Idle;
            drop(request);
            // The writer tries again when it needs the segment, and gets the error then.
            let _ = self.prepare();
        }
    }

    /// Prepares the next segment, unless it exists.
    ///
    /// A crash leaves `spare.raw`, which is filled again, or `spare.ready`, whose zeroes were
    /// synced before it got that name.
    pub(super) fn prepare(&self) -> Result<(), storage::Error> {
        self.prepare_locked(&mut self.state.lock())
    }

    /// Prepares the first segment of a log, without leaving disk space for a compaction.
    pub(super) fn prepare_first(&self) -> Result<(), storage::Error> {
        self.fill(&mut self.state.lock(), |_| true)
    }

    /// Prepares a segment of the initial size, from which the sizes grow again. If the disk is
    /// full, prepares a tiny one from the reserved space. This is used when opening and compacting
    /// a log.
    pub(super) fn prepare_small(&self) -> Result<(), storage::Error> {
        let mut state = self.state.lock();
        state.restart_at(self.sizes.first);
        match self.prepare_locked(&mut state) {
            Err(error) if error.is_out_of_space() => {
                state.restart_at(EMERGENCY_BYTES.min(self.sizes.first));
                self.fill(&mut state, |_| true)
            }
            prepared => prepared,
        }
    }

    /// Fails if writing `bytes` more would leave too little disk space for a compaction.
    pub(super) fn check_reserve(&self, bytes: u64) -> Result<(), storage::Error> {
        if self.reserve.allows(bytes) {
            Ok(())
        } else {
            Err(self.full_error())
        }
    }

    /// Returns whether the unused rest of a segment must be left free for a compaction. The segment
    /// has `size` bytes, of which `used` are written.
    pub(super) fn is_reserved(&self, size: u64, used: u64) -> bool {
        match size.cmp(&self.sizes.first) {
            // The segment may come from the reserve. If entries could fill it, a program that keeps
            // restarting on a full disk would use up the reserve.
            Ordering::Less => !self.reserve.allows(0),
            Ordering::Equal => false,
            // The table may have grown a lot since the segment was allocated.
            Ordering::Greater => self.reserve.is_outgrown(size.saturating_sub(used)),
        }
    }

    pub(super) fn full_error(&self) -> storage::Error {
        let path = self.storage.path().to_owned();
        storage::Error::Full { path }
    }

    fn prepare_locked(&self, state: &mut State) -> Result<(), storage::Error> {
        let fits = |bytes| self.reserve.allows(bytes);
        match self.fill(state, fits) {
            // Small segments use up everything but the reserve. That is safe only if both the free
            // space and the size of a snapshot are known.
            Err(storage::Error::Full { .. })
                if !fits(state.bytes) && self.reserve.has_estimate() =>
            {
                let largest = successors(Some(self.sizes.first), |bytes| Some(bytes / 2))
                    .take_while(|&bytes| bytes >= EMERGENCY_BYTES)
                    .find(|&bytes| fits(bytes));
                state.restart_at(largest.unwrap_or(self.sizes.first));
                self.fill(state, fits)
            }
            filled => filled,
        }
    }

    /// Prepares the file `spare.ready`, filled with zeroes to the size of the next segment, unless
    /// it is ready already. `fits` decides whether the log's files may grow by a given number of
    /// bytes.
    fn fill(&self, state: &mut State, fits: impl Fn(u64) -> bool) -> Result<(), storage::Error> {
        if state.is_ready {
            return Ok(());
        }
        let names = self.storage.list()?;
        let exists = |name| names.iter().any(|other| other == name);
        if exists(SPARE_READY) {
            let file = self.storage.open(SPARE_READY, Access::Write)?;
            let size = file.size()?;
            if size > state.bytes {
                // The remaining zeroes are durable. Syncing the size now keeps that work out of
                // `take`, for which appends wait.
                file.set_size(state.bytes)?;
                file.sync()?;
            }
            if size >= state.bytes {
                state.is_ready = true;
                return Ok(());
            }
            // An earlier opening used another segment size.
            self.storage.remove(SPARE_READY)?;
        }
        let mut missing = state.bytes;
        if exists(SPARE_RAW) {
            missing = missing.saturating_sub(self.storage.open(SPARE_RAW, Access::Read)?.size()?);
        }
        if missing > 0 && !fits(missing) {
            return Err(self.full_error());
        }
        let file = if exists(SPARE_RAW) {
            // The old name must be durably gone before the old content is overwritten.
            self.storage.sync()?;
            self.storage.open(SPARE_RAW, Access::Write)?
        } else {
            self.storage.create(SPARE_RAW)?
        };
        let filled = write_zeroes(&*file, 0, state.bytes)
            .and_then(|()| file.set_size(state.bytes))
            .and_then(|()| file.sync());
        if let Err(error) = filled {
            // Frees the space, which may be needed to recover from a full disk.
            let _ = self.storage.remove(SPARE_RAW);
            return Err(error);
        }
        self.storage.rename(SPARE_RAW, SPARE_READY)?;
        state.is_ready = true;
        Ok(())
    }

    /// Turns the spare into the segment that begins at `first`, with this header and room for at
    /// least `bytes` bytes.
    ///
    /// A crash before the name is synced leaves the spare, whose first bytes are overwritten at its
    /// next use. A later crash leaves a segment with a header and no frame.
    pub(super) fn take(
        &self,
        first: Position,
        header: &[u8],
        bytes: u64,
    ) -> Result<(Arc<dyn File>, u64), TakeError> {
        let mut state = self.state.lock();
        self.prepare_locked(&mut state)?;
        if bytes > state.bytes {
            self.check_reserve(bytes - state.bytes)?;
        }
        // If anything fails from here on, look at the files again before using the spare.
        state.is_ready = false;
        let file = self.storage.open(SPARE_READY, Access::Write)?;
        let size = bytes.max(state.bytes);
        let filled = write_zeroes(&*file, state.bytes, size)
            .and_then(|()| file.write_at(0, header))
            .and_then(|()| file.sync())
            .and_then(|()| self.storage.rename(SPARE_READY, &segment_name(first)));
        if let Err(error) = filled {
            let _ = self.storage.remove(SPARE_READY);
            return Err(error.into());
        }
        state.bytes = self.sizes.after(size, state.growth);
        self.storage.sync().map_err(TakeError::SyncDirectory)?;
        // Reopen it, so that later errors name the segment.
        let reopened = self.storage.open(&segment_name(first), Access::Write);
        Ok((reopened.unwrap_or(file), size))
    }

    /// Removes the spare segment, finished or not, to free its space. The next one is prepared on
    /// request or on demand.
    pub(super) fn free_space(&self) {
        // Waits for a spare that is being prepared: it may be what fills the disk.
        let mut state = self.state.lock();
        state.is_ready = false;
        for name in [SPARE_READY, SPARE_RAW] {
            // The file may not exist.
            let _ = self.storage.remove(name);
        }
    }

    /// Removes spare files that are left from a time when segments were larger. After a failure,
    /// the next trim tries again.
    pub(super) fn remove_oversized(&self) {
        let state = self.state.lock();
        for name in [SPARE_READY, SPARE_RAW] {
            let size = self
                .storage
                .open(name, Access::Read)
                .and_then(|file| file.size());
            if size.is_ok_and(|size| size > state.bytes) {
                let _ = self.storage.remove(name);
            }
        }
    }

    /// Keeps a trimmed segment for reuse if it has the full size, the next segment needs that size,
    /// and no other file awaits reuse. Otherwise removes it.
    pub(super) fn retire(&self, first: Position) -> Result<(), storage::Error> {
        let state = self.state.lock();
        let name = segment_name(first);
        let has_raw = self.storage.list()?.iter().any(|name| name == SPARE_RAW);
        let size = self.storage.open(&name, Access::Read)?.size()?;
        if has_raw || size != self.sizes.full || size != state.bytes {
            // Removing a large file takes long, and the writer may need the next segment.
            drop(state);
            self.storage.remove(&name)
        } else {
            self.storage.rename(&name, SPARE_RAW)
        }
    }
}

/// Why the spare file could not become the next segment.
#[derive(Debug)]
pub(super) enum TakeError {
    /// The segment file could not be prepared. The log is unchanged.
    Prepare(storage::Error),
    /// The file was renamed to the new segment, but syncing the directory failed, so the name may
    /// not be durable.
    SyncDirectory(storage::Error),
}

impl From<storage::Error> for TakeError {
    fn from(error: storage::Error) -> Self {
        Self::Prepare(error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::{MemoryStorage, Unsynced};

    const BYTES: u64 = 2048;

    /// Storage with a segment that begins at 1 and is full of sevens, all durable.
    fn storage() -> (MemoryStorage, Position) {
        let storage = MemoryStorage::new();
        let first = Position::new(1);
        let file = storage.create(&segment_name(first)).unwrap();
        file.write_at(0, &[7; BYTES as usize]).unwrap();
        file.sync().unwrap();
        storage.sync().unwrap();
        (storage, first)
    }

    fn bytes(storage: &MemoryStorage, name: &str) -> Vec<u8> {
        let file = storage.open(name, Access::Read).unwrap();
        let mut bytes = vec![9; usize::try_from(file.size().unwrap()).unwrap()];
        file.read_at(0, &mut bytes).unwrap();
        bytes
    }

    fn spare(storage: &MemoryStorage) -> Spare {
        spare_of(storage, BYTES)
    }

    fn spare_of(storage: &MemoryStorage, full: u64) -> Spare {
        Spare::new(Arc::new(storage.clone()), Sizes { first: full, full }, 0)
    }

    #[test]
    fn retired_segment_is_zeroed_only_after_its_rename_is_durable() {
        let (storage, first) = storage();
        let spare = spare(&storage);
        spare.retire(first).unwrap();
        spare.prepare().unwrap();
        // All zeroes reach the disk, but no name that was not synced.
        let after = storage.crash(|change| !matches!(change, Unsynced::Name { .. }));
        let segment = segment_name(first);
        if after.list().unwrap().contains(&segment) {
            assert_eq!(bytes(&after, &segment), [7; BYTES as usize]);
        }
    }

    #[test]
    fn next_segment_is_zeroed_after_any_crash() {
        for keep_names in [Keep::Names, Keep::Bytes, Keep::Nothing] {
            let (storage, first) = storage();
            let spare_before = spare(&storage);
            spare_before.retire(first).unwrap();
            storage.sync().unwrap();
            spare_before.prepare().unwrap();
            let storage = storage.crash(|change| match change {
                Unsynced::Name { .. } => keep_names == Keep::Names,
                _ => keep_names == Keep::Bytes,
            });
            let next = Position::new(9);
            spare(&storage).take(next, b"header", 0).unwrap();
            let found = bytes(&storage.crash(|_| false), &segment_name(next));
            assert_eq!(found.len() as u64, BYTES);
            assert_eq!(&found[..6], b"header");
            assert!(found[6..].iter().all(|&byte| byte == 0), "{keep_names:?}");
        }
    }

    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    enum Keep {
        Names,
        Bytes,
        Nothing,
    }

    #[test]
    fn spare_of_another_size_is_replaced() {
        let (storage, _) = storage();
        spare(&storage).prepare().unwrap();
        let larger = spare_of(&storage, 2 * BYTES);
        larger.take(Position::new(9), b"header", 0).unwrap();
        let found = bytes(&storage, &segment_name(Position::new(9)));
        assert_eq!(found.len() as u64, 2 * BYTES);
    }

    #[test]
    fn partial_spare_is_removed_on_full_disk() {
        let (storage, _) = storage();
        storage.set_capacity(Some(BYTES + 100));
        assert!(spare(&storage).prepare().is_err());
        assert_eq!(storage.list().unwrap(), [segment_name(Position::new(1))]);
        storage.set_capacity(None);
        spare(&storage).prepare().unwrap();
    }
}
