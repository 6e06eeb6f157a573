//! Leaves a broker out of a round if its report omits most of its bundles, which have just arrived.
//!
//! Such a broker looks empty although it is not, and the load of its new bundles is still unknown.
//! An application can also omit some bundles permanently, such as idle ones. So an omitted bundle
//! is counted only if it has arrived since the previous round, and a leader's first round accepts
//! all reports.
//!
//! Short-lived bundles keep arriving, and can be gone before any report lists them. So the count of
//! omitted bundles is capped at the broker's growth: its current number of bundles minus the
//! highest number that its session had in the last [`ROUNDS_KEPT`] rounds.
//!
//! A broker that really is empty gets every new bundle, and the balancer must still fill it. So a
//! broker is excluded only if the count also exceeds half of the average number of bundles per
//! broker.
//!
//! # Limits
//!
//! - A broker that normally has less than that half, such as one of a small service, can seem empty.
//! - A broker that loses most of its bundles and gets others within those rounds can seem empty,
//!   until its report lists them.

use crate::balance::LoadView;
use crate::ids::{Holder, Position};
use crate::table::Table;
use std::collections::{BTreeMap, VecDeque};

/// For how many rounds the leader remembers the number of each session's bundles.
///
/// By default, `avg` acts on a moderate imbalance only after eight consecutive rounds, and starts
/// counting again if a broker is excluded. With a longer memory than that, waves of short-lived
/// bundles leave it enough rounds, whatever their period.
const ROUNDS_KEPT: usize = 10;

/// What a leader remembers of the earlier rounds of its term, to recognise arrivals.
#[derive(Debug)]
pub(super) struct EarlierRounds {
    /// The table's next position at the previous round.
    position: Position,
    /// How many bundles each session held in each of the last rounds, newest first.
    held: VecDeque<BTreeMap<Holder, usize>>,
}

impl EarlierRounds {
    /// Returns the `earlier` record of rounds, updated with a new round in which the leader has
    /// read `table`. `earlier` is `None` in the first round of a term.
    pub(super) fn with_round(earlier: Option<Self>, table: &Table) -> Self {
        let count = |holder: &Holder| (holder.clone(), table.held_by(holder).count());
        let mut held = earlier.map(|it| it.held).unwrap_or_default();
        held.push_front(table.holders().map(count).collect());
        held.truncate(ROUNDS_KEPT);
        Self {
            position: table.next(),
            held,
        }
    }

    fn most_held(&self, holder: &Holder) -> usize {
        let counts = self.held.iter().filter_map(|round| round.get(holder));
        counts.max().copied().unwrap_or(0)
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
        let gained = held.saturating_sub(earlier.most_held(holder));
        if 2 * omitted.min(gained) > held.max(usual) {
            load.brokers.remove(&holder.broker);
            view.stale.push(holder.broker.clone());
        }
    }
    view.stale.sort_unstable();
}
