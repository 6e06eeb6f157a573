//! `deedbook simulate`: runs a scenario in virtual time, with real brokers on a real log.

mod chaos;
mod compare;
mod figures;
mod output;
mod text;
mod verdict;

use super::queue;
use crate::broker_conf::BrokerConfFlag;
use crate::engine;
use crate::interrupt;
use crate::load_table::TableFlags;
use crate::printer::Printer;
use crate::scenario::{self, Loaded};
use crate::text::{Details, count};
use crate::{Error, Status};
use clap::Args;
use compare::{Compare, CompareInput};
use deedbook::ids::Position;
use deedbook::log::file::{Durability, FileLogBuilder};
use deedbook::planner::Shedder;
use deedbook::sim::run::ClusterRun;
use deedbook::sim::scenario::Scenario;
use figures::Figure;
use output::{EndOutput, Output, RoundOutput, TEMPORARY, is_done};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// The largest value of `--seeds`.
const SEEDS_MAX: u64 = 1_000_000;

/// The flags that request a comparison. They conflict with `--log` and `--engine`, because a
/// comparison writes no log.
const COMPARED: [&str; 5] = ["seeds", "strategy", "placement", "measure", "report"];

/// The size of the log's segments, in bytes. It is small, since a simulation writes little.
const SEGMENT_BYTES: u64 = 1 << 20;

/// Run a scenario in virtual time, and show loads and moves round by round
///
/// The brokers and the log on disk are real; time, network and load are simulated. The log is
/// compacted in the middle of the first transfer. At the end, ownership is rebuilt twice: from the
/// whole history, and from the compacted log.
///
/// Such a run uses the default protocol. That would be too slow for a table of load, so a table is
/// run as a comparison with doing nothing, unless you pass --log or --engine. The command also
/// accepts the files that `deedbook plan` reads.
///
/// Exit status 1 if the two rebuilds differ, or if --chaos finds a violation; 2 if the scenario or
/// the log cannot be used.
#[derive(Debug, Args)]
#[command(after_long_help = crate::help::SIMULATE)]
pub(crate) struct Simulate {
    /// Scenario: a TOML file, a directory of load reports, or a CSV table of load; - reads
    /// standard input
    #[arg(required_unless_present_any = ["queue", "chaos"])]
    scenario: Option<PathBuf>,
    /// Write the log to this directory, which must be empty or new [default: a temporary one]
    #[arg(long, value_name = "DIR", conflicts_with_all = COMPARED)]
    log: Option<PathBuf>,
    /// Write the log to a server instead of files, such as etcd://host:2379/prefix/; the address
    /// must not have a log yet
    #[arg(long, value_name = "ADDRESS", conflicts_with = "log", conflicts_with_all = COMPARED)]
    engine: Option<PathBuf>,
    /// Random seed [default: the scenario's]
    #[arg(long)]
    seed: Option<u64>,
    /// Stop after this many rounds [default: the scenario's]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    rounds: Option<u32>,
    /// Number of seeds, starting at --seed: to compare strategies [default: 5; 1 for a large
    /// table], or with --chaos, until one fails [default: 1]
    #[arg(long, value_name = "N", conflicts_with = "queue",
          value_parser = clap::value_parser!(u64).range(1..=SEEDS_MAX))]
    seeds: Option<u64>,
    #[command(flatten)]
    broker_conf: BrokerConfFlag,
    #[command(flatten)]
    table: TableFlags,
    #[command(flatten)]
    compare: Compare,
    #[command(flatten)]
    details: Details,
    /// Simulate receiver queues instead, at several rates and under a memory limit
    ///
    /// Exit status 1 if a higher rate leads to a smaller queue, if a size exceeds 1 % of the maximum,
    /// or if throughput is below 95 % of the fixed queue's. A very short run can fail because its
    /// queues have had no time to grow.
    #[arg(long, hide = true, conflicts_with_all = ["scenario", "log", "engine", "rounds"])]
    queue: bool,
    /// Virtual time of each run of --queue, in seconds
    #[arg(
        long,
        hide = true,
        value_name = "N",
        default_value_t = 120,
        value_parser = clap::value_parser!(u32).range(1..),
        conflicts_with = "scenario"
    )]
    seconds: u32,
    #[command(flatten)]
    chaos: chaos::Flags,
}

impl Simulate {
    pub(crate) fn run(&self, printer: &mut Printer<'_>) -> Result<Status, Error> {
        if self.chaos.chaos {
            let seeds = self.seeds.unwrap_or(1);
            return self.chaos.run(self.seed.unwrap_or(1), seeds, printer);
        }
        let Some(path) = &self.scenario else {
            return queue::run(printer, self.seed.unwrap_or(1), self.seconds);
        };
        let mut loaded = scenario::read_with(path, self.broker_conf.path(), &self.table)?;
        if let Some(conf) = self.broker_conf.read()? {
            loaded.apply_conf(conf)?;
        }
        let scenario = &mut loaded.scenario;
        scenario.seed = self.seed.unwrap_or(scenario.seed);
        scenario.rounds.max = self.rounds.unwrap_or(scenario.rounds.max);
        // Real brokers take far too long for the days that a table covers.
        let is_replay = loaded.is_trace && self.log.is_none() && self.engine.is_none();
        if is_replay || self.seeds.is_some() || self.compare.is_wanted() {
            let asked = CompareInput {
                path,
                seeds: self
                    .seeds
                    .unwrap_or_else(|| compare::default_seeds(&loaded)),
                table: &self.table,
                rounds: self.rounds,
                details: self.details,
            };
            return self.compare.run(&asked, loaded, printer);
        }
        loaded.warn(printer.err);
        self.run_scenario(path, loaded, printer)
    }

    /// Runs the scenario once, with real brokers.
    fn run_scenario(
        &self,
        path: &Path,
        loaded: Loaded,
        printer: &mut Printer<'_>,
    ) -> Result<Status, Error> {
        let mut scenario = loaded.setup().seeded(loaded.scenario.seed);
        let shedder = loaded.shedder;
        let mut output = Output {
            verdict: String::new(),
            strategy: shedder.strategy(),
            scenario: path.display().to_string(),
            about: loaded.about,
            seed: scenario.seed,
            notes: loaded.notes,
            rounds: Vec::new(),
            moves: 0,
            splits: 0,
            measures: Vec::new(),
            interrupted: false,
            end: None,
            details: self.details,
        };
        let mut reference = loaded.reference.shedder(shedder.clone(), &mut scenario)?;
        let shedder = loaded.reference.shedder(shedder, &mut scenario)?;
        let constraints = scenario.constraints.clone();
        let temporary = tempfile::tempdir().map_err(Error::Temporary)?;
        let directory = self
            .log
            .clone()
            .unwrap_or_else(|| temporary.path().join("log"));
        let mut run = self.start(scenario, shedder, &directory)?;
        output.record_rounds(&mut run, loaded.moments)?;
        output.verdict = output.describe_verdict();
        if output.interrupted {
            return printer.interrupted(&output, &count(output.rounds.len(), "round"));
        }
        let ending = run.finish()?;
        let log = self
            .engine
            .as_ref()
            .or(self.log.as_ref())
            .map_or_else(|| TEMPORARY.to_owned(), |log| log.display().to_string());
        let last = reference.plan(&ending.load, &constraints);
        output.end = Some(EndOutput::new(&last, &ending, log));
        output.verdict = output.describe_verdict();
        printer.verdict(&output, ending.agrees())
    }
}

impl Output {
    /// Runs the rounds. Ctrl-C stops after the current one. `moments` has the start time and name
    /// of each recorded load, which is listed as an event of the next round.
    fn record_rounds(
        &mut self,
        run: &mut ClusterRun,
        moments: Vec<(Duration, String)>,
    ) -> Result<(), Error> {
        let mut moments = moments.into_iter().peekable();
        let stop = interrupt::flag();
        let style = "round {pos} of at most {len} {wide_bar} {msg}, {eta} left";
        let bar = crate::progress::progress(style, run.rounds_max().into());
        while let Some(round) = run.next_round()? {
            bar.inc(1);
            bar.set_message(count(round.moves.len(), "move"));
            let made = round.moves.iter().filter(|made| is_done(&made.answer));
            self.moves += made.count();
            let made = round.splits.iter().filter(|made| is_done(&made.answer));
            self.splits += made.count();
            let mut shown = RoundOutput::new(&round);
            while let Some((_, name)) = moments.next_if(|(from, _)| *from <= round.at) {
                shown.events.push(format!("the load of {name}"));
            }
            self.rounds.push(shown);
            if stop.is_set() {
                self.interrupted = true;
                break;
            }
        }
        bar.finish_and_clear();
        self.measures = Figure::all(run.history());
        Ok(())
    }
}

impl Simulate {
    /// Opens the log and starts the cluster as the scenario describes it.
    fn start(
        &self,
        scenario: Scenario,
        shedder: Box<dyn Shedder>,
        directory: &Path,
    ) -> Result<ClusterRun, Error> {
        if let Some(address) = &self.engine {
            let log = engine::create(address, Position::ZERO)?;
            return ClusterRun::start(scenario, shedder, move |_| log).map_err(Error::from);
        }
        crate::directory::check_unused(directory)?;
        // The log of a simulation need not survive a power cut, so it is never synced.
        let log = FileLogBuilder::on(crate::directory::LogDirectory::create(directory)?)
            .durability(Durability::Never)
            .segment_bytes(SEGMENT_BYTES)
            .open()?;
        ClusterRun::start(scenario, shedder, move |_| Arc::new(log)).map_err(Error::from)
    }
}
