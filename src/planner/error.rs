//! Errors in the configuration of a planner.

use super::{PlacementKind, Strategy};

/// Why a strategy cannot work with its settings.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A number of the configuration is out of range.
    #[error("{what} is {value}; expected {expected}")]
    OutOfRange {
        /// The name of the setting.
        what: &'static str,
        /// The given value.
        value: f64,
        /// The allowed range, as text.
        expected: &'static str,
    },
    /// There is no placement of this name.
    #[error("no such placement: {name}; expected one of {all}", all = placements())]
    UnknownPlacement {
        /// The requested name.
        name: String,
    },
    /// There is no strategy of this name.
    #[error("no such strategy: {name}; expected one of {all}", all = strategies())]
    UnknownStrategy {
        /// The requested name.
        name: String,
    },
    /// A version cannot be parsed.
    #[error("invalid version: {text}; expected dot-separated numbers, such as 3.0.1")]
    NoVersion {
        /// The text that could not be parsed.
        text: String,
    },
}

fn placements() -> String {
    PlacementKind::ALL.map(PlacementKind::name).join(", ")
}

fn strategies() -> String {
    let strategies = Strategy::all().chain([Strategy::Count]);
    Vec::from_iter(strategies.map(Strategy::name)).join(", ")
}

impl Error {
    /// Returns an error for the first setting that is negative or not finite.
    pub(super) fn check_non_negative(
        settings: impl IntoIterator<Item = (&'static str, f64)>,
    ) -> Result<(), Self> {
        let usable = |number: f64| number.is_finite() && number >= 0.0;
        match settings.into_iter().find(|&(_, number)| !usable(number)) {
            Some((what, value)) => Err(Self::OutOfRange {
                what,
                value,
                expected: "a finite number that is not negative",
            }),
            None => Ok(()),
        }
    }
}

/// Generates `check` for settings: every listed number must be finite and not negative.
macro_rules! check_numbers {
    ($config:ty: $($number:ident),+ $(; $weights:ident)?) => {
        impl $config {
            /// Validates the settings.
            ///
            /// # Errors
            ///
            /// [`Error::OutOfRange`](crate::planner::Error::OutOfRange) for the first number that
            /// is negative or not finite.
            pub fn check(&self) -> Result<(), $crate::planner::Error> {
                let numbers = [$((stringify!($number), self.$number)),+];
                $(let numbers = numbers.into_iter().chain(self.$weights.settings());)?
                $crate::planner::Error::check_non_negative(numbers)
            }
        }
    };
}

pub(super) use check_numbers;
