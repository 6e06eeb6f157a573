//! The file for the page of a comparison: checked before the run, written after it.

use crate::Error;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read};
use std::path::Path;

/// The first bytes of an HTML page, by which an earlier report is recognised.
const BEGINNING: &[u8] = b"<!DOCTYPE html>";

/// Checks that the page can be written, and that it would replace nothing but a page.
///
/// # Errors
///
/// [`Error::ReportIsScenario`], [`Error::ReportIsNoPage`] or [`Error::Unwritable`].
pub(super) fn check(path: &Path, scenario: &Path) -> Result<(), Error> {
    let path_buf = || path.to_owned();
    if let (Ok(file), Ok(scenario)) = (fs::canonicalize(path), fs::canonicalize(scenario))
        && file == scenario
    {
        return Err(Error::ReportIsScenario { path: path_buf() });
    }
    let unwritable = Error::writing(path);
    if path.is_file() && !is_page(path).map_err(unwritable)? {
        return Err(Error::ReportIsNoPage { path: path_buf() });
    }
    let is_new = !path.exists();
    let mut options = OpenOptions::new();
    options.write(true).create(true).truncate(false);
    options.open(path).map_err(unwritable)?;
    if is_new {
        // If the path is a symbolic link, the new file is its target, and the link must stay.
        let created = fs::canonicalize(path).unwrap_or_else(|_| path_buf());
        fs::remove_file(created).map_err(unwritable)?;
    }
    Ok(())
}

/// Whether a file is empty or an HTML page.
fn is_page(path: &Path) -> io::Result<bool> {
    let mut beginning = Vec::new();
    let length = BEGINNING.len() as u64;
    File::open(path)?.take(length).read_to_end(&mut beginning)?;
    Ok(beginning.is_empty() || beginning.eq_ignore_ascii_case(BEGINNING))
}
