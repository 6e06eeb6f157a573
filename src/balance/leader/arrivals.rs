//! Leaves a broker out of a round if its report omits most of its bundles, which have just arrived.
//!
//! Such a broker only seems empty, and nobody knows the load of those bundles yet. An application
//! may also omit bundles for good, such as idle ones. So only those count that have arrived since the
//! previous round, and a leader's first round takes all reports as they are.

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
        if 2 * omitted > held {
            load.brokers.remove(&holder.broker);
            view.stale.push(holder.broker.clone());
        }
    }
    view.stale.sort_unstable();
}
