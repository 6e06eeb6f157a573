//! Why a name is not valid.

/// Why a name, range or list of boundaries is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The name, or a part of it, is empty.
    #[error("the {what} {text:?} is empty or has an empty part")]
    Empty {
        /// The kind of name, such as `broker` or `namespace`.
        what: &'static str,
        /// The rejected text.
        text: String,
    },
    /// The name is longer than [`NAME_BYTES_MAX`](super::NAME_BYTES_MAX).
    #[error("the {what} is {bytes} bytes long; at most {max} are allowed")]
    TooLong {
        /// The kind of name, such as `broker` or `namespace`.
        what: &'static str,
        /// The length of the name, in bytes.
        bytes: usize,
        /// The maximum length, in bytes.
        max: usize,
    },
    /// The name contains a character that is not allowed.
    #[error("the {what} {text:?} has the character {found:?}, which is not allowed there")]
    Character {
        /// The kind of name, such as `broker` or `namespace`.
        what: &'static str,
        /// The rejected text.
        text: String,
        /// The first character that is not allowed.
        found: char,
    },
    /// The text does not have the expected form.
    #[error("{text:?} is not a valid {what}; expected {expected}")]
    Form {
        /// The kind of value that was expected, such as `bundle` or `topic`.
        what: &'static str,
        /// The rejected text.
        text: String,
        /// A description of the expected form.
        expected: &'static str,
    },
    /// The range is empty: its lower bound is not below its upper bound.
    #[error(
        "the range {lower:#010x}..{upper:#010x} holds no keys; the lower bound must be \
         below the upper one"
    )]
    EmptyRange {
        /// Lower bound, inclusive.
        lower: u32,
        /// Upper bound, exclusive.
        upper: u32,
    },
    /// The cuts do not strictly increase, or there are none.
    #[error("the boundaries {cuts:x?} must be non-empty and strictly increasing")]
    Cuts {
        /// The rejected boundaries.
        cuts: Vec<u32>,
    },
}
