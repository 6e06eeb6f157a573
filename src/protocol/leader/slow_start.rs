//! Ends the backoff of bundles that have killed their brokers, when the brokers were at fault.
//!
//! After a bad release, every bundle has a long backoff. As in TCP's slow start, each of them that
//! is served again lets two more be tried at once, and the next death ends that. The counts come
//! from the table, so a new leader continues where the last one stopped.

use super::Leadership;
use crate::ids::BundleId;
use crate::protocol::session::view::BrokerView;
use crate::state::Record;
use crate::table::Destination;
use std::collections::BTreeSet;

/// The bundles that may be tried now, although their backoff has not elapsed.
pub(super) fn early_retries<'a>(
    view: &'a BrokerView,
    leadership: &Leadership,
) -> BTreeSet<&'a BundleId> {
    let table = &view.table;
    let backoff = |bundle| view.config.crash_backoff(table.crashes(bundle));
    let mut waiting = Vec::new();
    let mut served = Vec::new();
    let mut opening = 0;
    // A bundle without a backoff was probably just opened beside the one that is at fault.
    for bundle in table.crashed().filter(|bundle| !backoff(bundle).is_zero()) {
        let Some(row) = table.get(bundle) else {
            continue;
        };
        match (&row.record, table.destination(bundle)) {
            (Record::Owned { .. }, None) => served.push(row.version),
            (_, Some(Destination::Unassigned { .. })) => waiting.push((bundle, row)),
            (Record::Assigning { .. }, Some(Destination::Broker(_)))
            | (_, Some(Destination::Opening)) => opening += 1,
            _ => {}
        }
    }
    let Some(&(last_bundle, last_death)) = waiting
        .iter()
        .max_by_key(|(bundle, row)| (row.version, *bundle))
    else {
        return BTreeSet::new();
    };
    let mut window = 2 * served
        .iter()
        .filter(|version| **version > last_death.version)
        .count();

    // The backoff protects the other bundles of a broker. While there are none, the waiting bundles
    // take turns within one backoff, so that a repair is noticed soon.
    if waiting.len() > 1 && table.holders().next().is_none() {
        let turn = backoff(last_bundle) / u32::try_from(waiting.len()).unwrap_or(u32::MAX);
        let waited = leadership
            .seen_since(last_death)
            .map(|since| view.now.since(since));
        window = usize::from(waited >= Some(turn.max(view.config.session_ttl)));
    }
    waiting.sort_unstable_by_key(|(bundle, row)| (table.crashes(bundle), row.version, *bundle));
    waiting.truncate(window.saturating_sub(opening));
    waiting.into_iter().map(|(bundle, _)| bundle).collect()
}
