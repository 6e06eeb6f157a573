//! Splits the text of a table into rows of cells.

use super::{HEAD_BYTES, at_line};
use crate::input::Input;
use csv::{ByteRecord, ReaderBuilder, Terminator};
use encoding_rs::WINDOWS_1252;
use std::borrow::Cow;
use std::io::{Cursor, Read, Take};

/// The longest row, in bytes. Without a limit, a stray quote would buffer the rest of the file.
const ROW_BYTES_MAX: u64 = 1 << 20;

/// The maximum number of lines in a table.
const LINES_MAX: u32 = 25_000_000;

/// The largest table, in bytes after decompression.
const BYTES_MAX: u64 = 4 << 30;

/// A reader that splits the text of a load table into rows of cells.
pub(super) struct Records<'a> {
    reader: csv::Reader<Take<Box<dyn Read + 'a>>>,
    line_end: u8,
    current: Record,
}

/// One row of a table, split into cells.
#[derive(Clone, Default)]
pub(super) struct Record {
    cells: ByteRecord,
    /// The line on which the row starts, counted from 1.
    pub(super) line: u32,
}

impl<'a> Records<'a> {
    pub(super) fn of_input(input: Input<'a>, delimiter: u8) -> Self {
        let line_end = line_end(input.head());
        Self::new(input.into_reader(), delimiter, line_end)
    }

    pub(super) fn of_head(head: &'a [u8], delimiter: u8) -> Self {
        let line_end = line_end(head);
        // The head of a longer file ends in the middle of a row.
        let is_cut = head.len() as u64 == HEAD_BYTES;
        let end = head
            .iter()
            .rposition(|byte| *byte == line_end)
            .filter(|_| is_cut);
        let whole_rows = end.and_then(|end| head.get(..end)).unwrap_or(head);
        Self::new(whole_rows, delimiter, line_end)
    }

    fn new(text: impl Read + 'a, delimiter: u8, line_end: u8) -> Self {
        // With exactly one byte as the line end, also after the last row, the parser always stops
        // at the start of a line. Only then are line numbers right after CRLF and empty lines.
        let text: Box<dyn Read> = Box::new(text.chain(Cursor::new([line_end])));
        let reader = ReaderBuilder::new()
            .delimiter(delimiter)
            .terminator(Terminator::Any(line_end))
            .has_headers(false)
            .flexible(true)
            .from_reader(text.take(ROW_BYTES_MAX));
        Self {
            reader,
            line_end,
            current: Record::default(),
        }
    }

    pub(super) fn next(&mut self) -> Result<Option<&Record>, String> {
        let next_line = self.current.line + 1;
        let start_line = self.reader.position().line();
        self.reader.get_mut().set_limit(ROW_BYTES_MAX);
        let read = self.reader.read_byte_record(&mut self.current.cells);
        let has_row = read.map_err(|error| at_line(next_line, error))?;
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
        let inner_lines = if end.line() == start_line + 1 {
            0
        } else {
            content.iter().filter(|byte| **byte == b'\n').count() as u64
        };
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

    /// The cells, without empty ones at the end.
    pub(super) fn cells(&self) -> impl Iterator<Item = Cow<'_, str>> {
        (0..self.width()).map(|index| self.cell(index))
    }

    /// A value that is the same for rows with the same cells.
    pub(super) fn key(&self) -> Vec<u8> {
        Vec::from_iter(&self.cells).join(&0)
    }

    /// Returns whether the row is empty, a horizontal rule, a comment, the fence of a Markdown
    /// block, or psql's footer.
    pub(super) fn is_decoration(&self) -> bool {
        let bytes = self.cells.as_slice();
        if bytes.first().is_some_and(u8::is_ascii_alphanumeric) {
            // psql prints this with `\timing`.
            return bytes.starts_with(b"Time: ") && self.width() == 1;
        }
        let width = self.width();
        let first = self.cell(0);
        let is_rule = bytes.iter().all(|byte| b"-+=: \r".contains(byte));
        let is_footer = first.starts_with('(') && first.ends_with(')');
        width == 0 || is_rule || (width == 1 && (is_footer || first.starts_with(['#', '`'])))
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

fn line_end(head: &[u8]) -> u8 {
    let is_classic_mac = !head.contains(&b'\n') && head.contains(&b'\r');
    if is_classic_mac { b'\r' } else { b'\n' }
}
