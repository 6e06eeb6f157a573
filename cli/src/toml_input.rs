//! Parses hand-written TOML, and explains errors without the parser's terms.

use crate::json::simplify_message;
use serde::de::DeserializeOwned;
use std::fmt;
use toml::de::Error;

/// An error in a TOML file, with its line number.
#[derive(Debug)]
pub(crate) struct SyntaxError {
    pub(crate) line: usize,
    pub(crate) reason: String,
}

impl fmt::Display for SyntaxError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}: {}", self.line, self.reason)
    }
}

/// The largest TOML file, in bytes.
const BYTES_MAX: usize = 4 << 20;

/// The maximum number of `.`, `{` and `[` characters in a TOML file. Each can start a table or an
/// array, which takes about 1 KiB of memory.
const OPENINGS_MAX: usize = 300_000;

/// Parses TOML, after checking it against the size limits.
pub(crate) fn parse<T: DeserializeOwned>(text: &str) -> Result<T, SyntaxError> {
    if text.len() > BYTES_MAX || text.matches(['.', '{', '[']).count() > OPENINGS_MAX {
        let mebibytes = BYTES_MAX >> 20;
        let reason = format!(
            "a TOML file may have at most {mebibytes} MiB, and {OPENINGS_MAX} dots and brackets"
        );
        return Err(SyntaxError { line: 1, reason });
    }
    toml::from_str(text).map_err(|error| {
        let before = error.span().and_then(|span| text.get(..span.start));
        SyntaxError {
            line: before.unwrap_or_default().matches('\n').count() + 1,
            reason: one_line(&error),
        }
    })
}

/// A parser's message in one line, without the quoted source.
pub(crate) fn one_line(error: &Error) -> String {
    simplify_message(&error.message().lines().collect::<Vec<_>>().join("; "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde::Deserialize;

    #[test]
    fn error_names_the_line_and_what_is_expected() {
        #[derive(Debug, Deserialize)]
        #[serde(deny_unknown_fields)]
        struct Limits {
            #[serde(rename = "topics")]
            _topics: u64,
        }
        for (text, expected) in [
            ("\ntopics = \"5\"", "line 2: expected a number, found \"5\""),
            ("", "line 1: there is no `topics`"),
        ] {
            assert_eq!(parse::<Limits>(text).unwrap_err().to_string(), expected);
        }
        assert!(
            parse::<Limits>("topic = 1")
                .unwrap_err()
                .reason
                .starts_with("unknown field")
        );
    }
}
