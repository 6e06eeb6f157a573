//! Leaves a broker out of a round if its report omits most of its bundles, which have just arrived.
//!
//! Such a broker looks empty although it is not, and the load of its new bundles is still unknown.
//! An application can also omit some bundles permanently, such as idle ones. So an omitted bundle
//! is counted only if it has arrived since the previous round, and a leader's first round accepts
//! all reports.
//!
//! Short-lived bundles keep arriving, and can be gone before any report lists them. So the count of
//! omitted bundles is capped at the broker's growth: its current number of bundles minus the
//! highest number that its session had in any earlier round. Comparing with only the previous round
//! would exclude the broker again for each wave of such bundles, and `avg` acts only on an
//! imbalance that it sees in consecutive rounds.
//!
//! A broker that really is empty gets every new bundle, and the balancer must still fill it. So a
//! broker is excluded only if the count also exceeds half of the average number of bundles per
//! broker.
//!
//! # Limits
//!
//! - A broker that normally has less than that half, such as one of a small service, can seem empty.
//! - A broker that loses most of its bundles and gets others in the same session can seem empty,
//!   until its report lists them.

use crate::balance::LoadView;
use crate::ids::{Holder, Position};
use crate::table::Table;
use std::collections::{BTreeMap, BTreeSet};

/// What a leader remembers of the earlier rounds of its term, to recognise arrivals.
#[derive(Debug)]
pub(super) struct EarlierRounds {
    /// The table's next position at the previous round.
    position: Position,
    /// The most bundles that each session has held in any round.
    most_held: BTreeMap<Holder, usize>,
}

impl EarlierRounds {
    /// Adds a round to the `earlier` ones, and forgets the sessions that have neither bundles nor a
    /// report in it.
    pub(super) fn with_round(earlier: Option<Self>, table: &Table, view: &LoadView) -> Self {
        let earlier = earlier.map(|it| it.most_held).unwrap_or_default();
        let held = table.holders().map(|holder| {
            let most = earlier.get(holder).copied().unwrap_or(0);
            (holder.clone(), most.max(table.held_by(holder).count()))
        });
        let mut most_held = BTreeMap::from_iter(held);
        let holding = BTreeSet::from_iter(table.holders().map(|holder| &holder.broker));
        most_held.extend(earlier.into_iter().filter(|(Holder { broker, .. }, _)| {
            !holding.contains(broker) && view.load.brokers.contains_key(broker)
        }));
        Self {
            position: table.next(),
            most_held,
        }
    }
}

/// Removes from `view.load` each broker whose report omits most of its bundles because they have
/// just arrived, and lists that broker in `view.stale`.
pub(super) fn exclude_outdated_reports(
    view: &mut LoadView,
    table: &Table,
    earlier: &EarlierRounds,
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
            let is_omitted = row.chosen_at() >= earlier.position
                && !report.bundles.contains_key(bundle)
                && !load.recently_moved.contains(bundle);
            omitted += usize::from(is_omitted);
        }
        let gained = held.saturating_sub(earlier.most_held.get(holder).copied().unwrap_or(0));
        if 2 * omitted.min(gained) > held.max(usual) {
            load.brokers.remove(&holder.broker);
            view.stale.push(holder.broker.clone());
        }
    }
    view.stale.sort_unstable();
}
