//! Records what happens to a cluster in a run, to be measured later.

use crate::balance::MoveReport;
use crate::clock::Tick;
use crate::compactor::{Counters, Policy};
use crate::ids::{BrokerId, BundleId};
use crate::planner::{self, BrokerLoad, Mode, Plan, Traffic, Weights};
use crate::protocol::Answer;
use crate::sim::load::LoadModel;
use crate::sim::measures::{BrokerScore, Cost, History, Moment, Moved};
use crate::sim::scenario::Scenario;
use crate::table::Table;
use std::collections::BTreeMap;
use std::time::Duration;

/// Records the history of one run.
#[derive(Debug)]
pub(super) struct Recorder {
    history: History,
    /// The current round, with its cost so far.
    round: Moment,
    /// How many log entries the scenario had written when the current round began.
    entries: u64,
    departures: Departures,
    /// The reason of each planned move that has not ended.
    causes: BTreeMap<BundleId, String>,
    /// The counters from which the default policy decides whether it would compact the log.
    compaction: Counters,
}

/// The scores of all brokers at one moment, and the traffic of the cluster.
#[derive(Debug)]
pub(super) struct ClusterScores {
    brokers: Vec<Option<BrokerScore>>,
    traffic: Traffic,
}

impl Recorder {
    /// Creates a recorder for `scenario`, with an empty history.
    pub(super) fn new(scenario: &Scenario) -> Self {
        Self {
            history: History {
                brokers: scenario.load.brokers().cloned().collect(),
                ..History::default()
            },
            round: Moment {
                round: 0,
                at: Duration::ZERO,
                standings: Vec::new(),
                cost: Cost::default(),
            },
            entries: 0,
            departures: Departures {
                within: scenario.undone_within,
                left: BTreeMap::new(),
            },
            causes: BTreeMap::new(),
            compaction: Counters::default(),
        }
    }

    pub(super) const fn history(&self) -> &History {
        &self.history
    }

    pub(super) fn into_history(self) -> History {
        self.history
    }

    /// Computes the score of every broker, and the cluster's total traffic. `load` returns a
    /// broker's resource usage, the usage of its fullest application metric in percent, and its
    /// number of bundles, or `None` if the broker is not alive.
    pub(super) fn scores(
        &self,
        mut load: impl FnMut(&BrokerId) -> Option<(BrokerLoad, f64, u32)>,
    ) -> ClusterScores {
        let mut traffic = Traffic::default();
        let brokers = self.history.brokers.iter().map(|broker| {
            let (load, metrics, bundles) = load(broker)?;
            traffic = traffic + load.traffic;
            let score = planner::score(&load, Weights::default(), Mode::Safe)?;
            #[expect(clippy::cast_possible_truncation, reason = "a plot needs no more")]
            let points = score.points.max(metrics) as f32;
            Some(BrokerScore { points, bundles })
        });
        ClusterScores {
            brokers: brokers.collect(),
            traffic,
        }
    }

    /// Begins a round, at this time since the scenario began.
    pub(super) fn begin_round(&mut self, at: Duration) {
        self.round.round += 1;
        self.round.at = at;
        self.round.cost = Cost::default();
    }

    /// Records an event that happened before this round's plan.
    pub(super) fn record_event(&mut self, what: String) {
        self.history.events.push((self.round.round, what));
    }

    /// Records the brokers' true scores in the current round, after its events and before its
    /// moves.
    pub(super) fn scores_before(&mut self, before: ClusterScores) {
        self.round.standings = before.brokers;
    }

    /// Adds `time`, a sum over all bundles, to the unavailability of the current round.
    pub(super) fn record_unavailable(&mut self, time: Duration) {
        self.round.cost.unavailable += time;
    }

    /// Stores the reason for each move in `plan` until the move ends, which may be in a later
    /// round.
    pub(super) fn record_plan(&mut self, plan: &Plan) {
        for (bundle, from, _) in plan.departures() {
            let cause = plan.cause(from).map(|cause| cause.to_string());
            self.causes
                .insert(bundle.clone(), cause.unwrap_or_default());
        }
    }

    /// Adds the successful moves in `reports` to the history. Notes whether each one undid an
    /// earlier move, and whether it left its destination busier than its source had been.
    pub(super) fn record_moves(
        &mut self,
        now: Duration,
        after: &ClusterScores,
        reports: &[MoveReport],
        table: &Table,
        model: &LoadModel,
    ) {
        let made = reports.iter();
        let made = made.filter(|report| matches!(report.answer, Answer::Done { .. }));
        for MoveReport { transfer, .. } in made {
            let bundle = &transfer.bundle;
            let from = &transfer.from;
            let owner = table.get(bundle).and_then(|row| row.record.holder());
            let Some(to) = owner.map(|owner| owner.broker.clone()) else {
                continue;
            };
            let load = model.bundle(bundle, now).short_term;
            let share = |part: f64, all: f64| if all > 0.0 { part / all } else { 0.0 };
            let messages = share(load.messages(), after.traffic.messages());
            let bytes = share(load.bytes(), after.traffic.bytes());
            let cause = self.causes.remove(bundle);
            let before = self.points(&self.round.standings, from);
            self.history.moves.push(Moved {
                round: self.round.round,
                bundle: bundle.clone(),
                from: from.clone(),
                share: f64::midpoint(messages, bytes),
                because: cause.unwrap_or_default(),
                is_back: self.departures.note(now, bundle, from, &to),
                is_wrong: self.points(&after.brokers, &to) > before,
                to,
            });
        }
    }

    fn points(&self, scores: &[Option<BrokerScore>], broker: &BrokerId) -> Option<f32> {
        let index = self.history.brokers.binary_search(broker).ok()?;
        Some(scores.get(index)?.as_ref()?.points)
    }

    /// Adds the current round and its cost to the history. `entries` is the number of log entries
    /// since the scenario began, and `rows` the number of rows in the table.
    pub(super) fn end_round(&mut self, entries: u64, rows: usize, now: Tick) {
        let cost = &mut self.round.cost;
        cost.entries = entries - self.entries;
        self.entries = entries;
        self.compaction.entries += cost.entries;
        self.compaction.rows = rows as u64;
        if Policy::default().due(&self.compaction, now).is_some() {
            cost.compactions = 1;
            self.compaction = Counters {
                snapshot_rows: rows as u64,
                last_attempt: now,
                ..Counters::default()
            };
        }
        self.history.moments.push(self.round.clone());
    }
}

/// Remembers which brokers shed which bundles, to find the moves that were undone.
#[derive(Clone, Debug)]
struct Departures {
    /// The time within which a bundle must return to a former owner for its move to count as
    /// undone.
    within: Duration,
    left: BTreeMap<(BundleId, BrokerId), Duration>,
}

impl Departures {
    /// Records the move of a bundle, and returns whether it undoes an earlier move, because the
    /// bundle left the broker `to` no longer than `within` ago.
    fn note(&mut self, at: Duration, bundle: &BundleId, from: &BrokerId, to: &BrokerId) -> bool {
        self.left.insert((bundle.clone(), from.clone()), at);
        let left = self.left.remove(&(bundle.clone(), to.clone()));
        left.is_some_and(|left| at.saturating_sub(left) <= self.within)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    #[test]
    fn move_counts_as_undone_if_the_bundle_returns_soon() {
        let bundle: BundleId = "t/n/0x00000000_0xffffffff".parse().unwrap();
        let [a, b, c] = ["a", "b", "c"].map(|name| BrokerId::new(name).unwrap());
        let mut departures = Departures {
            within: MINUTE * 60,
            left: BTreeMap::new(),
        };
        assert!(!departures.note(MINUTE, &bundle, &a, &b));
        assert!(!departures.note(MINUTE * 2, &bundle, &b, &c));
        assert!(departures.note(MINUTE * 3, &bundle, &c, &a), "by a detour");
        assert!(
            !departures.note(MINUTE * 90, &bundle, &a, &b),
            "too long ago"
        );
    }
}
