//! The search for better settings: random ones first, then those near the best.

use super::holdout::{Basis, Holdout, Validation, search_rounds};
use super::space::{Choice, Parameter, any, near, parameters};
use crate::Error;
use crate::broker_conf::default_placement;
use crate::change::{part, set};
use crate::judge::Outcome;
use crate::scenario::Loaded;
use crate::trials::{End, Run, Switch, Variant, progress, run_all};
use deedbook::planner::{Mode, Settings};
use deedbook::sim::FastRun;
use deedbook::sim::measures::History;
use indicatif::ProgressBar;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng;
use std::collections::BTreeSet;

/// The number of batches in which settings near the best ones are tried.
const STEPS: u32 = 4;

/// The number of best candidates so far from which the search derives new ones.
const BEST_COUNT: usize = 3;

/// The maximum number of candidates in one batch. Ctrl-C loses at most one batch of results.
const BATCH_MAX: usize = 32;

/// A choice of settings that the search has tried, with its results.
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
    /// The current value of each of the `parameters`.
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

    /// Returns a copy of this search in reference mode, in which the strategy decides as it does in
    /// Apache Pulsar.
    pub(super) fn as_pulsar(&self) -> Result<Self, Error> {
        let base = set(&self.base, "mode", "reference")?;
        Ok(Self {
            bar: self.bar.clone(),
            ..Self::new(self.loaded, base, self.move_price)
        })
    }

    /// Creates the progress bar for a search that runs `tries` candidates with `seeds` seeds each,
    /// and validates the best one with `held_back` further seeds.
    pub(super) fn show_progress(&mut self, tries: u32, seeds: u32, held_back: u32) {
        // The best settings are simplified parameter by parameter, and compared with the current
        // ones.
        let tries = u64::from(tries) + self.parameters.len() as u64;
        let runs = tries * u64::from(seeds);
        let rounds = self.loaded.iter().map(|loaded| match Holdout::of(loaded) {
            Some(holdout) => {
                runs * u64::from(holdout.search_rounds) + 2 * u64::from(holdout.last_round)
            }
            None => (runs + 2 * u64::from(held_back)) * u64::from(loaded.scenario.rounds.max),
        });
        self.bar = progress(rounds.sum());
    }

    /// Tries up to `tries` candidate settings on `seeds`. Returns the candidates with the best
    /// first, and whether Ctrl-C stopped the search.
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

    /// Returns the base settings with the values of a choice applied.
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

    /// Runs each of `choices` on every scenario with each of `seeds`. Returns a list of outcomes
    /// for each choice, ordered by scenario and then by seed.
    fn run_choices(&self, choices: &[Choice], seeds: &[u64]) -> Result<Vec<Vec<Outcome>>, Error> {
        let mut outcomes_by_choice = vec![Vec::new(); choices.len()];
        let settings = choices.iter().map(|choice| self.settings(choice));
        let settings: Vec<Settings> = settings.collect::<Result<_, _>>()?;
        for loaded in self.loaded {
            let variants = Vec::from_iter(settings.iter().map(|tried| self.variant(loaded, tried)));
            let rounds = search_rounds(loaded);
            let outcomes = self.run_variants(loaded, rounds, &variants, seeds, Outcome::new)?;
            for (all, new) in outcomes_by_choice.iter_mut().zip(outcomes) {
                all.extend(new);
            }
        }
        Ok(outcomes_by_choice)
    }

    fn variant(&self, loaded: &Loaded, settings: &Settings) -> Variant {
        let of_pulsar = default_placement(self.base.strategy());
        let of_pulsar = (self.base.mode() == Mode::Reference).then_some(of_pulsar);
        Variant::new(settings.clone(), loaded.placement().or(of_pulsar))
    }

    /// Runs each variant with each of `seeds` for `rounds` rounds, and applies `measure` to the
    /// runs that complete. Returns a list of results for each variant, sorted by seed.
    fn run_variants<T: Clone + Send>(
        &self,
        loaded: &Loaded,
        rounds: u32,
        variants: &[Variant],
        seeds: &[u64],
        measure: impl Fn(&History) -> T + Sync,
    ) -> Result<Vec<Vec<T>>, Error> {
        let runs = seeds
            .iter()
            .flat_map(|&seed| (0..variants.len()).map(move |variant| Run { seed, variant }));
        let runs: Vec<Run> = runs.collect();
        // Averages compare only over equal lengths, so no run ends early.
        let mut setup = loaded.setup();
        setup.scenario.rounds.max = rounds;
        setup.scenario.rounds.quiet = rounds;
        let keep = |run: FastRun, end| (end == End::Whole).then(|| measure(&run.finish()));
        let mut by_variant = vec![Vec::new(); variants.len()];
        for (run, measured) in run_all(&setup, variants, &runs, &self.bar, |run| run, keep)? {
            if let Some(all) = by_variant.get_mut(run.variant) {
                all.push(measured);
            }
        }
        Ok(by_variant)
    }

    /// Compares `choice` with the current settings on load that the search has not seen. That is a
    /// run with each of `seeds` or, for a recorded history, its last third, divided into up to one
    /// period per seed.
    pub(super) fn check(&self, choice: &Choice, seeds: &[u64]) -> Result<Validation, Error> {
        let settings = [self.base.clone(), self.settings(choice)?];
        let mut parts = Vec::new();
        for loaded in self.loaded {
            parts.push(match Holdout::of(loaded) {
                Some(holdout) => self.check_on_history(loaded, holdout, &settings, seeds)?,
                None => self.check_on_seeds(loaded, &settings, seeds)?,
            });
        }
        let basis = parts.iter().map(|part| part.basis).reduce(Basis::and);
        Ok(Validation {
            current: parts.iter().flat_map(|part| part.current.clone()).collect(),
            best: parts.iter().flat_map(|part| part.best.clone()).collect(),
            basis: basis.unwrap_or(Basis::Seeds),
        })
    }

    fn check_on_seeds(
        &self,
        loaded: &Loaded,
        settings: &[Settings; 2],
        seeds: &[u64],
    ) -> Result<Validation, Error> {
        let variants = settings
            .each_ref()
            .map(|candidate| self.variant(loaded, candidate));
        let rounds = loaded.scenario.rounds.max;
        let outcomes = self.run_variants(loaded, rounds, &variants, seeds, Outcome::new)?;
        let [current, best]: [Vec<Outcome>; 2] = outcomes.try_into().unwrap_or_default();
        let are_copies = |outcomes: &[Outcome]| match outcomes {
            [] | [_] => false,
            [first, rest @ ..] => rest
                .iter()
                .all(|other| (other.deviation - first.deviation).abs() < 1e-9),
        };
        let is_recorded = loaded.recorded_rounds().is_some();
        let basis = if is_recorded || (are_copies(&current) && are_copies(&best)) {
            Basis::SameLoad
        } else {
            Basis::Seeds
        };
        Ok(Validation {
            current,
            best,
            basis,
        })
    }

    fn check_on_history(
        &self,
        loaded: &Loaded,
        holdout: Holdout,
        settings: &[Settings; 2],
        seeds: &[u64],
    ) -> Result<Validation, Error> {
        // Both runs use the current settings until the held-back rounds. Otherwise the best ones
        // would start those with the lucky assignment for which the search may have chosen them.
        let variants = settings.clone().map(|to| Variant {
            switch: Some(Switch {
                after_round: holdout.search_rounds,
                to,
            }),
            ..self.variant(loaded, &self.base)
        });
        let measure = |history: &History| holdout.outcomes(history, seeds.len());
        let seed = seeds.get(..1).unwrap_or_default();
        let outcomes = self.run_variants(loaded, holdout.last_round, &variants, seed, measure)?;
        let [current, best]: [Vec<Vec<Outcome>>; 2] = outcomes.try_into().unwrap_or_default();
        Ok(Validation {
            current: current.concat(),
            best: best.concat(),
            basis: Basis::LaterHistory,
        })
    }

    pub(super) fn hide_progress(&self) {
        self.bar.finish_and_clear();
    }
}
