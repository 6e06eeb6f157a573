//! Topics and their keys.

use super::{Error, Namespace};
use smallvec::SmallVec;
use std::fmt;
use std::str::FromStr;

/// Returns the key of a topic or any other name: the CRC-32 (IEEE) of its UTF-8 bytes, as in Apache
/// Pulsar.
///
/// # Examples
///
/// ```
/// assert_eq!(deedbook::ids::key_of("123456789"), 0xcbf4_3926); // the check value of CRC-32
/// ```
#[must_use]
pub fn key_of(name: &str) -> u32 {
    crc32fast::hash(name.as_bytes())
}

/// The prefix of ordinary topic names.
const PERSISTENT: &str = "persistent://";

/// A full topic name. One is parsed for each request, so names of the usual length are stored
/// without an allocation.
type FullName = SmallVec<[u8; 96]>;

/// A topic: `domain://tenant/namespace/name`. Its name determines its key.
///
/// Topics are equal if their full names are. Different topics may have the same key, so index your
/// data by the topic and not by its key.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Topic {
    namespace: Namespace,
    key: u32,
    name: FullName,
}

impl Topic {
    /// Creates a topic from its local name within a namespace, for applications with their own
    /// naming scheme. The result equals `persistent://tenant/namespace/name`. The name may also be
    /// given in that full form, and leading and trailing slashes are ignored, so all spellings have
    /// the same key.
    ///
    /// # Examples
    ///
    /// ```
    /// use deedbook::{Namespace, Topic};
    ///
    /// let orders: Namespace = "acme/orders".parse()?;
    /// let topic = Topic::in_namespace(&orders, "eu")?;
    /// assert_eq!(topic, "persistent://acme/orders/eu".parse()?);
    /// assert_eq!(topic, Topic::in_namespace(&orders, "/eu")?);
    /// assert_eq!(topic, Topic::in_namespace(&orders, "persistent://acme/orders/eu")?);
    /// # Ok::<(), deedbook::ids::Error>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::Form`] if the name is empty or belongs to another namespace.
    pub fn in_namespace(namespace: &Namespace, name: &str) -> Result<Self, Error> {
        let invalid = || Error::Form {
            what: "topic",
            text: name.to_owned(),
            expected: "a name in this namespace",
        };
        if name.contains("://") {
            let topic: Self = name.parse()?;
            return if topic.namespace == *namespace {
                Ok(topic)
            } else {
                Err(invalid())
            };
        }
        let local = name.trim_matches('/');
        if local.is_empty() {
            return Err(invalid());
        }
        let mut name = FullName::new();
        for part in [PERSISTENT, namespace.as_str(), "/", local] {
            name.extend_from_slice(part.as_bytes());
        }
        Ok(Self {
            namespace: Namespace::thread_copy(namespace.as_str())?,
            key: crc32fast::hash(&name),
            name,
        })
    }

    /// Returns the namespace that the topic belongs to.
    #[must_use]
    pub const fn namespace(&self) -> &Namespace {
        &self.namespace
    }

    /// Returns the topic's name within the namespace. `Display` prints the full name, which parses
    /// to the same topic.
    ///
    /// # Examples
    ///
    /// ```
    /// let topic = deedbook::Topic::in_namespace(&"shop/carts".parse()?, "alice")?;
    /// assert_eq!(topic.name(), "alice");
    /// assert_eq!(topic.to_string(), "persistent://shop/carts/alice");
    /// # Ok::<(), deedbook::ids::Error>(())
    /// ```
    #[must_use]
    #[doc(alias = "local_name")]
    pub fn name(&self) -> &str {
        let path = self.full_name().split_once("://").map(|(_, path)| path);
        let name = path.and_then(|path| path.splitn(3, '/').nth(2));
        name.expect("a topic has a domain, a namespace and a name")
    }

    fn full_name(&self) -> &str {
        std::str::from_utf8(&self.name).expect("the name was copied from strings")
    }

    /// Returns the topic's key, which is [`key_of`] applied to its full name.
    #[must_use]
    pub const fn key(&self) -> u32 {
        self.key
    }
}

impl FromStr for Topic {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let invalid = || Error::Form {
            what: "topic",
            text: text.to_owned(),
            expected: "domain://tenant/namespace/name",
        };
        // A fast path: searching for `://` takes as long as all the rest.
        let path = text.strip_prefix(PERSISTENT);
        let path = path.or_else(|| Some(text.split_once("://")?.1));
        let path = path.ok_or_else(invalid)?;
        let mut slashes = path.bytes().enumerate().filter(|(_, byte)| *byte == b'/');
        let (end, _) = slashes.nth(1).ok_or_else(invalid)?;
        let (namespace, local) = path.split_at(end);
        if local == "/" {
            return Err(invalid());
        }
        Ok(Self {
            namespace: Namespace::thread_copy(namespace)?,
            key: key_of(text),
            name: FullName::from_slice(text.as_bytes()),
        })
    }
}

impl fmt::Display for Topic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.full_name())
    }
}

impl fmt::Debug for Topic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Topic")
            .field("namespace", &self.namespace)
            .field("key", &self.key)
            .field("name", &self.full_name())
            .finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topic_prints_as_it_parses_and_gives_its_name() {
        for domain in ["persistent", "non-persistent", "a/b"] {
            for name in [
                "eu",
                "eu/north",
                "größe",
                "http://host/",
                &"long".repeat(50),
            ] {
                let text = format!("{domain}://acme/orders/{name}");
                let topic: Topic = text.parse().unwrap();
                assert_eq!(topic.to_string(), text);
                assert_eq!(topic.name(), name);
            }
        }
    }

    #[test]
    fn local_topic_name_is_validated() {
        let orders = Namespace::new("acme/orders").unwrap();
        for bad in ["", "/", "persistent://acme/returns/eu", "persistent://eu"] {
            assert!(Topic::in_namespace(&orders, bad).is_err(), "{bad}");
        }
        let deep = Topic::in_namespace(&orders, "eu/north").unwrap();
        assert_eq!(deep.key(), key_of("persistent://acme/orders/eu/north"));
    }

    #[test]
    fn topics_with_the_same_key_are_different() {
        let orders = Namespace::new("acme/orders").unwrap();
        for prefix in [String::new(), "long".repeat(50)] {
            // The two names have the same length and CRC-32, and so collide after any prefix.
            let [one, other] = ["fee72ef6c8dd", "547c1be46ecd"]
                .map(|name| Topic::in_namespace(&orders, &format!("{prefix}{name}")).unwrap());
            assert_eq!(one.key(), other.key());
            assert_ne!(one, other);
            let full_name = format!("persistent://acme/orders/{prefix}fee72ef6c8dd");
            assert_eq!(one, full_name.parse().unwrap());
        }
    }

    #[test]
    fn topic_parses_into_namespace_and_key() {
        let name = "persistent://acme/orders/eu/north";
        let topic: Topic = name.parse().unwrap();
        assert_eq!(topic.namespace().as_str(), "acme/orders");
        assert_eq!(topic.key(), key_of(name));
        for bad in [
            "acme/orders/x",
            "persistent://acme/orders",
            "persistent://acme/orders/",
        ] {
            assert!(bad.parse::<Topic>().is_err(), "{bad}");
        }
    }
}
