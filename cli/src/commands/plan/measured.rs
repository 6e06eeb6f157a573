//! `plan --generate`: the time and memory that strategies need for a generated cluster.

use super::memory;
use super::profiles::dry_run_as_leader;
use crate::Error;
use crate::text::{Grid, bytes, or_dash, percent, points, rate};
use deedbook::clock::{BootClock, Clock};
use deedbook::planner::{ClusterLoad, Constraints, Context, Mode, Settings, Strategy};
use deedbook::sim::RandomLoad;
use serde::Serialize;
use std::fmt::{self, Display, Formatter};
use std::io::Write;
use std::str::FromStr;

/// The highest score minus the lowest in a generated cluster, in points.
const SPREAD_POINTS: f64 = 90.0;

/// The numbers of brokers and bundles in a cluster that `--generate` creates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Size {
    brokers: u32,
    bundles: u32,
}

impl FromStr for Size {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let numbers = text.split_once('x');
        let numbers = numbers
            .and_then(|(brokers, bundles)| Some((brokers.parse().ok()?, bundles.parse().ok()?)));
        let (brokers, bundles) = numbers.ok_or("expected BROKERSxBUNDLES, such as 1000x1000000")?;
        if brokers == 0 || bundles > BUNDLES_MAX {
            return Err("expected at least one broker, and at most 10,000,000 bundles");
        }
        Ok(Self { brokers, bundles })
    }
}

/// The maximum number of bundles in a generated cluster.
const BUNDLES_MAX: u32 = 10_000_000;

/// The output of `plan --generate`. cli/JSON.md describes its keys.
#[derive(Debug, Serialize)]
pub(super) struct Measured {
    brokers: u32,
    bundles: u32,
    seed: u64,
    spread_points: f64,
    load_bytes: Option<u64>,
    measured: Vec<Measurement>,
}

#[derive(Debug, Serialize)]
struct Measurement {
    strategy: Strategy,
    mode: Mode,
    rounds: u32,
    moves: usize,
    unloads: usize,
    messages_share: f64,
    hottest_before: f64,
    hottest_after: Option<f64>,
    /// How long it took to plan the last round, in which any moves happen, in milliseconds.
    plan_ms: f64,
    /// How long it took to plan the first round, in milliseconds. Some strategies only count hits
    /// in that round.
    first_ms: f64,
    peak_bytes: Option<u64>,
}

impl Measured {
    pub(super) fn new(
        size: Size,
        seed: u64,
        strategies: Vec<Settings>,
        constraints: &Constraints,
        err: &mut dyn Write,
    ) -> Result<Self, Error> {
        let made_up = RandomLoad {
            brokers: size.brokers,
            bundles: size.bundles,
            spread_points: SPREAD_POINTS,
            seed,
        };
        let load = made_up.load();
        let load_bytes = memory::current_bytes();
        let mut measured = Vec::new();
        for settings in strategies {
            // A closed standard error does not change the figures.
            let _ = writeln!(err, "planning with {}", settings.strategy());
            measured.push(Measurement::new(settings, &load, constraints)?);
        }
        Ok(Self {
            brokers: size.brokers,
            bundles: size.bundles,
            seed,
            spread_points: SPREAD_POINTS,
            load_bytes,
            measured,
        })
    }
}

impl Measurement {
    fn new(
        settings: Settings,
        load: &ClusterLoad,
        constraints: &Constraints,
    ) -> Result<Self, Error> {
        let clock = BootClock;
        let strategy = settings.strategy();
        let mode = settings.mode();
        let mut dry_run = dry_run_as_leader(settings, Context::default())?;
        memory::reset_peak();
        let mut times = Vec::new();
        let mut continues = true;
        while continues {
            let start = clock.now();
            continues = dry_run.round(load, constraints);
            times.push(clock.now().since(start).as_secs_f64() * 1000.0);
        }
        let peak_bytes = memory::peak_bytes();
        let result = dry_run.finish(load);
        Ok(Self {
            strategy,
            mode,
            rounds: result.rounds,
            moves: result.plan.moves.len(),
            unloads: result.plan.unloads.len(),
            messages_share: result.effect.messages_share,
            hottest_before: result.effect.hottest_before,
            hottest_after: result.effect.hottest_after,
            plan_ms: times.last().copied().unwrap_or_default(),
            first_ms: times.first().copied().unwrap_or_default(),
            peak_bytes,
        })
    }
}

impl Display for Measured {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let whole = |number: f64| rate(number).replace(".0", "");
        let table = Grid::new(&self.measured)
            .text("strategy", |row| row.strategy)
            .number("rounds", |row| row.rounds)
            .number("moves", |row| whole((row.moves + row.unloads) as f64))
            .number("moved", |row| percent(row.messages_share))
            .number("highest after", |row| points(row.hottest_after))
            .number("plan ms", |row| format!("{:.1}", row.plan_ms))
            .number("first ms", |row| format!("{:.1}", row.first_ms))
            .number("peak memory", |row| or_dash(row.peak_bytes.map(bytes)));
        let hottest = self.measured.first().map(|row| row.hottest_before);
        writeln!(
            f,
            "{} brokers, {} bundles, generated from seed {}; the highest score is {} points\n",
            whole(self.brokers.into()),
            whole(self.bundles.into()),
            self.seed,
            points(hottest)
        )?;
        table.fmt(f)?;
        if let Some(load_bytes) = self.load_bytes {
            writeln!(f, "\nThe load itself takes {}", bytes(load_bytes))?;
        }
        Ok(())
    }
}
