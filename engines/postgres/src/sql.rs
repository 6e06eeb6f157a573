//! Values on their way to and from the server.
//!
//! The engine uses the simple query protocol, which has no parameters. Every value is therefore a
//! number or a hexadecimal literal, so no text of a user is ever parsed as SQL.

use data_encoding::HEXLOWER;
use std::hash::{BuildHasher, RandomState};
use tokio_postgres::SimpleQueryRow;

/// A `bigint` for a position, token, epoch or fence. Larger numbers are never issued.
pub(crate) fn number(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

pub(crate) fn optional(value: Option<u64>) -> String {
    value.map_or_else(|| "null".to_owned(), |value| number(value).to_string())
}

pub(crate) fn bytes(value: &[u8]) -> String {
    format!("decode('{}', 'hex')", HEXLOWER.encode(value))
}

pub(crate) fn text(value: &str) -> String {
    format!("convert_from({}, 'UTF8')", bytes(value.as_bytes()))
}

/// A non-negative `bigint` that no other process picks.
pub(crate) fn unique() -> u64 {
    RandomState::new().hash_one(()) >> 1
}

/// A row of an answer. A column that is null or absent reads as `None`.
#[derive(Debug)]
pub(crate) struct Row(pub(crate) SimpleQueryRow);

impl Row {
    pub(crate) fn text(&self, column: usize) -> Option<&str> {
        self.0.try_get(column).ok().flatten()
    }

    pub(crate) fn number(&self, column: usize) -> Option<u64> {
        self.text(column)?.parse().ok()
    }

    pub(crate) fn is_true(&self, column: usize) -> bool {
        self.text(column) == Some("t")
    }

    pub(crate) fn bytes(&self, column: usize) -> Option<Vec<u8>> {
        HEXLOWER.decode(self.text(column)?.as_bytes()).ok()
    }
}
