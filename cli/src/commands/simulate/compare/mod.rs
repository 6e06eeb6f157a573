//! `deedbook simulate --strategy`: runs a scenario with several strategies and the same seeds.

mod comparable;
mod data;
mod ideal;
mod output;
mod page;
mod performance;
mod report;
mod verdict;

use crate::broker_conf::BrokerConf;
use crate::load_table::TableFlags;
use crate::printer::Printer;
use crate::scenario::{Loaded, needs_placement};
use crate::text::{Details, count, joined};
use crate::trials::{End, NO_STRATEGY, Run, Variant, progress, run_all};
use crate::{Error, Status};
use clap::Args;
use comparable::Comparable;
use deedbook::planner::{Mode, PlacementKind, Strategy};
use deedbook::sim::FastRun;
use deedbook::sim::measures::{Ideal, MEASURES, Measure};
use ideal::IdealRow;
use output::{Compared, EventOutput, VariantOutput};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use verdict::judge;

/// The flags of a comparison of strategies.
#[derive(Debug, Args)]
pub(super) struct Compare {
    /// Compare these strategies with the same load and seeds, such as avg,threshold:reference, or
    /// all; none shows what happens without balancing
    #[arg(long, value_name = "NAME[:MODE],...", value_delimiter = ',', value_parser = strategy_arg)]
    strategy: Vec<StrategyArg>,
    /// Compare each strategy with these placements
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    placement: Vec<PlacementKind>,
    /// Show only these measures, such as spread,moves [default: five; --details shows all]
    #[arg(long, value_name = "NAME,...", value_delimiter = ',', value_parser = measure)]
    measure: Vec<Measure>,
    /// Write a self-contained HTML page with plots to this file
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
}

/// The default number of seeds.
const SEEDS: u64 = 5;

/// A table of load is run with only one seed by default if its rounds times its shards exceed this
/// number, because more would take too long.
const LARGE_TABLE_LOADS: u64 = 2_000_000;

/// The warning that is appended to the verdict if a load table was simulated with only one seed.
const SINGLE_SEED: &str = " This may be chance, because only one first assignment was tried; \
                           check it with --seeds 5.";

/// The scenario and the runs to compare.
#[derive(Debug)]
pub(super) struct CompareInput<'a> {
    pub(super) path: &'a Path,
    pub(super) table: &'a TableFlags,
    pub(super) seeds: u64,
    /// The value of `--rounds`, or `None` to use the scenario's number.
    pub(super) rounds: Option<u32>,
    pub(super) details: Details,
}

impl Compare {
    /// Returns whether the user gave any flag that asks for a comparison.
    pub(super) const fn is_wanted(&self) -> bool {
        !self.strategy.is_empty()
            || !self.placement.is_empty()
            || !self.measure.is_empty()
            || self.report.is_some()
    }

    pub(super) fn run(
        &self,
        asked: &CompareInput<'_>,
        loaded: Loaded,
        printer: &mut Printer<'_>,
    ) -> Result<Status, Error> {
        if let Some(report) = &self.report {
            report::check(report, asked.path)?;
        }
        let variants = self.variants(&loaded)?;
        loaded.warn(printer.err);
        let first = loaded.scenario.seed;
        let seeds = (first..=u64::MAX).take(asked.seeds as usize);
        let runs =
            seeds.flat_map(|seed| (0..variants.len()).map(move |variant| Run { variant, seed }));
        let runs: Vec<Run> = runs.collect();
        let bar = progress(u64::from(loaded.scenario.rounds.max) * runs.len() as u64);
        let keep = |run: FastRun, end| Some((run.ideal(), (run.finish(), end)));
        let executed = run_all(
            &loaded.setup(),
            &variants,
            &runs,
            &bar,
            FastRun::measuring_ideal,
            keep,
        )?;
        let executed = executed
            .into_iter()
            .map(|(run, (ideal, history))| ((run, ideal), (run, history)));
        let (ideals, executed): (BTreeMap<_, _>, Vec<_>) = executed.unzip();
        bar.finish_and_clear();
        let ended = executed.iter().filter(|(_, (_, end))| *end == End::Whole);
        let ended = ended.count();
        let wanted = runs.len();
        let comparable =
            Comparable::new(&variants, executed)?.aligned(loaded.scenario.rounds.interval);
        let output = Compared {
            command: self.command(asked, first, loaded.conf()),
            interrupted: ended < wanted,
            ideal: ideal_rows(&variants, &comparable, ideals),
            ..self.compared(asked, &loaded, &variants, &comparable)
        };
        if let Some(report) = &self.report {
            let shown = comparable.histories.iter();
            let shown = shown.filter(|(run, _)| run.seed == first);
            let shown = shown.filter_map(|(run, history)| {
                Some((variants.get(run.variant)?.name.as_str(), history))
            });
            let page = page::render(&output, &loaded.text, &shown.collect::<Vec<_>>());
            std::fs::write(report, page).map_err(Error::writing(report))?;
        }
        if ended < wanted {
            return printer.interrupted(&output, &format!("{ended} of {}", count(wanted, "run")));
        }
        printer.print(&output)?;
        Ok(Status::Good)
    }

    /// Builds the output of the comparison, without the ideal and the command that repeats it.
    fn compared(
        &self,
        asked: &CompareInput<'_>,
        loaded: &Loaded,
        variants: &[Variant],
        comparable: &Comparable,
    ) -> Compared {
        // Explicitly chosen measures are shown with their ranges.
        let details = Details {
            wanted: asked.details.wanted || !self.measure.is_empty(),
        };
        let measures = match self.measure.as_slice() {
            [] => MEASURES.to_vec(),
            chosen => chosen.to_vec(),
        };
        let histories = &comparable.histories;
        let move_price = loaded.move_price(loaded.scenario.rounds.max);
        let outputs = comparable.variants.iter().filter_map(|index| {
            let own = histories.iter().filter(|(run, _)| run.variant == *index);
            let own: Vec<_> = own.map(|(_, history)| history).collect();
            Some(VariantOutput::new(
                variants.get(*index)?,
                &measures,
                &own,
                move_price,
            ))
        });
        let outputs: Vec<VariantOutput> = outputs.collect();
        let (mut verdict, best) = judge(&outputs);
        if loaded.is_trace && comparable.seeds.len() == 1 && outputs.len() > 1 {
            verdict.push_str(SINGLE_SEED);
        }
        let best = best.and_then(|place| outputs.get(place));
        let events = histories
            .first()
            .map(|(_, history)| EventOutput::all(history));
        Compared {
            verdict,
            best: best.map(|best| best.name.clone()),
            scenario: asked.path.display().to_string(),
            about: loaded.about.clone(),
            command: String::new(),
            seeds: comparable.seeds.clone(),
            interrupted: false,
            notes: [loaded.notes.as_slice(), &comparable.notes].concat(),
            events: events.unwrap_or_default(),
            variants: outputs,
            ideal: Vec::new(),
            measures,
            details,
        }
    }

    /// The strategies of the flags, or else those of the scenario, each with every placement of the
    /// flags.
    fn variants(&self, loaded: &Loaded) -> Result<Vec<Variant>, Error> {
        let mut variants = Vec::new();
        for StrategyArg { named, mode, .. } in &self.strategy {
            let mode = mode.unwrap_or(loaded.shedder.mode());
            if named.is_empty() {
                variants.push(Variant::without_strategy(loaded.placement()));
            }
            for &strategy in named {
                let shedder = loaded.settings(strategy, mode)?;
                variants.push(Variant::new(shedder, loaded.placement()));
            }
        }
        if variants.is_empty() {
            variants.push(loaded.own_variant());
            variants.extend(loaded.variants.iter().cloned());
            if loaded.is_trace && loaded.variants.is_empty() {
                variants.push(Variant::without_strategy(loaded.placement()));
            }
        }
        if !self.placement.is_empty() {
            let placed = variants.iter().flat_map(|variant| {
                self.placement
                    .iter()
                    .map(|&kind| variant.clone().placed(kind))
            });
            variants = placed.collect();
        }
        let unplaced = variants
            .iter()
            .filter(|variant| variant.placement.is_none());
        let mut shedders = unplaced.filter_map(|variant| variant.shedder.as_ref());
        match shedders.find(|shedder| needs_placement(shedder)) {
            Some(open) => Err(Error::NobodyPlaces {
                strategy: open.strategy(),
            }),
            None => Ok(variants),
        }
    }

    /// The command that repeats the comparison, quoted for a shell.
    fn command(&self, asked: &CompareInput<'_>, seed: u64, conf: Option<&BrokerConf>) -> String {
        let quoted = |path: &Path| {
            let path = path.display().to_string();
            // Quoting fails only for a zero byte, which no path has.
            shlex::try_quote(&path).unwrap_or_default().into_owned()
        };
        let columns = asked.table.columns.as_deref();
        let columns = columns.and_then(|names| shlex::try_quote(names).ok());
        let flags = [
            (
                "broker-conf",
                joined(conf.map(|file| quoted(file.path())), ""),
            ),
            ("columns", joined(columns, "")),
            (
                "values",
                joined(asked.table.values.map(|values| values.name()), ""),
            ),
            ("seed", seed.to_string()),
            ("seeds", asked.seeds.to_string()),
            ("rounds", joined(asked.rounds, "")),
            (
                "strategy",
                joined(self.strategy.iter().map(|arg| &arg.text), ","),
            ),
            ("placement", joined(&self.placement, ",")),
            (
                "measure",
                joined(self.measure.iter().map(|measure| measure.name), ","),
            ),
            ("report", joined(self.report.as_deref().map(quoted), "")),
        ];
        let mut command = format!("deedbook simulate {}", quoted(asked.path));
        for (flag, value) in flags.iter().filter(|(_, value)| !value.is_empty()) {
            command.push_str(&format!(" --{flag} {value}"));
        }
        command
    }
}

pub(super) fn default_seeds(loaded: &Loaded) -> u64 {
    let shards = loaded.scenario.owners.values().flatten().count() as u64;
    let loads = shards * u64::from(loaded.scenario.rounds.max);
    if loaded.is_trace && loads > LARGE_TABLE_LOADS {
        1
    } else {
        SEEDS
    }
}

/// Returns a row for the ideal, which is taken from the runs of the first variant, and then a row
/// for each variant.
fn ideal_rows(
    variants: &[Variant],
    comparable: &Comparable,
    mut ideals: BTreeMap<Run, Ideal>,
) -> Vec<IdealRow> {
    for (run, history) in &comparable.histories {
        let spreads = &mut ideals.entry(*run).or_default().spreads;
        spreads.resize(
            history.moments.len(),
            spreads.last().copied().unwrap_or(0.0),
        );
    }
    let runs = |index: usize| -> Vec<_> {
        let own = comparable
            .histories
            .iter()
            .filter(|(run, _)| run.variant == index);
        own.filter_map(|(run, history)| Some((history, ideals.get(run)?)))
            .collect()
    };
    let indexes = || comparable.variants.iter().copied();
    let rows =
        indexes().filter_map(|index| Some(IdealRow::new(&variants.get(index)?.name, &runs(index))));
    indexes()
        .take(1)
        .map(|index| IdealRow::ideal(&runs(index)))
        .chain(rows)
        .collect()
}

/// A value of `--strategy`.
#[derive(Clone, Debug)]
struct StrategyArg {
    text: String,
    /// The strategies that the value stands for. The list is empty for `none`.
    named: Vec<Strategy>,
    /// The mode after the colon, or `None` to use the scenario's mode.
    mode: Option<Mode>,
}

fn strategy_arg(text: &str) -> Result<StrategyArg, String> {
    let (name, mode) = match text.split_once(':') {
        None => (text, None),
        Some((name, "safe")) => (name, Some(Mode::Safe)),
        Some((name, "reference")) => (name, Some(Mode::Reference)),
        Some((_, mode)) => {
            return Err(format!("unknown mode {mode}; expected safe or reference"));
        }
    };
    let named = match name {
        NO_STRATEGY => Vec::new(),
        "all" => Strategy::all().collect(),
        name => {
            vec![Strategy::from_str(name).map_err(|error| format!("{error}, all, {NO_STRATEGY}"))?]
        }
    };
    Ok(StrategyArg {
        text: text.to_owned(),
        named,
        mode,
    })
}

fn measure(name: &str) -> Result<Measure, String> {
    let names = || Vec::from_iter(Measure::all().map(|measure| measure.name)).join(", ");
    Measure::named(name)
        .ok_or_else(|| format!("there is no such measure; the measures are {}", names()))
}
