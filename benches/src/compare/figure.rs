//! Figures, and the goals for their ratios.

/// The unit of a figure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// A rate.
    PerSecond,
    /// Nanoseconds.
    Nanoseconds,
    /// Bytes.
    Bytes,
    /// A plain number.
    Count,
}

/// A figure of one run: its name, its unit and its value.
pub type Figure = (&'static str, Unit, f64);

/// The limit of a ratio.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Bound {
    /// The ratio must not be lower.
    AtLeast(f64),
    /// The ratio must not be higher.
    AtMost(f64),
}

/// A ratio between two subjects of a case, and its limit. A goal is left out if one of its subjects
/// is not measured.
#[derive(Clone, Copy, Debug)]
pub struct Goal {
    /// The figure that is compared.
    pub figure: &'static str,
    /// The subject whose figure is divided.
    pub of: &'static str,
    /// The subject by whose figure it is divided.
    pub to: &'static str,
    /// The limit of the ratio.
    pub bound: Bound,
}

impl Goal {
    /// The goal that a figure of one subject is at most `ratio` times that of another.
    #[must_use]
    pub const fn at_most(
        figure: &'static str,
        of: &'static str,
        to: &'static str,
        ratio: f64,
    ) -> Self {
        let bound = Bound::AtMost(ratio);
        Self {
            figure,
            of,
            to,
            bound,
        }
    }

    /// Returns a description of the ratio, with its figure and both subjects.
    #[must_use]
    pub fn name(&self) -> String {
        format!("{} of {} to {}", self.figure, self.of, self.to)
    }
}
