//! Values that depend on the locale, such as `1,234` and `01/02/2026`.

use super::{at_line, quoted};

/// A way to write numbers or dates. Each column has its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Notation {
    /// A decimal point, or the month first.
    American,
    /// A decimal comma, or the day first.
    European,
}

/// The value of a cell in each notation, or `None` for a notation in which it is invalid.
#[derive(Clone, Copy, Debug)]
pub(super) struct Readings {
    pub(super) american: Option<f64>,
    pub(super) european: Option<f64>,
}

/// What the cells of a column reveal about its notation.
#[derive(Debug, Default)]
pub(super) struct Evidence {
    /// The notation of the first cell that is valid in only one, and that cell.
    decided: Option<(Notation, Cell)>,
    /// The first cell with two different meanings.
    ambiguous: Option<Cell>,
}

#[derive(Debug)]
struct Cell {
    line: u32,
    quoted: String,
}

impl Readings {
    pub(super) fn new(american: Option<f64>, european: Option<f64>) -> Option<Self> {
        american.or(european).map(|_| Self { american, european })
    }

    /// Returns the value in a notation, or 0 if the cell is invalid in it.
    pub(super) fn get(self, notation: Notation) -> f64 {
        match notation {
            Notation::American => self.american.unwrap_or(0.0),
            Notation::European => self.european.unwrap_or(0.0),
        }
    }
}

impl Evidence {
    /// Records what a cell reveals about the notation. Fails if the cell contradicts an earlier
    /// one.
    pub(super) fn add(&mut self, readings: Readings, text: &str, line: u32) -> Result<(), String> {
        let cell = || Cell {
            line,
            quoted: quoted(text),
        };
        let notation = match (readings.american, readings.european) {
            (Some(_), None) => Notation::American,
            (None, Some(_)) => Notation::European,
            (american, european) => {
                if american != european {
                    self.ambiguous.get_or_insert_with(cell);
                }
                return Ok(());
            }
        };
        let (decided, by) = self.decided.get_or_insert_with(|| (notation, cell()));
        if *decided != notation {
            return Err(format!(
                "{} and {} in line {} are written in different notations; use one for the column",
                quoted(text),
                by.quoted,
                by.line
            ));
        }
        Ok(())
    }

    /// Returns the notation of the column. If some cells are ambiguous and none decides the
    /// notation, calls `implied`, and fails with `explanation` if that returns `None`.
    pub(super) fn notation(
        &self,
        implied: impl FnOnce() -> Option<Notation>,
        explanation: &str,
    ) -> Result<Notation, String> {
        match (&self.decided, &self.ambiguous) {
            (Some((notation, _)), _) => Ok(*notation),
            (None, Some(cell)) => implied().ok_or_else(|| {
                at_line(
                    cell.line,
                    format!("{} is ambiguous: {explanation}", cell.quoted),
                )
            }),
            (None, None) => Ok(Notation::American),
        }
    }
}

/// The explanation and advice in the error about an ambiguous number.
pub(super) const NUMBER_AMBIGUITY: &str = "its separator may mark decimals or thousands; save the \
                                           column without thousands separators, or with four \
                                           decimals";

/// Reads a finite number.
pub(super) fn number(text: &str) -> Option<Readings> {
    // Nearly all cells take this path, which does not allocate.
    if let Ok(value) = text.parse::<f64>() {
        let value = Some(value).filter(|value| value.is_finite());
        match text.split_once('.') {
            None => return Readings::new(value, value),
            Some((_, decimals)) if decimals.len() != 3 => return Readings::new(value, None),
            Some(_) => {}
        }
    }
    Readings::new(number_with(text, '.', ','), number_with(text, ',', '.'))
}

fn number_with(text: &str, decimal: char, thousands: char) -> Option<f64> {
    let (text, divisor) = match text.strip_suffix('%') {
        Some(percent) => (percent.trim_end(), 100.0),
        None => (text, 1.0),
    };
    let (whole, fraction) = text.split_at(text.find(decimal).unwrap_or(text.len()));
    let mut groups = whole.split([thousands, ' ', '\u{a0}', '\u{202f}', '\'', '’']);
    let first = groups.next()?;
    let digits = first.trim_start_matches(['+', '-']);
    let may_have_groups = (1..=3).contains(&digits.len()) && !digits.starts_with('0');
    let mut plain = first.to_owned();
    for group in groups {
        let is_group = group.len() == 3 && group.bytes().all(|byte| byte.is_ascii_digit());
        if !may_have_groups || !is_group {
            return None;
        }
        plain.push_str(group);
    }
    plain.push_str(&fraction.replacen(decimal, ".", 1));
    let value = plain.parse::<f64>().ok()? / divisor;
    value.is_finite().then_some(value)
}
