//! Readers that stop input which would take unbounded memory or time.

use crate::input::Input;
use std::cell::Cell;
use std::io::{self, BufRead, BufReader, Read};

/// An archive may expand to this size at any ratio, in bytes.
const UNPACKED_BYTES_ALLOWED: u64 = 16 << 20;

/// The maximum expansion ratio of an archive that exceeds [`UNPACKED_BYTES_ALLOWED`]. Real events
/// stay far below it.
const RATIO_MAX: u64 = 250;

/// The number of leading bytes that are buffered to detect the format of the events.
const HEAD_BYTES: u64 = 4 << 10;

/// Counts the bytes that were read, and fails once they exceed a limit. The count can be read and
/// reset while a parser holds the reader.
pub(super) struct Metered<'a, R> {
    pub(super) reader: R,
    pub(super) count: &'a Cell<u64>,
    pub(super) max: u64,
}

impl<R: Read> Read for Metered<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.count.get() > self.max {
            let mebibytes = self.max >> 20;
            return Err(io::Error::other(format!(
                "it is longer than {mebibytes} MiB"
            )));
        }
        let read = self.reader.read(buffer)?;
        self.count.set(self.count.get() + read as u64);
        Ok(read)
    }
}

/// A reader that fails if decompression expands a file by more than [`RATIO_MAX`].
struct Unpacked<'a, R> {
    decoder: R,
    packed: &'a Cell<u64>,
    unpacked: u64,
}

/// Returns a reader for the decompressed and decoded text of a file. `packed` counts the bytes that
/// are read from the file itself.
pub(super) fn decoded<'a>(
    reader: impl Read + 'a,
    packed: &'a Cell<u64>,
) -> io::Result<impl BufRead + 'a> {
    let metered = Metered {
        reader,
        count: packed,
        max: u64::MAX,
    };
    let text = Unpacked {
        decoder: Input::decode(metered, HEAD_BYTES)?.into_reader(),
        packed,
        unpacked: 0,
    };
    Ok(BufReader::with_capacity(1 << 16, text))
}

impl<R: Read> Read for Unpacked<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.unpacked > UNPACKED_BYTES_ALLOWED.max(self.packed.get().saturating_mul(RATIO_MAX)) {
            return Err(io::Error::other(format!(
                "it expands to more than {RATIO_MAX} times its size; if that is expected, \
                 decompress it first"
            )));
        }
        let read = self.decoder.read(buffer)?;
        self.unpacked += read as u64;
        Ok(read)
    }
}
