//! Runs one seed with all programs.

use crate::Result;
use crate::program::Program;
use deedbook_services::verdict::{self, Finding};
use deedbook_services::{Outcome, Scenario};
use std::thread;

pub(crate) struct Comparison {
    /// The outcomes of each program, which has at least one.
    pub(crate) runs: Vec<Vec<Outcome>>,
}

impl Comparison {
    pub(crate) fn run(programs: &[Program], scenario: &Scenario) -> Result<Self> {
        let mut comparison = Self {
            runs: vec![Vec::new(); programs.len()],
        };
        comparison.run_last(programs.len(), programs, scenario)?;
        while verdict::needs_another_run(scenario, comparison.baseline(), comparison.candidate()) {
            comparison.run_last(2, programs, scenario)?;
        }
        Ok(comparison)
    }

    pub(crate) fn findings(&self, scenario: &Scenario) -> Vec<Finding> {
        verdict::judge(scenario, self.baseline(), self.candidate())
    }

    fn baseline(&self) -> &[Outcome] {
        self.runs.iter().nth_back(1).map_or(&[], Vec::as_slice)
    }

    fn candidate(&self) -> &[Outcome] {
        self.runs.last().map_or(&[], Vec::as_slice)
    }

    /// Runs the last `count` programs at the same time, so that they see the same machine.
    fn run_last(&mut self, count: usize, programs: &[Program], scenario: &Scenario) -> Result {
        let results: Vec<_> = thread::scope(|scope| {
            let last = programs.iter().rev().take(count);
            let threads: Vec<_> = last
                .map(|program| scope.spawn(|| program.run(scenario)))
                .collect();
            threads.into_iter().map(|thread| thread.join()).collect()
        });
        for (runs, result) in self.runs.iter_mut().rev().zip(results) {
            runs.push(result.map_err(|_| "a process failed to start or stop")??);
        }
        Ok(())
    }
}
