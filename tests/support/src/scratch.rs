//! Temporary directories for the files of test servers.

use tempfile::TempDir;

/// A directory in memory if there is room, so that a busy disk delays no heartbeat.
pub fn directory() -> TempDir {
    in_memory().unwrap_or_else(|| tempfile::tempdir().expect("a temporary directory"))
}

/// Creates a directory in `/dev/shm`, or returns `None` if there is too little space. A container
/// has 64 MiB there by default, and one etcd preallocates twice that.
#[cfg(target_os = "linux")]
fn in_memory() -> Option<TempDir> {
    /// The space for three etcd servers, with room to grow.
    const BYTES_PER_TEST: u64 = 512 << 20;

    // Tests that start together all see the same free space.
    let concurrent_tests = std::thread::available_parallelism().ok()?.get() as u64;
    let space = rustix::fs::statvfs("/dev/shm").ok()?;
    if space.f_bavail * space.f_frsize < concurrent_tests * BYTES_PER_TEST {
        return None;
    }
    tempfile::tempdir_in("/dev/shm").ok()
}

#[cfg(not(target_os = "linux"))]
fn in_memory() -> Option<TempDir> {
    None
}
