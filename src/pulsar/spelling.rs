//! Names of bundles in other spellings than the canonical one.

use crate::ids::{self, BundleId, KeyRange, NAME_BYTES_MAX, Namespace};

/// The maximum length of a bundle name in bytes: a namespace, and a range with room for unusual
/// spellings.
const BUNDLE_BYTES_MAX: usize = NAME_BYTES_MAX + 45;

/// How a bundle or a range was spelled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Spelling {
    /// The spelling that this library writes, with eight lower-case hexadecimal digits in each
    /// bound.
    Canonical,
    /// A spelling with upper-case digits, fewer or more than eight of them, or white space around
    /// it.
    Other,
}

/// Reads the name of a bundle in any unambiguous spelling.
pub(super) fn read_bundle(text: &str) -> Result<(BundleId, Spelling), ids::Error> {
    if text.len() > BUNDLE_BYTES_MAX {
        return Err(ids::Error::TooLong {
            what: "bundle",
            bytes: text.len(),
            max: BUNDLE_BYTES_MAX,
        });
    }
    let error = match text.parse::<BundleId>() {
        Ok(bundle) => return Ok((bundle, Spelling::Canonical)),
        Err(error) => error,
    };
    let parts = text.trim().rsplit_once('/');
    match parts.and_then(|(namespace, range)| Some((namespace, read_bounds(range)?))) {
        Some((namespace, (lower, upper))) => {
            let bundle = BundleId::new(Namespace::new(namespace)?, KeyRange::new(lower, upper)?);
            Ok((bundle, Spelling::Other))
        }
        None => Err(error),
    }
}

/// Reads a range of keys in any unambiguous spelling.
pub(super) fn read_range(text: &str) -> Result<(KeyRange, Spelling), ids::Error> {
    let error = match text.parse::<KeyRange>() {
        Ok(range) => return Ok((range, Spelling::Canonical)),
        Err(error) => error,
    };
    let (lower, upper) = read_bounds(text.trim()).ok_or(error)?;
    Ok((KeyRange::new(lower, upper)?, Spelling::Other))
}

fn read_bounds(range: &str) -> Option<(u32, u32)> {
    let (lower, upper) = range.split_once('_')?;
    Some((read_bound(lower)?, read_bound(upper)?))
}

/// Reads `0x` and hexadecimal digits, in either case and any number.
fn read_bound(text: &str) -> Option<u32> {
    let digits = text
        .strip_prefix("0x")
        .or_else(|| text.strip_prefix("0X"))?;
    // `from_str_radix` accepts a sign as well.
    if digits.bytes().all(|b| b.is_ascii_hexdigit()) {
        u32::from_str_radix(digits, 16).ok()
    } else {
        None
    }
}
