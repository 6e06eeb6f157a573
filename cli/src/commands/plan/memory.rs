//! The memory of this process, where the system reports it.

use std::fs;

/// Resets the peak, where the system can.
pub(super) fn reset_peak() {
    let _ = fs::write("/proc/self/clear_refs", "5");
}

/// The peak since the last reset, in bytes.
pub(super) fn peak_bytes() -> Option<u64> {
    status_field("VmHWM:")
}

/// The current memory, in bytes.
pub(super) fn current_bytes() -> Option<u64> {
    status_field("VmRSS:")
}

fn status_field(name: &str) -> Option<u64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix(name))?;
    let kibibytes: u64 = line.trim().strip_suffix(" kB")?.parse().ok()?;
    Some(kibibytes * 1024)
}
