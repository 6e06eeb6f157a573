//! The global planner: evens out a whole cluster with the fewest and lightest moves.

mod config;
mod explain;
mod search;
mod source;
mod state;

pub use config::Config;

use crate::planner::avg::AvgShedder;
use crate::planner::avg::Basis;
use crate::planner::common::metric_load::MetricLoad;
use crate::planner::common::model::LastingLoad;
use crate::planner::{
    ClusterLoad, Constraints, Context, Error, Mode, PairVerdict, Placement, Plan, SearchVerdict,
    Shedder, StopReason,
};
use state::SearchState;
use std::collections::BTreeSet;

/// Searches for moves over the whole cluster instead of within pairs.
///
/// It acts in the rounds in which the [avg strategy](AvgShedder), in its safe mode, triggers a
/// pair, so that noise moves nothing. Its goal is the level of an even cluster: the score of every
/// broker if all were equally loaded. Bundles move from the hottest broker that can shed to the
/// coldest one that can receive, until all scores are within the tolerance of the level.
///
/// - Each move is allowed, lowers the sum of the squares of all scores, whether CPU and memory
///   follow messages or bytes, and makes its destination no hotter than its source was.
/// - The plan is no worse than that of the avg strategy, cut to its move limit: that sum is no
///   higher, and no more load is above the tolerance. Of two plans that leave the same load above
///   it, the one that moves less traffic wins.
/// - A longer search gives a better plan. Its length is counted in steps, so the same input gives
///   the same plan on every machine.
///
/// # Examples
///
/// ```
/// use deedbook::planner::global::{Config, GlobalPlanner};
/// use deedbook::planner::{BrokerLoad, BundleLoad, ClusterLoad, Constraints, Resource, Shedder};
/// use deedbook::planner::Traffic;
///
/// let mut load = ClusterLoad::default();
/// for (name, bundles) in [("a", 8), ("b", 2), ("c", 2)] {
///     let rate = |bundles| Traffic {
///         message_rate_in: f64::from(bundles) * 1000.0,
///         ..Traffic::default()
///     };
///     let broker = load.brokers.entry(name.parse()?).or_default();
///     broker.cpu = Some(Resource::new(f64::from(bundles) * 10.0, 100.0));
///     broker.traffic = rate(bundles);
///     for index in 0..bundles {
///         let bundle = format!("acme/{name}/{index:#010x}_{:#010x}", index + 1).parse()?;
///         let short_term = rate(1);
///         broker.bundles.insert(bundle, Some(BundleLoad { short_term, ..BundleLoad::default() }));
///     }
/// }
/// let mut planner = GlobalPlanner::new(Config::default())?;
/// planner.plan(&load, &Constraints::default());
/// let plan = planner.plan(&load, &Constraints::default());
/// // A difference of 60 points is due in the second round. The level is 40 points.
/// let to: Vec<_> = plan.moves.iter().map(|planned| planned.to.as_str()).collect();
/// assert_eq!(to, ["b", "c", "b", "c"]);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Default)]
pub struct GlobalPlanner {
    config: Config,
    avg: AvgShedder,
}

impl GlobalPlanner {
    /// Creates a planner without memory of earlier rounds.
    ///
    /// # Errors
    ///
    /// [`Error::OutOfRange`] if a setting is out of range.
    pub fn new(mut config: Config) -> Result<Self, Error> {
        config.check()?;
        config.avg.mode = Mode::Safe;
        // The search explains bundles itself.
        let mut brief = config.avg.clone();
        brief.explain_bundles = false;
        let avg = AvgShedder::new(brief)?;
        Ok(Self { config, avg })
    }

    /// Returns the planner's settings.
    #[must_use]
    pub const fn config(&self) -> &Config {
        &self.config
    }
}

impl Shedder for GlobalPlanner {
    fn settings_json(&self) -> Option<String> {
        let strategy = crate::planner::Strategy::Global;
        crate::planner::shedder::to_json(strategy, &self.config)
    }

    fn plan(&mut self, load: &ClusterLoad, constraints: &Constraints) -> Plan {
        self.plan_with(load, constraints, &Context::default())
    }

    fn spread_tolerated(&self) -> Option<f64> {
        self.avg.spread_tolerated()
    }

    fn default_placement(&self) -> Box<dyn Placement> {
        self.avg.default_placement()
    }

    fn noise(&self) -> f64 {
        self.avg.noise()
    }

    fn plan_with(
        &mut self,
        load: &ClusterLoad,
        constraints: &Constraints,
        context: &Context,
    ) -> Plan {
        let by_cpu = MetricLoad::of_cpu(load, &context.profiles);
        let (planned, basis) = match &by_cpu {
            Some(by_cpu) => (&by_cpu.load, Basis::Metric { has_limit: true }),
            None => (load, Basis::Resources),
        };
        let mut lasting = self.avg.observe(planned, context);
        // The search ranks plans by the sum of squares.
        lasting.equalizes_scores = false;
        // The search's tolerance is a fixed number of points, so the thresholds must be too.
        lasting.uses_level = false;
        let mut plan = self.avg.decide_safely(&lasting, constraints, basis);
        if plan.pairs.iter().any(PairVerdict::is_due) {
            self.search(&lasting, constraints, &mut plan);
            self.avg.reset_hits(&plan);
        }
        lasting.restore_reported(&mut plan);
        self.avg.await_reports(&plan);
        if let Some(by_cpu) = &by_cpu {
            by_cpu.restore(&mut plan, load);
        }
        plan
    }
}

impl GlobalPlanner {
    /// Searches the whole cluster for moves that are at least as good as those of the `avg`
    /// strategy in `plan`, and puts them in their place.
    fn search(&self, lasting: &LastingLoad<'_>, constraints: &Constraints, plan: &mut Plan) {
        let load = lasting.load();
        let given = std::mem::take(&mut plan.moves);
        for pair in &mut plan.pairs {
            // The moves of the pairs are replaced, and so are their amounts.
            pair.amount = None;
        }
        let mut taking_part = Vec::with_capacity(plan.brokers.len());
        for (broker, verdict) in &mut plan.brokers {
            let sound = load
                .brokers
                .get(broker)
                .is_some_and(|load| load.traffic.is_sound());
            if matches!(
                verdict.stopped,
                Some(StopReason::NoData | StopReason::Drained | StopReason::Unsettled)
            ) {
                continue;
            }
            verdict.kept.clear();
            if sound {
                taking_part.push(broker.clone());
            } else {
                let broker = broker.clone();
                verdict.stopped = Some(StopReason::UnsoundTraffic { broker });
            }
        }
        let mut state = SearchState::new(&self.config, constraints, load, taking_part.iter());
        state.guard.lasting = Some(lasting);
        let before = state.outcome;
        let avg = state.run(&given);
        let after = state.outcome;
        plan.moves.extend(state.moves());
        plan.search = Some(SearchVerdict {
            level: state.level,
            potential_before: before.imbalance.worst(),
            potential_after: after.imbalance.worst(),
            potential_after_avg: avg.imbalance.worst(),
            moved_share: after.moved,
            moved_share_avg: avg.moved,
            excess_before: before.excess,
            excess_after: after.excess,
            above_before: before.above,
            above_after: after.above,
            steps: self.config.steps_max - state.steps_left,
        });
        let sources: BTreeSet<_> = plan.moves.iter().map(|planned| &planned.from).collect();
        for index in 0..state.brokers.len() {
            let stop_reason = state.stop_reason(index);
            let Some(broker) = state.brokers.get(index).map(|broker| broker.state.id) else {
                continue;
            };
            if let Some(verdict) = plan.brokers.get_mut(broker) {
                if self.config.avg.explain_bundles {
                    verdict.kept = state.kept(index, &stop_reason);
                }
                verdict.stopped = (!sources.contains(broker)).then_some(stop_reason);
            }
        }
    }
}
