//! How much of a volume a user can still write, on Linux.

use super::read_kernel_file;
use std::path::Path;
use std::sync::LazyLock;

/// The `statfs` magic number of Btrfs, which reserves no blocks for root. Its free blocks include
/// those that only metadata can use.
const BTRFS_MAGIC: u32 = 0x9123_683e;

/// The maximum number of blocks that ext4 counts as free but keeps for its own use.
const INTERNAL_BLOCKS_MAX: u64 = 4096;

/// Whether user 0 is the machine's root. In a user namespace, it is usually mapped to another user.
static IS_ROOT_REAL: LazyLock<bool> = LazyLock::new(|| {
    let map = read_kernel_file(Path::new("/proc/self/uid_map"));
    map.is_none_or(|map| map.split_whitespace().take(2).eq(["0", "0"]))
});

/// Returns how many bytes `user` can still write on the volume of `dir`, or `None` if that is
/// unknown or unlimited.
pub(super) fn free_bytes(dir: &Path, user: u32) -> Option<u64> {
    let volume = rustix::fs::statfs(dir).ok()?;
    // A file system without a limit reports a total of zero.
    if volume.f_blocks == 0 {
        return None;
    }
    let blocks = if user == 0 && *IS_ROOT_REAL && volume.f_type as u32 != BTRFS_MAGIC {
        blocks_for_root(volume.f_blocks, volume.f_bfree, volume.f_bavail)
    } else {
        volume.f_bavail
    };
    Some(blocks.saturating_mul(volume.f_frsize.try_into().ok()?))
}

/// Whether the volume reports that it can hold no more files.
pub(super) fn lacks_inodes(dir: &Path) -> bool {
    rustix::fs::statfs(dir).is_ok_and(|volume| volume.f_files > 0 && volume.f_ffree == 0)
}

/// Returns how many of a volume's free blocks root can write. ext4 keeps 5 % of a volume for root,
/// which can be many gigabytes. But even root gets none of the last free blocks, so a reserve that
/// counted on them would be missing when it is needed.
fn blocks_for_root(total: u64, free: u64, unprivileged: u64) -> u64 {
    // The internal blocks are 2 % of the device, which is larger than `total` by the journal and
    // the inodes.
    let internal = (total / 40).min(INTERNAL_BLOCKS_MAX);
    free.saturating_sub(internal).max(unprivileged)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn root_counts_only_on_blocks_that_it_can_write() {
        // What ext4 reports for volumes of 64 MiB and 1 GiB once it refuses root.
        assert_eq!(blocks_for_root(14_325, 327, 0), 0);
        assert_eq!(blocks_for_root(249_195, 4_096, 0), 0);
        assert_eq!(blocks_for_root(249_195, 4_096 + 13_000, 12), 13_000);
        // Other file systems treat all users alike.
        assert_eq!(blocks_for_root(249_195, 12, 12), 12);
    }
}
