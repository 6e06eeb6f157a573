//! Checks before a long run that its log can be written.

use crate::Error;
use std::fs;
use std::path::Path;

/// Checks that a new log can be written into a folder, which is empty or missing.
pub(crate) fn check_folder(folder: &Path) -> Result<(), Error> {
    crate::engine::require_directory(folder)?;
    let used = fs::read_dir(folder).is_ok_and(|mut entries| entries.next().is_some());
    if used {
        return Err(Error::FolderInUse {
            path: folder.to_owned(),
        });
    }
    let there = folder.ancestors().find(|above| above.exists());
    check_below(there.unwrap_or(Path::new(""))).map_err(|source| Error::Unwritable {
        path: folder.to_owned(),
        source,
    })
}

/// Checks that a folder takes new files, with one that has no name.
fn check_below(folder: &Path) -> std::io::Result<()> {
    let is_here = folder.as_os_str().is_empty();
    let folder = if is_here { Path::new(".") } else { folder };
    tempfile::tempfile_in(folder).map(drop)
}
