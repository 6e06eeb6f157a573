//! The first step of a round: the load and the context that the strategy sees.

use super::Balancer;
use crate::balance::in_flight::holder;
use crate::balance::owned;
use crate::clock::Tick;
use crate::ids::{BrokerId, Position};
use crate::planner::{Budget, ClusterLoad};
use crate::protocol::MemberHistory;
use crate::table::Table;
use std::collections::BTreeMap;

impl Balancer {
    /// Corrects the reported load, which can be older than the table. Adds the load of each moving
    /// bundle to its destination, removes bundles from the reports of their former owners, and
    /// marks the bundles that must not move in this round.
    pub(in crate::balance) fn correct(
        &mut self,
        now: Tick,
        table: &Table,
        history: &MemberHistory,
        mut load: ClusterLoad,
    ) -> ClusterLoad {
        self.update_context(now, table, &load);
        if self.planning.first_round.is_none() {
            self.adopt_unserved_moves(table);
        }
        self.cool_down.expire(now);
        self.cool_down
            .add_unload_times(now, self.speedup, &mut load);
        self.read_moves(table);
        if self.shedder().is_reference() {
            self.queue.is_kept = false;
            for (broker, reported) in &mut load.brokers {
                reported.bundles.retain(|bundle, _| {
                    owned(table, broker, bundle).is_some()
                        && !self.moves.requested.contains_key(bundle)
                });
            }
        } else {
            self.project(now, table, &mut load);
            let refused = self.avoidance.refused_bundles(self.now, table);
            load.recently_moved.extend(refused);
            let context = &mut self.context;
            context.barred = self.avoidance.barred(table);
            context.newcomers = self.cool_down.newcomers(history, &load.recently_moved);
            self.rollout
                .limit_destinations(now, history, &load, &mut context.budget);
        }
        load.recently_moved
            .extend(self.cool_down.bundles().cloned());
        load
    }

    /// Counts an earlier leader's failed moves against the limits on concurrent moves. Otherwise,
    /// during a storage outage, each new leader would leave another batch of bundles unserved.
    fn adopt_unserved_moves(&mut self, table: &Table) {
        for bundle in table.attempts().bundles.keys() {
            if let Some(source) = self.cool_down.source_of(bundle) {
                self.moves
                    .interruptions
                    .begin(bundle, Position::ZERO, source.clone());
            }
        }
    }

    /// Updates the strategy's context for a new round: the brokers' profiles, the remaining budget
    /// of moves, and the elapsed time.
    fn update_context(&mut self, now: Tick, table: &Table, load: &ClusterLoad) {
        self.advance(now);
        let each = self.config.moves_per_broker_hour_max;
        let hourly = Budget {
            moves: self.config.moves_per_hour_max,
            brokers: load
                .brokers
                .keys()
                .map(|broker| (broker.clone(), each))
                .collect(),
        };
        let context = &mut self.context;
        context.profiles.clone_from(&self.profiles);
        context.budget = self.hourly_budget.left(now, hourly);
        context.budget.moves = context.budget.moves.min(self.config.moves_per_round_max);
        context.equalizes_scores = true;
        let since = |earlier| now.since(earlier).saturating_mul(self.speedup);
        context.elapsed = self.planning.last_round.map(since);
        context.observed = Some(since(self.planning.first_round.unwrap_or(now)));
        context
            .hand_overs
            .retain(|bundle, _| table.get(bundle).is_some());
    }

    /// Lists each bundle in the report of the broker that will have it, and marks the bundles that
    /// are already changing, so that the plan does not move them.
    fn project(&mut self, now: Tick, table: &Table, load: &mut ClusterLoad) {
        // Slow moves can outlast a round. The rest of their plan stays queued, unless the brokers
        // that it was made for have changed.
        self.queue.is_kept = self
            .moves
            .in_table
            .values()
            .any(|moving| moving.is_expected)
            && !self.shedder().ignores_load()
            && self.usable(load).eq(&self.queue.destinations);

        // A move counts for its destination from the moment it is queued. Otherwise the next plan
        // would correct the same imbalance again.
        let queued = self.queue.transfers.iter().filter(|_| self.queue.is_kept);
        let asked = queued.chain(self.moves.transfers());
        let asked = asked.filter(|transfer| transfer.is_current(table));
        let asked = asked.filter_map(|transfer| Some((&transfer.bundle, transfer.to.as_ref()?)));
        let in_table = self
            .moves
            .in_table
            .iter()
            .filter(|(_, moving)| moving.is_expected);
        let in_table = in_table.map(|(bundle, moving)| (bundle, &moving.to));
        let moving: BTreeMap<_, _> = asked.chain(in_table).collect();
        // A new leader has not seen the moves that the reports do not reflect yet.
        if self.planning.first_round.is_none() {
            self.projection.adopt(table, load);
        }
        self.projection
            .apply(now, table, &moving, load, &mut self.context.profiles);
        for (broker, reported) in &mut load.brokers {
            reported.bundles.retain(|bundle, _| {
                let is_moving = moving.contains_key(bundle);
                let is_asked = is_moving || self.moves.requested.contains_key(bundle);
                if !is_asked && owned(table, broker, bundle).is_some() {
                    return true;
                }
                // A bundle that is changing still loads its broker, but must not be moved again.
                // Any other one is left over in an outdated report.
                let counts = is_moving || holder(table, bundle) == Some(broker);
                if counts {
                    load.recently_moved.insert(bundle.clone());
                }
                counts
            });
        }
    }

    /// Returns the brokers that report their load and are not avoided.
    pub(super) fn usable<'a>(
        &'a self,
        load: &'a ClusterLoad,
    ) -> impl Iterator<Item = &'a BrokerId> {
        let brokers = load.brokers.keys();
        brokers.filter(|broker| !self.context.avoided.contains_key(*broker))
    }
}
