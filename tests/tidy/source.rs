//! A Rust file as the rules see it: tokens without comments and literals, and the spans of items.

use std::ops::RangeInclusive;
use std::sync::OnceLock;

/// A Rust file. Lines count from 1. It is parsed on demand, because most rules skip most files.
pub(crate) struct Source<'a> {
    pub(crate) path: &'a str,
    pub(crate) text: &'a str,
    tokens: OnceLock<Vec<Token<'a>>>,
    tests: OnceLock<Vec<RangeInclusive<usize>>>,
    paths: OnceLock<Vec<(usize, String)>>,
}

/// A word, or one character of punctuation; `::` counts as one.
#[derive(Debug)]
struct Token<'a> {
    line: usize,
    text: &'a str,
}

impl<'a> Source<'a> {
    pub(crate) fn new(path: &'a str, text: &'a str) -> Self {
        Self {
            path,
            text,
            tokens: OnceLock::new(),
            tests: OnceLock::new(),
            paths: OnceLock::new(),
        }
    }

    /// Whether the line is compiled for tests and benchmarks only.
    pub(crate) fn is_test(&self, line: usize) -> bool {
        self.is_test_file() || self.in_test_item(line)
    }

    /// Whether the line belongs to an item under `#[cfg(test)]`.
    pub(crate) fn in_test_item(&self, line: usize) -> bool {
        let tests = self.tests.get_or_init(|| test_items(self.tokens()));
        tests.iter().any(|lines| lines.contains(&line))
    }

    fn is_test_file(&self) -> bool {
        let directories = ["tests/", "benches/", "examples/", "fuzz/"];
        let below = |directory: &&str| {
            self.path.starts_with(*directory) || self.path.contains(&format!("/{directory}"))
        };
        self.path.ends_with("/tests.rs") || directories.iter().any(below)
    }

    /// Every path in the code, with its line. A `use` tree is expanded: `use a::{b, c::d}` gives
    /// `a::b` and `a::c::d`.
    pub(crate) fn paths(&self) -> &[(usize, String)] {
        self.paths.get_or_init(|| self.parse_paths())
    }

    fn tokens(&self) -> &[Token<'a>] {
        self.tokens.get_or_init(|| tokens(self.text))
    }

    fn parse_paths(&self) -> Vec<(usize, String)> {
        let mut found = Vec::new();
        let mut at = 0;
        while let Some(token) = self.tokens().get(at) {
            if token.is_word() {
                at = self.parse_path(at, "", &mut found);
            } else {
                at += 1;
            }
        }
        found
    }

    /// Reads the path that begins at a token and returns where it ends.
    fn parse_path(&self, start: usize, prefix: &str, found: &mut Vec<(usize, String)>) -> usize {
        let mut at = start;
        let mut path = prefix.to_owned();
        while let Some(token) = self.tokens().get(at) {
            path.push_str(token.text);
            at += 1;
            if !self.token_is(at, "::") {
                break;
            }
            if self.token_is(at + 1, "{") {
                return self.parse_use_group(at + 2, &format!("{path}::"), found);
            }
            let goes_on = self.tokens().get(at + 1).is_some_and(Token::is_segment);
            if !goes_on {
                break;
            }
            path.push_str("::");
            at += 1;
        }
        found.push((self.tokens()[start].line, path));
        at
    }

    /// Reads the paths between the braces of a `use` tree and returns where they end.
    fn parse_use_group(
        &self,
        start: usize,
        prefix: &str,
        found: &mut Vec<(usize, String)>,
    ) -> usize {
        let mut at = start;
        while let Some(token) = self.tokens().get(at) {
            match token.text {
                "}" => return at + 1,
                "as" => at += 2,
                _ if token.is_segment() => at = self.parse_path(at, prefix, found),
                _ => at += 1,
            }
        }
        at
    }

    fn token_is(&self, at: usize, text: &str) -> bool {
        self.tokens()
            .get(at)
            .is_some_and(|token| token.text == text)
    }
}

impl Token<'_> {
    fn is_word(&self) -> bool {
        self.text
            .starts_with(|c: char| c.is_alphabetic() || c == '_')
    }

    fn is_segment(&self) -> bool {
        self.is_word() || self.text == "*"
    }
}

/// Where the item that begins at a token ends: its closing brace, or its semicolon.
fn item_end(tokens: &[Token<'_>], start: usize) -> usize {
    let mut depth = 0_usize;
    for (at, token) in tokens.iter().enumerate().skip(start) {
        match token.text {
            "(" | "[" | "{" => depth += 1,
            ")" | "]" => depth = depth.saturating_sub(1),
            "}" => {
                depth = depth.saturating_sub(1);
                if depth == 0 {
                    return at;
                }
            }
            ";" if depth == 0 => return at,
            _ => {}
        }
    }
    tokens.len().saturating_sub(1)
}

/// The lines of all items under `#[cfg(test)]`.
fn test_items(tokens: &[Token<'_>]) -> Vec<RangeInclusive<usize>> {
    let mark = ["#", "[", "cfg", "(", "test", ")", "]"];
    tokens
        .windows(mark.len())
        .enumerate()
        .filter(|(_, window)| window[0].text == mark[0])
        .filter(|(_, window)| window.iter().map(|token| token.text).eq(mark))
        .map(|(at, window)| {
            let end = item_end(tokens, at + mark.len());
            window[0].line..=tokens[end].line
        })
        .collect()
}

/// The words and punctuation of a text, without its comments and literals.
fn tokens(text: &str) -> Vec<Token<'_>> {
    let mut tokens = Vec::new();
    let mut line = 1;
    let mut start = 0;
    while let Some(first) = text.as_bytes().get(start) {
        // A shortcut for indentation.
        if *first == b' ' {
            start += 1;
            continue;
        }
        let rest = &text[start..];
        let opaque = comment_or_literal_length(rest);
        let length = match rest.bytes().position(|byte| !is_word_byte(byte)) {
            _ if opaque > 0 => opaque,
            Some(0) if rest.starts_with("::") => 2,
            Some(0) => 1,
            length => length.unwrap_or(rest.len()),
        };
        let (part, _) = rest.split_at(length);
        if opaque == 0 && !first.is_ascii_whitespace() {
            tokens.push(Token { line, text: part });
        }
        line += part.bytes().filter(|byte| *byte == b'\n').count();
        start += length;
    }
    tokens
}

fn is_word_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || !byte.is_ascii()
}

/// The length in bytes of the comment or literal that begins here, 0 if none does.
fn comment_or_literal_length(rest: &str) -> usize {
    if !rest.starts_with(['/', '"', '\'', 'b', 'c', 'r']) {
        return 0;
    }
    let until = |end: Option<usize>| end.unwrap_or(rest.len());
    if rest.starts_with("//") {
        return until(rest.find('\n'));
    }
    if rest.starts_with("/*") {
        return block_comment_length(rest);
    }
    let unprefixed = rest.strip_prefix(['b', 'c']).unwrap_or(rest);
    if let Some(raw) = unprefixed.strip_prefix('r') {
        let hashes = raw.len() - raw.trim_start_matches('#').len();
        if raw[hashes..].starts_with('"') {
            let close = format!("\"{}", "#".repeat(hashes));
            let open = rest.len() - raw.len() + hashes + 1;
            return until(rest[open..].find(&close).map(|at| open + at + close.len()));
        }
    }
    if rest.starts_with('"') {
        let mut escaped = false;
        let close = rest.char_indices().skip(1).find(|&(_, c)| {
            let closes = c == '"' && !escaped;
            escaped = c == '\\' && !escaped;
            closes
        });
        return until(close.map(|(at, _)| at + 1));
    }
    if rest.starts_with("'\\") {
        return until(
            rest.get(3..)
                .and_then(|tail| tail.find('\''))
                .map(|at| at + 4),
        );
    }
    let mut characters = rest.chars();
    match (characters.next(), characters.next(), characters.next()) {
        (Some('\''), Some(c), Some('\'')) => c.len_utf8() + 2,
        // Anything else after a quote is a lifetime.
        _ => 0,
    }
}

fn block_comment_length(rest: &str) -> usize {
    let mut depth = 0_usize;
    let mut at = 0;
    while at < rest.len() {
        let here = &rest.as_bytes()[at..];
        if here.starts_with(b"/*") {
            (depth, at) = (depth + 1, at + 2);
        } else if here.starts_with(b"*/") {
            (depth, at) = (depth - 1, at + 2);
            if depth == 0 {
                return at;
            }
        } else {
            at += 1;
        }
    }
    rest.len()
}
