//! Readers that stop input which would take unbounded memory or time.

use flate2::bufread::MultiGzDecoder;
use std::cell::Cell;
use std::io::{self, BufRead, BufReader, Read};

/// An archive may expand to this size at any ratio, in bytes.
const UNPACKED_BYTES_ALLOWED: u64 = 16 << 20;

/// Beyond that, the maximum expansion ratio. Real events stay far below.
const RATIO_MAX: u64 = 250;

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

/// Unpacks gzip, and fails if it expands implausibly.
struct Unpacked<'a, R> {
    decoder: MultiGzDecoder<BufReader<Metered<'a, R>>>,
    packed: &'a Cell<u64>,
    unpacked: u64,
}

/// The content of a gzip archive. `packed` counts the archive's bytes.
pub(super) fn unpacked(reader: impl Read, packed: &Cell<u64>) -> impl BufRead {
    let metered = Metered {
        reader,
        count: packed,
        max: u64::MAX,
    };
    BufReader::new(Unpacked {
        decoder: MultiGzDecoder::new(BufReader::new(metered)),
        packed,
        unpacked: 0,
    })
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
