//! Durable writes that bypass the page cache.

use crate::storage::{DirectWriter, Error};
use rustix::fs::{Advice, AtFlags, Mode, OFlags, StatxFlags, fadvise, open, statx};
use rustix::io::{ReadWriteFlags, pwritev2, retry_on_intr};
use std::io::{self, IoSlice};
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::{fmt, fs};

/// The alignment of the direct I/O buffer, and the largest supported block size, in bytes.
const PAGE: usize = 4096;

/// A file opened for direct I/O. Only whole blocks can be written, so it buffers the partly filled
/// last one.
pub(super) struct DirectFile {
    file: fs::File,
    path: PathBuf,
    /// The block size in bytes. The offset and length of each write are multiples of it.
    block: usize,
    /// Where the last block begins in the file.
    offset: u64,
    /// The write buffer. From its first aligned address on, it holds the `partial_len` bytes of the
    /// last block, then zeroes.
    buffer: Vec<u8>,
    partial_len: usize,
}

impl DirectFile {
    /// Reopens `file` for direct writes from the offset `from`. Returns `None` if the file system
    /// has no direct I/O, or if the file ends within a block.
    pub(super) fn open(file: &fs::File, path: &Path, from: u64) -> Option<Self> {
        let block = direct_io_block_size(file)?;
        // Reopens the same file, even if it was renamed.
        let fd_path = format!("/proc/self/fd/{}", file.as_raw_fd());
        let flags = OFlags::WRONLY | OFlags::DIRECT | OFlags::CLOEXEC;
        let direct = open(fd_path, flags, Mode::empty()).ok()?;
        let writer = Self::new(file, direct.into(), path, block, from);
        // Otherwise each write would search the page cache for pages to invalidate.
        let _ = fadvise(file, 0, None, Advice::DontNeed);
        writer
    }

    fn new(
        cached: &fs::File,
        file: fs::File,
        path: &Path,
        block: usize,
        from: u64,
    ) -> Option<Self> {
        let partial_len = (from % block as u64) as usize;
        let offset = from - partial_len as u64;
        let mut buffer = vec![0; 2 * PAGE];
        cached
            .read_exact_at(aligned(&mut buffer, partial_len), offset)
            .ok()?;
        Some(Self {
            file,
            path: path.to_owned(),
            block,
            offset,
            buffer,
            partial_len,
        })
    }
}

impl DirectWriter for DirectFile {
    fn append(&mut self, bytes: &[u8]) -> Result<(), Error> {
        let end = self.partial_len + bytes.len();
        let padded = end.next_multiple_of(self.block);
        if self.buffer.len() < padded + PAGE {
            let mut larger = vec![0; padded + PAGE];
            aligned(&mut larger, PAGE).copy_from_slice(aligned(&mut self.buffer, PAGE));
            self.buffer = larger;
        }
        let blocks = aligned(&mut self.buffer, padded);
        blocks
            .get_mut(self.partial_len..end)
            .expect("the blocks reach to the end")
            .copy_from_slice(bytes);
        let written = write_durably(&self.file, blocks, self.offset);
        self.partial_len = end % self.block;
        let full = end - self.partial_len;
        if full > 0 {
            blocks.copy_within(full..end, 0);
            blocks.split_at_mut(self.partial_len).1.fill(0);
            self.offset += full as u64;
        }
        written.map_err(|error| Error::of(&self.path, &error))
    }
}

impl fmt::Debug for DirectFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("DirectFile").field(&self.path).finish()
    }
}

/// Writes and syncs `blocks` in one system call. The sync flag is passed with the write, because
/// rustix's `OFlags::DSYNC` may be `O_SYNC`, which also syncs times.
fn write_durably(file: &fs::File, blocks: &[u8], offset: u64) -> io::Result<()> {
    let write = || pwritev2(file, &[IoSlice::new(blocks)], offset, ReadWriteFlags::DSYNC);
    if retry_on_intr(write)? < blocks.len() {
        return Err(io::ErrorKind::WriteZero.into());
    }
    Ok(())
}

/// Returns `len` bytes of `buffer`, starting at its first page-aligned address.
fn aligned(buffer: &mut [u8], len: usize) -> &mut [u8] {
    let start = buffer.as_ptr().addr().wrapping_neg() % PAGE;
    buffer
        .get_mut(start..start + len)
        .expect("the buffer has a spare page")
}

/// Returns the block size for direct I/O in bytes, or `None` if the whole file cannot be written in
/// such blocks.
fn direct_io_block_size(file: &fs::File) -> Option<usize> {
    let fields = StatxFlags::DIOALIGN | StatxFlags::SIZE;
    let found = statx(file, "", AtFlags::EMPTY_PATH, fields).ok()?;
    // Both alignments are 0 where there is no direct I/O.
    let memory = found.stx_dio_mem_align as usize;
    let block = found.stx_dio_offset_align as usize;
    let fits = PAGE.is_multiple_of(memory) && PAGE.is_multiple_of(block);
    (fits && found.stx_size.is_multiple_of(block as u64)).then_some(block)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// After each append, the file holds the data followed by zeroes, whatever the alignment. The
    /// test writes through the page cache, so that it runs on every file system.
    #[test]
    fn direct_writes_at_any_alignment_leave_data_then_zeroes() {
        let starts = [0, 1, PAGE - 1, PAGE, PAGE + 7];
        for (block, from) in starts
            .into_iter()
            .flat_map(|from| [(512, from), (PAGE, from)])
        {
            let file = tempfile::tempfile().unwrap();
            let mut expected = vec![0xff; from];
            file.write_all_at(&expected, 0).unwrap();
            file.set_len(12 * PAGE as u64).unwrap();
            let mut writer = DirectFile::new(
                &file,
                file.try_clone().unwrap(),
                Path::new("a"),
                block,
                from as u64,
            )
            .unwrap();
            for (byte, len) in (1..).zip([1, PAGE - 1, 3 * PAGE + 900, 5, PAGE - 800, 1, 2 * PAGE])
            {
                writer.append(&vec![byte; len]).unwrap();
                expected.resize(expected.len() + len, byte);
                let mut found = vec![0; 12 * PAGE];
                file.read_exact_at(&mut found, 0).unwrap();
                let rest = found.strip_prefix(&expected[..]);
                assert!(
                    rest.is_some_and(|rest| rest.iter().all(|byte| *byte == 0)),
                    "write {byte} from {from}, blocks of {block}"
                );
            }
        }
    }

    #[test]
    fn direct_io_is_refused_for_unaligned_file_size() {
        let file = tempfile::tempfile().unwrap();
        file.set_len(PAGE as u64 + 1).unwrap();
        assert!(DirectFile::open(&file, Path::new("a"), 0).is_none());
    }
}
