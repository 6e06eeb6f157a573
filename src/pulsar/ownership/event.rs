//! One ownership event: a bundle and its new record, as Apache Pulsar publishes them.

use crate::ids::{self, BundleId, KeyRange};
use crate::pulsar::rules::{PulsarRecord, state_named};
use crate::pulsar::spelling::{Spelling, read_bundle, read_range};
use crate::state::State;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::collections::BTreeMap;
use std::fmt;

/// The path prefix of ownership records in Pulsar's metadata store; the rest of the path is the
/// bundle.
const STORE_PATH: &str = "/service_unit_state/";

/// An ownership event: a bundle and its new record.
///
/// It serializes to the form that [`read`] accepts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// The bundle whose record the event replaces or removes.
    pub bundle: BundleId,
    /// The new record; `None` removes the bundle.
    pub observed: Option<Observed>,
}

/// The content of an ownership event: the bundle's new record, the children of a split, and the
/// time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Observed {
    /// The bundle's state, brokers and version, which the rules check.
    pub record: PulsarRecord,
    /// The children that a split names, by range, each with its future broker if it has one.
    pub children: BTreeMap<KeyRange, Option<Box<str>>>,
    /// When the broker wrote the event, by its own clock, in milliseconds since the Unix epoch; 0
    /// if unknown.
    pub timestamp_ms: i64,
}

/// A deviation from the current format that was accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Note {
    /// The bundle's range has another spelling: upper-case digits, or not eight of them.
    Respelt,
    /// The event uses a state name from an old draft, such as `Assigned` for `Assigning`.
    OldStateName,
    /// The destination is in the old field `broker`.
    OldFieldName,
    /// The version is missing and counts as 0.
    NoVersion,
}

impl Note {
    /// All kinds of deviation that an event can have.
    pub const ALL: [Self; 4] = [
        Self::Respelt,
        Self::OldStateName,
        Self::OldFieldName,
        Self::NoVersion,
    ];

    /// Returns a stable short name for the deviation, such as `no_version`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Respelt => "respelt",
            Self::OldStateName => "old_state_name",
            Self::OldFieldName => "old_field_name",
            Self::NoVersion => "no_version",
        }
    }
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Respelt => "a range is not in canonical form",
            Self::OldStateName => "a state has its name from an old draft",
            Self::OldFieldName => "the destination is in the old field `broker`",
            Self::NoVersion => "the version is missing and counts as 0",
        })
    }
}

/// Why a text is not a valid ownership event.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum EventError {
    /// The key is not a bundle name.
    #[error("the key is not a bundle name: {0}")]
    BadKey(#[source] ids::Error),
    /// The value is missing; a removal has the value `null`.
    #[error("there is no `value`; a removal has the value null")]
    NoValue,
    /// The record's state has a name that no draft or release of Apache Pulsar uses.
    #[error("there is no state {name:?}")]
    UnknownState {
        /// The unknown state name.
        name: String,
    },
    /// A record that is not free names no broker. Brokers never write that.
    #[error("a record in state {state} must name a broker")]
    NobodyNamed {
        /// The state of the record that names no broker.
        state: State,
    },
    /// A child of a split is not a key range.
    #[error("a child of a split is not a key range: {0}")]
    BadChild(#[source] ids::Error),
}

/// Why an event cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError<E> {
    /// The text is malformed, or is not an event.
    #[error("{0}")]
    Format(E),
    /// The text has the form of an event, but its content is invalid.
    #[error(transparent)]
    Event(#[from] EventError),
}

/// An event as it is serialized.
#[derive(Deserialize, Serialize)]
#[serde(expecting = "an event, an object with `key` and `value`")]
struct Wire {
    key: String,
    #[serde(default, deserialize_with = "present")]
    value: Option<Option<WireRecord>>,
}

#[derive(Deserialize, Serialize)]
#[serde(
    rename_all = "camelCase",
    expecting = "a record, an object with `state`"
)]
struct WireRecord {
    state: String,
    dst_broker: Option<Box<str>>,
    #[serde(default, skip_serializing)]
    broker: Option<Box<str>>,
    source_broker: Option<Box<str>>,
    split_service_unit_to_dest_broker: Option<BTreeMap<String, Option<Box<str>>>>,
    force: Option<bool>,
    #[serde(default, deserialize_with = "whole_number")]
    timestamp: Option<i64>,
    #[serde(default, deserialize_with = "whole_number")]
    version_id: Option<i64>,
}

/// Deserializes a field that is present as `Some`, so that a null value differs from a missing one.
fn present<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Option<WireRecord>>, D::Error> {
    Option::deserialize(from).map(Some)
}

/// Reads a whole number. Some tools write it as text, or with a decimal point.
fn whole_number<'de, D: Deserializer<'de>>(from: D) -> Result<Option<i64>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged, expecting = "a whole number")]
    enum Number {
        Whole(i64),
        Decimal(f64),
        Text(String),
    }
    let wrong = || D::Error::custom("`versionId` and `timestamp` are whole numbers");
    Ok(match Option::deserialize(from)? {
        None => None,
        Some(Number::Whole(number)) => Some(number),
        Some(Number::Decimal(number)) if number.fract() == 0.0 => Some(number as i64),
        Some(Number::Decimal(_)) => return Err(wrong()),
        Some(Number::Text(text)) => Some(text.trim().parse().map_err(|_| wrong())?),
    })
}

/// Reads one event, with notes on deviations from the current format.
///
/// Unknown fields are ignored. The key may be the path of a record in the metadata store.
///
/// # Errors
///
/// [`ReadError`] if the input is not a valid event.
pub fn read<'de, D: Deserializer<'de>>(from: D) -> Result<(Event, Vec<Note>), ReadError<D::Error>> {
    let wire = Wire::deserialize(from).map_err(ReadError::Format)?;
    let mut notes = Vec::new();
    let key = wire.key.strip_prefix(STORE_PATH).unwrap_or(&wire.key);
    let bundle = note_spelling(read_bundle(key).map_err(EventError::BadKey)?, &mut notes);
    let value = wire.value.ok_or(EventError::NoValue)?;
    let observed = value
        .map(|record| observe(record, &mut notes))
        .transpose()?;
    Ok((Event { bundle, observed }, notes))
}

fn observe(wire: WireRecord, notes: &mut Vec<Note>) -> Result<Observed, EventError> {
    let state = state_named(&wire.state).ok_or(EventError::UnknownState {
        name: wire.state.clone(),
    })?;
    if state.to_string() != wire.state {
        notes.push(Note::OldStateName);
    }
    let destination = match (wire.dst_broker, wire.broker) {
        (None, Some(broker)) => {
            notes.push(Note::OldFieldName);
            Some(broker)
        }
        (destination, _) => destination,
    };
    let version = wire.version_id.unwrap_or_else(|| {
        notes.push(Note::NoVersion);
        0
    });
    let record = PulsarRecord {
        state,
        destination,
        source: wire.source_broker,
        version,
        forced: wire.force.unwrap_or(false),
    };
    if !record.is_well_formed() {
        return Err(EventError::NobodyNamed { state });
    }
    let named = wire.split_service_unit_to_dest_broker.unwrap_or_default();
    let mut children = BTreeMap::new();
    for (child, broker) in named {
        // Some releases write the full name of the child, others only its range.
        let range = child.rsplit('/').next().unwrap_or(&child);
        let range = read_range(range).map_err(EventError::BadChild)?;
        children.insert(note_spelling(range, notes), broker);
    }
    Ok(Observed {
        record,
        children,
        timestamp_ms: wire.timestamp.unwrap_or(0),
    })
}

/// Returns the parsed value, and adds a note if its spelling is not canonical.
fn note_spelling<T>((value, spelling): (T, Spelling), notes: &mut Vec<Note>) -> T {
    if spelling == Spelling::Other {
        notes.push(Note::Respelt);
    }
    value
}

impl Serialize for Event {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let record = self.observed.as_ref().map(|observed| {
            let children = observed.children.iter();
            let children: BTreeMap<_, _> = children
                .map(|(range, broker)| (range.to_string(), broker.clone()))
                .collect();
            WireRecord {
                state: observed.record.state.to_string(),
                dst_broker: observed.record.destination.clone(),
                broker: None,
                source_broker: observed.record.source.clone(),
                split_service_unit_to_dest_broker: (!children.is_empty()).then_some(children),
                force: Some(observed.record.forced),
                timestamp: Some(observed.timestamp_ms),
                version_id: Some(observed.record.version),
            }
        });
        let key = self.bundle.to_string();
        Wire {
            key,
            value: Some(record),
        }
        .serialize(to)
    }
}
