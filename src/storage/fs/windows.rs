//! The file operations that differ between systems, for Windows.
//!
//! Reads and writes move the file's cursor here. That is harmless, because each names its offset.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::windows::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

/// The flag that `CreateFile` needs in order to open a directory.
const FILE_FLAG_BACKUP_SEMANTICS: u32 = 0x0200_0000;

pub(super) fn read_at(file: &fs::File, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
    file.seek_read(buffer, offset)
}

pub(super) fn write_all_at(file: &fs::File, bytes: &[u8], offset: u64) -> io::Result<()> {
    let mut count = 0;
    while let Some(rest) = bytes.get(count..).filter(|rest| !rest.is_empty()) {
        match file.seek_write(rest, offset + count as u64)? {
            0 => return Err(ErrorKind::WriteZero.into()),
            written => count += written,
        }
    }
    Ok(())
}

pub(super) fn open_directory(dir: &Path) -> io::Result<fs::File> {
    // `FlushFileBuffers` requires a handle with write access.
    fs::OpenOptions::new()
        .write(true)
        .custom_flags(FILE_FLAG_BACKUP_SEMANTICS)
        .open(dir)
}

/// Returns whether `path` still refers to the open `directory`.
pub(super) fn leads_to(path: &Path, directory: &fs::File) -> io::Result<bool> {
    let identity = |file: &fs::File| {
        let found = winapi_util::file::information(file);
        found.map(|found| (found.volume_serial_number(), found.file_index()))
    };
    Ok(identity(&open_directory(path)?)? == identity(directory)?)
}

pub(super) fn link_count(file: &fs::File) -> io::Result<u64> {
    Ok(winapi_util::file::information(file)?.number_of_links())
}
