//! Runs builds of the seeded service side by side, and judges the last one.

mod arguments;
mod comparison;
mod program;
mod report;

use arguments::Arguments;
use clap::Parser;
use comparison::Comparison;
use deedbook_test_support::sleep;
use parking_lot::Mutex;
use report::Report;
use std::process::ExitCode;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// The setup of a run needs the most CPU time, so the first runs start this far apart.
const START_INTERVAL: Duration = Duration::from_secs(1);

fn main() -> ExitCode {
    run(&Arguments::parse()).unwrap_or_else(|error| {
        eprintln!("error: {error}");
        ExitCode::from(2)
    })
}

fn run(arguments: &Arguments) -> Result<ExitCode> {
    let programs = &arguments.programs;
    let mut report = Report::new(programs, arguments.log.as_deref())?;
    let mut scenarios = arguments.scenarios();
    // Overloaded services take longest. They start first, so that none runs alone at the end.
    scenarios.sort_by_key(|scenario| !scenario.is_overloaded());
    let workers = (arguments.jobs / programs.len()).clamp(1, scenarios.len());
    let queue = Mutex::new(scenarios.into_iter());
    let next = || queue.lock().next();

    thread::scope(|scope| {
        let (sender, results) = mpsc::channel();
        for worker in 0..workers {
            let sender = sender.clone();
            scope.spawn(move || {
                sleep(START_INTERVAL * (worker * programs.len()) as u32);
                while let Some(scenario) = next() {
                    let result = Comparison::run(programs, &scenario);
                    if sender.send((scenario, result)).is_err() {
                        break;
                    }
                }
            });
        }
        drop(sender);
        for (scenario, result) in results {
            report.add(&scenario, result)?;
        }
        Ok(report.finish())
    })
}
