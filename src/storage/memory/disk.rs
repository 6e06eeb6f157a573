//! The disk behind the storage in memory. It holds what processes see, and what a crash would
//! leave.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The default size of a sector: how many bytes a disk writes at once.
pub(super) const SECTOR_BYTES: usize = 512;

/// The maximum number of earlier unsynced versions that are remembered for a sector.
const OLD_VERSIONS_MAX: usize = 8;

/// An unsynced change. A crash may or may not keep it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unsynced<'a> {
    /// The content of one sector after an unsynced write. A crash considers each write to the
    /// sector separately, the oldest first, and leaves the content of the last one that is kept.
    Sector {
        /// The name with which the file was created.
        file: &'a str,
        /// The byte offset at which the sector begins in the file.
        offset: u64,
    },
    /// A new size of a file, in bytes.
    Size {
        /// The name with which the file was created.
        file: &'a str,
        /// The new size of the file, in bytes.
        bytes: u64,
    },
    /// A file that was created, renamed or removed.
    Name {
        /// The old name if the file was removed, otherwise the new one.
        name: &'a str,
    },
}

/// The content of a file: the visible bytes and the durable bytes.
#[derive(Clone, Debug, Default)]
struct Inode {
    created_as: String,
    live: Vec<u8>,
    durable: Vec<u8>,
    /// The sectors whose visible content may not be durable.
    dirty: BTreeMap<usize, DirtySector>,
    size_is_dirty: bool,
    /// A reference count of the file's open handles, each of which holds a clone.
    handles: Arc<()>,
}

/// What a crash may leave in a sector instead of its durable content.
#[derive(Clone, Debug)]
struct DirtySector {
    /// The sector's contents after its recent unsynced writes, except the last write.
    older: Vec<Vec<u8>>,
    /// Whether the next sync makes the sector durable. A failed sync sets this to false: the
    /// operating system has marked the sector as clean, and only another write changes that.
    is_syncable: bool,
}

/// An unsynced change of the directory.
#[derive(Clone, Debug)]
enum NameChange {
    Set {
        name: String,
        inode: u64,
    },
    /// A rename. It applies only to the file `inode`, never to an earlier one of the same name
    /// whose removal was lost.
    Rename {
        from: String,
        to: String,
        inode: u64,
    },
    Remove {
        name: String,
    },
}

/// The directory and its files. Plain data: the caller checks permissions and injects faults.
#[derive(Clone, Debug)]
pub(super) struct Disk {
    sector_bytes: usize,
    inodes: BTreeMap<u64, Inode>,
    inode_count: u64,
    live: BTreeMap<String, u64>,
    durable: BTreeMap<String, u64>,
    unsynced: Vec<NameChange>,
}

impl Inode {
    fn write(&mut self, sector_bytes: usize, offset: usize, bytes: &[u8]) {
        let end = offset + bytes.len();
        if self.live.len() < end {
            self.resize(sector_bytes, end);
        }
        self.mark_dirty(sector_bytes, offset, end);
        if let Some(target) = self.live.get_mut(offset..end) {
            target.copy_from_slice(bytes);
        }
    }

    fn resize(&mut self, sector_bytes: usize, bytes: usize) {
        let old = self.live.len();
        // The bytes between the old end and the new one are zeroes, also on the disk.
        self.mark_dirty(sector_bytes, old.min(bytes), bytes);
        self.live.resize(bytes, 0);
        if bytes <= old {
            self.live.shrink_to_fit();
        }
        self.size_is_dirty = true;
    }

    /// Marks the sectors of a range as dirty, before they change.
    fn mark_dirty(&mut self, sector_bytes: usize, start: usize, end: usize) {
        for sector in start / sector_bytes..end.div_ceil(sector_bytes) {
            let current = sector_content(&self.live, sector_bytes, sector);
            let dirty = self.dirty.entry(sector);
            let dirty = dirty.and_modify(|dirty| dirty.supersede(current));
            dirty.or_insert_with(DirtySector::new).is_syncable = true;
        }
    }

    fn sync(&mut self, sector_bytes: usize) {
        for (sector, dirty) in std::mem::take(&mut self.dirty) {
            if dirty.is_syncable {
                let current = sector_content(&self.live, sector_bytes, sector).to_vec();
                self.make_durable(sector_bytes, sector, &current);
            } else {
                self.dirty.insert(sector, dirty);
            }
        }
        if std::mem::take(&mut self.size_is_dirty) {
            self.durable.resize(self.live.len(), 0);
            self.durable.shrink_to_fit();
        }
    }

    /// Handles a failed sync: its bytes may or may not be on the disk, and no later sync saves
    /// them.
    fn fail_sync(&mut self) {
        for dirty in self.dirty.values_mut() {
            dirty.is_syncable = false;
        }
        self.size_is_dirty = false;
    }

    /// Simulates a failed sync that persists every second dirty sector. The other dirty sectors
    /// revert to their durable content.
    fn fail_sync_and_drop(&mut self, sector_bytes: usize) {
        for (index, sector) in std::mem::take(&mut self.dirty).into_keys().enumerate() {
            let current = sector_content(&self.live, sector_bytes, sector).to_vec();
            if index % 2 == 0 {
                self.make_durable(sector_bytes, sector, &current);
                continue;
            }
            let start = sector * sector_bytes;
            let mut on_disk = sector_content(&self.durable, sector_bytes, sector).to_vec();
            on_disk.resize(current.len(), 0);
            if let Some(live) = self.live.get_mut(start..start + current.len()) {
                live.copy_from_slice(&on_disk);
            }
        }
        self.durable.resize(self.live.len(), 0);
        self.size_is_dirty = false;
    }

    fn make_durable(&mut self, sector_bytes: usize, sector: usize, content: &[u8]) {
        let start = sector * sector_bytes;
        let end = start + content.len();
        if self.durable.len() < end {
            self.durable.resize(end, 0);
        }
        if let Some(target) = self.durable.get_mut(start..end) {
            target.copy_from_slice(content);
        }
    }

    fn crash(&mut self, sector_bytes: usize, keep: &mut dyn FnMut(Unsynced<'_>) -> bool) {
        let file = self.created_as.clone();
        for (sector, dirty) in std::mem::take(&mut self.dirty) {
            let offset = (sector * sector_bytes) as u64;
            let current = sector_content(&self.live, sector_bytes, sector).to_vec();
            for written in dirty.older.iter().chain([&current]) {
                let file = &file;
                if keep(Unsynced::Sector { file, offset }) {
                    self.make_durable(sector_bytes, sector, written);
                }
            }
        }
        let bytes = self.live.len() as u64;
        if std::mem::take(&mut self.size_is_dirty) && keep(Unsynced::Size { file: &file, bytes }) {
            self.durable.resize(self.live.len(), 0);
        }
        self.live.clone_from(&self.durable);
    }
}

impl DirtySector {
    fn new() -> Self {
        Self {
            older: Vec::new(),
            is_syncable: true,
        }
    }

    /// Records the sector's content before a write replaces it, so that a crash can leave that
    /// version. Drops the oldest version if `OLD_VERSIONS_MAX` are recorded already.
    fn supersede(&mut self, content: &[u8]) {
        if self.older.len() == OLD_VERSIONS_MAX {
            self.older.remove(0);
        }
        self.older.push(content.to_vec());
    }
}

/// The bytes of a sector, up to the end of the file.
fn sector_content(bytes: &[u8], sector_bytes: usize, sector: usize) -> &[u8] {
    let start = (sector * sector_bytes).min(bytes.len());
    let end = (start + sector_bytes).min(bytes.len());
    bytes.get(start..end).unwrap_or_default()
}

impl NameChange {
    fn name(&self) -> &str {
        match self {
            Self::Set { name, .. } | Self::Remove { name } => name,
            Self::Rename { to, .. } => to,
        }
    }

    fn apply(&self, names: &mut BTreeMap<String, u64>) {
        match self {
            Self::Set { name, inode } => _ = names.insert(name.clone(), *inode),
            Self::Rename { from, to, inode } => {
                if names.get(from) == Some(inode) {
                    names.remove(from);
                    names.insert(to.clone(), *inode);
                }
            }
            Self::Remove { name } => _ = names.remove(name),
        }
    }
}

impl Disk {
    pub(super) fn new(sector_bytes: usize) -> Self {
        Self {
            sector_bytes: sector_bytes.max(1),
            inodes: BTreeMap::new(),
            inode_count: 0,
            live: BTreeMap::new(),
            durable: BTreeMap::new(),
            unsynced: Vec::new(),
        }
    }

    pub(super) fn names(&self) -> Vec<String> {
        self.live.keys().cloned().collect()
    }

    pub(super) fn find(&self, name: &str) -> Option<u64> {
        self.live.get(name).copied()
    }

    /// Returns a handle that keeps the content of a file after its removal.
    pub(super) fn open(&self, inode: u64) -> Arc<()> {
        let inode = self.inodes.get(&inode);
        inode.map_or_else(Arc::default, |inode| Arc::clone(&inode.handles))
    }

    pub(super) fn is_linked(&self, inode: u64) -> bool {
        self.live.values().any(|named| *named == inode)
    }

    pub(super) fn create(&mut self, name: &str) -> u64 {
        self.inode_count += 1;
        let inode = self.inode_count;
        let created_as = name.to_owned();
        self.inodes.insert(
            inode,
            Inode {
                created_as,
                ..Inode::default()
            },
        );
        self.change_names(NameChange::Set {
            name: name.to_owned(),
            inode,
        });
        inode
    }

    pub(super) fn rename(&mut self, from: &str, to: &str) {
        if let Some(inode) = self.find(from) {
            let from = from.to_owned();
            let to = to.to_owned();
            self.change_names(NameChange::Rename { from, to, inode });
        }
    }

    pub(super) fn remove(&mut self, name: &str) {
        self.change_names(NameChange::Remove {
            name: name.to_owned(),
        });
    }

    fn change_names(&mut self, change: NameChange) {
        change.apply(&mut self.live);
        self.unsynced.push(change);
    }

    pub(super) fn sync_names(&mut self) {
        self.unsynced.clear();
        self.durable.clone_from(&self.live);
        // No crash can bring a removed file back now, so only a handle can still need it.
        let named: BTreeSet<u64> = self.live.values().copied().collect();
        self.inodes.retain(|number, inode| {
            named.contains(number) || Arc::strong_count(&inode.handles) > 1
        });
    }

    pub(super) fn size(&self, inode: u64) -> usize {
        self.inodes.get(&inode).map_or(0, |inode| inode.live.len())
    }

    /// The total size of all files that have a name, in bytes.
    pub(super) fn used(&self) -> usize {
        self.live.values().map(|inode| self.size(*inode)).sum()
    }

    pub(super) fn read(&self, inode: u64, offset: usize, buffer: &mut [u8]) -> usize {
        let bytes = self.inodes.get(&inode).map_or(&[][..], |file| &file.live);
        let rest = bytes.get(offset..).unwrap_or_default();
        let count = rest.len().min(buffer.len());
        buffer
            .split_at_mut(count)
            .0
            .copy_from_slice(rest.split_at(count).0);
        count
    }

    pub(super) fn write(&mut self, inode: u64, offset: usize, bytes: &[u8]) {
        if let Some(inode) = self.inodes.get_mut(&inode) {
            inode.write(self.sector_bytes, offset, bytes);
        }
    }

    pub(super) fn resize(&mut self, inode: u64, bytes: usize) {
        if let Some(inode) = self.inodes.get_mut(&inode) {
            inode.resize(self.sector_bytes, bytes);
        }
    }

    pub(super) fn sync(&mut self, inode: u64) {
        if let Some(inode) = self.inodes.get_mut(&inode) {
            inode.sync(self.sector_bytes);
        }
    }

    /// Simulates a failed sync of a file. If `drops` is set, the sectors that the sync did not
    /// persist revert to their durable content. Otherwise their bytes stay visible.
    pub(super) fn fail_sync(&mut self, inode: u64, drops: bool) {
        match self.inodes.get_mut(&inode) {
            Some(inode) if drops => inode.fail_sync_and_drop(self.sector_bytes),
            Some(inode) => inode.fail_sync(),
            None => {}
        }
    }

    /// Flips a bit in the visible and in the durable content of a file; false if there is no such
    /// bit.
    pub(super) fn flip(&mut self, name: &str, bit: usize) -> bool {
        let inode = self.live.get(name).copied();
        let Some(inode) = inode.and_then(|inode| self.inodes.get_mut(&inode)) else {
            return false;
        };
        let mut is_flipped = false;
        for bytes in [&mut inode.live, &mut inode.durable] {
            if let Some(byte) = bytes.get_mut(bit / 8) {
                *byte ^= 1 << (bit % 8);
                is_flipped = true;
            }
        }
        is_flipped
    }

    /// Keeps only the durable content, and those other changes for which `keep` returns true.
    pub(super) fn crash(&mut self, keep: &mut dyn FnMut(Unsynced<'_>) -> bool) {
        for change in std::mem::take(&mut self.unsynced) {
            if keep(Unsynced::Name {
                name: change.name(),
            }) {
                change.apply(&mut self.durable);
            }
        }
        self.live.clone_from(&self.durable);
        let named: BTreeSet<u64> = self.durable.values().copied().collect();
        self.inodes.retain(|number, _| named.contains(number));
        for inode in self.inodes.values_mut() {
            inode.crash(self.sector_bytes, keep);
        }
    }
}
