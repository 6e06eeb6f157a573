//! `deedbook log` on real files, beside a process that writes them.

mod copies;
mod damage;
#[cfg(target_os = "linux")]
mod disks;
mod fences;
mod fixture;
mod refusals;
mod trimmed;
mod views;
#[cfg(unix)]
mod volumes;

pub(crate) use fixture::Fixture;

use crate::deedbook;
use serde_json::Value;

/// The JSON output of a command that ends with this exit status.
pub(crate) fn json(args: &[&str], code: i32) -> Value {
    let run = deedbook().args(args).arg("--json").assert().code(code);
    serde_json::from_slice(&run.get_output().stdout).unwrap()
}

/// Runs a command that must exit with 2 and print an error of one line. Returns that line.
pub(crate) fn refused(args: &[&str]) -> String {
    let run = deedbook().args(args).assert().code(2).stdout_eq("");
    let text = String::from_utf8(run.get_output().stderr.clone()).unwrap();
    assert_eq!(text.lines().count(), 1, "{args:?}: {text}");
    assert!(text.starts_with("error: "), "{text}");
    text
}
