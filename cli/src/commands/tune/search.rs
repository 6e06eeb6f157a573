//! The search for better settings: random ones first, then those near the best.

use super::space::{Choice, Parameter, any, near, parameters};
use crate::Error;
use crate::broker_conf::default_placement;
use crate::change::{part, set};
use crate::judge::Outcome;
use crate::scenario::Loaded;
use crate::trials::{End, Run, Variant, progress, run_all};
use deedbook::planner::{Mode, Settings};
use deedbook::sim::FastRun;
use indicatif::ProgressBar;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng;
use std::collections::BTreeSet;

/// The number of batches in which settings near the best ones are tried.
const STEPS: u32 = 4;

/// How many of the best settings are varied.
const BEST_COUNT: usize = 3;

/// How many settings are tried together. Ctrl-C loses at most these.
const BATCH_MAX: usize = 32;

/// Settings that were tried.
#[derive(Clone, Debug)]
pub(super) struct Candidate {
    pub(super) choice: Choice,
    /// The deviation, plus the price of the traffic that moved. The search minimizes it.
    pub(super) cost: f64,
    pub(super) deviation: f64,
    pub(super) moved: f64,
}

/// The settings to tune, and the scenarios to try them on.
pub(super) struct Search<'a> {
    loaded: &'a [Loaded],
    pub(super) base: Settings,
    parameters: &'static [Parameter],
    /// Their current values.
    current: Vec<Option<f64>>,
    pub(super) move_price: f64,
    bar: ProgressBar,
}

impl<'a> Search<'a> {
    pub(super) fn new(loaded: &'a [Loaded], base: Settings, move_price: f64) -> Self {
        let parameters = parameters(base.strategy());
        let current = parameters
            .iter()
            .map(|parameter| part(&base, parameter.key)?.as_f64());
        Self {
            loaded,
            current: current.collect(),
            parameters,
            base,
            move_price,
            bar: ProgressBar::hidden(),
        }
    }

    /// The same search with the strategy deciding as it does in Apache Pulsar.
    pub(super) fn as_pulsar(&self) -> Result<Self, Error> {
        let base = set(&self.base, "mode", "reference")?;
        Ok(Self {
            bar: self.bar.clone(),
            ..Self::new(self.loaded, base, self.move_price)
        })
    }

    /// Shows progress. `tries` settings are tried on `seeds` seeds, and the best one is checked on
    /// `held_back` others.
    pub(super) fn show_progress(&mut self, tries: u32, seeds: u32, held_back: u32) {
        let rounds = self.loaded.iter();
        let rounds: u64 = rounds
            .map(|loaded| u64::from(loaded.scenario.rounds.max))
            .sum();
        // The best settings are simplified parameter by parameter, and compared with the current
        // ones.
        let tries = u64::from(tries) + self.parameters.len() as u64;
        self.bar = progress(rounds * (tries * u64::from(seeds) + 2 * u64::from(held_back)));
    }

    /// Tries settings on these seeds. Returns them with the best first, and whether Ctrl-C stopped
    /// the search.
    pub(super) fn run(&self, tries: u32, seeds: &[u64]) -> Result<(Vec<Candidate>, bool), Error> {
        let mut rng = ChaCha8Rng::seed_from_u64(seeds.first().copied().unwrap_or_default());
        let mut seen: BTreeSet<Choice> = BTreeSet::new();
        let mut candidates: Vec<Candidate> = Vec::new();
        let tries = tries as usize;
        let half = tries / 2;
        let step = (tries - half).div_ceil(STEPS as usize);
        while candidates.len() < tries {
            let best: Vec<Choice> = candidates
                .iter()
                .take(BEST_COUNT)
                .map(|candidate| candidate.choice.clone())
                .collect();
            // The current settings come first, then random ones for half of all tries.
            let wanted = if best.is_empty() { half.max(1) } else { step };
            let mut batch = Vec::new();
            if best.is_empty() {
                batch.push(vec![None; self.parameters.len()]);
            }
            // There may be fewer different settings than tries.
            for attempt in 0..wanted * 20 {
                if batch.len() >= wanted {
                    break;
                }
                let choice = match best.get(attempt % BEST_COUNT) {
                    Some(choice) => near(choice, self.parameters, &mut rng),
                    None => any(self.parameters, &mut rng),
                };
                if seen.insert(choice.clone()) {
                    batch.push(choice);
                }
            }
            if batch.is_empty() {
                break;
            }
            let count = batch.len();
            let tried = self.evaluate(batch, seeds)?;
            let interrupted = tried.len() < count;
            candidates.extend(tried);
            candidates.sort_by(|one, other| one.cost.total_cmp(&other.cost));
            if interrupted {
                return Ok((candidates, true));
            }
        }
        Ok((candidates, false))
    }

    /// The settings of a choice.
    fn settings(&self, choice: &Choice) -> Result<Settings, Error> {
        let changes = self.changes(choice);
        changes
            .iter()
            .try_fold(self.base.clone(), |settings, (key, value)| {
                set(&settings, key, &value.to_string())
            })
    }

    /// The settings that a choice changes, with their new values.
    pub(super) fn changes(&self, choice: &Choice) -> Vec<(&'static str, f64)> {
        let parameters = self.parameters.iter().zip(&self.current).zip(choice);
        let changes = parameters.filter_map(|((parameter, current), index)| {
            let value = *parameter.values.get((*index)?)?;
            (*current != Some(value)).then_some((parameter.key, value))
        });
        changes.collect()
    }

    /// Removes the changes that bring no gain.
    pub(super) fn simplify(&self, mut best: Candidate, seeds: &[u64]) -> Result<Candidate, Error> {
        for place in 0..self.parameters.len() {
            let mut choice = best.choice.clone();
            let changed = choice.get_mut(place).and_then(Option::take);
            if changed.is_some()
                && let Some(simpler) = self.evaluate(vec![choice], seeds)?.pop()
                && simpler.cost <= best.cost
            {
                best = simpler;
            }
        }
        Ok(best)
    }

    /// Runs every choice on all scenarios with all seeds. Returns those that completed.
    fn evaluate(&self, choices: Vec<Choice>, seeds: &[u64]) -> Result<Vec<Candidate>, Error> {
        let mut candidates = Vec::new();
        for some in choices.chunks(BATCH_MAX) {
            let tried = self.evaluate_batch(some, seeds)?;
            let is_cut = tried.len() < some.len();
            candidates.extend(tried);
            if is_cut {
                break;
            }
        }
        Ok(candidates)
    }

    fn evaluate_batch(&self, choices: &[Choice], seeds: &[u64]) -> Result<Vec<Candidate>, Error> {
        let outcomes = self.run_choices(choices, seeds)?;
        let runs = self.loaded.len() * seeds.len();
        let candidates = choices.iter().cloned().zip(outcomes);
        let candidates = candidates.filter(|(_, outcomes)| outcomes.len() == runs);
        Ok(candidates
            .map(|(choice, outcomes)| {
                let mean = |figure: fn(&Outcome) -> f64| {
                    outcomes.iter().map(figure).sum::<f64>() / runs as f64
                };
                let deviation = mean(|outcome| outcome.deviation);
                let moved = mean(|outcome| outcome.moved);
                Candidate {
                    choice,
                    cost: deviation + self.move_price * moved,
                    deviation,
                    moved,
                }
            })
            .collect())
    }

    /// The outcomes of each choice, in order of scenarios and seeds.
    fn run_choices(&self, choices: &[Choice], seeds: &[u64]) -> Result<Vec<Vec<Outcome>>, Error> {
        let mut outcomes_by_choice = vec![Vec::new(); choices.len()];
        let settings = choices.iter().map(|choice| self.settings(choice));
        let settings: Vec<Settings> = settings.collect::<Result<_, _>>()?;
        let runs = seeds
            .iter()
            .flat_map(|&seed| (0..choices.len()).map(move |variant| Run { seed, variant }));
        let runs: Vec<Run> = runs.collect();
        for loaded in self.loaded {
            let of_pulsar = default_placement(self.base.strategy());
            let of_pulsar = (self.base.mode() == Mode::Reference).then_some(of_pulsar);
            let placement = loaded.placement().or(of_pulsar);
            let variants = settings
                .iter()
                .map(|tried| Variant::new(tried.clone(), placement));
            // Averages compare only over equal lengths, so no run ends early.
            let mut scenario = loaded.scenario.clone();
            scenario.rounds.quiet = scenario.rounds.max;
            let variants: Vec<Variant> = variants.collect();
            let outcome =
                |run: FastRun, end| (end == End::Whole).then(|| Outcome::new(&run.finish()));
            let executed = (&scenario, loaded.reference);
            let outcomes = run_all(executed, &variants, &runs, &self.bar, |run| run, outcome)?;
            for (run, outcome) in outcomes {
                if let Some(outcomes) = outcomes_by_choice.get_mut(run.variant) {
                    outcomes.push(outcome);
                }
            }
        }
        Ok(outcomes_by_choice)
    }

    /// The outcomes of the same runs with the current settings and with a choice.
    pub(super) fn check(&self, choice: &Choice, seeds: &[u64]) -> Result<[Vec<Outcome>; 2], Error> {
        let current = vec![None; self.parameters.len()];
        let mut outcomes = self
            .run_choices(&[current, choice.clone()], seeds)?
            .into_iter();
        Ok([(); 2].map(|()| outcomes.next().unwrap_or_default()))
    }

    pub(super) fn hide_progress(&self) {
        self.bar.finish_and_clear();
    }
}
