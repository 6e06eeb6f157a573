//! Runs many trials in parallel: variants of a scenario's strategy, each with several seeds.

use crate::scenario::Setup;
use crate::{Error, interrupt, parallel};
use deedbook::planner::{ClusterLoad, Constraints, Mode, PlacementKind, Plan, Settings, Shedder};
use deedbook::sim::run::FastRun;
use indicatif::ProgressBar;
use std::ops::ControlFlow;

/// The name of the variant that does not balance.
pub(crate) const NO_STRATEGY: &str = "none";

/// A strategy with its settings, and the placement for destinations that it leaves open.
#[derive(Clone, Debug)]
pub(crate) struct Variant {
    pub(crate) name: String,
    /// The settings of the strategy, or `None` to show what happens without balancing.
    pub(crate) shedder: Option<Settings>,
    pub(crate) placement: Option<PlacementKind>,
    pub(crate) switch: Option<Switch>,
}

/// A change of settings in the middle of a run.
#[derive(Clone, Debug)]
pub(crate) struct Switch {
    pub(crate) after_round: u32,
    pub(crate) to: Settings,
}

/// The strategy that never moves a bundle.
#[derive(Clone, Debug)]
struct NoShedder;

impl Shedder for NoShedder {
    fn plan(&mut self, _: &ClusterLoad, _: &Constraints) -> Plan {
        Plan::default()
    }
}

/// One run: a variant with a seed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Run {
    pub(crate) seed: u64,
    /// The index of the variant.
    pub(crate) variant: usize,
}

/// How a run ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// The run reached the end of the scenario.
    Whole,
    /// Ctrl-C stopped the run.
    Cut,
}

impl Variant {
    /// Creates a variant that is named after its strategy.
    pub(crate) fn new(shedder: Settings, placement: Option<PlacementKind>) -> Self {
        let name = match shedder.mode() {
            Mode::Reference => format!("{} (reference)", shedder.strategy()),
            _ => shedder.strategy().to_string(),
        };
        Self {
            name,
            shedder: Some(shedder),
            placement,
            switch: None,
        }
    }

    pub(crate) fn without_strategy(placement: Option<PlacementKind>) -> Self {
        Self {
            name: NO_STRATEGY.to_owned(),
            shedder: None,
            placement,
            switch: None,
        }
    }

    pub(crate) fn strategy_name(&self) -> &'static str {
        let shedder = self.shedder.as_ref();
        shedder.map_or(NO_STRATEGY, |shedder| shedder.strategy().name())
    }

    pub(crate) fn mode(&self) -> Mode {
        self.shedder.as_ref().map_or(Mode::Safe, Settings::mode)
    }

    /// Returns this variant with another placement, which is added to its name.
    pub(crate) fn placed(self, placement: PlacementKind) -> Self {
        Self {
            name: format!("{}, placed by {placement}", self.name),
            placement: Some(placement),
            ..self
        }
    }
}

/// Executes the runs in parallel, until all are done or Ctrl-C is pressed. Calls `prepare` on each
/// run before its first round, and `keep` when it ends or is interrupted. Returns the results of
/// `keep`, sorted by run.
pub(crate) fn run_all<T: Send>(
    setup: &Setup,
    variants: &[Variant],
    runs: &[Run],
    bar: &ProgressBar,
    prepare: fn(FastRun) -> FastRun,
    keep: impl Fn(FastRun, End) -> Option<T> + Sync,
) -> Result<Vec<(Run, T)>, Error> {
    let done = parallel::map(runs, |run| {
        let Some(variant) = variants.get(run.variant) else {
            return ControlFlow::Continue(Ok(None));
        };
        let kept = |played, end| Ok(keep(played, end).map(|kept| (*run, kept)));
        match run_one(setup, variant, run.seed, bar, prepare) {
            Ok((played, End::Whole)) => ControlFlow::Continue(kept(played, End::Whole)),
            Ok((played, End::Cut)) => ControlFlow::Break(kept(played, End::Cut)),
            Err(error) => ControlFlow::Break(Err(error)),
        }
    });
    let done = done.into_iter().collect::<Result<Vec<_>, Error>>()?;
    let mut done: Vec<_> = done.into_iter().flatten().collect();
    done.sort_by_key(|(run, _)| *run);
    Ok(done)
}

/// Simulates the scenario once, with one variant and one seed.
fn run_one(
    setup: &Setup,
    variant: &Variant,
    seed: u64,
    bar: &ProgressBar,
    prepare: fn(FastRun) -> FastRun,
) -> Result<(FastRun, End), Error> {
    let stop = interrupt::flag();
    let mut scenario = setup.seeded(seed);
    scenario.placement = variant.placement.map(|kind| (kind, variant.mode()));
    let mut build = |settings: &Settings| setup.reference.shedder(settings.clone(), &mut scenario);
    let shedder = match &variant.shedder {
        Some(settings) => build(settings)?,
        None => Box::new(NoShedder),
    };
    let switch = variant.switch.as_ref();
    let mut successor = switch.map(|switch| build(&switch.to)).transpose()?;
    let mut run = prepare(FastRun::with_shedder(scenario, shedder)?);
    let mut round = 0;
    while run.next_round()? {
        bar.inc(1);
        round += 1;
        if switch.is_some_and(|switch| switch.after_round == round)
            && let Some(successor) = successor.take()
        {
            run.decide_by(successor);
        }
        if stop.is_set() {
            return Ok((run, End::Cut));
        }
    }
    // The cluster may have settled before the last round.
    bar.inc(u64::from(run.rounds_max() - round));
    Ok((run, End::Whole))
}

/// Creates a progress bar for a total of `rounds` rounds, or of other units of work.
pub(crate) fn progress(rounds: u64) -> ProgressBar {
    crate::progress::progress("{percent} % {wide_bar} {eta} left", rounds)
}
