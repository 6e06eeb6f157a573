//! Names that users choose: brokers and namespaces.

use super::Error;
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use std::fmt;
use std::hash::{BuildHasher, Hash, Hasher, RandomState};
use std::str::FromStr;
use std::sync::{Arc, OnceLock};

/// The maximum length of a broker or namespace name, in bytes.
pub const NAME_BYTES_MAX: usize = 255;

/// The stable name of a broker, such as `host:port`. Cheap to clone.
///
/// It identifies the broker, not the process: a restarted broker has the same name and a new
/// [`SessionToken`](super::SessionToken).
///
/// # Examples
///
/// ```
/// use deedbook::ids::BrokerId;
///
/// let broker: BrokerId = "broker-1:8080".parse()?;
/// assert_eq!(broker.as_str(), "broker-1:8080");
/// assert!("".parse::<BrokerId>().is_err());
/// # Ok::<(), deedbook::ids::Error>(())
/// ```
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct BrokerId(Name);

/// A key space that its bundles partition completely: `tenant/namespace`. Cheap to clone.
///
/// # Examples
///
/// ```
/// use deedbook::ids::Namespace;
///
/// let namespace: Namespace = "acme/orders".parse()?;
/// assert_eq!(namespace.to_string(), "acme/orders");
/// assert!("acme".parse::<Namespace>().is_err());
/// # Ok::<(), deedbook::ids::Error>(())
/// ```
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Namespace(Name);

/// A validated string with its hash, shared by all its clones. Most names that are compared are
/// clones of each other, and compare by pointer.
#[derive(Clone)]
struct Name(Arc<Text>);

#[repr(C)]
struct Text {
    /// Keeps the other fields out of the cache line of the reference count, which all threads
    /// write.
    _padding: [u64; 6],
    text: Box<str>,
    /// The cached hash of `text`. It differs between processes, so that it is impossible to choose
    /// names whose hashes collide.
    hash: u64,
}

impl Text {
    #[cold]
    #[inline(never)]
    fn has_same_text(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl Name {
    fn new(text: &str) -> Self {
        static KEYS: OnceLock<RandomState> = OnceLock::new();
        let hash = KEYS.get_or_init(RandomState::new).hash_one(text);
        let text = text.into();
        Self(Arc::new(Text {
            _padding: [0; 6],
            text,
            hash,
        }))
    }

    fn as_str(&self) -> &str {
        &self.0.text
    }
}

impl PartialEq for Name {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
            || self.0.hash == other.0.hash && self.0.has_same_text(&other.0)
    }
}

impl Eq for Name {}

impl Hash for Name {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        hasher.write_u64(self.0.hash);
    }
}

impl PartialOrd for Name {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Name {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        if Arc::ptr_eq(&self.0, &other.0) {
            return Ordering::Equal;
        }
        self.0.text.cmp(&other.0.text)
    }
}

impl BrokerId {
    /// Creates a broker ID from a name, which it validates.
    ///
    /// # Errors
    ///
    /// [`Error`] if the name is empty, longer than [`NAME_BYTES_MAX`], or contains whitespace or
    /// control characters.
    pub fn new(name: impl AsRef<str>) -> Result<Self, Error> {
        let name = name.as_ref();
        validate_part("broker", name, name)?;
        Ok(Self(Name::new(name)))
    }

    /// Returns the broker's name as a string.
    #[must_use]
    pub fn as_str(&self) -> &str {
        self.0.as_str()
    }

    /// Returns whether both IDs share one allocation. If not, they may still be equal.
    #[inline]
    pub(crate) fn is_clone_of(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0.0, &other.0.0)
    }
}

impl Namespace {
    /// Creates a namespace from a name of the form `tenant/namespace`, which it validates.
    ///
    /// # Errors
    ///
    /// [`Error`] if the name does not have exactly two non-empty parts, is longer than
    /// [`NAME_BYTES_MAX`], or contains whitespace or control characters.
    pub fn new(name: impl AsRef<str>) -> Result<Self, Error> {
        let name = name.as_ref();
        let invalid = || Error::Form {
            what: "namespace",
            text: name.to_owned(),
            expected: "tenant/namespace",
        };
        let (tenant, local) = name.split_once('/').ok_or_else(invalid)?;
        if local.contains('/') {
            return Err(invalid());
        }
        validate_part("namespace", name, tenant)?;
        validate_part("namespace", name, local)?;
        validate_part("namespace", name, name)?;
        Ok(Self(Name::new(name)))
    }

    /// The whole name, `tenant/namespace`.
    #[must_use]
    pub fn as_str(&self) -> &str {
        self.0.as_str()
    }

    /// Returns the tenant, which is the part of the name before the slash.
    #[must_use]
    pub fn tenant(&self) -> &str {
        self.as_str()
            .split_once('/')
            .map_or("", |(tenant, _)| tenant)
    }
}

/// Checks one `part` of a `name`. Errors show the whole name.
fn validate_part(what: &'static str, name: &str, part: &str) -> Result<(), Error> {
    if part.is_empty() {
        return Err(Error::Empty {
            what,
            text: name.to_owned(),
        });
    }
    if name.len() > NAME_BYTES_MAX {
        return Err(Error::TooLong {
            what,
            bytes: name.len(),
            max: NAME_BYTES_MAX,
        });
    }
    match part.chars().find(|c| c.is_whitespace() || c.is_control()) {
        Some(found) => Err(Error::Character {
            what,
            text: name.to_owned(),
            found,
        }),
        None => Ok(()),
    }
}

/// Implements the traits that both kinds of names share.
macro_rules! name_traits {
    ($name:ident) => {
        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(self.as_str())
            }
        }
        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.as_str())
            }
        }
        impl FromStr for $name {
            type Err = Error;
            fn from_str(text: &str) -> Result<Self, Error> {
                Self::new(text)
            }
        }
        string_conversions!($name);
    };
}

name_traits!(BrokerId);
name_traits!(Namespace);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_name_part_is_validated() {
        assert!(Namespace::new("a/b").is_ok());
        for bad in ["", "a", "a/", "/b", "a/b/c", "a /b", "a/b\n"] {
            assert!(Namespace::new(bad).is_err(), "{bad:?}");
        }
        assert!(BrokerId::new("h:1").is_ok());
        for bad in ["", "a b", "a\0"] {
            assert!(BrokerId::new(bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn name_length_limit_is_exact() {
        assert!(BrokerId::new("x".repeat(NAME_BYTES_MAX)).is_ok());
        assert!(matches!(
            BrokerId::new("x".repeat(NAME_BYTES_MAX + 1)),
            Err(Error::TooLong { bytes: 256, .. })
        ));
        assert!(Namespace::new(format!("a/{}", "x".repeat(NAME_BYTES_MAX - 1))).is_err());
    }
}
