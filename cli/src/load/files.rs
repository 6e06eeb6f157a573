//! Which files of a directory have load reports.

use super::content::REPORT_BYTES_MAX;
use crate::Error;
use crate::text::count;
use std::cmp::Ordering;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

/// The kind of a file, by its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// The file must be a load report, and anything else is an error.
    Report,
    /// The file may be a load report, and is skipped with a warning if it is not.
    Unknown,
    /// The file is a backup copy, which must not count in addition to the original.
    Backup,
}

/// The content of a directory, without hidden files. macOS leaves some of them on shared disks.
#[derive(Debug, Default)]
pub(super) struct Listing {
    pub(super) files: Vec<PathBuf>,
    pub(super) directories: Vec<PathBuf>,
}

impl Kind {
    pub(super) fn from_path(path: &Path) -> Self {
        let name = path.file_name().unwrap_or_default();
        let name = name.to_string_lossy().to_lowercase();
        let name = name.strip_suffix(".gz").unwrap_or(&name);
        match name.rsplit_once('.').map(|(_, ending)| ending) {
            Some("json" | "jsonl" | "ndjson" | "prom") => Self::Report,
            Some("bak" | "old" | "orig" | "part" | "swp" | "tmp") => Self::Backup,
            _ if name.ends_with('~') => Self::Backup,
            _ => Self::Unknown,
        }
    }
}

impl Listing {
    /// Lists a directory in the order of its names, where `9` comes before `10`.
    pub(super) fn new(directory: &Path) -> Result<Self, Error> {
        let unreadable = Error::reading(directory);
        let mut listing = Self::default();
        for entry in fs::read_dir(directory).map_err(unreadable)? {
            let entry = entry.map_err(unreadable)?;
            if entry.file_name().as_encoded_bytes().starts_with(b".") {
                continue;
            }
            let path = entry.path();
            if path.is_dir() {
                listing.directories.push(path);
            } else {
                listing.files.push(path);
            }
        }
        listing.files.sort_by(|a, b| by_name(a, b));
        listing.directories.sort_by(|a, b| by_name(a, b));
        Ok(listing)
    }
}

/// Returns one path for each point in time, in the order of their names, and a note on files that
/// are skipped. The paths are the subdirectories of `directory`, or only `directory` itself if it
/// has reports or is a file.
pub(crate) fn moments(directory: &Path) -> Result<(Vec<PathBuf>, Option<String>), Error> {
    if directory.is_file() {
        return Ok((vec![directory.to_owned()], None));
    }
    let Listing { files, directories } = Listing::new(directory)?;
    if directories.is_empty()
        || files
            .iter()
            .any(|file| Kind::from_path(file) == Kind::Report)
    {
        return Ok((vec![directory.to_owned()], None));
    }
    let skipped = files.first().map(|file| {
        let rest = match files.len() - 1 {
            0 => String::new(),
            rest => format!(" and {} beside it", count(rest, "file")),
        };
        format!(
            "{}{rest} not read: the reports are in the subdirectories",
            file.display()
        )
    });
    Ok((directories, skipped))
}

/// Compares file names in natural order: digits compare as numbers, so `9` comes before `10`.
fn by_name(a: &Path, b: &Path) -> Ordering {
    let names = [a, b].map(|path| path.file_name().unwrap_or_default().to_string_lossy());
    let [first, second] = &names;
    let parts = parts(first).cmp(parts(second));
    parts.then_with(|| first.cmp(second))
}

/// Splits a name into sort keys: a text, the length of the number after it, and that number's
/// digits. Leading zeros are dropped, so the longer number is the larger one.
fn parts(name: &str) -> impl Iterator<Item = (&str, usize, &str)> {
    let mut rest = name;
    std::iter::from_fn(move || {
        let digit = rest.find(|c: char| c.is_ascii_digit());
        let (text, from_digit) = rest.split_at(digit.unwrap_or(rest.len()));
        let end = from_digit.find(|c: char| !c.is_ascii_digit());
        let (number, after) = from_digit.split_at(end.unwrap_or(from_digit.len()));
        let is_end = rest.is_empty();
        rest = after;
        let number = number.trim_start_matches('0');
        (!is_end).then_some((text, number.len(), number))
    })
}

/// Reads a file, or standard input for `-`.
pub(super) fn read_bytes(path: &Path) -> Result<Vec<u8>, Error> {
    let mut bytes = Vec::new();
    let bytes_max = REPORT_BYTES_MAX;
    let file: Box<dyn Read> = if path == Path::new("-") {
        Box::new(io::stdin())
    } else {
        Box::new(open(path).map_err(Error::reading(path))?)
    };
    let read = file.take(bytes_max + 1).read_to_end(&mut bytes);
    if read.map_err(Error::reading(path))? as u64 > bytes_max {
        let path = path.to_owned();
        return Err(Error::TooLarge { path, bytes_max });
    }
    Ok(bytes)
}

fn open(path: &Path) -> io::Result<File> {
    // Opening a pipe would wait for its writer.
    if !fs::metadata(path)?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    File::open(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_in_names_sort_by_value() {
        let sorted = [
            "", "1", "2", "10", "a", "a-1", "a-01b", "a-2", "a-10", "a-b", "b",
        ];
        for (index, one) in sorted.iter().enumerate() {
            for (other_index, other) in sorted.iter().enumerate() {
                let expected = index.cmp(&other_index);
                let found = by_name(Path::new(one), Path::new(other));
                assert_eq!(found, expected, "{one:?} {other:?}");
            }
        }
    }

    #[test]
    fn file_kind_follows_the_extension() {
        for (name, kind) in [
            ("broker-1.json", Kind::Report),
            ("BROKER-1.JSON", Kind::Report),
            ("all.jsonl", Kind::Report),
            ("broker-1.json.gz", Kind::Report),
            ("broker-1", Kind::Unknown),
            ("broker-1.example.net:8080", Kind::Unknown),
            ("broker-1.txt", Kind::Unknown),
            ("broker-1.json.bak", Kind::Backup),
            ("broker-1.json~", Kind::Backup),
        ] {
            assert_eq!(Kind::from_path(Path::new(name)), kind, "{name}");
        }
    }
}
