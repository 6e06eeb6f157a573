//! Opens a store in a new process, whose heap and caches hold nothing from filling it.

use super::owners::Owners;
use crate::compare::sections::growth::lifecycle::peak_memory;
use crate::compare::{Setting, Stopwatch};
use std::hint::black_box;
use std::path::Path;
use std::process::{Command, Stdio};

/// The time in nanoseconds, the peak memory in bytes if it is known, and the checksum of the owners.
type Measurement = (f64, Option<f64>, u64);

/// Runs [`open_store`] in a new process.
pub(super) fn measure(setting: &Setting, store: &str, dir: &Path) -> Measurement {
    let mut command = Command::new(&setting.program);
    command.args(["--open", store]).arg(dir);
    let output = command.stderr(Stdio::inherit()).output().unwrap();
    assert!(output.status.success(), "{command:?}: {}", output.status);
    serde_json::from_slice(&output.stdout).unwrap()
}

/// Opens a store of the section `open`, reads all owners, and prints the measurement as JSON.
pub fn open_store(store: &str, dir: &Path) {
    let watch = Stopwatch::start();
    let owners = Owners::open(store, dir);
    owners.scan(|owned| _ = black_box(owned));
    let nanoseconds = watch.elapsed().as_nanos() as f64;
    let memory = peak_memory().map(|bytes| bytes as f64);

    // Hashing is slower than some scans, so it has a pass of its own.
    let mut checksum = 0;
    owners.scan(|owned| checksum = owned.add_to(checksum));
    let measurement: Measurement = (nanoseconds, memory, checksum);
    println!("{}", serde_json::to_string(&measurement).unwrap());
}
