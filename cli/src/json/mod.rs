//! Reading JSON: limits on its shape, and error messages for users.

mod budget;

pub(crate) use budget::{Bounded, Budget, DEPTH_MAX, too_deep};

use serde_json::error::Category;

/// The maximum number of characters of the input that an error message quotes.
const QUOTE_MAX: usize = 40;

/// Describes what is wrong with a text, and in which line. The parser's own message would name
/// types and tokens.
pub(crate) fn explain(error: &serde_json::Error, text: &str) -> String {
    let reason = reason(error, text);
    match error.line() {
        0 => reason,
        line if error.is_eof() && !text.trim().is_empty() => {
            format!("{reason}: it ends in line {line}")
        }
        _ if error.is_eof() => reason,
        line => format!("line {line}: {reason}"),
    }
}

/// Describes what is wrong with a JSON text, without the line number.
pub(crate) fn reason(error: &serde_json::Error, text: &str) -> String {
    match error.classify() {
        Category::Eof if text.trim().is_empty() => "it is empty".to_owned(),
        Category::Eof => "it is incomplete".to_owned(),
        Category::Io => error.to_string(),
        Category::Data => mismatch(error),
        Category::Syntax => match unexpected(error, text) {
            Some(quote) => format!("unexpected `{quote}`"),
            None => "it is not valid JSON".to_owned(),
        },
    }
}

/// Returns an excerpt of `text` from the word at which the JSON parser stopped, for an error
/// message, or `None` if there is nothing to quote.
fn unexpected(error: &serde_json::Error, text: &str) -> Option<String> {
    let line = text.lines().nth(error.line().checked_sub(1)?)?;
    let mut start = error.column().saturating_sub(1).min(line.len());
    // The parser may have read a part of the word.
    let is_word = |c: char| c.is_alphanumeric() || c == '-' || c == '_';
    while let Some(before) = line.get(..start) {
        match before.chars().next_back() {
            Some(last) if is_word(last) => start -= last.len_utf8(),
            _ => break,
        }
    }
    let rest = line.get(start..)?.trim();
    let quote: String = rest.chars().take(QUOTE_MAX).collect();
    (!quote.is_empty()).then_some(quote)
}

/// Describes an error about a missing value, or a value of the wrong type.
fn mismatch(error: &serde_json::Error) -> String {
    let text = error.to_string();
    simplify_message(
        text.rsplit_once(" at line ")
            .map_or(&text, |(text, _)| text),
    )
}

/// Rewrites a message of serde, for JSON or another format, without the names of Rust types.
pub(crate) fn simplify_message(text: &str) -> String {
    let parts = text.strip_prefix("invalid type: ");
    let parts = parts.or_else(|| text.strip_prefix("invalid value: "));
    let Some((found, expected)) = parts.and_then(|parts| parts.rsplit_once(", expected ")) else {
        return text.replacen("missing field", "there is no", 1);
    };
    let expected = match expected {
        "u8" | "u16" | "u32" | "u64" | "usize" | "i64" if found.starts_with("floating point") => {
            "a whole number without a decimal point or exponent"
        }
        "u8" | "u16" | "u32" | "u64" | "usize" if found.starts_with("integer `-") => {
            "a number that is not negative"
        }
        "u8" | "u16" | "u32" | "u64" | "usize" | "i64" if found.starts_with("integer") => {
            "a smaller number"
        }
        "u8" | "u16" | "u32" | "u64" | "usize" | "i64" | "f32" | "f64" => "a number",
        other => other,
    };
    let found = match found {
        "map" => "an object",
        "sequence" => "a list",
        "null" => "`null`",
        other => other.find(['`', '"']).map_or(other, |at| {
            // Keep only the value: the type name before it is a term of the parser.
            other.get(at..).unwrap_or(other)
        }),
    };
    format!("expected {expected}, found {found}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde::Deserialize;

    #[derive(Debug, Deserialize)]
    #[serde(expecting = "an object with a name")]
    struct Named {
        #[serde(rename = "name")]
        _name: String,
    }

    #[test]
    fn error_names_the_line_and_the_text() {
        for (text, expected) in [
            ("", "it is empty"),
            (" \n", "it is empty"),
            ("hello", "line 1: unexpected `hello`"),
            ("{\"name\":\n \"a", "it is incomplete: it ends in line 2"),
            ("{\"name\":\n  NaN}", "line 2: unexpected `NaN}`"),
            ("{\"name\": \"a\"} x", "line 1: unexpected `x`"),
            ("{\"name\": \"a\" \"b\"}", "line 1: unexpected `\"b\"}`"),
            ("[1]", "line 1: expected a string, found `1`"),
            ("7", "line 1: expected an object with a name, found `7`"),
            (
                "{\"name\": {}}",
                "line 1: expected a string, found an object",
            ),
            ("{}", "line 1: there is no `name`"),
        ] {
            let error = serde_json::from_str::<Named>(text).unwrap_err();
            assert_eq!(explain(&error, text), expected, "{text:?}");
        }
    }
}
