//! The path of an open log is redirected to another log. The writer leaves the other log alone, and
//! its own directory has all that it has acknowledged (I8).

use crate::support::files::{SEGMENT_BYTES, append_now, entries, entry, lead, put_snapshot};
use deedbook::ids::Epoch;
use deedbook::log::EventLog;
use deedbook::log::file::FileLog;
use deedbook_test_support::{child_test, output};
use std::collections::BTreeMap;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::{env, fs};

/// This many entries fill several segments.
const ENTRIES: u64 = 40;

fn open(dir: &Path) -> FileLog {
    let builder = FileLog::builder(dir).segment_bytes(SEGMENT_BYTES);
    builder.snapshots_kept(1).without_threads().open().unwrap()
}

/// Creates a log that has segments to trim.
fn create(dir: &Path) -> (FileLog, Epoch) {
    let log = open(dir);
    let epoch = lead(&log).unwrap();
    for counter in 1..=ENTRIES {
        append_now(&log, &entry(1, counter)).unwrap();
    }
    put_snapshot(&log, log.end(), epoch).unwrap();
    (log, epoch)
}

fn contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(dir).unwrap().map(|file| file.unwrap().path());
    paths
        .map(|path| (path.clone(), fs::read(path).unwrap()))
        .collect()
}

/// Opens a log at `path`, calls `redirect` to point that path at an empty directory, and copies the
/// log there. The original is then in `own`. Returns whether a trim, all appends and a snapshot
/// succeed, in this order.
fn write_after(path: &Path, own: &Path, redirect: impl FnOnce()) -> [bool; 3] {
    let (log, epoch) = create(path);
    let horizon = log.end();
    let copy = contents(path);
    redirect();
    for (file, bytes) in &copy {
        fs::write(file, bytes).unwrap();
    }

    let trimmed = log.trim(horizon);
    let acknowledged: Vec<_> = (1..=ENTRIES)
        .map(|counter| entry(2, counter))
        .filter(|entry| append_now(&log, entry).is_ok())
        .collect();
    let snapshot = put_snapshot(&log, log.end(), epoch);
    drop(log);

    assert!(contents(path) == copy, "the other log has changed");
    assert_eq!(entries(&open(own), horizon).unwrap(), acknowledged);
    let has_all = acknowledged.len() as u64 == ENTRIES;
    [trimmed.is_ok(), has_all, snapshot.is_ok()]
}

#[test]
fn writer_stops_when_another_directory_takes_its_name() {
    let root = tempfile::tempdir().unwrap();
    let [path, own] = ["log", "own"].map(|name| root.path().join(name));
    let succeeded = write_after(&path, &own, || {
        fs::rename(&path, &own).unwrap();
        fs::create_dir(&path).unwrap();
    });
    assert_eq!(succeeded, [false; 3]);
}

#[test]
fn writer_stops_when_its_link_changes() {
    let root = tempfile::tempdir().unwrap();
    let [link, own, other] = ["link", "own", "other"].map(|name| root.path().join(name));
    fs::create_dir(&own).unwrap();
    symlink(&own, &link).unwrap();
    let succeeded = write_after(&link, &own, || {
        fs::create_dir(&other).unwrap();
        fs::remove_file(&link).unwrap();
        symlink(&other, &link).unwrap();
    });
    assert_eq!(succeeded, [false; 3]);
}

#[test]
fn writer_continues_when_the_working_directory_changes() {
    let printed = output(&mut child_test("moved::change_working_directory"));
    assert!(printed.contains("1 passed"), "{printed}");
}

#[test]
fn empty_path_is_not_taken_for_the_working_directory() {
    let directory = tempfile::tempdir().unwrap();
    let printed = output(child_test("moved::open_empty_path").current_dir(&directory));
    assert!(printed.contains("1 passed"), "{printed}");
}

#[test]
#[ignore = "a child process, which may write to its working directory"]
fn open_empty_path() {
    assert!(FileLog::builder("").open().is_err());
}

#[test]
#[ignore = "a child process, because all threads share the working directory"]
fn change_working_directory() {
    let [first, second] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    env::set_current_dir(&first).unwrap();
    let succeeded = write_after(Path::new("log"), &first.path().join("log"), || {
        env::set_current_dir(&second).unwrap();
        fs::create_dir("log").unwrap();
    });
    assert_eq!(succeeded, [true; 3]);
}
