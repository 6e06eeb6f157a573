//! The transition table as data: the possible transitions, who may make them, and their conditions.
//!
//! [`resolve_change`](super::resolve_change) decides by these rows only. The table in the
//! documentation of [`state`](super) is printed from them.

use super::record::State;
use std::fmt;

/// Who may make a transition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[doc(alias = "Role")]
pub enum By {
    /// Any broker may make the transition.
    Anyone,
    /// The broker that is going to own the bundle.
    Destination,
    /// The session that holds the bundle.
    Source,
    /// A newer session of the broker whose older session holds the bundle.
    Successor,
    /// The leader with the highest epoch so far.
    Leader,
}

/// A condition on the new record, in addition to its state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[doc(alias = "Condition")]
pub enum Term {
    /// The new record names the author as holder.
    HolderIsAuthor,
    /// The holder does not change.
    HolderStays,
    /// The holder changes to another session, or to none.
    HolderChanges,
    /// The destination changes to another broker.
    DestinationChanges,
    /// The destination does not change. If there was none, there is still none.
    DestinationStays,
    /// The destination, if there is one, is not the current holder.
    DestinationIsNotHolder,
    /// No destination was chosen, or the namespace is being deleted.
    NobodyWaits,
    /// The cuts do not change.
    CutsStay,
    /// The cuts lie inside the bundle, so that its children partition it.
    CutsDivide,
    /// The namespace is not being deleted.
    NamespaceStays,
    /// If there is a destination, the namespace is not being deleted.
    NamespaceStaysIfDestination,
    /// The entry that completes a split also creates the children, which the splitting session
    /// owns.
    ChildrenAreBorn,
}

/// An allowed transition of a bundle: its two states, who may make it, and its conditions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rule {
    /// The bundle's state before the transition.
    pub from: State,
    /// The bundle's state after the transition.
    pub to: State,
    /// Who may make the transition.
    pub by: By,
    /// The conditions that the change must meet.
    pub terms: &'static [Term],
}

/// Builds a [`Rule`] from positional arguments, to keep the tables of rules short.
const fn rule(from: State, to: State, by: By, terms: &'static [Term]) -> Rule {
    Rule {
        from,
        to,
        by,
        terms,
    }
}

use State::{Assigning, Deleted, Free, Init, Owned, Releasing, Splitting};
use Term::{
    ChildrenAreBorn, CutsDivide, CutsStay, DestinationChanges, DestinationIsNotHolder,
    DestinationStays, HolderChanges, HolderIsAuthor, HolderStays, NamespaceStays,
    NamespaceStaysIfDestination, NobodyWaits,
};

/// The transitions that an entry without a leader's epoch may make, since protocol version 1.
pub const ORDINARY: &[Rule] = &[
    rule(Free, Assigning, By::Anyone, &[NamespaceStays]),
    rule(Assigning, Owned, By::Destination, &[HolderIsAuthor]),
    rule(
        Assigning,
        Assigning,
        By::Destination,
        &[DestinationChanges, NamespaceStays],
    ),
    rule(Assigning, Free, By::Destination, &[]),
    rule(
        Owned,
        Releasing,
        By::Anyone,
        &[
            HolderStays,
            DestinationIsNotHolder,
            NamespaceStaysIfDestination,
        ],
    ),
    rule(
        Owned,
        Splitting,
        By::Anyone,
        &[HolderStays, CutsDivide, NamespaceStays],
    ),
    rule(Owned, Owned, By::Successor, &[HolderIsAuthor]),
    rule(
        Releasing,
        Assigning,
        By::Source,
        &[DestinationStays, NamespaceStays],
    ),
    rule(Releasing, Free, By::Source, &[NobodyWaits]),
    rule(
        Releasing,
        Releasing,
        By::Successor,
        &[HolderIsAuthor, DestinationStays],
    ),
    rule(Splitting, Deleted, By::Source, &[ChildrenAreBorn]),
    rule(
        Splitting,
        Splitting,
        By::Successor,
        &[HolderIsAuthor, CutsStay],
    ),
];

/// The transitions of an entry with the leader's epoch. The leader must know that the holder is
/// dead: this table does not check membership.
pub const FORCED: &[Rule] = &[
    rule(
        Assigning,
        Assigning,
        By::Leader,
        &[DestinationChanges, NamespaceStays],
    ),
    rule(Assigning, Free, By::Leader, &[]),
    rule(Owned, Assigning, By::Leader, &[NamespaceStays]),
    rule(Owned, Free, By::Leader, &[]),
    rule(Releasing, Assigning, By::Leader, &[NamespaceStays]),
    rule(Releasing, Free, By::Leader, &[]),
    rule(Splitting, Splitting, By::Leader, &[HolderChanges, CutsStay]),
    rule(Deleted, Init, By::Leader, &[]),
];

/// The ordinary transitions that protocol version 2 adds: making an [offer](super::Offer),
/// withdrawing one, and aborting a split.
pub const OFFERS: &[Rule] = &[
    rule(
        Owned,
        Assigning,
        By::Anyone,
        &[DestinationIsNotHolder, NamespaceStays],
    ),
    rule(Owned, Owned, By::Anyone, &[HolderStays]),
    rule(Splitting, Owned, By::Source, &[HolderStays]),
];

/// The transitions of both bundles of a merge in protocol version 2: the offer, and the merge
/// itself.
pub const MERGES: &[Rule] = &[
    rule(Owned, Assigning, By::Anyone, &[NamespaceStays]),
    rule(Owned, Deleted, By::Source, &[NamespaceStays]),
];

/// Returns the rule of `table` for the transition between two states, or `None` if it has none.
#[must_use]
pub fn find(table: &'static [Rule], from: State, to: State) -> Option<&'static Rule> {
    table.iter().find(|rule| rule.from == from && rule.to == to)
}

impl fmt::Display for By {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Anyone => "any broker",
            Self::Destination => "the destination",
            Self::Source => "the session that holds it",
            Self::Successor => "a newer session of the broker that holds it",
            Self::Leader => "the leader",
        })
    }
}

impl fmt::Display for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            HolderIsAuthor => "names its author as holder",
            HolderStays => "the holder stays",
            HolderChanges => "another holder, or none",
            DestinationChanges => "another destination",
            DestinationStays => "the destination stays",
            DestinationIsNotHolder => "the destination, if any, is not the holder",
            NobodyWaits => "no destination waits for it, or the namespace is being deleted",
            CutsStay => "the cuts stay",
            CutsDivide => "the cuts lie inside the bundle",
            NamespaceStays => "the namespace is not being deleted",
            NamespaceStaysIfDestination => "with a destination: the namespace is not being deleted",
            ChildrenAreBorn => "the children are created with it, owned by the source",
        })
    }
}

/// Renders the transitions of protocol version 1 as a Markdown table, for the documentation.
#[must_use]
pub fn to_markdown() -> String {
    markdown(&[ORDINARY, FORCED])
}

fn markdown(tables: &[&[Rule]]) -> String {
    let mut text = String::from("| from | to | by | conditions |\n| --- | --- | --- | --- |\n");
    for rule in tables.iter().copied().flatten() {
        let terms: Vec<String> = rule.terms.iter().map(ToString::to_string).collect();
        let terms = if terms.is_empty() {
            "-".to_owned()
        } else {
            terms.join("; ")
        };
        text += &format!("| {} | {} | {} | {terms} |\n", rule.from, rule.to, rule.by);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_transition_has_one_rule_per_table() {
        for table in [ORDINARY, FORCED, OFFERS, MERGES] {
            for (i, rule) in table.iter().enumerate() {
                let twins = table
                    .iter()
                    .filter(|r| r.from == rule.from && r.to == rule.to)
                    .count();
                assert_eq!(twins, 1, "row {i}: {rule:?}");
            }
        }
    }

    #[test]
    fn documentation_matches_the_rule_tables() {
        let page = include_str!("mod.rs");
        for line in markdown(&[ORDINARY, FORCED, OFFERS, MERGES]).lines() {
            assert!(
                page.contains(&format!("//! {line}")),
                "missing in state/mod.rs:\n{line}"
            );
        }
    }
}
