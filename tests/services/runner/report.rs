//! Prints the findings of each seed, and the totals of each program.

use crate::Result;
use crate::comparison::Comparison;
use crate::program::Program;
use deedbook_services::verdict::Finding;
use deedbook_services::{Figure, Outcome, Scenario};
use serde_json::json;
use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::process::ExitCode;

/// If a run's timers were later than this many seconds, its figures mean little.
const TIMER_LAG_MAX: f64 = 0.15;

pub(crate) struct Report {
    columns: Vec<Column>,
    log: Option<File>,
    passed: u32,
    failed: Vec<u64>,
    not_run: Vec<u64>,
    disturbed: Vec<u64>,
}

struct Column {
    program: String,
    /// The first run of each seed. Only seeds that look worse are repeated, so later runs would
    /// bias the totals.
    first_runs: Vec<Outcome>,
}

impl Report {
    pub(crate) fn new(programs: &[Program], log: Option<&Path>) -> Result<Self> {
        let column = |program: &Program| Column {
            program: program.name.clone(),
            first_runs: Vec::new(),
        };
        let log = log.map(File::create).transpose();
        Ok(Self {
            columns: programs.iter().map(column).collect(),
            log: log.map_err(|error| format!("cannot create the file of --log: {error}"))?,
            passed: 0,
            failed: Vec::new(),
            not_run: Vec::new(),
            disturbed: Vec::new(),
        })
    }

    pub(crate) fn add(&mut self, scenario: &Scenario, result: Result<Comparison>) -> Result {
        let seed = scenario.seed;
        let comparison = match result {
            Ok(comparison) => comparison,
            Err(error) => {
                println!("seed {seed} did not run: {error}");
                self.not_run.push(seed);
                return Ok(());
            }
        };
        let findings = comparison.findings(scenario);
        if findings.iter().any(Finding::is_failure) {
            self.failed.push(seed);
        } else {
            self.passed += 1;
        }
        if comparison
            .runs
            .iter()
            .flatten()
            .any(|run| run.timer_lag > TIMER_LAG_MAX)
        {
            self.disturbed.push(seed);
        }
        if !findings.is_empty() {
            println!("seed {seed}: {scenario}");
        }
        for finding in findings {
            let label = if finding.is_failure() {
                "FAILED"
            } else {
                "note"
            };
            println!("  {label}: {finding}");
        }
        self.record(scenario, &comparison)
    }

    pub(crate) fn finish(self) -> ExitCode {
        self.print_totals();
        println!("\nSeeds that passed: {}", self.passed);
        print_seeds("failed", &self.failed);
        print_seeds("did not run", &self.not_run);
        print_seeds(
            "ran on a busy machine, and need fewer --jobs",
            &self.disturbed,
        );
        if !self.failed.is_empty() {
            ExitCode::FAILURE
        } else if !self.not_run.is_empty() {
            ExitCode::from(2)
        } else {
            ExitCode::SUCCESS
        }
    }

    fn record(&mut self, scenario: &Scenario, comparison: &Comparison) -> Result {
        for (column, runs) in self.columns.iter_mut().zip(&comparison.runs) {
            column.first_runs.extend(runs.first());
            let Some(log) = &mut self.log else { continue };
            for run in runs {
                let line = json!({"program": column.program, "scenario": scenario, "outcome": run});
                writeln!(log, "{line}")?;
            }
        }
        Ok(())
    }

    fn print_totals(&self) {
        println!();
        self.print_row("", |column| column.program.clone());
        self.print_row("acknowledged writes", |column| {
            column.sum(|run| run.acknowledged)
        });
        self.print_row("seeds that lost writes", |column| {
            column.sum(|run| run.lost.min(1))
        });
        for figure in Figure::ALL {
            let sum = |column: &Column| column.sum(|run| figure.of(run));
            if matches!(figure, Figure::P99 | Figure::Duration) {
                let mean = |column: &Column| sum(column) / column.first_runs.len().max(1) as u64;
                self.print_row(&format!("mean {}", figure.name()), mean);
            } else {
                self.print_row(figure.name(), sum);
            }
        }
    }

    fn print_row<T: std::fmt::Display>(&self, name: &str, cell: impl Fn(&Column) -> T) {
        print!("{name:24}");
        for column in &self.columns {
            print!(" {:>10}", cell(column));
        }
        println!();
    }
}

impl Column {
    fn sum(&self, figure: impl Fn(&Outcome) -> u32) -> u64 {
        self.first_runs.iter().map(figure).map(u64::from).sum()
    }
}

/// Prints the seeds, if there are any, in the form that `--seeds` accepts.
fn print_seeds(what: &str, seeds: &[u64]) {
    let mut seeds = seeds.to_vec();
    seeds.sort_unstable();
    let list: Vec<_> = seeds.iter().map(u64::to_string).collect();
    if !list.is_empty() {
        println!("Seeds that {what}: {} ({})", list.len(), list.join(","));
    }
}
