//! From the bytes of a file to rows of cells: compression, encoding, line ends and quotes.

use super::at_line;
use csv::{ByteRecord, ReaderBuilder, Terminator};
use encoding_rs::WINDOWS_1252;
use encoding_rs_io::DecodeReaderBytesBuilder;
use flate2::read::MultiGzDecoder;
use std::borrow::Cow;
use std::io::{Cursor, Read, Take};

/// The header must be within this many bytes of the start.
const HEAD_BYTES: u64 = 16 << 10;

/// The longest row, in bytes. Without a limit, a stray quote would buffer the rest of the file.
const ROW_BYTES_MAX: u64 = 1 << 20;

/// The most lines of a table. Each takes 16 bytes of memory.
const LINES_MAX: u32 = 25_000_000;

/// The largest table, in bytes after decompression.
const BYTES_MAX: u64 = 4 << 30;

/// The text of a file, whose start can be inspected before it is parsed.
pub(super) struct Text<'a> {
    head: Vec<u8>,
    rest: Box<dyn Read + 'a>,
}

/// The rows of a text.
pub(super) struct Records<'a> {
    reader: csv::Reader<Take<Box<dyn Read + 'a>>>,
    line_end: u8,
    current: Record,
}

/// One row.
#[derive(Default)]
pub(super) struct Record {
    cells: ByteRecord,
    /// The line on which it starts, from 1.
    pub(super) line: u32,
}

impl<'a> Text<'a> {
    pub(super) fn new(bytes: impl Read + 'a) -> Result<Self, String> {
        let raw = Self::peek(bytes)?;
        if raw.head.starts_with(b"PK\x03\x04") || raw.head.starts_with(b"\xd0\xcf\x11\xe0") {
            return Err("it is a workbook or a zip archive; save the sheet as CSV".to_owned());
        }
        let unpacked: Box<dyn Read> = if raw.head.starts_with(b"\x1f\x8b") {
            Box::new(MultiGzDecoder::new(raw.into_reader()))
        } else {
            Box::new(raw.into_reader())
        };
        let mut decoder = DecodeReaderBytesBuilder::new();
        let text = Self::peek(decoder.strip_bom(true).build(unpacked))?;
        if text.head.contains(&0) {
            return Err(
                "it is binary, or UTF-16 without a byte order mark; save it as CSV in \
                        UTF-8"
                    .to_owned(),
            );
        }
        Ok(text)
    }

    fn peek(mut bytes: impl Read + 'a) -> Result<Self, String> {
        let mut head = Vec::new();
        let read = bytes.by_ref().take(HEAD_BYTES).read_to_end(&mut head);
        read.map_err(|error| format!("it cannot be read: {error}"))?;
        let rest = Box::new(bytes);
        Ok(Self { head, rest })
    }

    pub(super) fn head(&self) -> &[u8] {
        &self.head
    }

    pub(super) fn records(self, delimiter: u8) -> Records<'a> {
        // With exactly one byte as the line end, also after the last row, the parser always stops
        // at the start of a line. Only then are line numbers right after CRLF and empty lines.
        let is_classic_mac = self.head.contains(&b'\r') && !self.head.contains(&b'\n');
        let line_end = if is_classic_mac { b'\r' } else { b'\n' };
        let text: Box<dyn Read> = Box::new(self.into_reader().chain(Cursor::new([line_end])));
        let reader = ReaderBuilder::new()
            .delimiter(delimiter)
            .terminator(Terminator::Any(line_end))
            .has_headers(false)
            .flexible(true)
            .from_reader(text.take(ROW_BYTES_MAX));
        Records {
            reader,
            line_end,
            current: Record::default(),
        }
    }

    fn into_reader(self) -> impl Read + 'a {
        Cursor::new(self.head).chain(self.rest)
    }
}

impl Records<'_> {
    pub(super) fn next(&mut self) -> Result<Option<&Record>, String> {
        let next_line = self.current.line + 1;
        self.reader.get_mut().set_limit(ROW_BYTES_MAX);
        let read = self.reader.read_byte_record(&mut self.current.cells);
        let has_row =
            read.map_err(|error| at_line(next_line, format!("it cannot be read: {error}")))?;
        if self.reader.get_ref().limit() == 0 {
            let reason = "the row is longer than 1 MiB; check that its quotes are closed";
            return Err(at_line(next_line, reason));
        }
        if !has_row {
            return Ok(None);
        }
        let content = self.current.cells.as_slice();
        if content.ends_with(&[self.line_end]) {
            return Err(at_line(next_line, "a quote is not closed"));
        }

        // The parser counts only line feeds, including those inside quotes.
        let end = self.reader.position();
        let inner_lines = content.iter().filter(|byte| **byte == b'\n').count() as u64;
        let line = end.line().saturating_sub(inner_lines + 1);
        self.current.line = line.try_into().unwrap_or(u32::MAX).max(next_line);
        if self.current.line > LINES_MAX || end.byte() > BYTES_MAX {
            return Err(format!(
                "it has more than {LINES_MAX} lines or 4 GiB; export a shorter time or fewer samples"
            ));
        }
        Ok(Some(&self.current))
    }
}

impl Record {
    /// The number of cells, without empty ones at the end.
    pub(super) fn width(&self) -> usize {
        let last = (0..self.cells.len()).rfind(|index| !self.cell(*index).is_empty());
        last.map_or(0, |index| index + 1)
    }

    pub(super) fn has_cell(&self, index: usize) -> bool {
        index < self.cells.len()
    }

    /// A cell without the space around it; empty if the row is shorter.
    pub(super) fn cell(&self, index: usize) -> Cow<'_, str> {
        let bytes = self.cells.get(index).unwrap_or_default();
        match str::from_utf8(bytes) {
            Ok(text) => Cow::Borrowed(text.trim()),
            // Excel's plain CSV uses the code page of the system.
            Err(_) => {
                let (text, _) = WINDOWS_1252.decode_without_bom_handling(bytes);
                Cow::Owned(text.trim().to_owned())
            }
        }
    }
}
