//! The runner's command line.

use crate::Result;
use crate::program::Program;
use deedbook_services::Scenario;
use std::ops::RangeInclusive;
use std::path::PathBuf;

const RUNS_PER_CORE: usize = 6;

/// Runs seeded services on PostgreSQL. Exits with 1 if a seed fails, and with 2 if one did not run.
#[derive(clap::Parser)]
pub(crate) struct Arguments {
    /// Programs from `scripts/services --build`. The last is compared with the one before it
    #[arg(required = true, value_parser = Program::find)]
    pub(crate) programs: Vec<Program>,
    /// Every cache follows both rules, and a lost write is a failure
    #[arg(long)]
    safe_cache: bool,
    /// Seeds and inclusive ranges, such as 10,33,40-49
    #[arg(long, default_value = "0-59", value_delimiter = ',', value_parser = parse_seeds)]
    seeds: Vec<RangeInclusive<u64>>,
    /// Runs at a time. The programs of one seed always run together
    #[arg(long, default_value_t = default_jobs())]
    pub(crate) jobs: usize,
    /// Writes every run to this file, as a line of JSON
    #[arg(long)]
    pub(crate) log: Option<PathBuf>,
}

impl Arguments {
    pub(crate) fn scenarios(&self) -> Vec<Scenario> {
        let drawn = self.seeds.iter().cloned().flatten().map(Scenario::draw);
        if self.safe_cache {
            drawn.map(Scenario::with_safe_cache).collect()
        } else {
            drawn.collect()
        }
    }
}

fn parse_seeds(text: &str) -> Result<RangeInclusive<u64>> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let seeds = first.parse()?..=last.parse()?;
    if seeds.is_empty() {
        return Err("the range ends before it starts".into());
    }
    Ok(seeds)
}

fn default_jobs() -> usize {
    RUNS_PER_CORE * std::thread::available_parallelism().map_or(1, usize::from)
}
