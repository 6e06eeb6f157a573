//! Leaves a broker out of a round if its report omits most of its bundles, which have just arrived.
//!
//! Such a broker only seems empty, and nobody knows the load of those bundles yet. An application
//! may also omit bundles for good, such as idle ones. So only those count that have arrived since the
//! previous round, and a leader's first round takes all reports as they are.
//!
//! A broker that really is empty gets every new bundle, and must still be filled. So the arrivals must
//! also exceed half of the usual number of bundles on a broker.
//!
//! # Limits
//!
//! - A broker that normally has less than that half, such as one of a small service, can seem empty.
//! - A broker stays out for as long as that many of its bundles are replaced between any two rounds.

use crate::balance::LoadView;
use crate::ids::Position;
use crate::table::Table;

/// `previous_round` is the table's next position at that round.
pub(super) fn exclude_outdated_reports(
    view: &mut LoadView,
    table: &Table,
    previous_round: Position,
) {
    let load = &mut view.load;
    if load.brokers.values().all(|it| it.bundles.is_empty()) {
        return;
    }
    let counts = table.holders().map(|holder| table.held_by(holder).count());
    let counts = Vec::from_iter(counts.filter(|count| *count > 0));
    let usual = counts.iter().sum::<usize>() / counts.len().max(1);
    for holder in table.holders() {
        let Some(report) = load.brokers.get(&holder.broker) else {
            continue;
        };
        let (mut held, mut omitted) = (0_usize, 0);
        for (bundle, row) in table.held_by(holder) {
            held += 1;
            // The balancer and its strategy already allow for the moves that they know of.
            let is_omitted = row.chosen_at() >= previous_round
                && !report.bundles.contains_key(bundle)
                && !load.recently_moved.contains(bundle);
            omitted += usize::from(is_omitted);
        }
        if 2 * omitted > held.max(usual) {
            load.brokers.remove(&holder.broker);
            view.stale.push(holder.broker.clone());
        }
    }
    view.stale.sort_unstable();
}
