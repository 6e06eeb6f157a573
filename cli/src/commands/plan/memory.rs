//! The memory of this process, where the system reports it.

use std::fs;

/// Resets the recorded peak of resident memory, if the system supports that.
pub(super) fn reset_peak() {
    let _ = fs::write("/proc/self/clear_refs", "5");
}

/// Returns the peak of resident memory since the last reset, in bytes, if the system reports it.
pub(super) fn peak_bytes() -> Option<u64> {
    status_field("VmHWM:")
}

/// Returns the current resident memory, in bytes, if the system reports it.
pub(super) fn current_bytes() -> Option<u64> {
    status_field("VmRSS:")
}

fn status_field(name: &str) -> Option<u64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix(name))?;
    let kibibytes: u64 = line.trim().strip_suffix(" kB")?.parse().ok()?;
    Some(kibibytes * 1024)
}
