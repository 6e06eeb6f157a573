//! Runs many trials in parallel: variants of a scenario's strategy, each with several seeds.

use crate::reference::Reference;
use crate::{Error, interrupt};
use deedbook::planner::{Mode, PlacementKind, Settings};
use deedbook::sim::run::FastRun;
use deedbook::sim::scenario::Scenario;
use indicatif::ProgressBar;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

/// A strategy with its settings, and the placement for destinations that it leaves open.
#[derive(Clone, Debug)]
pub(crate) struct Variant {
    pub(crate) name: String,
    pub(crate) shedder: Settings,
    pub(crate) placement: Option<PlacementKind>,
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
    /// It ran to the end of the scenario.
    Whole,
    /// Ctrl-C stopped it.
    Cut,
}

impl Variant {
    /// A strategy under its own name.
    pub(crate) fn new(shedder: Settings, placement: Option<PlacementKind>) -> Self {
        let name = match shedder.mode() {
            Mode::Reference => format!("{} (reference)", shedder.strategy()),
            _ => shedder.strategy().to_string(),
        };
        Self {
            name,
            shedder,
            placement,
        }
    }

    /// The same variant with another placement, which is added to its name.
    pub(crate) fn placed(self, placement: PlacementKind) -> Self {
        Self {
            name: format!("{}, placed by {placement}", self.name),
            placement: Some(placement),
            ..self
        }
    }
}

/// Executes all runs, on all CPUs, until Ctrl-C. Returns what `keep` takes from each run that
/// began, in order. `prepare` sees each run before its first round.
pub(crate) fn run_all<T: Send>(
    (scenario, reference): (&Scenario, Reference),
    variants: &[Variant],
    runs: &[Run],
    bar: &ProgressBar,
    prepare: fn(FastRun) -> FastRun,
    keep: impl Fn(FastRun, End) -> Option<T> + Sync,
) -> Result<Vec<(Run, T)>, Error> {
    let next = AtomicUsize::new(0);
    let work = || -> Result<Vec<(Run, T)>, Error> {
        let mut done = Vec::new();
        while let Some(run) = runs.get(next.fetch_add(1, Ordering::Relaxed)) {
            let Some(variant) = variants.get(run.variant) else {
                continue;
            };
            let (played, end) = run_one((scenario, reference), variant, run.seed, bar, prepare)?;
            done.extend(keep(played, end).map(|kept| (*run, kept)));
            if end == End::Cut {
                break;
            }
        }
        Ok(done)
    };
    let workers = thread::available_parallelism().map_or(1, usize::from);
    let done = thread::scope(|scope| {
        let workers = (0..workers.min(runs.len())).map(|_| scope.spawn(work));
        let workers: Vec<_> = workers.collect();
        let ended = workers.into_iter().map(|worker| match worker.join() {
            Ok(ended) => ended,
            Err(panic) => std::panic::resume_unwind(panic),
        });
        ended.collect::<Result<Vec<_>, Error>>()
    })?;
    let mut done: Vec<_> = done.into_iter().flatten().collect();
    done.sort_by_key(|(run, _)| *run);
    Ok(done)
}

/// Executes one run.
fn run_one(
    (scenario, reference): (&Scenario, Reference),
    variant: &Variant,
    seed: u64,
    bar: &ProgressBar,
    prepare: fn(FastRun) -> FastRun,
) -> Result<(FastRun, End), Error> {
    let stop = interrupt::flag();
    let mut scenario = scenario.clone();
    scenario.seed = seed;
    scenario.placement = variant.placement.map(|kind| (kind, variant.shedder.mode()));
    let shedder = reference.shedder(variant.shedder.clone(), &mut scenario)?;
    let mut run = prepare(FastRun::with_shedder(scenario, shedder)?);
    let mut left = u64::from(run.rounds_max());
    while run.next_round()? {
        bar.inc(1);
        left -= 1;
        if stop.is_set() {
            return Ok((run, End::Cut));
        }
    }
    // The cluster may have settled before the last round.
    bar.inc(left);
    Ok((run, End::Whole))
}

/// A progress bar over this many rounds.
pub(crate) fn progress(rounds: u64) -> ProgressBar {
    crate::progress::progress("{percent} % {wide_bar} {eta} left", rounds)
}
