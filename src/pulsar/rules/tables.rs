//! The rule sets: which state may follow which, on which terms, and what versions mean.

use crate::state::State;
use std::fmt;

/// A rule set of one design or release of Apache Pulsar.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rules {
    /// The rule set's display name.
    pub name: &'static str,
    /// The state that a missing record counts as.
    pub missing: State,
    /// How the versions of records are checked, which happens before any other rule.
    pub versions: Versions,
    /// The transitions that are allowed.
    pub transitions: &'static [Transition],
}

/// How a rule set checks the version numbers of records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Versions {
    /// Versions are ignored.
    Uncounted,
    /// An older or equal version is dropped. A version that skips some is accepted without any
    /// further check, because compaction removed the records between.
    GapsPass,
    /// Only the next version is accepted. A first record with version 1 is accepted in any state,
    /// without any further check.
    GapsStop,
}

/// A change of a bundle's state that a rule set allows, with its conditions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Transition {
    /// The state of the bundle's current record.
    pub from: State,
    /// The state of the new record.
    pub to: State,
    /// What must hold for the brokers of the new record, in the order of the checks.
    pub terms: &'static [Term],
}

/// What must hold for the brokers of a new record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[doc(alias = "Condition")]
pub enum Term {
    /// The new record names no destination.
    NoDestination,
    /// The new record names a destination.
    SomeDestination,
    /// The new record has the same destination as the current one. A missing name differs from an
    /// empty one.
    SameDestination,
    /// The new record has a different destination from the current one.
    OtherDestination,
    /// The new record names no source.
    NoSource,
    /// The new record names a source.
    SomeSource,
    /// The new record has the same source as the current one. A missing name differs from an empty
    /// one.
    SameSource,
    /// The new record's source is the current record's destination. Pulsar's own check fails if
    /// there is no such destination.
    SourceIsOwner,
}

use State::{Assigning, Deleted, Free, Init, Owned, Releasing, Splitting};
use Term::{
    NoDestination, NoSource, OtherDestination, SameDestination, SameSource, SomeDestination,
    SomeSource, SourceIsOwner,
};

/// Creates a [`Transition`], as a shorthand for the rule tables.
const fn allow(from: State, to: State, terms: &'static [Term]) -> Transition {
    Transition { from, to, terms }
}

/// The conditions that a new record keeps both its source and its destination.
const UNCHANGED: &[Term] = &[SameDestination, SameSource];
const UNCHANGED_WITH_DESTINATION: &[Term] = &[SameDestination, SameSource, SomeDestination];
const FROM_OWNER_TO_OTHER: &[Term] = &[SomeSource, SourceIsOwner, OtherDestination];

/// Apache Pulsar's current rules for records in the system topic.
///
/// Any state may follow a missing record, since compaction may have dropped the middle of a
/// transfer or a split.
pub const PULSAR_SYSTEM_TOPIC: Rules = Rules {
    name: "Apache Pulsar, system topic",
    missing: Init,
    versions: Versions::GapsPass,
    transitions: &[
        allow(Init, Free, &[]),
        allow(Init, Owned, &[]),
        allow(Init, Assigning, &[]),
        allow(Init, Releasing, &[]),
        allow(Init, Splitting, &[]),
        allow(Init, Deleted, &[]),
        allow(Free, Assigning, &[NoSource, SomeDestination]),
        allow(Free, Init, &[]),
        allow(Owned, Splitting, &[NoDestination, SourceIsOwner]),
        allow(Owned, Releasing, FROM_OWNER_TO_OTHER),
        allow(Assigning, Owned, UNCHANGED),
        allow(Releasing, Assigning, UNCHANGED_WITH_DESTINATION),
        allow(Releasing, Free, UNCHANGED),
        allow(Splitting, Deleted, UNCHANGED),
        allow(Deleted, Init, &[]),
    ],
};

/// Apache Pulsar's current rules for records in the metadata store, which keeps every record.
pub const PULSAR_METADATA_STORE: Rules = Rules {
    name: "Apache Pulsar, metadata store",
    missing: Init,
    versions: Versions::GapsStop,
    transitions: &[
        allow(Init, Assigning, &[]),
        allow(Free, Assigning, &[NoSource, SomeDestination]),
        allow(Owned, Splitting, &[NoDestination, SourceIsOwner]),
        allow(Owned, Releasing, FROM_OWNER_TO_OTHER),
        allow(Assigning, Owned, UNCHANGED),
        allow(Releasing, Assigning, UNCHANGED_WITH_DESTINATION),
        allow(Releasing, Free, UNCHANGED),
        allow(Splitting, Deleted, UNCHANGED),
        allow(Deleted, Init, &[]),
    ],
};

/// The first rules that Apache Pulsar released: seven states, no versions, and a transfer that
/// assigns first and releases afterwards.
pub const PIP_192: Rules = Rules {
    name: "PIP-192, first form",
    missing: Init,
    versions: Versions::Uncounted,
    transitions: &[
        allow(Init, Free, &[]),
        allow(Init, Owned, &[]),
        allow(Init, Assigning, &[]),
        allow(Init, Releasing, &[]),
        allow(Init, Splitting, &[]),
        allow(Init, Deleted, &[]),
        allow(Free, Assigning, &[NoSource]),
        allow(Free, Init, &[]),
        allow(Owned, Assigning, &[SourceIsOwner, OtherDestination]),
        allow(Owned, Releasing, &[NoSource, SameDestination]),
        allow(Owned, Splitting, &[NoSource, SameDestination]),
        allow(Assigning, Owned, &[NoSource, SameDestination]),
        allow(
            Assigning,
            Releasing,
            &[SameDestination, SameSource, SomeSource],
        ),
        allow(Releasing, Owned, UNCHANGED),
        allow(Releasing, Free, UNCHANGED),
        allow(Splitting, Deleted, UNCHANGED),
        allow(Deleted, Init, &[]),
    ],
};

/// The second draft of PIP-192: five states, and no conditions on brokers.
pub const PIP_192_SECOND_DRAFT: Rules = Rules {
    name: "PIP-192, second draft",
    missing: Free,
    versions: Versions::Uncounted,
    transitions: &[
        allow(Free, Owned, &[]),
        allow(Free, Assigning, &[]),
        allow(Free, Releasing, &[]),
        allow(Free, Splitting, &[]),
        allow(Owned, Assigning, &[]),
        allow(Owned, Splitting, &[]),
        allow(Owned, Free, &[]),
        allow(Assigning, Owned, &[]),
        allow(Assigning, Releasing, &[]),
        allow(Assigning, Free, &[]),
        allow(Releasing, Owned, &[]),
        allow(Releasing, Free, &[]),
        allow(Splitting, Free, &[]),
    ],
};

/// The first draft of PIP-192: five states, and no conditions on brokers.
pub const PIP_192_FIRST_DRAFT: Rules = Rules {
    name: "PIP-192, first draft",
    missing: Free,
    versions: Versions::Uncounted,
    transitions: &[
        allow(Free, Owned, &[]),
        allow(Free, Assigning, &[]),
        allow(Owned, Assigning, &[]),
        allow(Owned, Splitting, &[]),
        allow(Owned, Free, &[]),
        allow(Assigning, Owned, &[]),
        allow(Assigning, Releasing, &[]),
        allow(Assigning, Free, &[]),
        allow(Releasing, Owned, &[]),
        allow(Releasing, Free, &[]),
        allow(Splitting, Free, &[]),
    ],
};

impl Rules {
    /// Returns the transition between two states, if it is allowed.
    #[must_use]
    pub fn find(&self, from: State, to: State) -> Option<&'static Transition> {
        self.transitions
            .iter()
            .find(|allowed| allowed.from == from && allowed.to == to)
    }

    /// Formats the allowed transitions as a Markdown table, for the documentation.
    #[must_use]
    pub fn to_markdown(&self) -> String {
        let mut text = String::from("| from | to | on the terms that |\n| --- | --- | --- |\n");
        for Transition { from, to, terms } in self.transitions {
            let terms: Vec<String> = terms.iter().map(ToString::to_string).collect();
            let terms = if terms.is_empty() {
                "-".to_owned()
            } else {
                terms.join("; ")
            };
            text += &format!("| {from} | {to} | {terms} |\n");
        }
        text
    }
}

impl fmt::Display for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            NoDestination => "no destination is named",
            SomeDestination => "a destination is named",
            SameDestination => "the destination stays",
            OtherDestination => "the destination is another",
            NoSource => "no source is named",
            SomeSource => "a source is named",
            SameSource => "the source stays",
            SourceIsOwner => "the source is the owner",
        })
    }
}
