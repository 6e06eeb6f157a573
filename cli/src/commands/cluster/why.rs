//! Why a bundle changes, as far as the log tells.

use super::members::{LogMembers, guest};
use crate::commands::offers::Step;
use deedbook::state::{Entry, Phase, Record, View};
use deedbook::table::{RowChange, Table};
use serde::Serialize;
use std::fmt;

/// Why a bundle changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct Why {
    /// The reason by a stable name.
    pub(super) rule: &'static str,
    /// The reason in words.
    pub(super) text: String,
}

/// Ends a line with the reason, if there is one.
pub(super) fn write_reason(f: &mut fmt::Formatter<'_>, why: Option<&Why>) -> fmt::Result {
    match why {
        Some(why) => writeln!(f, ", as {}", why.text),
        None => writeln!(f),
    }
}

impl Why {
    /// The reason that an entry gives by who wrote it; none for the later steps of a change.
    pub(super) fn of(
        entry: &Entry,
        change: &RowChange,
        step: Option<&Step>,
        members: &LogMembers,
        table: &Table,
    ) -> Option<Self> {
        let because = |rule, text| Some(Self { rule, text });
        let author = &entry.author.broker;
        let before = change.before.as_ref().map(|row| &row.record);
        let after = change.after.as_ref().map(|row| &row.record);
        match (before, after) {
            (Some(before), Some(_)) if entry.epoch.is_some() => {
                match (before.holder(), before.destination()) {
                    (Some(holder), _) => because("died", format!("{} died", holder.broker)),
                    (None, Some(to)) => because("not_taken", format!("{to} did not accept it")),
                    (None, None) => None,
                }
            }
            (Some(Record::Free), Some(Record::Assigning { .. })) => match guest(author) {
                Some(user) => because("operator", format!("{user} asked for it")),
                None => because("placed", format!("a client of {author} needed it")),
            },
            (Some(Record::Assigning { destination }), Some(Record::Assigning { .. })) => {
                because("passed_on", format!("{destination} passed it on"))
            }
            // The destination says that it is ready. The offer gave the reason.
            (
                _,
                Some(Record::Releasing {
                    destination: Some(to),
                    ..
                }),
            ) if to == author && table.facts().rules_version > 1 => None,
            (Some(Record::Owned { owner }), Some(after))
                if after.state().is_in_flight() || matches!(step, Some(Step::Offered(_))) =>
            {
                let namespace = change.bundle.namespace();
                if table.namespace(namespace) == Some(Phase::BeingDeleted) {
                    because("namespace_deleted", format!("{namespace} is being deleted"))
                } else if let Some(user) = guest(author) {
                    because("operator", format!("{user} asked for it"))
                } else if entry.author == *owner && members.is_leaving(owner.session) {
                    because("leaving", format!("{author} is leaving"))
                } else if members.leads(&entry.author) {
                    because("leader", "the leader rebalanced".to_owned())
                } else {
                    because("asked", format!("{author} received a command"))
                }
            }
            _ => None,
        }
    }
}
