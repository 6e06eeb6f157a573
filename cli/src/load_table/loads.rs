//! The cells that hold load: numbers, also with a prefix and a unit as in `1.42 kB/s`.

use super::notation::{Evidence, NUMBER_AMBIGUITY, Notation, Readings, number};
use super::quoted;

/// The largest load. It leaves room below the limit of `f32`.
const LOAD_MAX: f64 = 1e30;

/// How exports write that there is no value.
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
    ("Mil", 1e6),
    ("Bil", 1e9),
    ("Tri", 1e12),
    ("k", 1e3),
    ("K", 1e3),
    ("M", 1e6),
    ("B ", 1e9),
    ("G", 1e9),
    ("T", 1e12),
    ("", 1.0),
];

/// What a load's only separator is, if it could mark either decimals or thousands.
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
    /// The first unit, and its cell.
    unit: Option<(String, String)>,
    has_percent: bool,
    has_point: bool,
    has_comma: bool,
    /// Whether an ambiguous load ends with a zero.
    has_trailing_zero: bool,
    largest_unambiguous: f64,
}

impl Separator {
    /// Corrects a load that was read in the American notation.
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
        let Some((readings, unit)) = quantity(text) else {
            if is_missing(text) {
                return Ok((f64::NAN, Separator::Unambiguous));
            }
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
            let (first, cell) = self
                .unit
                .get_or_insert_with(|| (unit.to_owned(), quoted(text)));
            if first != unit {
                return Err(format!(
                    "{} and {cell} have different units; export the values unformatted",
                    quoted(text)
                ));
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

    /// Whether the unit rules out counters. Of the known units, only bytes can be counted.
    pub(super) fn has_rate_unit(&self) -> bool {
        let unit = self.unit.as_ref().map_or("", |(unit, _)| unit.as_str());
        self.has_percent || !matches!(unit, "" | "B")
    }

    pub(super) fn notation(&self, delimiter: u8) -> Result<Notation, String> {
        self.evidence
            .notation(|| self.implied_notation(delimiter), NUMBER_AMBIGUITY)
    }

    /// For loads such as `1.234`, where no single cell shows the notation.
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

pub(super) fn is_missing(text: &str) -> bool {
    MISSING.iter().any(|word| text.eq_ignore_ascii_case(word))
}

/// Reads a number. If it has a suffix, also returns the unit, which is empty after a mere prefix.
pub(super) fn quantity(text: &str) -> Option<(Readings, Option<&str>)> {
    if !text.as_bytes().last()?.is_ascii_alphabetic() {
        return Some((number(text)?, None));
    }
    let (digits, suffix) = text.split_at(text.rfind(|c: char| c.is_ascii_digit())? + 1);
    let suffix = suffix.trim_start();
    let (factor, unit) = PREFIXES.iter().find_map(|(prefix, factor)| {
        let unit = suffix.strip_prefix(prefix)?.trim_start();
        is_unit(unit).then_some((factor, unit))
    })?;
    let Readings { american, european } = number(digits)?;
    let scale = |value: f64| value * factor;
    Some((
        Readings::new(american.map(scale), european.map(scale))?,
        Some(unit),
    ))
}

/// Bytes, bits, or anything per second or minute.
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
