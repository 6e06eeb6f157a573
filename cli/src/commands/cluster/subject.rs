//! What a user asks about: a topic, a bundle, a key or a namespace.

use crate::Error;
use crate::text::warn;
use deedbook::ids::{BundleId, Namespace, Topic};
use deedbook::protocol::signals::is_signal;
use deedbook::state::{Row, State, View};
use deedbook::table::Table;
use std::fmt;
use std::io::Write;
use std::str::FromStr;

/// The name of a topic, a bundle, a key or a namespace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Subject {
    Bundle(BundleId),
    /// A key, and the topic that has it if a topic was named.
    Key(Namespace, u32, Option<String>),
    /// A key in decimal digits, with the text as typed, which could also be a topic's short name.
    DecimalKey(Namespace, u32, String),
    Namespace(Namespace),
}

impl Subject {
    /// Says how a name was read, if the user may have meant something else.
    pub(super) fn warn_if_ambiguous(&self, err: &mut dyn Write) {
        if let Self::DecimalKey(_, key, text) = self {
            let advice = format!("for the topic, write persistent://{text}");
            let warning = format!("{text} is read as the key {key:#010x}; {advice}");
            warn(err, &warning);
        }
    }

    /// The matching bundles, with their rows. A bundle that was split resolves to its
    /// parts.
    pub(super) fn find<'a>(&self, table: &'a Table) -> Result<Vec<(&'a BundleId, &'a Row)>, Error> {
        let (namespace, found): (_, Vec<_>) = match self {
            Self::Bundle(bundle) => {
                let all = table.rows_of(bundle.namespace());
                let found = all.filter(|(other, _)| other.overlaps(bundle));
                (bundle.namespace(), found.collect())
            }
            Self::Key(namespace, key, _) | Self::DecimalKey(namespace, key, _) => (
                namespace,
                table.at_key(namespace, *key).into_iter().collect(),
            ),
            Self::Namespace(namespace) => (namespace, table.rows_of(namespace).collect()),
        };
        let is_there = |(_, row): &(_, &Row)| row.record.state() != State::Deleted;
        let found: Vec<_> = found.into_iter().filter(is_there).collect();
        if found.is_empty() {
            return Err(unknown_namespace(table, namespace));
        }
        Ok(found)
    }

    /// Resolves it to a single bundle, for a command that changes one.
    pub(super) fn bundle(&self, table: &Table) -> Result<BundleId, Error> {
        let found = self.find(table)?;
        match found.as_slice() {
            [(bundle, _)] => Ok((*bundle).clone()),
            many => Err(Error::SeveralBundles {
                name: self.to_string(),
                bundles: many
                    .iter()
                    .take(KNOWN_SHOWN)
                    .map(|(other, _)| (*other).clone())
                    .collect(),
            }),
        }
    }
}

/// The error for a namespace that does not exist, with some that do.
pub(super) fn unknown_namespace(table: &Table, namespace: &Namespace) -> Error {
    let known = table.facts().namespaces.keys();
    // One partition stands for its job, so that a large job does not hide the other names.
    let is_repeated = |name: &Namespace| name.job().is_some_and(|(_, index)| index > 0);
    let known = known.filter(|name| !is_signal(name) && !is_repeated(name));
    Error::NoNamespace {
        namespace: namespace.clone(),
        known: known.take(KNOWN_SHOWN).cloned().collect(),
    }
}

/// How many names an error lists.
const KNOWN_SHOWN: usize = 8;

/// A key as users type it: `0x1c2f0a11`, or in decimal digits.
pub(super) fn key(text: &str) -> Option<u32> {
    match text.strip_prefix("0x").or_else(|| text.strip_prefix("0X")) {
        Some(digits) => u32::from_str_radix(digits, 16).ok(),
        None => text.parse().ok(),
    }
}

impl FromStr for Subject {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        let topic = |name: String| {
            let topic: Topic = name
                .parse()
                .map_err(|error: deedbook::ids::Error| error.to_string())?;
            Ok(Self::Key(
                topic.namespace().clone(),
                topic.key(),
                Some(name),
            ))
        };
        if text.contains("://") {
            return topic(text.to_owned());
        }
        if let Ok(bundle) = text.parse() {
            return Ok(Self::Bundle(bundle));
        }
        if let Ok(namespace) = text.parse() {
            return Ok(Self::Namespace(namespace));
        }
        if let Some((namespace, name)) = text.rsplit_once('/')
            && let (Ok(namespace), Some(key)) = (namespace.parse(), key(name))
        {
            if name.parse::<u32>().is_ok() {
                return Ok(Self::DecimalKey(namespace, key, text.to_owned()));
            }
            return Ok(Self::Key(namespace, key, None));
        }
        // The short name of a topic.
        match text.split('/').count() {
            3 => topic(format!("persistent://{text}")),
            _ => Err(
                "expected a topic (persistent://acme/orders/eu), a bundle, a namespace \
                      (acme/orders) or a key in it (acme/orders/0x1c2f0a11)"
                    .to_owned(),
            ),
        }
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Bundle(bundle) => write!(f, "{bundle}"),
            Self::Key(_, _, Some(topic)) => write!(f, "{topic}"),
            Self::Key(namespace, key, None) | Self::DecimalKey(namespace, key, _) => {
                write!(f, "{namespace}/{key:#010x}")
            }
            Self::Namespace(namespace) => write!(f, "{namespace}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use deedbook::ids::key_of;

    #[test]
    fn subject_is_parsed_in_common_formats() {
        let orders: Namespace = "acme/orders".parse().unwrap();
        let topic = "persistent://acme/orders/eu";
        let of_topic = Subject::Key(orders.clone(), key_of(topic), Some(topic.to_owned()));
        let bundle = "acme/orders/0x00000000_0x80000000";
        for (text, expected) in [
            (topic, of_topic.clone()),
            ("acme/orders/eu", of_topic),
            (bundle, Subject::Bundle(bundle.parse().unwrap())),
            (" acme/orders ", Subject::Namespace(orders.clone())),
            ("acme/orders/0x10", Subject::Key(orders.clone(), 16, None)),
            (
                "acme/orders/17",
                Subject::DecimalKey(orders, 17, "acme/orders/17".to_owned()),
            ),
        ] {
            assert_eq!(text.parse(), Ok(expected), "{text}");
        }
        assert!("acme".parse::<Subject>().is_err());
    }

    #[test]
    fn phone_number_that_is_read_as_a_key_causes_a_warning() {
        let subject: Subject = "acme/sms/+491234567".parse().unwrap();
        let mut err = Vec::new();
        subject.warn_if_ambiguous(&mut err);
        let output = String::from_utf8(err).unwrap();
        assert!(
            output.contains("persistent://acme/sms/+491234567"),
            "{output}"
        );
    }
}
