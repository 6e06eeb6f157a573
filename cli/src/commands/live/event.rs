//! A change of the cluster, as one line.

use super::members::guest;
use super::reason::Reason;
use crate::commands::offers::{Step, describe_record};
use crate::moment::{as_stamp, clock};
use crate::text::count;
use deedbook::clock::UnixTime;
use deedbook::ids::{BrokerId, Position};
use deedbook::log::Member;
use deedbook::protocol::signals::{balancing_off, is_signal};
use deedbook::state::{Fact, Record};
use deedbook::table::{Destination, RowChange, Transition};
use serde::Serialize;
use std::fmt;

/// The position of a record, and its time if that is known.
pub(crate) type At = (Position, Option<UnixTime>);

/// A change of the cluster.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Event {
    position: u64,
    #[serde(serialize_with = "as_stamp")]
    pub(crate) time: Option<UnixTime>,
    /// The stable name of this kind of event, for scripts.
    kind: &'static str,
    /// The bundle, namespace or broker that the event is about.
    subject: String,
    /// What happened to the subject, in words.
    text: String,
    why: Option<Reason>,
}

impl Event {
    fn new(
        (position, time): At,
        kind: &'static str,
        subject: impl ToString,
        text: impl ToString,
    ) -> Self {
        Self {
            position: position.get(),
            time,
            kind,
            subject: subject.to_string(),
            text: text.to_string(),
            why: None,
        }
    }

    /// Creates the event for a changed row. Returns `None` if the row was removed, or if the event
    /// of another row or of the namespace already covers the change.
    pub(crate) fn from_row(
        at: At,
        change: &RowChange,
        transition: Transition<'_>,
        step: Option<&Step>,
        why: Option<Reason>,
    ) -> Option<Self> {
        if let Some(step) = step {
            let event = Self::new(at, step.name(), &change.bundle, step);
            return Some(Self { why, ..event });
        }
        if matches!(transition, Transition::Created | Transition::Derived { .. }) {
            return None;
        }
        let row = change.after.as_ref()?;
        let (kind, text) = match &row.record {
            Record::Free => ("free", "is free".to_owned()),
            Record::Assigning { destination } => match Destination::from_name(destination) {
                Destination::Broker(to) => ("assigning", format!("is assigned to {to}")),
                _ => ("assigning", format!("is {}", describe_record(&row.record))),
            },
            Record::Owned { owner } => {
                let text = format!("is owned by {}, fence {}", owner.broker, row.fence);
                ("owned", text)
            }
            Record::Releasing { source, .. } => {
                let mut text = format!("is being released by {}", source.broker);
                let to = row.record.destination().map(Destination::from_name);
                text.extend(
                    to.and_then(Destination::broker)
                        .map(|to| format!(", for {to}")),
                );
                ("releasing", text)
            }
            Record::Splitting { source, cuts } => {
                let by = source
                    .as_ref()
                    .map(|holder| format!(" by {}", holder.broker));
                let parts = cuts.as_slice().len() + 1;
                let text = format!(
                    "is being split into {parts} parts{}",
                    by.unwrap_or_default()
                );
                ("splitting", text)
            }
            Record::Deleted => ("split", "was split".to_owned()),
        };
        let event = Self::new(at, kind, &change.bundle, text);
        Some(Self { why, ..event })
    }

    /// Creates the event for a change of a namespace, of balancing or of the protocol version.
    /// `rows` is the number of rows that changed with it. Returns `None` for facts that are not
    /// shown.
    pub(crate) fn from_fact(at: At, fact: &Fact, rows: usize) -> Option<Self> {
        let (kind, namespace, text) = match fact {
            Fact::NamespaceCreated(name) if name == balancing_off() => {
                return Some(Self::new(at, "balancing_off", "balancing", "is off"));
            }
            Fact::NamespaceMarked(name) if name == balancing_off() => {
                return Some(Self::new(at, "balancing_on", "balancing", "is on"));
            }
            Fact::NamespaceCreated(name)
            | Fact::NamespaceMarked(name)
            | Fact::NamespaceEnded(name)
                if is_signal(name) =>
            {
                return None;
            }
            Fact::NamespaceCreated(name) => {
                let bundles = count(rows, "bundle");
                ("created", name, format!("was created with {bundles}"))
            }
            Fact::NamespaceMarked(name) => ("deleting", name, "is being deleted".to_owned()),
            Fact::NamespaceEnded(name) => ("deleted", name, "was deleted".to_owned()),
            Fact::RulesRaised(version) => {
                let text = format!("was raised to version {version}");
                return Some(Self::new(at, "rules_raised", "the protocol", text));
            }
            Fact::LeaderStarted(_) => return None,
        };
        Some(Self::new(at, kind, namespace, text))
    }

    /// Creates the event that says that the reader has continued from a snapshot, because its next
    /// records were trimmed.
    pub(crate) fn skipped(at: At) -> Self {
        let text = "was compacted before it was read to its end, so some changes are not shown";
        Self::new(at, "skipped", "the log", text)
    }

    /// Creates the event for a membership record about `broker`. Returns `None` for a guest or an
    /// unknown broker.
    pub(crate) fn from_member(at: At, member: &Member, broker: Option<BrokerId>) -> Option<Self> {
        let (kind, text) = match member {
            Member::Opened => {
                let text = "was opened: a process has started";
                return Some(Self::new(at, "opened", "the log", text));
            }
            Member::Joined { .. } => ("joined", "has joined"),
            Member::Draining { .. } => ("leaving", "is leaving"),
            Member::Left { .. } => ("left", "is gone"),
            Member::Elected { .. } => ("elected", "leads"),
            Member::Resigned { .. } => ("resigned", "has resigned as leader"),
        };
        let broker = broker.filter(|broker| guest(broker).is_none())?;
        Some(Self::new(at, kind, broker, text))
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = self
            .time
            .map_or_else(|| format!("@{}", self.position), clock);
        write!(f, "{time}  {} {}", self.subject, self.text)?;
        super::reason::write_reason(f, self.why.as_ref())
    }
}
