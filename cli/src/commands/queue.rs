//! `deedbook simulate --queue`: how large receiver queues become, and what that costs and saves.
//!
//! The network has a round trip of 5 ms, and the consumer pauses for up to 30 ms about twice a
//! second. The runs use all CPUs, whose number does not change the results. Ctrl-C ends them
//! without a result.

use crate::printer::Printer;
use crate::text::{Grid, count, joined, or_dash, rate};
use crate::trials::progress;
use crate::{Error, Status, parallel};
use deedbook::receive::MemoryLimit;
use deedbook::sim::receiver::{self, Outcome, Setup};
use indicatif::ProgressBar;
use serde::Serialize;
use std::fmt;
use std::ops::ControlFlow;
use std::time::Duration;

/// The maximum size of an auto-scaled queue, and the size of a fixed one.
const SIZE_MAX: usize = 1_000_000;

/// The rates at which messages are offered to the consumers, in messages per second.
const RATES: [u32; 5] = [1, 10, 100, 1_000, 10_000];

/// The name that identifies the runs in which messages are offered at a fixed rate.
const RATE: &str = "rate";

/// An extra rate for the runs with three partitions, in messages per second. It is the highest rate
/// for which Apache Pulsar has published queue sizes.
const RATE_OF_THREE: u32 = 40_000;

/// The sizes that Apache Pulsar's queues reached at the rates that are simulated here: messages a
/// second, the consumer's queue, and the queues of its partitions if it has several.
///
/// Source: "\[PIP-74\] Support auto scaled consumer receiver queue",
/// <https://github.com/apache/pulsar/pull/14494>.
const PUBLISHED: [(u32, usize, &[usize]); 11] = [
    (1, 2, &[]),
    (10, 2, &[]),
    (100, 4, &[]),
    (1_000, 32, &[]),
    (10_000, 512, &[]),
    (1, 3, &[1, 1, 1]),
    (10, 3, &[1, 1, 1]),
    (100, 6, &[2, 1, 1]),
    (1_000, 12, &[16, 32, 16]),
    (10_000, 96, &[1_024, 512, 512]),
    (40_000, 384, &[1_024, 1_024, 1_024]),
];

const LIMIT_BYTES: u64 = 64 << 20;
const LARGE_BYTES: usize = 5_000_000;

/// The fraction of a large fixed queue's throughput that an auto-scaled queue must reach.
const THROUGHPUT_MIN: f64 = 0.95;

/// The output of `simulate --queue`.
#[derive(Debug, Serialize)]
struct Output {
    seed: u64,
    seconds: u32,
    size_max: usize,
    /// The runs at several fixed rates, with one queue and with three partitions.
    rates: Vec<Run>,
    /// The runs in which the consumer has a backlog.
    backlog: Vec<Run>,
    /// The runs under a memory limit.
    memory: Vec<Run>,
    /// A description of each check that failed.
    failed: Vec<String>,
}

#[derive(Debug, Serialize)]
struct Run {
    what: &'static str,
    partitions: usize,
    /// The offered messages per second, or `None` if there are always more than the consumer takes.
    offered_per_s: Option<u32>,
    message_bytes: [usize; 2],
    /// The results of the auto-scaled queue.
    own: Side,
    /// The results of a queue that has the maximum size from the start, and no memory limit.
    fixed: Side,
    published: Option<Published>,
}

#[derive(Debug, Serialize)]
struct Side {
    size: usize,
    partition_sizes: Vec<usize>,
    taken_per_s: f64,
    items_max: usize,
    bytes_max: usize,
    delay_ms: f64,
}

#[derive(Debug, Serialize)]
struct Published {
    size: usize,
    partition_sizes: Vec<usize>,
}

/// Runs the experiment and prints what it found.
pub(super) fn run(printer: &mut Printer<'_>, seed: u64, seconds: u32) -> Result<Status, Error> {
    let groups = [
        Experiment::rates(),
        Experiment::backlog(),
        Experiment::memory(),
    ];
    let experiments = groups.concat();
    // Each consumer is simulated twice: with its own queue, and with a fixed one.
    let work = experiments
        .iter()
        .map(|one| 2 * messages_per_s(&one.setups));
    let bar = progress(work.sum());
    let bench = Bench { seed, seconds, bar };
    let results = parallel::map(&experiments, |one| {
        ControlFlow::Continue(bench.compare(one))
    });
    bench.bar.finish_and_clear();

    let mut results = results.into_iter();
    let [rates, backlog, memory] =
        groups.map(|group| results.by_ref().take(group.len()).flatten().collect());
    let mut output = Output {
        seed,
        seconds,
        size_max: SIZE_MAX,
        rates,
        backlog,
        memory,
        failed: Vec::new(),
    };
    output.add_verdict();
    printer.verdict(&output, output.failed.is_empty())
}

/// Estimates how many messages these consumers take in a second. The time to simulate them grows
/// with that number.
fn messages_per_s(setups: &[Setup]) -> u64 {
    let rates = setups.iter().map(|setup| {
        let [work, _] = setup.work;
        let capacity = 1_000_000 / work.subsec_micros().max(1);
        u64::from(setup.rate_per_s.unwrap_or(capacity))
    });
    rates.sum()
}

struct Bench {
    seed: u64,
    seconds: u32,
    bar: ProgressBar,
}

impl Bench {
    fn simulate(&self, setups: &[Setup], limit: Option<&MemoryLimit>) -> Vec<Outcome> {
        let time = Duration::from_secs(self.seconds.into());
        let outcomes = receiver::run(setups, limit, self.seed, time);
        self.bar.inc(messages_per_s(setups));
        outcomes
    }

    /// Simulates the consumers together, and each of them alone with a large fixed queue.
    fn compare(&self, experiment: &Experiment) -> Vec<Run> {
        let Experiment {
            what,
            setups,
            limit_bytes,
        } = experiment;
        let own = self.simulate(setups, limit_bytes.map(MemoryLimit::new).as_ref());
        let fixed = setups.iter().flat_map(|setup| {
            let fixed = Setup {
                size: (SIZE_MAX, SIZE_MAX),
                ..*setup
            };
            self.simulate(&[fixed], None)
        });
        let both = setups.iter().zip(own.into_iter().zip(fixed));
        let runs = both.map(|(setup, (own, fixed))| Run {
            what,
            partitions: setup.parts,
            offered_per_s: setup.rate_per_s,
            message_bytes: setup.message_bytes,
            own: own.into(),
            fixed: fixed.into(),
            published: published(what, setup),
        });
        runs.collect()
    }
}

/// Consumers that run side by side. Experiments share nothing, so their order changes no result.
#[derive(Clone)]
struct Experiment {
    what: &'static str,
    setups: Vec<Setup>,
    limit_bytes: Option<u64>,
}

impl Experiment {
    fn unlimited(what: &'static str, setup: Setup) -> Self {
        Self {
            what,
            setups: vec![setup],
            limit_bytes: None,
        }
    }

    fn rates() -> Vec<Self> {
        let one = RATES.map(|rate| (1, rate));
        let three = RATES.map(|rate| (3, rate));
        let all = one.into_iter().chain(three).chain([(3, RATE_OF_THREE)]);
        let runs = all.map(|(parts, rate)| {
            let setup = Setup {
                parts,
                rate_per_s: Some(rate),
                ..Setup::default()
            };
            Self::unlimited(RATE, setup)
        });
        runs.collect()
    }

    fn backlog() -> Vec<Self> {
        let runs = [1, 3].into_iter().map(|parts| {
            let setup = Setup {
                parts,
                work: [Duration::from_micros(50); 2],
                ..Setup::default()
            };
            Self::unlimited("backlog", setup)
        });
        runs.collect()
    }

    fn memory() -> Vec<Self> {
        let small = Setup {
            rate_per_s: Some(10_000),
            ..Setup::default()
        };
        let large = Setup {
            message_bytes: [LARGE_BYTES; 2],
            work: [Duration::from_millis(5); 2],
            ..Setup::default()
        };
        let grows = Setup {
            message_bytes: [128, LARGE_BYTES],
            work: [Duration::from_micros(50), Duration::from_millis(5)],
            ..Setup::default()
        };
        let cases: [(_, &[Setup]); 4] = [
            ("small alone", &[small]),
            ("large alone", &[large]),
            ("both share the limit", &[small, large]),
            ("small, then large", &[grows]),
        ];
        let runs = cases.into_iter().map(|(what, setups)| Self {
            what,
            setups: setups.to_vec(),
            limit_bytes: Some(LIMIT_BYTES),
        });
        runs.collect()
    }
}

/// Returns the queue sizes that Apache Pulsar has published for a run with the same rate and number
/// of partitions, or `None` if there are none, or if `what` is not `RATE`.
fn published(what: &str, setup: &Setup) -> Option<Published> {
    let rate = setup.rate_per_s.filter(|_| what == RATE)?;
    let (_, size, partitions) = PUBLISHED
        .into_iter()
        .find(|(known, _, partitions)| *known == rate && partitions.len().max(1) == setup.parts)?;
    Some(Published {
        size,
        partition_sizes: partitions.to_vec(),
    })
}

impl From<Outcome> for Side {
    fn from(outcome: Outcome) -> Self {
        Self {
            size: outcome.size,
            partition_sizes: outcome.part_sizes,
            taken_per_s: outcome.rate_per_s,
            items_max: outcome.items_max,
            bytes_max: outcome.bytes_max,
            delay_ms: outcome.delay.as_secs_f64() * 1e3,
        }
    }
}

impl Side {
    fn sizes(&self) -> impl Iterator<Item = usize> {
        self.partition_sizes.iter().copied().chain([self.size])
    }
}

impl Run {
    /// Returns the throughput as a fraction of the fixed queue's, or `None` if the fixed queue
    /// delivered nothing.
    fn share(&self) -> Option<f64> {
        let fixed = self.fixed.taken_per_s;
        (fixed > 0.0).then(|| self.own.taken_per_s / fixed)
    }
}

impl Output {
    fn add_verdict(&mut self) {
        let mut failed = Vec::new();
        let all = || self.rates.iter().chain(&self.backlog).chain(&self.memory);
        for run in all() {
            let name = format!("{}, {}", run.what, count(run.partitions, "partition"));
            let offered = run
                .offered_per_s
                .map(|rate| format!(" at {rate} messages/s"));
            let name = name + &offered.unwrap_or_default();
            if let Some(share) = run.share()
                && share < THROUGHPUT_MIN
            {
                failed.push(format!("{name}: {share:.3} of the throughput"));
            }
            if run.own.sizes().any(|size| size > SIZE_MAX / 100) {
                failed.push(format!("{name}: not far below the maximum"));
            }
        }
        for (slower, faster) in self.rates.iter().zip(self.rates.iter().skip(1)) {
            if slower.partitions == faster.partitions && slower.own.size > faster.own.size {
                failed.push(format!(
                    "size falls from {} to {}",
                    slower.own.size, faster.own.size
                ));
            }
        }
        self.failed = failed;
    }
}

fn sizes(size: usize, partitions: &[usize]) -> String {
    if partitions.is_empty() {
        return size.to_string();
    }
    format!("{size} ({})", joined(partitions, " "))
}

fn mib(bytes: usize) -> String {
    format!("{:.2}", bytes as f64 / f64::from(1 << 20))
}

impl Run {
    /// The offered rate, or else the name of the run.
    fn title(&self) -> String {
        match self.offered_per_s {
            Some(offered) if self.what == RATE => rate(offered.into()),
            _ => self.what.to_owned(),
        }
    }
}

impl fmt::Display for Output {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "Receiver queues of at most {SIZE_MAX} messages, {} s of virtual time (seed {})",
            self.seconds, self.seed
        )?;
        let groups = [
            (
                "At several rates, 128 bytes per message",
                "offered/s",
                &self.rates,
            ),
            ("With a backlog", "", &self.backlog),
            (
                "Under a limit of 64 MiB, 128 bytes and 5 MB per message",
                "",
                &self.memory,
            ),
        ];
        let known = |published: &Published| sizes(published.size, &published.partition_sizes);
        for (heading, offered, runs) in groups {
            Grid::new(runs)
                .number("partitions", |run| run.partitions)
                .number(offered, Run::title)
                .number("size", |run| sizes(run.own.size, &run.own.partition_sizes))
                .extra("published", |row| {
                    or_dash(row.published.as_ref().map(known))
                })
                .number("consumed/s", |run| rate(run.own.taken_per_s))
                .extra("of fixed", |run| {
                    or_dash(run.share().map(|share| format!("{share:.3}")))
                })
                .number("peak MiB", |run| mib(run.own.bytes_max))
                .extra("fixed", |run| mib(run.fixed.bytes_max))
                .section(f, heading)?;
        }
        if self.failed.is_empty() {
            let percent = THROUGHPUT_MIN * 100.0;
            writeln!(
                f,
                "\nsizes grow with the rate and stay below 1 % of the maximum; \
                 at least {percent} % of the throughput of a fixed queue"
            )
        } else {
            writeln!(f, "\nCHECK FAILED: {}", self.failed.join("; "))
        }
    }
}
