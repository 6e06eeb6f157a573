//! The directories into which commands write logs.
//!
//! A log's directory is often a mount point, or all that the service's user may write. So commands
//! work inside it, and never rename or replace it.

mod new_log;
mod ownership;
mod staging;
mod storage;

pub(crate) use new_log::write_new_log;
pub(crate) use staging::Staging;
pub(crate) use storage::LogDirectory;

use crate::Error;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

/// The file that the writer of a log locks.
const LOCK: &str = "LOCK";

/// What a directory may contain and still count as empty.
const IGNORED: [&str; 3] = ["lost+found", LOCK, staging::NAME];

/// Checks that a path is an empty directory, or does not exist.
pub(crate) fn check_unused(directory: &Path) -> Result<(), Error> {
    check_has_only(directory, &[])
}

fn check_has_only(directory: &Path, allowed: &[String]) -> Result<(), Error> {
    crate::engine::require_directory(directory)?;
    let is_allowed = |name: &String| IGNORED.contains(&name.as_str()) || allowed.contains(name);
    match names(directory) {
        Ok(names) if !names.iter().all(is_allowed) => Err(Error::FolderInUse {
            path: directory.to_owned(),
        }),
        // If the directory cannot be listed, the attempt to write reports why.
        _ => Ok(()),
    }
}

/// Checks before a long run that a new log can be written into a directory.
pub(crate) fn check_writable(directory: &Path) -> Result<(), Error> {
    check_unused(directory)?;
    let existing = directory.ancestors().find(|above| above.exists());
    let probe = tempfile::tempfile_in(existing.unwrap_or(Path::new(".")));
    probe.map(drop).map_err(Error::writing(directory))
}

/// Returns the absolute path of `directory` with a dot and `extension` appended. Using the absolute
/// path makes this work for `.` too.
fn with_added_extension(directory: &Path, extension: &str) -> PathBuf {
    let named = std::path::absolute(directory).unwrap_or_else(|_| directory.to_owned());
    let mut name = named.components().as_path().as_os_str().to_owned();
    name.push(".");
    name.push(extension);
    PathBuf::from(name)
}

/// The names in a directory, sorted.
fn names(directory: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(directory)? {
        names.push(entry?.file_name().to_string_lossy().into_owned());
    }
    names.sort();
    Ok(names)
}

/// The names of the files that belong to the log in a directory (src/log/file/FORMAT.md), oldest
/// first.
pub(crate) fn log_files(directory: &Path) -> Result<Vec<String>, Error> {
    let mut names = names(directory).map_err(Error::reading(directory))?;
    names.retain(|name| is_log_file(name));
    Ok(names)
}

/// Returns whether `name` is the name of one of a log's own files. The whole name must match,
/// because a repair removes these files, and an operator's copy of a segment begins like the
/// segment.
fn is_log_file(name: &str) -> bool {
    let is_number =
        |text: &str| text.bytes().all(|byte| byte.is_ascii_digit()) && text.parse::<u64>().is_ok();
    let is_position = |text: &str| text.len() == 20 && is_number(text);
    match name.split_once('.') {
        Some(("spare", "raw" | "ready")) => true,
        Some((stem, "log" | "snapshot" | "snapshot.damaged" | "restored")) => is_position(stem),
        Some((stem, "part")) => stem
            .split_once('-')
            .is_some_and(|(horizon, attempt)| is_position(horizon) && is_number(attempt)),
        _ => false,
    }
}

/// Removes a directory with its content, if it exists.
fn remove_tree(directory: &Path) -> Result<(), Error> {
    match fs::remove_dir_all(directory) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed.map_err(Error::writing(directory)),
    }
}
