//! Text for people: tables, plots, paragraphs, counts, rates and sizes.

mod plot;
mod table;

pub(crate) use plot::Plot;
pub(crate) use table::Grid;

use clap::Args;
use std::borrow::Cow;
use std::fmt::{self, Formatter};
use std::io::{self, Write};
use terminal_size::{Width, terminal_size_of};

/// The greatest width of text in a terminal, in columns. Names may be wider.
const WIDTH_MAX: usize = 100;

/// How much a command prints as text.
#[derive(Clone, Copy, Debug, Default, Args)]
pub(crate) struct Details {
    /// Print all details instead of a summary
    #[arg(long = "details")]
    pub(crate) wanted: bool,
}

impl Details {
    /// Returns how many entries to print of a list that has `all` entries: all of them with
    /// `--details`, and otherwise at most 10.
    pub(crate) fn shown(self, all: usize) -> usize {
        if self.wanted { all } else { all.min(10) }
    }
}

/// Returns the width of the terminal in columns, or `None` if standard output is not a terminal.
fn terminal_width() -> Option<usize> {
    let (Width(width), _) = terminal_size_of(io::stdout())?;
    Some(width.into())
}

/// Writes text after an indented label. A terminal wraps it between words.
pub(crate) fn paragraph(f: &mut Formatter<'_>, label: &str, text: &str) -> fmt::Result {
    let indent = label.chars().count();
    let width = terminal_width().map(|width| width.min(WIDTH_MAX).saturating_sub(indent));
    for (index, line) in wrap(&one_line(text), width).into_iter().enumerate() {
        let label = if index == 0 { label } else { "" };
        writeln!(f, "{label:indent$}{line}")?;
    }
    Ok(())
}

/// Displays a list of notes. A summary shows only the first notes.
pub(crate) struct Notes<'a>(pub(crate) &'a [String], pub(crate) Details);

impl fmt::Display for Notes<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self(notes, details) = self;
        let shown = details.shown(notes.len());
        for note in notes.iter().take(shown) {
            paragraph(f, "note: ", note)?;
        }
        match notes.len().saturating_sub(shown) {
            0 => Ok(()),
            rest => writeln!(
                f,
                "... and {}; --details lists all",
                count(rest, "more note")
            ),
        }
    }
}

/// Wraps text between words, into lines of at most `width` characters. A longer word gets a line of
/// its own. Without a width, the result is one line.
fn wrap(text: &str, width: Option<usize>) -> Vec<String> {
    let Some(width) = width else {
        return vec![text.to_owned()];
    };
    let mut lines = vec![String::new()];
    for word in text.split(' ') {
        match lines.last_mut() {
            Some(line) if line.is_empty() => line.push_str(word),
            Some(line) if line.chars().count() + 1 + word.chars().count() <= width => {
                line.push(' ');
                line.push_str(word);
            }
            _ => lines.push(word.to_owned()),
        }
    }
    lines
}

/// Escapes the characters that control a terminal, except line feeds and tabs.
pub(crate) fn escape_controls(text: &str) -> Cow<'_, str> {
    escaped(text, |c| c != '\n' && controls(c))
}

/// Escapes control characters including line feeds, so that a file name or other user text cannot
/// forge a line of output.
pub(crate) fn one_line(text: &str) -> Cow<'_, str> {
    escaped(text, controls)
}

/// Returns whether a character is a control character other than a tab, a Unicode line separator,
/// or an override of the writing direction.
fn controls(c: char) -> bool {
    (c.is_control() && c != '\t') || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

fn escaped(text: &str, is_command: fn(char) -> bool) -> Cow<'_, str> {
    if !text.contains(is_command) {
        return Cow::Borrowed(text);
    }
    let mut shown = String::with_capacity(text.len());
    for c in text.chars() {
        if is_command(c) {
            shown.extend(c.escape_default());
        } else {
            shown.push(c);
        }
    }
    Cow::Owned(shown)
}

/// Writes a warning as one line. A failure to write it is ignored.
pub(crate) fn warn(err: &mut dyn Write, warning: &str) {
    let _ = writeln!(err, "warning: {}", one_line(warning));
}

/// Formats elapsed seconds as `H:MM`, or as `H:MM:SS` if they are not whole minutes.
pub(crate) fn time(seconds: u64) -> String {
    let hours = seconds / 3600;
    let minutes = seconds / 60 % 60;
    match seconds % 60 {
        0 => format!("{hours}:{minutes:02}"),
        seconds => format!("{hours}:{minutes:02}:{seconds:02}"),
    }
}

/// Formats a value, or `None` as a dash.
pub(crate) fn or_dash(value: Option<impl fmt::Display>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// Formats a score with one decimal, or `None` as a dash.
pub(crate) fn points(points: Option<f64>) -> String {
    or_dash(points.map(|points| format!("{points:.1}")))
}

/// Formats a fraction as a percentage, with one decimal.
pub(crate) fn percent(share: f64) -> String {
    format!("{:.1} %", share * 100.0)
}

/// Joins `items` into one string, with the separator `by` between them.
pub(crate) fn joined(items: impl IntoIterator<Item = impl fmt::Display>, by: &str) -> String {
    Vec::from_iter(items.into_iter().map(|item| item.to_string())).join(by)
}

/// Joins names with commas. An empty list gives the word "none".
pub(crate) fn list(names: &[impl fmt::Display]) -> String {
    match names {
        [] => "none".to_owned(),
        names => joined(names, ", "),
    }
}

/// A count with its noun: `1 broker`, `2 brokers`.
pub(crate) fn count(count: impl TryInto<u64>, thing: &str) -> String {
    let count = count.try_into().unwrap_or(u64::MAX);
    let plural = if count == 1 { "" } else { "s" };
    format!("{count} {thing}{plural}")
}

/// Formats a rate with thousands separators, or with one decimal if it is below 100.
pub(crate) fn rate(rate: f64) -> String {
    if rate.abs() < 99.95 {
        return format!("{rate:.1}");
    }
    let digits = format!("{:.0}", rate.abs());
    let sign = if rate < 0.0 { "-" } else { "" };
    let groups = digits.as_bytes().rchunks(3).rev();
    sign.to_owned() + &joined(groups.map(String::from_utf8_lossy), ",")
}

/// Formats a size in the largest binary unit that gives at least 1, as in `1.5 MiB`.
pub(crate) fn bytes(bytes: u64) -> String {
    scaled(bytes as f64)
}

/// Formats a byte rate in the largest binary unit that gives at least 1, as in `1.5 MiB/s`.
pub(crate) fn bytes_per_second(bytes: f64) -> String {
    scaled(bytes) + "/s"
}

fn scaled(mut bytes: f64) -> String {
    for unit in ["B", "KiB", "MiB", "GiB"] {
        if bytes.abs() < 1023.95 {
            return format!("{bytes:.1} {unit}");
        }
        bytes /= 1024.0;
    }
    format!("{bytes:.1} TiB")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_readable() {
        let rates = [0.0, 99.94, 99.95, 1000.0, 150_000.4, 1_234_567.0, -2500.0];
        assert_eq!(
            rates.map(rate),
            [
                "0.0",
                "99.9",
                "100",
                "1,000",
                "150,000",
                "1,234,567",
                "-2,500"
            ]
        );
        let throughputs = [0.0, 1023.0, 1024.0, 1_048_575.0, 153_600_000.0, 1e18];
        assert_eq!(
            throughputs.map(bytes_per_second),
            [
                "0.0 B/s",
                "1023.0 B/s",
                "1.0 KiB/s",
                "1.0 MiB/s",
                "146.5 MiB/s",
                "909494.7 TiB/s"
            ]
        );
        assert_eq!([0, 90, 86_400].map(time), ["0:00", "0:01:30", "24:00"]);
        assert_eq!(
            count(1_u32, "broker") + &count(0_usize, "pair"),
            "1 broker0 pairs"
        );
    }

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(escape_controls("a\n\tb"), "a\n\tb");
        assert_eq!(
            escape_controls("\u{1b}[2Ja\u{9b}b\r"),
            "\\u{1b}[2Ja\\u{9b}b\\r"
        );
    }

    #[test]
    fn text_is_wrapped_between_words() {
        assert_eq!(wrap("a bc def", Some(4)), ["a bc", "def"]);
        assert_eq!(wrap("a longer word", Some(4)), ["a", "longer", "word"]);
        assert_eq!(wrap("", Some(4)), [""]);
        assert_eq!(wrap("a longer word", None), ["a longer word"]);
    }
}
