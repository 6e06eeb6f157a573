//! The command `deedbook`, run as a user would.
#![cfg(test)]

mod admin_commands;
mod advice;
mod advice_names;
mod broker_conf;
mod chaos;
mod cluster;
mod compare;
mod completions;
mod conventions;
mod corpus;
mod drains;
mod foreign_files;
mod generate;
mod help;
mod import_forms;
mod imports;
mod keys;
mod limits;
mod load_reports;
mod load_tables;
mod load_topics;
mod log;
mod names;
mod patterns;
mod payback;
mod plan_form;
mod plan_rules;
mod plan_samples;
mod plan_strategies;
#[cfg(unix)]
mod pulsar_recipes;
mod queue;
mod reference;
mod rows;
mod scenarios;
mod scrapes;
mod simulate;
mod splits;
#[cfg(unix)]
mod terminal;
mod verdicts;

use deedbook_test_support::fixtures::cases;
use serde_json::Value;
use snapbox::cmd::Command;
use std::path::{Path, PathBuf};

pub(crate) const SAMPLES: [&str; 4] = ["scale-out", "six-brokers", "hot-bundle", "simple-shape"];

/// Reports with missing, odd and contradictory values.
pub(crate) const MESSY: &str = "cli/tests/command/data/messy";

pub(crate) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Returns the built command, set to run in the root of the repository.
pub(crate) fn deedbook() -> Command {
    Command::new(env!("CARGO_BIN_EXE_deedbook")).current_dir(root())
}

pub(crate) fn sample(name: &str) -> String {
    format!("scenarios/reports/{name}")
}

/// The JSON output of `plan`.
pub(crate) fn plan(directory: &str, flags: &[&str]) -> Value {
    let run = deedbook()
        .args(["plan", directory, "--json"])
        .args(flags)
        .assert()
        .code(0);
    serde_json::from_slice(&run.get_output().stdout).unwrap()
}

/// Runs a command that must succeed without warnings, and returns its standard output.
pub(crate) fn text(args: &[&str]) -> String {
    let run = deedbook().args(args).assert().code(0).stderr_eq("");
    String::from_utf8(run.get_output().stdout.clone()).unwrap()
}

pub(crate) fn number(value: &Value) -> f64 {
    value.as_f64().unwrap()
}

/// The bundles that move, in order.
pub(crate) fn moved(plan: &Value) -> Vec<String> {
    let moves = plan["moves"].as_array().unwrap().iter();
    moves
        .map(|m| m["bundle"].as_str().unwrap().to_owned())
        .collect()
}

/// The broker's part of the plan.
pub(crate) fn broker_row<'a>(plan: &'a Value, broker: &str) -> &'a Value {
    let mut brokers = plan["brokers"].as_array().unwrap().iter();
    brokers.find(|found| found["broker"] == broker).unwrap()
}
