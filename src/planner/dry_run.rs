//! Dry runs: what a strategy would do if the load stayed as it is.

use super::{
    BrokerVerdict, ClusterLoad, Constraints, Context, Effect, Error, Findings, PairVerdict, Plan,
    Settings, Shedder, StopReason, plan_round,
};
use std::collections::BTreeMap;
use std::fmt;

/// A dry run of a strategy: plans rounds with the same load until a bundle would move, or until
/// more rounds would change nothing.
pub struct DryRun {
    settings: Settings,
    shedder: Box<dyn Shedder>,
    rounds: u32,
    rounds_max: u32,
    plan: Plan,
    findings: Option<Findings>,
    context: Context,
}

/// The result of a dry run: what a strategy would do if the load stayed the same.
#[derive(Clone, Debug, PartialEq)]
pub struct DryRunResult {
    /// The strategy and its settings.
    pub settings: Settings,
    /// The number of rounds that were planned. If the last round moves no bundle, later ones would
    /// not either.
    pub rounds: u32,
    /// The plan of the last round. If that round only says that a broker must wait for more rounds,
    /// the broker keeps the more specific verdict of an earlier round.
    pub plan: Plan,
    /// The expected effect of the final plan on the brokers' scores.
    pub effect: Effect,
}

/// Makes a dry run of each strategy with the same load, and returns the results in the order of
/// `strategies`.
///
/// # Errors
///
/// [`Error::OutOfRange`] if a setting is out of range.
///
/// # Examples
///
/// ```
/// use deedbook::planner::{ClusterLoad, Constraints, Mode, Resource, Strategy, compare};
///
/// let mut load = ClusterLoad::default();
/// for (name, percent) in [("a", 50.0), ("b", 42.0)] {
///     let broker = load.brokers.entry(name.parse()?).or_default();
///     broker.cpu = Some(Resource::new(percent, 100.0));
/// }
/// let all = Strategy::ALL.map(|strategy| strategy.settings(Mode::Safe));
/// for found in compare(&load, &Constraints::default(), all)? {
///     assert!(found.plan.moves.is_empty());
///     assert!(found.plan.brokers[&"a".parse()?].stopped.is_some());
/// }
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub fn compare(
    load: &ClusterLoad,
    constraints: &Constraints,
    strategies: impl IntoIterator<Item = Settings>,
) -> Result<Vec<DryRunResult>, Error> {
    let strategies = strategies.into_iter();
    let rehearsed = strategies.map(|settings| {
        let mut rehearsal = DryRun::new(settings)?;
        while rehearsal.round(load, constraints) {}
        Ok(rehearsal.finish(load))
    });
    rehearsed.collect()
}

impl DryRun {
    /// Creates a dry run of a strategy that has seen no earlier rounds.
    ///
    /// # Errors
    ///
    /// [`Error::OutOfRange`] if a setting is out of range.
    pub fn new(settings: Settings) -> Result<Self, Error> {
        Ok(Self {
            shedder: settings.clone().build()?,
            rounds: 0,
            // One round more than the longest wait: after that the strategy waits for nothing.
            rounds_max: settings.rounds_waited().saturating_add(1),
            plan: Plan::default(),
            findings: None,
            context: Context::default(),
            settings,
        })
    }

    /// Sets the context of every round, with the brokers' metrics, labels and move costs.
    #[must_use]
    pub fn with_context(mut self, context: Context) -> Self {
        self.context = context;
        self
    }

    /// Returns what the last round found besides its plan, such as scores by metric; `None` if the
    /// strategy reports no findings.
    #[must_use]
    pub fn findings(&self) -> Option<&Findings> {
        self.findings.as_ref()
    }

    /// Plans one more round. Returns `true` if no bundle has moved yet, but a later round may move
    /// one.
    ///
    /// The new plan replaces the previous one. However, a broker or pair that has only started to
    /// wait again keeps its earlier verdict, which says why it could not shed.
    pub fn round(&mut self, load: &ClusterLoad, constraints: &Constraints) -> bool {
        self.rounds += 1;
        let (plan, findings) = plan_round(&mut *self.shedder, load, constraints, &self.context);
        self.findings = findings;
        let earlier = std::mem::replace(&mut self.plan, plan);
        for (broker, verdict) in earlier.brokers {
            if let Some(later) = self.plan.brokers.get_mut(&broker)
                && waits(later)
                && !waits(&verdict)
            {
                *later = verdict;
            }
        }
        let key = |pair: &PairVerdict| (pair.hot.clone(), pair.cold.clone());
        let earlier = earlier.pairs.into_iter().filter(PairVerdict::is_due);
        let mut due: BTreeMap<_, _> = earlier.map(|pair| (key(&pair), pair)).collect();
        for later in self.plan.pairs.iter_mut().filter(|pair| !pair.is_due()) {
            if let Some(pair) = due.remove(&key(later)) {
                *later = pair;
            }
        }
        let moves = !self.plan.moves.is_empty() || !self.plan.unloads.is_empty();
        !moves && self.rounds < self.rounds_max && self.plan.brokers.values().any(waits)
    }

    /// Ends the dry run, and returns its last plan with the effect of that plan on `load`.
    #[must_use]
    pub fn finish(self, load: &ClusterLoad) -> DryRunResult {
        DryRunResult {
            settings: self.settings,
            rounds: self.rounds,
            effect: self.plan.effect(load),
            plan: self.plan,
        }
    }
}

impl fmt::Debug for DryRun {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DryRun")
            .field("settings", &self.settings)
            .field("rounds", &self.rounds)
            .finish_non_exhaustive()
    }
}

/// Whether a broker sheds nothing only because the imbalance has not lasted long enough.
fn waits(verdict: &BrokerVerdict) -> bool {
    matches!(
        verdict.stopped,
        Some(StopReason::TooFewHits { .. } | StopReason::NotUnevenForLong(_))
    )
}
