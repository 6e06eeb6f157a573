//! Values on their way to and from the server.
//!
//! The engine uses the simple query protocol, which has no parameters. Every value is therefore a
//! number or a literal with hexadecimal escapes, so no text of a user is ever parsed as SQL.

use data_encoding::HEXLOWER;
use std::fmt::Write;
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;
use tokio_postgres::{Config, SimpleQueryMessage, SimpleQueryRow};

/// Converts a position, token, epoch or fence to a `bigint`, saturating. Larger numbers are never
/// issued.
pub(crate) fn number(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

pub(crate) fn optional(value: Option<u64>) -> String {
    value.map_or_else(|| "null".to_owned(), |value| number(value).to_string())
}

pub(crate) fn bytes(value: &[u8]) -> String {
    format!("decode('{}', 'hex')", HEXLOWER.encode(value))
}

/// Returns an SQL string literal in which everything but ASCII letters and digits is escaped.
pub(crate) fn text(value: &str) -> String {
    let mut escaped = String::new();
    for letter in value.chars() {
        match letter {
            'a'..='z' | 'A'..='Z' | '0'..='9' => escaped.push(letter),
            _ => _ = write!(escaped, "\\U{:08x}", u32::from(letter)),
        }
    }
    format!("E'{escaped}'")
}

/// Formats an SQL array as a single literal, so that `pg_stat_statements` has one entry for all
/// lengths.
pub(crate) fn array(elements: impl Iterator<Item = impl ToString>) -> String {
    let quoted = elements.map(|element| {
        let escaped = element
            .to_string()
            .replace('\\', "\\\\")
            .replace('"', "\\\"");
        format!("\"{escaped}\"")
    });
    text(&format!("{{{}}}", Vec::from_iter(quoted).join(",")))
}

/// Returns the `from` and `where` clauses of a query that has one row on a direct connection to
/// `host`, and none through a pooler, whose other clients would inherit session state. Only a
/// direct connection passes its `application_name` in the startup message.
pub(crate) fn if_direct(host: &Config) -> String {
    let name = text(host.get_application_name().unwrap_or_default());
    format!(
        "from pg_settings where name = 'application_name' and source = 'client' \
         and setting = left({name}, 63)"
    )
}

/// Returns the SQL settings that begin each of the engine's calls. The statement timeout is 90 % of
/// `timeout`, so that the server ends a statement just before the client gives up.
pub(crate) fn call_settings(timeout: Duration) -> String {
    let limit = (timeout.as_millis() * 9 / 10).clamp(1, i32::MAX as u128);
    format!(
        "set transaction isolation level read committed; set local jit = off; \
         set local statement_timeout = {limit};"
    )
}

/// Returns an SQL expression that tries to take the advisory lock that a transaction needs in order
/// to expire sessions. Brokers of all releases must use the same key.
pub(crate) fn try_lock_expiry(schema: &str) -> String {
    format!("pg_try_advisory_xact_lock(hashtextextended('{schema}', 1))")
}

/// Returns a random number that fits a non-negative `bigint`, for use as a unique id.
pub(crate) fn unique() -> u64 {
    RandomState::new().hash_one(()) >> 1
}

/// Returns the rows of the last query in an answer.
pub(crate) fn rows(answer: Vec<SimpleQueryMessage>) -> Vec<Row> {
    let mut rows = Vec::new();
    for message in answer {
        match message {
            SimpleQueryMessage::RowDescription(_) => rows.clear(),
            SimpleQueryMessage::Row(row) => rows.push(Row(row)),
            _ => {}
        }
    }
    rows
}

/// A row of a query's result. A column that is null or absent reads as `None`.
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
