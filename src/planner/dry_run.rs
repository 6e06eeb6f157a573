//! Dry runs: what a strategy would do if the load stayed as it is.

use super::{
    BrokerVerdict, ClusterLoad, Constraints, Context, Effect, Error, Findings, PairVerdict, Plan,
    Settings, Shedder, StopReason, plan_round,
};
use std::collections::BTreeMap;
use std::fmt;

/// Shows a strategy the same load round after round, until a bundle moves or the strategy waits for
/// nothing more.
pub struct DryRun {
    settings: Settings,
    shedder: Box<dyn Shedder>,
    rounds: u32,
    rounds_max: u32,
    plan: Plan,
    findings: Option<Findings>,
    context: Context,
}

/// What a strategy would do.
#[derive(Clone, Debug, PartialEq)]
pub struct DryRunResult {
    /// The strategy and its settings.
    pub settings: Settings,
    /// The number of rounds. Either a bundle moves in the last one, or none ever does.
    pub rounds: u32,
    /// The final plan. If a broker has to wait for its next turn, its stop reason of the last turn
    /// is given instead.
    pub plan: Plan,
    /// The effect of that plan.
    pub effect: Effect,
}

/// Returns what each strategy would do about a load, in the given order.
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
    /// Prepares the dry run of a strategy without memory.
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

    /// Shows the strategy these metrics, labels and move costs too.
    #[must_use]
    pub fn with_context(mut self, context: Context) -> Self {
        self.context = context;
        self
    }

    /// Returns the findings of the last round.
    #[must_use]
    pub fn findings(&self) -> Option<&Findings> {
        self.findings.as_ref()
    }

    /// Runs one more round. Returns whether another round may show something new.
    ///
    /// The new plan replaces the previous one, except where it only says that a count started
    /// again: the reason that stopped a broker in its turn tells more.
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

    /// Returns the result for the load shown.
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
