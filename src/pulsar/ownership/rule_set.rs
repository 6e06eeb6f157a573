//! The rule sets by their names.

use crate::pulsar::rules::{
    PIP_192, PIP_192_FIRST_DRAFT, PIP_192_SECOND_DRAFT, PULSAR_METADATA_STORE, PULSAR_SYSTEM_TOPIC,
    Rules,
};
use std::fmt;
use std::str::FromStr;

/// Rules under which ownership records can be replayed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum RuleSet {
    /// The rules of this library.
    Native,
    /// The current rules of Apache Pulsar for the system topic.
    PulsarSystemTopic,
    /// The current rules of Apache Pulsar for the metadata store.
    PulsarMetadataStore,
    /// The first rules that Apache Pulsar released, from its design proposal PIP-192.
    Pip192,
    /// The rules in the second draft of Apache Pulsar's design proposal PIP-192.
    Pip192SecondDraft,
    /// The rules in the first draft of Apache Pulsar's design proposal PIP-192.
    Pip192FirstDraft,
}

/// The error for an unknown rule set name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("there is no rule set {name:?}; the rule sets are {known}", known = RuleSet::names())]
pub struct UnknownRuleSet {
    /// The name that matches no rule set.
    pub name: String,
}

impl RuleSet {
    /// All rule sets, newest first.
    pub const ALL: [Self; 6] = [
        Self::Native,
        Self::PulsarSystemTopic,
        Self::PulsarMetadataStore,
        Self::Pip192,
        Self::Pip192SecondDraft,
        Self::Pip192FirstDraft,
    ];

    /// Returns the rule set's stable short name, such as `pip-192`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Native => "native",
            Self::PulsarSystemTopic => "pulsar-system-topic",
            Self::PulsarMetadataStore => "pulsar-metadata-store",
            Self::Pip192 => "pip-192",
            Self::Pip192SecondDraft => "pip-192-second-draft",
            Self::Pip192FirstDraft => "pip-192-first-draft",
        }
    }

    /// Returns the rules as data, or `None` for the native rules, which are in
    /// [`state::rules`](crate::state::rules).
    #[must_use]
    pub const fn rules(self) -> Option<&'static Rules> {
        match self {
            Self::Native => None,
            Self::PulsarSystemTopic => Some(&PULSAR_SYSTEM_TOPIC),
            Self::PulsarMetadataStore => Some(&PULSAR_METADATA_STORE),
            Self::Pip192 => Some(&PIP_192),
            Self::Pip192SecondDraft => Some(&PIP_192_SECOND_DRAFT),
            Self::Pip192FirstDraft => Some(&PIP_192_FIRST_DRAFT),
        }
    }

    fn names() -> String {
        Self::ALL.map(Self::name).join(", ")
    }
}

impl fmt::Display for RuleSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for RuleSet {
    type Err = UnknownRuleSet;

    fn from_str(name: &str) -> Result<Self, UnknownRuleSet> {
        let found = Self::ALL.into_iter().find(|set| set.name() == name);
        found.ok_or_else(|| UnknownRuleSet {
            name: name.to_owned(),
        })
    }
}
