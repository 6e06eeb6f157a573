//! `deedbook tune`: searches for better settings of a strategy.

mod holdout;
mod output;
mod search;
mod space;
mod text;

use super::plan::number;
use crate::broker_conf::{BrokerConfFlag, pulsar_class};
use crate::judge::MOVE_PRICE;
use crate::load_table::TableFlags;
use crate::printer::Printer;
use crate::scenario::{self, Loaded};
use crate::text::{Details, Notes, count};
use crate::{Error, Status};
use clap::Args;
use deedbook::planner::{Mode, Strategy};
use output::Output;
use search::Search;
use std::io::Write;
use std::path::PathBuf;

/// The default number of seeds of the search.
const SEEDS: u32 = 3;

/// Search for better settings of a strategy by simulating scenarios
///
/// The best settings have the lowest standard deviation of the brokers' scores, plus a cost for the
/// traffic that moves. The search tries the current settings, then random ones, then ones near the
/// best. `deedbook plan --help` describes each setting.
///
/// Exit status 0 if the command advises a change, which must gain at least half a point; 1 if not.
#[derive(Debug, Args)]
#[command(after_long_help = crate::help::TUNE)]
pub(crate) struct Tune {
    /// Scenarios: TOML files, load reports, scrapes, or CSV tables of time, shard and load
    #[arg(required = true)]
    scenarios: Vec<PathBuf>,
    #[command(flatten)]
    broker_conf: BrokerConfFlag,
    #[command(flatten)]
    table: TableFlags,
    /// Strategy [default: that of the first scenario]
    #[arg(long, value_name = "NAME")]
    strategy: Option<Strategy>,
    /// Number of settings to try
    #[arg(long, value_name = "N", default_value_t = 60,
          value_parser = clap::value_parser!(u32).range(2..=100_000))]
    tries: u32,
    /// Number of seeds on which to try each [default: 3; 1 for tables]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1000))]
    seeds: Option<u32>,
    /// Number of held-back seeds, or periods of a history, on which to validate the best;
    /// confirming a gain needs two
    #[arg(long, value_name = "N", default_value_t = 10,
          value_parser = clap::value_parser!(u32).range(1..=1000))]
    held_back: u32,
    /// Cost of moving all traffic once, in points of deviation [default: 1; for a table, divided by
    /// the days searched]
    #[arg(long, value_name = "POINTS", value_parser = number)]
    move_price: Option<f64>,
    #[command(flatten)]
    details: Details,
}

impl Tune {
    /// Reads the scenarios, and applies the brokers' settings to each.
    fn load(&self) -> Result<Vec<Loaded>, Error> {
        let loaded = self.scenarios.iter();
        let loaded =
            loaded.map(|path| scenario::read_with(path, self.broker_conf.path(), &self.table));
        let mut loaded: Vec<Loaded> = loaded.collect::<Result<_, _>>()?;
        if let Some(conf) = self.broker_conf.read()? {
            for one in &mut loaded {
                one.apply_conf(conf.clone())?;
            }
        }
        Ok(loaded)
    }

    /// Prints the warnings and notes of all scenarios. They share one `broker.conf`, so its
    /// warnings are printed only once.
    fn warn(&self, loaded: &[Loaded], err: &mut dyn Write) {
        if let Some(conf) = loaded.first().and_then(Loaded::conf) {
            conf.warn(err);
        }
        for scenario in loaded {
            scenario.warn_of_unused_reporting(err);
            scenario.warn_of_unseen_load(err);
            let _ = write!(err, "{}", Notes(&scenario.notes, self.details));
        }
    }

    pub(crate) fn run(&self, printer: &mut Printer<'_>) -> Result<Status, Error> {
        let loaded = self.load()?;
        let Some(first) = loaded.first() else {
            return Ok(Status::Unusable);
        };
        let own = &first.shedder;
        let base = match self.strategy {
            Some(strategy) if strategy != own.strategy() => first.settings(strategy, own.mode())?,
            _ => own.clone(),
        };
        self.warn(&loaded, printer.err);
        let is_pulsar_strategy = pulsar_class(base.strategy()).is_some();
        let prices = loaded
            .iter()
            .map(|scenario| scenario.move_price(holdout::search_rounds(scenario)));
        let move_price = self.move_price.unwrap_or(prices.fold(MOVE_PRICE, f64::min));
        let mut search = Search::new(&loaded, base, move_price);
        if is_pulsar_strategy && first.conf().is_some() {
            search = search.as_pulsar()?;
        }
        // Tables take long to run, and their later history validates the result.
        let are_tables = loaded.iter().all(|scenario| scenario.is_trace);
        let seed_count = self.seeds.unwrap_or(if are_tables { 1 } else { SEEDS });
        search.show_progress(self.tries, seed_count, self.held_back);
        let mut unused = first.scenario.seed..=u64::MAX;
        let seeds: Vec<u64> = unused.by_ref().take(seed_count as usize).collect();
        let (mut candidates, interrupted) = search.run(self.tries, &seeds)?;
        if !interrupted && let Some(best) = candidates.first().cloned() {
            let best = search.simplify(best, &seeds)?;
            candidates.retain(|other| other.choice != best.choice);
            candidates.insert(0, best);
        }
        let Some(best) = candidates.first() else {
            return Err(Error::Interrupted);
        };
        let others: Vec<u64> = unused.take(self.held_back as usize).collect();
        let checked = search.check(&best.choice, &others)?;
        let scenarios = self.scenarios.iter().map(|path| path.display().to_string());
        let mut output = Output::new(
            scenarios.collect(),
            seed_count,
            &search,
            &candidates,
            &checked,
            self.details,
        );
        if is_pulsar_strategy && output.advises_change() {
            let as_pulsar = match search.base.mode() {
                Mode::Reference => checked,
                _ => search.as_pulsar()?.check(&best.choice, &others)?,
            };
            output.advise_pulsar(&search, &as_pulsar, first.conf());
        }
        search.hide_progress();
        if interrupted {
            printer.print(&output)?;
            let tried = count(candidates.len(), "setting");
            let _ = writeln!(printer.err, "interrupted: the best of {tried}");
            return Ok(Status::Interrupted);
        }
        printer.verdict(&output, output.advises_change())
    }
}
