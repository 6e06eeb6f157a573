//! A file to which the test and its processes append lines, so that their events have one order.

use std::fs::{self, File};
use std::io::Write;
use std::path::PathBuf;

#[derive(Clone, Debug)]
pub struct Journal(pub PathBuf);

impl Journal {
    /// Returns the byte offset at which the next line will be appended.
    pub fn end(&self) -> usize {
        self.0.metadata().map_or(0, |file| file.len() as usize)
    }

    pub fn lines(&self) -> Vec<String> {
        self.lines_from(0)
    }

    pub fn lines_from(&self, offset: usize) -> Vec<String> {
        let text = fs::read_to_string(&self.0).unwrap_or_default();
        let lines = text[offset..].lines();
        lines.map(|line| line.trim_end().to_owned()).collect()
    }

    pub fn append(&self, line: &str) {
        // A kill can cut a write short at a page boundary. Lines of this length never cross one.
        const LINE_BYTES: usize = 64;
        assert!(line.len() < LINE_BYTES, "{line}");
        let line = format!("{line:width$}\n", width = LINE_BYTES - 1);
        let file = File::options().create(true).append(true).open(&self.0);
        file.unwrap().write_all(line.as_bytes()).unwrap();
    }
}
