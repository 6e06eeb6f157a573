//! Why a value cannot be encoded or decoded.

/// Why bytes cannot be decoded, or a value cannot be encoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The value is too large.
    #[error("a value of {bytes} bytes is too large; at most {max} are allowed")]
    TooLarge {
        /// The encoded size of the value, in bytes.
        bytes: usize,
        /// The maximum size, in bytes.
        max: usize,
    },
    /// The bytes are not of the expected form.
    #[error("malformed stored value")]
    Malformed,
    /// Bytes follow the value.
    #[error("{extra} trailing bytes follow the value")]
    Trailing {
        /// The number of trailing bytes.
        extra: usize,
    },
    /// The encoding is not canonical.
    #[error("non-canonical encoding")]
    NotCanonical,
    /// A number refers to an undefined name.
    #[error("name number {number} is undefined")]
    UnknownName {
        /// The number that has no name in the dictionary.
        number: u32,
    },
    /// A stored name is invalid.
    #[error("a stored name is not valid: {0}")]
    Name(#[from] crate::ids::Error),
    /// A list is too long.
    #[error(
        "a list of {count} {what} is too long; at most {max} are allowed{}",
        limit_in_bundles(what)
    )]
    TooMany {
        /// What the list holds.
        what: &'static str,
        /// The number of items in the list.
        count: usize,
        /// The maximum number of items.
        max: usize,
    },
}

// The text below states this limit.
const _: () = assert!(crate::state::PARTS_MAX == 65_536);

/// Returns advice to append to the error for too many cuts, which restates the limit as a number of
/// bundles. It is empty for other lists.
fn limit_in_bundles(what: &str) -> &'static str {
    match what {
        "cuts" => ", so ask for at most 65,536 bundles",
        _ => "",
    }
}
