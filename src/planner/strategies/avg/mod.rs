//! The avg strategy: pairs the most loaded broker with the least loaded one, and evens out pairs
//! that differ enough for long enough.

// Where to read: `safe` has one round of the default mode, and `reference` one of Apache Pulsar.
// Both rank the brokers into a `pair` at a time, ask `hits` whether the pair is due, compute an
// `amount`, and let `select` choose the bundles.
mod amount;
mod config;
mod hits;
mod pair;
mod reference;
mod safe;
mod select;

pub use crate::planner::{Mode, Weights};
pub use config::Config;
pub use hits::HitCounts;
pub(in crate::planner) use safe::Basis;

use crate::ids::BrokerId;
use crate::planner::common::metric_load::MetricLoad;
use crate::planner::common::model::{Estimator, LastingLoad, Scoring};
use crate::planner::common::unsettled::UnreportedMoves;
use crate::planner::placement::ByLoad;
use crate::planner::strategies::two_modes::with_settings;
use crate::planner::{ClusterLoad, Constraints, Context, Findings, Placement, Plan, Shedder};
use hits::HitCounter;
use safe::Round;
use std::collections::{BTreeMap, BTreeSet};

/// Pairs the most loaded broker with the least loaded one, the second with the second, and so on.
///
/// A pair is triggered if its scores differ by the low or the high threshold for the number of
/// rounds that is configured for that threshold. Then a share of the difference in traffic moves
/// from the hotter to the colder broker: by messages if that is worth a move, else by bytes, the
/// biggest bundle that fits first.
///
/// [`Mode::Reference`] decides like Apache Pulsar. [`Mode::Safe`], the default, plans by the load
/// that lasts, and makes only moves that help. In a leader, it also adapts the thresholds to the
/// cluster's load, and brings brokers to the even level with several partners if necessary. To get
/// the same in your own loop, set [`Context::observed`]. The manual's page on strategies,
/// [Strategies](crate::guide::strategies), has the rules.
///
/// # Examples
///
/// ```
/// use deedbook::planner::avg::AvgShedder;
/// use deedbook::planner::{BrokerLoad, BundleLoad, ClusterLoad, Constraints, Resource, Shedder};
///
/// // One broker serves two busy bundles, and the other is idle.
/// let mut busy = BrokerLoad::default();
/// busy.cpu = Some(Resource::new(80.0, 100.0));
/// for bundle in ["acme/orders/0x00000000_0x80000000", "acme/orders/0x80000000_0xffffffff"] {
///     let mut load = BundleLoad::default();
///     load.short_term.message_rate_in = 5_000.0;
///     busy.bundles.insert(bundle.parse()?, Some(load));
/// }
/// let mut idle = BrokerLoad::default();
/// idle.cpu = Some(Resource::new(0.0, 100.0));
/// let load = ClusterLoad::from_iter([("busy".parse()?, busy), ("idle".parse()?, idle)]);
///
/// // The difference could be a burst, so the first round only counts a hit.
/// let mut shedder = AvgShedder::default();
/// let plan = shedder.plan(&load, &Constraints::default());
/// assert!(plan.moves.is_empty());
///
/// let plan = shedder.plan(&load, &Constraints::default());
/// assert_eq!(plan.moves.len(), 1);
/// assert_eq!(plan.moves[0].to.as_str(), "idle");
/// assert_eq!(plan.moves[0].to_score_after, 40.0);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Default)]
pub struct AvgShedder {
    config: Config,
    hits: HitCounter,
    /// The brokers that should have shed in the last round, but could move no bundle.
    stuck: BTreeSet<BrokerId>,
    estimator: Estimator,
    unreported: UnreportedMoves,
    /// The findings of the last round, if it balanced a metric.
    findings: Option<Findings>,
}

with_settings!(AvgShedder);

impl AvgShedder {
    /// Returns each broker's hit counts, from which the next round continues; a broker that is not
    /// listed has none.
    #[must_use]
    pub const fn hits(&self) -> &BTreeMap<BrokerId, HitCounts> {
        self.hits.counts()
    }

    fn plan_safely(
        &mut self,
        load: &ClusterLoad,
        constraints: &Constraints,
        context: &Context,
        basis: Basis,
    ) -> Plan {
        let weights = basis.weights(&self.config);
        let mut lasting = LastingLoad::observe(&mut self.estimator, load, weights, context);
        if let Basis::Metric { has_limit: false } = basis {
            lasting.limit_points = f64::INFINITY;
        }
        let mut round = Round::new(self, &lasting, constraints, basis);
        round.admit_newcomers(&context.newcomers);
        let mut plan = round.plan();
        lasting.restore_reported(&mut plan);
        self.await_reports(&plan);
        plan
    }
}

// The global planner runs the steps of a safe round itself, and changes the plan between them.
impl AvgShedder {
    /// Records the reports of a round, and returns the estimate of the sustained load.
    pub(crate) fn observe<'a>(
        &mut self,
        load: &'a ClusterLoad,
        context: &Context,
    ) -> LastingLoad<'a> {
        LastingLoad::observe(&mut self.estimator, load, self.config.weights, context)
    }

    /// Plans one round in safe mode. Does not remember the planned moves until the reports show
    /// them, which is left to `await_reports`.
    pub(in crate::planner) fn decide_safely(
        &mut self,
        lasting: &LastingLoad<'_>,
        constraints: &Constraints,
        basis: Basis,
    ) -> Plan {
        Round::new(self, lasting, constraints, basis).plan()
    }

    /// Resets the hit counts of every source and destination in `plan`.
    pub(crate) fn reset_hits(&mut self, plan: &Plan) {
        for planned in &plan.moves {
            self.hits.forget(&planned.from);
            self.hits.forget(&planned.to);
        }
    }

    /// Remembers the moves of a plan until the reports show them.
    pub(crate) fn await_reports(&mut self, plan: &Plan) {
        self.unreported.add(&plan.moves);
    }
}

impl Shedder for AvgShedder {
    fn plan(&mut self, load: &ClusterLoad, constraints: &Constraints) -> Plan {
        self.plan_with(load, constraints, &Context::default())
    }

    fn plan_with(
        &mut self,
        load: &ClusterLoad,
        constraints: &Constraints,
        context: &Context,
    ) -> Plan {
        self.findings = None;
        if self.config.mode == Mode::Reference {
            return reference::plan(load, constraints, &self.config, &mut self.hits);
        }
        let Some(by_metric) = MetricLoad::new(load, &context.profiles, self.config.weights) else {
            return self.plan_safely(load, constraints, context, Basis::Resources);
        };
        let basis = Basis::Metric {
            has_limit: by_metric.has_limit,
        };
        let mut plan = self.plan_safely(&by_metric.load, constraints, context, basis);
        self.findings = Some(by_metric.restore(&mut plan, load));
        plan
    }

    fn findings(&self) -> Option<&Findings> {
        self.findings.as_ref()
    }

    fn settings_json(&self) -> Option<String> {
        let strategy = crate::planner::Strategy::Avg;
        crate::planner::shedder::to_json(strategy, &self.config)
    }

    fn spread_tolerated(&self) -> Option<f64> {
        Some(self.config.low_threshold_points)
    }

    fn noise(&self) -> f64 {
        self.estimator.noise()
    }

    fn default_placement(&self) -> Box<dyn Placement> {
        Box::new(ByLoad::new(Scoring::by_resources(self.config.weights)))
    }

    fn is_reference(&self) -> bool {
        self.config.mode == Mode::Reference
    }
}
