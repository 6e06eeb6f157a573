//! The file operations that differ between systems, for Unix.

use std::fs;
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;

pub(super) fn read_at(file: &fs::File, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
    file.read_at(buffer, offset)
}

pub(super) fn write_all_at(file: &fs::File, bytes: &[u8], offset: u64) -> io::Result<()> {
    file.write_all_at(bytes, offset)
}

pub(super) fn open_directory(dir: &Path) -> io::Result<fs::File> {
    fs::File::open(dir)
}

/// Returns whether `path` still refers to the open `directory`. Both are read each time, because
/// some file systems renumber their inodes.
pub(super) fn leads_to(path: &Path, directory: &fs::File) -> io::Result<bool> {
    let identity = |found: fs::Metadata| (found.dev(), found.ino());
    Ok(identity(fs::metadata(path)?) == identity(directory.metadata()?))
}

/// Reads a file's link count without reading its timestamps. Once a process has read them, the next
/// write must update them. Linux then syncs the file's metadata with its data, and a durable append
/// takes 50 % longer.
#[cfg(target_os = "linux")]
pub(super) fn link_count(file: &fs::File) -> io::Result<u64> {
    use rustix::fs::{AtFlags, StatxFlags, statx};
    link_count_or_fstat(
        file,
        statx(file, "", AtFlags::EMPTY_PATH, StatxFlags::NLINK),
    )
}

/// Returns the link count from the `statx` result `found`, or from `fstat` if `statx` failed:
/// kernels before 4.11 lack it, and some containers forbid it.
#[cfg(target_os = "linux")]
fn link_count_or_fstat(
    file: &fs::File,
    found: rustix::io::Result<rustix::fs::Statx>,
) -> io::Result<u64> {
    match found {
        Ok(found) => Ok(u64::from(found.stx_nlink)),
        // The width of the number depends on the CPU.
        #[allow(clippy::useless_conversion, reason = "needed only on some CPUs")]
        Err(_) => Ok(u64::from(rustix::fs::fstat(file)?.st_nlink)),
    }
}

#[cfg(not(target_os = "linux"))]
pub(super) fn link_count(file: &fs::File) -> io::Result<u64> {
    Ok(file.metadata()?.nlink())
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use super::*;

    /// `statx` fails on old kernels, and in containers that forbid it.
    #[test]
    fn link_count_works_without_statx() {
        use rustix::io::Errno;
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a");
        let file = fs::File::create(&path).unwrap();
        for missing in [Errno::NOSYS, Errno::PERM] {
            assert_eq!(link_count_or_fstat(&file, Err(missing)).unwrap(), 1);
        }
        fs::remove_file(path).unwrap();
        assert_eq!(link_count_or_fstat(&file, Err(Errno::NOSYS)).unwrap(), 0);
    }
}
