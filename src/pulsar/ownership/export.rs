//! Writes a log as ownership events of Apache Pulsar.

use super::event::{Event, Observed};
use crate::ids::BundleId;
use crate::pulsar::rules::{BrokerTerms, PULSAR_SYSTEM_TOPIC, PulsarRecord};
use crate::state::{Record, Row, State};
use crate::table::RowChange;
use std::collections::BTreeMap;

/// Turns the changes of a table into events that the current rules of Apache Pulsar accept.
///
/// - A record repeats the brokers of the record before it where those rules demand it.
/// - What those rules forbid, such as a takeover by a newer session, is written as a forced record.
/// - The children of a split come before the removal of their parent, each with its own event.
/// - The parts of a merge are deleted before the merged bundle is created. Offers are omitted.
/// - A split whose broker has died still names that broker, since a record must name one.
/// - Versions count a bundle's events from 1. Times are 0.
///
/// Its memory use depends on the number of current bundles.
#[derive(Clone, Debug, Default)]
pub struct Exporter {
    /// The last record written for each bundle.
    written: BTreeMap<BundleId, PulsarRecord>,
}

impl Exporter {
    /// Creates an exporter, which converts row changes into Apache Pulsar's ownership events.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Converts the row changes of one log entry, or of a jump to a snapshot, into Pulsar events,
    /// in the order in which to publish them.
    pub fn events<'a>(&'a mut self, changes: &'a [RowChange]) -> impl Iterator<Item = Event> + 'a {
        let order = |change: &&RowChange| match [&change.before, &change.after]
            .map(|row| Row::state_of(row.as_ref()))
        {
            [State::Owned, State::Deleted] => 0,
            [State::Init | State::Deleted, _] => 1,
            _ => 2,
        };
        let is_offer = |change: &&RowChange| match (&change.before, &change.after) {
            (Some(before), Some(after)) => before.record == after.record,
            _ => false,
        };
        let mut in_order: Vec<_> = changes.iter().filter(|change| !is_offer(change)).collect();
        in_order.sort_by_key(order);
        in_order.into_iter().map(|change| self.event(change))
    }

    fn event(&mut self, change: &RowChange) -> Event {
        let bundle = change.bundle.clone();
        let Some(row) = &change.after else {
            self.written.remove(&bundle);
            let observed = None;
            return Event { bundle, observed };
        };
        let previous = self.written.get(&bundle);
        let record = next_record(previous, &row.record);
        let children = match &row.record {
            Record::Splitting { cuts, .. } => cuts
                .parts(bundle.range())
                .map(|part| (part, None))
                .collect(),
            _ => BTreeMap::new(),
        };
        self.written.insert(bundle.clone(), record.clone());
        let observed = Observed {
            record,
            children,
            timestamp_ms: 0,
        };
        Event {
            bundle,
            observed: Some(observed),
        }
    }
}

/// Converts a deedbook record into the Pulsar record that follows `previous`.
fn next_record(previous: Option<&PulsarRecord>, next: &Record) -> PulsarRecord {
    let own = |name: &str| Some(name.into());
    let holder = next.holder().and_then(|holder| own(holder.broker.as_str()));
    let destination = next.destination().and_then(|broker| own(broker.as_str()));
    let state = next.state();
    let from = previous.map_or(State::Init, |previous| previous.state);
    let before = |previous: &PulsarRecord| (previous.destination.clone(), previous.source.clone());
    let brokers = match (from, state, previous) {
        // `Free` and `Deleted` records repeat the broker that released or split the bundle.
        (State::Releasing, State::Free, Some(previous)) => before(previous),
        (State::Splitting | State::Owned, State::Deleted, Some(previous)) => before(previous),
        (State::Releasing, State::Assigning, Some(previous)) => {
            (destination, previous.source.clone())
        }
        (State::Assigning, State::Owned, Some(previous)) => (holder, previous.source.clone()),
        (State::Splitting, State::Splitting, Some(previous)) => {
            (None, holder.or_else(|| previous.source.clone()))
        }
        (_, State::Owned, _) => (holder, None),
        (_, State::Releasing | State::Splitting, _) => (destination, holder),
        _ => (destination, None),
    };
    complete(state, brokers, previous)
}

/// Builds the Pulsar record that follows `previous`. Sets its version, adds a placeholder broker if
/// it needs one, and marks it as forced if the rules demand that.
fn complete(
    state: State,
    (destination, source): (Option<Box<str>>, Option<Box<str>>),
    previous: Option<&PulsarRecord>,
) -> PulsarRecord {
    let mut record = PulsarRecord {
        state,
        destination,
        source,
        version: previous.map_or(1, |previous| previous.version.wrapping_add(1)),
        forced: false,
    };
    if !record.is_well_formed() {
        // A snapshot can hold a parent after its split, or a split without a source. It does not
        // say which broker owned them.
        record.source = Some(UNKNOWN.into());
    }
    let verdict = PULSAR_SYSTEM_TOPIC.judge(previous, Some(&record), BrokerTerms::Checked);
    // A bundle is taken from its destination only by the leader, or with its namespace.
    let is_promised = previous.is_some_and(|previous| previous.successor().is_some());
    record.forced = verdict.is_err() || (is_promised && state == State::Free);
    record
}

/// The placeholder for a broker that the log no longer names.
const UNKNOWN: &str = "unknown";
