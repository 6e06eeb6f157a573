//! Reads a file line by line, whatever bytes it has and however long its lines are.

use std::io::{self, BufRead};

/// The longest line that is read, in bytes. An event of a split into 65,536 children has about 2
/// MiB.
pub const LINE_BYTES_MAX: usize = 4 << 20;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Line<'a> {
    /// The bytes of the line, without its line ending.
    Bytes(&'a [u8]),
    /// The line is longer than [`LINE_BYTES_MAX`] and was skipped.
    TooLong,
}

/// The lines of a text. Each ends with `\n`, `\r\n` or `\r`.
pub(super) struct Lines<R> {
    text: R,
    buffer: Vec<u8>,
    max: usize,
    /// Whether the last byte was `\r`, so that a `\n` ends no further line.
    is_after_return: bool,
}

impl<R: BufRead> Lines<R> {
    pub(super) fn new(text: R) -> Self {
        Self::at_most(text, LINE_BYTES_MAX)
    }

    fn at_most(text: R, max: usize) -> Self {
        Self {
            text,
            buffer: Vec::new(),
            max,
            is_after_return: false,
        }
    }

    /// Returns the next line, or `None` at the end.
    pub(super) fn next(&mut self) -> io::Result<Option<Line<'_>>> {
        self.buffer.clear();
        let mut too_long = false;
        let mut read = false;
        loop {
            let piece = match self.text.fill_buf() {
                Ok(piece) => piece,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => return Err(error),
            };
            if piece.is_empty() {
                break;
            }
            if std::mem::take(&mut self.is_after_return) && piece.starts_with(b"\n") {
                self.text.consume(1);
                continue;
            }
            read = true;
            let end = piece.iter().position(|byte| matches!(byte, b'\n' | b'\r'));
            self.is_after_return = end.and_then(|end| piece.get(end)) == Some(&b'\r');
            let content = piece.get(..end.unwrap_or(piece.len())).unwrap_or_default();
            too_long |= self.buffer.len() + content.len() > self.max;
            if !too_long {
                self.buffer.extend_from_slice(content);
            }
            let used = content.len() + usize::from(end.is_some());
            self.text.consume(used);
            if end.is_some() {
                break;
            }
        }
        if !read {
            return Ok(None);
        }
        Ok(Some(if too_long {
            Line::TooLong
        } else {
            Line::Bytes(&self.buffer)
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::BufReader;

    #[test]
    fn every_line_end_is_read_and_long_lines_are_skipped() {
        let text = b"one\ntwo\r\n\n12345678901\rlast";
        // With buffers of every size, a line may be cut anywhere.
        for capacity in 1..text.len() {
            let mut lines = Lines::at_most(BufReader::with_capacity(capacity, &text[..]), 10);
            let mut next = || match lines.next().unwrap() {
                Some(Line::Bytes(line)) => Some(String::from_utf8(line.to_vec()).unwrap()),
                Some(Line::TooLong) => Some("TOO LONG".to_owned()),
                None => None,
            };
            let all: Vec<_> = std::iter::from_fn(&mut next).collect();
            assert_eq!(all, ["one", "two", "", "TOO LONG", "last"], "{capacity}");
        }
    }
}
