//! The cells that hold load: numbers, also with a prefix and a unit as in `1.42 kB/s`.
//!
//! Only the ratios between loads matter, so an unknown unit is accepted if all loads have it.

use super::notation::{Evidence, NUMBER_AMBIGUITY, Notation, Readings, number};
use super::quoted;

/// The largest load. It leaves room below the limit of `f32`.
const LOAD_MAX: f64 = 1e30;

pub(super) const UNFORMATTED: &str =
    "export the values unformatted (in Grafana, turn \"Formatted data\" off)";

/// The cell texts by which exported tables mark a missing value.
const MISSING: &[&str] = &[
    "",
    "-",
    "na",
    "n/a",
    "#n/a",
    "<na>",
    "nan",
    "null",
    "none",
    "undefined",
    "no data",
    "\\n",
];

/// SI and binary prefixes, and Grafana's abbreviations. `m` could mean milli or million.
const PREFIXES: &[(&str, f64)] = &[
    ("Ki", (1_u64 << 10) as f64),
    ("Mi", (1_u64 << 20) as f64),
    ("Gi", (1_u64 << 30) as f64),
    ("Ti", (1_u64 << 40) as f64),
    ("Pi", (1_u64 << 50) as f64),
    ("Mil", 1e6),
    ("Bil", 1e9),
    ("Tri", 1e12),
    ("k", 1e3),
    ("K", 1e3),
    ("M", 1e6),
    ("B ", 1e9),
    ("G", 1e9),
    ("T", 1e12),
    ("P", 1e15),
    ("", 1.0),
];

/// The ambiguous separator in a number such as `1,234` or `1.234`, where it could mark either
/// decimals or thousands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Separator {
    Unambiguous,
    Point,
    Comma,
}

/// What all loads of a table reveal about their notation and unit.
#[derive(Debug, Default)]
pub(super) struct Loads {
    evidence: Evidence,
    /// The first known unit that a load had, and the cell in which it appeared. All later units
    /// must match it.
    unit: Option<(String, String)>,
    /// The unrecognised unit of the first load above zero, and the quoted cell. The unit is empty
    /// if that load has no such unit.
    unknown_unit: Option<(String, String)>,
    /// The result of [`Self::rounding`] if the table turns out to use the American notation.
    american_rounding: f64,
    european_rounding: f64,
    has_percent: bool,
    has_point: bool,
    has_comma: bool,
    /// Whether a load with an ambiguous separator ends with a zero, as `1,420` does. That suggests
    /// that the separator marks thousands.
    has_trailing_zero: bool,
    largest_unambiguous: f64,
}

impl Separator {
    /// Converts a load that was read in the American notation to its value in the European one.
    pub(super) fn in_european(self, load: f64) -> f64 {
        match self {
            Self::Unambiguous => load,
            Self::Point => load * 1000.0,
            Self::Comma => load / 1000.0,
        }
    }
}

impl Loads {
    /// Reads a cell, in the American notation if both are possible. A missing load is NaN.
    pub(super) fn add(&mut self, text: &str, line: u32) -> Result<(f64, Separator), String> {
        let (readings, unit, unknown_unit) = if let Some((readings, unit)) = quantity(text) {
            (readings, unit, "")
        } else if let Some((readings, suffix)) = with_suffix(text) {
            (readings, None, suffix)
        } else if is_missing(text) {
            return Ok((f64::NAN, Separator::Unambiguous));
        } else {
            return Err(format!("the load {} is not a number", quoted(text)));
        };
        let (load, separator) = match (readings.american, readings.european) {
            (Some(american), Some(european)) if american < european => (american, Separator::Point),
            (Some(american), Some(european)) if american > european => (american, Separator::Comma),
            (american, european) => (american.or(european).unwrap_or(0.0), Separator::Unambiguous),
        };
        if !(0.0..=LOAD_MAX).contains(&load) {
            return Err(format!(
                "the load {} is not between 0 and {LOAD_MAX:e}",
                quoted(text)
            ));
        }
        if let Some(unit) = unit {
            check_unit(&mut self.unit, unit, text)?;
        }
        if load > 0.0 {
            check_unit(&mut self.unknown_unit, unknown_unit, text)?;
            if let Some(digits) = rounded_digits(text, unit) {
                self.american_rounding += readings.get(Notation::American) / digits;
                self.european_rounding += readings.get(Notation::European) / digits;
            }
        }
        self.has_percent |= text.ends_with('%');
        self.evidence.add(readings, text, line)?;
        if separator == Separator::Unambiguous {
            self.largest_unambiguous = self.largest_unambiguous.max(load);
        } else {
            self.has_point |= separator == Separator::Point;
            self.has_comma |= separator == Separator::Comma;
            self.has_trailing_zero |= text.ends_with('0');
        }
        Ok((load, separator))
    }

    /// Returns the value of the last digit, summed over all loads that were shortened for display.
    /// For example, `1.42 K` adds 10.
    pub(super) const fn rounding(&self, notation: Notation) -> f64 {
        match notation {
            Notation::American => self.american_rounding,
            Notation::European => self.european_rounding,
        }
    }

    /// Returns whether the loads have a unit such as `req/s` or `%`, and so cannot be counters.
    /// Bytes are the only known unit that a counter can have.
    pub(super) fn has_rate_unit(&self) -> bool {
        let unit = self.unit.as_ref().map_or("", |(unit, _)| unit.as_str());
        self.has_percent || !matches!(unit, "" | "B")
    }

    pub(super) fn notation(&self, delimiter: u8) -> Result<Notation, String> {
        self.evidence
            .notation(|| self.implied_notation(delimiter), NUMBER_AMBIGUITY)
    }

    /// Infers the notation from the table as a whole, for loads such as `1.234` where no single
    /// cell shows it. Returns `None` if it stays ambiguous.
    fn implied_notation(&self, delimiter: u8) -> Option<Notation> {
        if self.has_point && self.has_comma {
            return None;
        }
        // Only the ratios between loads matter.
        let scales_all_alike = self.largest_unambiguous == 0.0;
        // Locales that mark thousands with a point separate cells with semicolons.
        let is_plain_csv = delimiter == b',' && self.has_point;
        if scales_all_alike || is_plain_csv {
            return Some(Notation::American);
        }
        // A program that writes 500 without decimals would not pad 1,42 to 1,420.
        let marks_thousands = self.has_trailing_zero && self.largest_unambiguous < 1000.0;
        let notation = if self.has_comma {
            Notation::American
        } else {
            Notation::European
        };
        marks_thousands.then_some(notation)
    }
}

/// Remembers the first unit with its cell, and fails if a later one differs.
fn check_unit(first: &mut Option<(String, String)>, unit: &str, text: &str) -> Result<(), String> {
    let (first, cell) = first.get_or_insert_with(|| (unit.to_owned(), quoted(text)));
    if first == unit {
        return Ok(());
    }
    Err(format!(
        "the load {} and the earlier {cell} have different units; {UNFORMATTED}",
        quoted(text)
    ))
}

/// Returns the digits of a load that was shortened for display: 331 for `3.31 TB`, `3.31 days`, or
/// a spreadsheet's `3.31E+12`. Returns `None` for other loads, including `3.31e+12`, because
/// programs that write that form omit only zeros.
fn rounded_digits(text: &str, known_unit: Option<&str>) -> Option<f64> {
    let (number, suffix) = text.split_at(text.find(char::is_alphabetic)?);
    let is_shortened = match known_unit {
        Some(unit) => suffix != unit,
        None if suffix.ends_with(char::is_alphabetic) => true,
        None => suffix.starts_with("E+") && number.contains(['.', ',']),
    };
    let digits = number.chars().filter_map(|c| c.to_digit(10));
    is_shortened.then(|| digits.fold(0.0, |sum, digit| sum * 10.0 + f64::from(digit)))
}

pub(super) fn is_missing(text: &str) -> bool {
    MISSING.iter().any(|word| text.eq_ignore_ascii_case(word))
}

/// Reads a number. If it has a suffix, also returns the unit, which is empty after a mere prefix.
pub(super) fn quantity(text: &str) -> Option<(Readings, Option<&str>)> {
    if !text.as_bytes().last()?.is_ascii_alphabetic() {
        return Some((number(text)?, None));
    }
    let (Readings { american, european }, suffix) = with_suffix(text)?;
    let (factor, unit) = match suffix {
        // Grafana writes these for a nearly idle shard.
        "mB/s" => (1e-3, "B/s"),
        "mb/s" => (1e-3, "b/s"),
        "µB/s" => (1e-6, "B/s"),
        _ => PREFIXES.iter().find_map(|(prefix, factor)| {
            let unit = suffix.strip_prefix(prefix)?.trim_start();
            is_unit(unit).then_some((*factor, unit))
        })?,
    };
    let scale = |value: f64| value * factor;
    Some((
        Readings::new(american.map(scale), european.map(scale))?,
        Some(unit),
    ))
}

/// Splits text such as `250m` or `1.42 cores` into its number and its suffix. Returns `None` unless
/// it has both.
pub(super) fn with_suffix(text: &str) -> Option<(Readings, &str)> {
    let digits =
        text.trim_end_matches(|c: char| c.is_alphabetic() || c.is_whitespace() || c == '/');
    let suffix = text.strip_prefix(digits)?.trim_start();
    if suffix.is_empty() || !digits.ends_with(|c: char| c.is_ascii_digit()) {
        return None;
    }
    Some((number(digits)?, suffix))
}

/// Returns whether a suffix is empty or a known unit: bytes, or a rate per second or minute.
fn is_unit(text: &str) -> bool {
    match text.split_once('/') {
        Some((what, "s" | "sec" | "m" | "min")) => what.chars().all(char::is_alphabetic),
        Some(_) => false,
        None => matches!(
            text,
            "" | "B"
                | "Bps"
                | "bps"
                | "iops"
                | "mps"
                | "ops"
                | "pps"
                | "qps"
                | "rps"
                | "tps"
                | "wps"
        ),
    }
}
