//! `deedbook simulate --chaos`: simulates faults and checks every guarantee.

use crate::interrupt;
use crate::printer::Printer;
use crate::progress::progress;
use crate::text::{count, joined};
use crate::{Error, Status};
use clap::Args;
use deedbook::clock::{BootClock, Clock};
use deedbook::sim::{Chaos, ChaosReport, Failure, FaultKind};
use indicatif::ProgressBar;
use serde::Serialize;
use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, Write};
use std::time::Duration;

/// The flags of `--chaos`.
#[derive(Clone, Debug, Args)]
pub(super) struct Flags {
    /// Simulate faults instead of a scenario, and check every guarantee
    #[arg(long, conflicts_with_all = ["scenario", "log", "rounds", "queue"])]
    pub(super) chaos: bool,
    /// Number of events during which faults happen
    #[arg(long, value_name = "N", default_value_t = 3_000, requires = "chaos")]
    steps: u64,
    /// Kinds of faults, such as pause,lost-appends, or none [default: chosen by the seed]
    #[arg(long, value_name = "KINDS", value_parser = parse_kinds, requires = "chaos")]
    faults: Option<Kinds>,
    /// Print a line for each event
    #[arg(long, requires = "chaos", conflicts_with = "json")]
    trace: bool,
}

/// The value of `--faults`: the kinds of faults to inject.
#[derive(Clone, Debug)]
struct Kinds(Vec<FaultKind>);

fn parse_kinds(text: &str) -> Result<Kinds, String> {
    if text == "none" {
        return Ok(Kinds(Vec::new()));
    }
    let find = |name: &str| {
        let kind = FaultKind::all().find(|kind| kind.name() == name);
        kind.ok_or_else(|| {
            let known = joined(FaultKind::all().map(FaultKind::name), ", ");
            format!("unknown fault {name:?}; expected one of {known}")
        })
    };
    text.split(',')
        .map(find)
        .collect::<Result<_, _>>()
        .map(Kinds)
}

/// The output of `--chaos`.
#[derive(Debug, Default, Serialize)]
struct Output {
    /// The first seed.
    seed: u64,
    /// How many seeds were run.
    seeds: u64,
    /// The number of events in each run during which faults were injected.
    steps: u64,
    /// The number of all events, including those after the faults.
    events: u64,
    /// How many entries were written to the logs.
    entries: u64,
    /// How often each kind of fault happened.
    faults: BTreeMap<&'static str, u64>,
    /// How many client writes the storage accepted.
    written: u64,
    /// How many writes of former owners the storage refused.
    refused: u64,
    /// How many client reads were checked.
    reads: u64,
    /// How many increments of counters were acknowledged.
    increments: u64,
    /// How many acknowledged increments were lost with a crash, a lost session, or a failed or
    /// overdue release.
    increments_lost: u64,
    /// The longest recovery after the faults, in virtual milliseconds.
    rest_ms_max: u64,
    /// A hash of all events: equal for equal runs.
    hash: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    broken: Option<Broken>,
    #[serde(skip)]
    sum: u64,
}

/// A guarantee that was broken.
#[derive(Debug, Serialize)]
struct Broken {
    seed: u64,
    /// The number of events after which the violation was found.
    step: u64,
    /// A description of the guarantee and of how it was violated.
    violation: String,
    /// The command that repeats the shortest run that breaks a guarantee.
    command: String,
    /// The last events of the shortest failing run.
    trace: Vec<String>,
}

impl Flags {
    pub(super) fn run(
        &self,
        seed: u64,
        seeds: u64,
        printer: &mut Printer<'_>,
    ) -> Result<Status, Error> {
        let stop = interrupt::flag();
        let began = BootClock.now();
        let mut output = Output {
            seed,
            steps: self.steps,
            ..Output::default()
        };
        // A trace shows the progress by itself, and a bar would garble it.
        let bar = if self.trace {
            ProgressBar::hidden()
        } else {
            progress("{pos} of {len} seeds {wide_bar} {eta} left", seeds)
        };
        bar.tick();
        for seed in seed..=seed.saturating_add(seeds - 1) {
            let mut chaos = Chaos::new(seed, self.steps);
            if let Some(Kinds(kinds)) = &self.faults {
                chaos = chaos.with_faults(kinds.clone());
            }
            match self.run_seed(&chaos, printer)? {
                Ok(report) => output.add(&report),
                Err(failure) => {
                    bar.finish_and_clear();
                    output.broken = Some(Broken::new(&chaos, *failure, printer.err));
                    break;
                }
            }
            bar.inc(1);
            if stop.is_set() {
                break;
            }
        }
        bar.finish_and_clear();
        printer.print(&output)?;
        let _ = writeln!(
            printer.err,
            "{}",
            speed(output.events, BootClock.now().since(began))
        );
        Ok(match output.broken {
            _ if stop.is_set() => Status::Interrupted,
            Some(_) => Status::False,
            None => Status::Good,
        })
    }

    /// Runs one seed. With `--trace`, prints its events.
    fn run_seed(
        &self,
        chaos: &Chaos,
        printer: &mut Printer<'_>,
    ) -> Result<Result<ChaosReport, Box<Failure>>, Error> {
        if !self.trace {
            return Ok(chaos.run(|_| {}));
        }
        let mut written = Ok(());
        let mut lines = io::BufWriter::new(&mut *printer.out);
        let result = chaos.run(|line| {
            if written.is_ok() {
                written = writeln!(lines, "{line}");
            }
        });
        written.and_then(|()| lines.flush()).map_err(Error::Write)?;
        Ok(result)
    }
}

/// Describes how many events were simulated per second of real time. This differs from run to run.
fn speed(events: u64, took: Duration) -> String {
    let per_second = events as f64 / took.as_secs_f64().max(0.001);
    format!("{events} events in {took:.1?}, {per_second:.0} per second")
}

impl Output {
    fn add(&mut self, report: &ChaosReport) {
        self.seeds += 1;
        self.events += report.events;
        self.entries += report.entries;
        self.written += report.written;
        self.refused += report.refused;
        self.reads += report.reads;
        self.increments += report.increments;
        self.increments_lost += report.increments_lost;
        let rest_ms = u64::try_from(report.rest.as_millis()).unwrap_or(u64::MAX);
        self.rest_ms_max = self.rest_ms_max.max(rest_ms);
        for (kind, times) in &report.faults {
            *self.faults.entry(kind.name()).or_default() += times;
        }
        // The order of the seeds matters.
        self.sum = self.sum.rotate_left(5) ^ report.hash;
        self.hash = format!("{:016x}", self.sum);
    }
}

impl Broken {
    /// Creates the report of a failed run. First searches for a shorter run that also fails, and
    /// reports that one if it is found.
    fn new(chaos: &Chaos, failure: Failure, err: &mut dyn Write) -> Self {
        let _ = writeln!(
            err,
            "seed {} fails; searching for a shorter run",
            chaos.seed()
        );
        let (shorter, failure) = match chaos.shrink() {
            Some((shorter, failure)) => (shorter, *failure),
            None => (chaos.clone(), failure),
        };
        Self {
            seed: failure.seed,
            step: failure.step,
            violation: failure.violation.to_string(),
            command: shorter.command(),
            trace: failure.trace,
        }
    }
}

impl fmt::Display for Output {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(broken) = &self.broken {
            for line in &broken.trace {
                writeln!(f, "{line}")?;
            }
            writeln!(
                f,
                "seed {}, step {}: {}",
                broken.seed, broken.step, broken.violation
            )?;
            return writeln!(f, "repeat: {}", broken.command);
        }
        let seeds = count(self.seeds, "seed");
        writeln!(
            f,
            "{seeds} from {} on, {} steps each: every guarantee held",
            self.seed, self.steps
        )?;
        writeln!(f, "  events   {}, entries {}", self.events, self.entries)?;
        writeln!(
            f,
            "  clients  {} writes, {} from former owners rejected, {} reads checked",
            self.written, self.refused, self.reads
        )?;
        writeln!(
            f,
            "  counters {} increments, {} lost with a dead owner or a failed release",
            self.increments, self.increments_lost
        )?;
        writeln!(
            f,
            "  recovery within {} ms of virtual time",
            self.rest_ms_max
        )?;
        let faults = self.faults.iter();
        let faults = faults.map(|(kind, times)| format!("{kind} {times}"));
        writeln!(f, "  faults   {}", joined(faults, ", "))?;
        writeln!(f, "  hash     {}", self.hash)
    }
}
