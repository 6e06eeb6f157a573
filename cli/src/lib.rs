//! The command `deedbook`: data goes to standard output, everything else to standard error.
//!
//! The binary passes its own streams to [`run`]; tests pass buffers. Each command is a module of
//! `commands`, with its arguments and its output. The output displays as text and serializes to
//! JSON. docs/cli.md lists the conventions for all commands.

mod broker_conf;
mod change;
mod commands;
mod constraints;
mod directory;
mod engine;
mod error;
mod help;
pub mod history;
mod input;
mod interrupt;
mod json;
mod judge;
mod load;
mod load_table;
mod measures;
mod messages;
mod moment;
mod parallel;
mod partition;
mod printer;
mod progress;
#[doc(hidden)]
pub mod readers;
mod reference;
mod scenario;
mod setting_keys;
mod text;
mod trials;
mod web;

mod toml_input;

pub use commands::import::{LINE_BYTES_MAX, LISTED_MAX};
pub use error::Error;
pub use load::{REPORT_BYTES_MAX, parse_report};
pub use scenario::parse_scenario;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{CommandFactory, Parser};
use commands::Command;
use printer::Printer;
use std::ffi::OsString;
use std::io::{self, Write};
use std::process::ExitCode;
use text::{escape_controls, one_line};

/// The exit status of the process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[repr(u8)]
pub enum Status {
    /// Success; any check passed.
    Good = 0,
    /// A check failed, or a change was not completed.
    False = 1,
    /// Wrong arguments, or something that cannot be read or written.
    Unusable = 2,
    /// Stopped by Ctrl-C.
    Interrupted = 130,
}

impl From<Status> for ExitCode {
    fn from(status: Status) -> Self {
        Self::from(status as u8)
    }
}

/// Plans, simulates and inspects bundle ownership
#[derive(Debug, Parser)]
#[command(name = "deedbook", version, max_term_width = 100)]
struct Arguments {
    /// Print one JSON object instead of text
    #[arg(long, global = true)]
    json: bool,
    #[command(subcommand)]
    command: Command,
}

/// Runs a command. `args` begins with the name of the program.
///
/// Data goes to `out`, progress and diagnostics go to `err`.
pub fn run<A: Into<OsString> + Clone>(
    args: impl IntoIterator<Item = A>,
    out: &mut dyn Write,
    err: &mut dyn Write,
) -> Status {
    let args = args.into_iter().map(Into::into);
    let args: Vec<_> = match args.map(engine::without_password).collect() {
        Ok(args) => args,
        Err(error) => return report(&error, err),
    };
    let arguments = match Arguments::try_parse_from(&args) {
        Ok(arguments) => arguments,
        Err(error) => return answer(&with_subcommand_tip(error), &args, out, err),
    };
    let is_json = arguments.json;
    let mut printer = Printer { is_json, out, err };
    match arguments.command.run(&mut printer) {
        Ok(status) => status,
        // The reader closed the output early, as `head` does.
        Err(Error::Write(error)) if error.kind() == io::ErrorKind::BrokenPipe => Status::Good,
        Err(error) => report(&error, err),
    }
}

fn report(error: &Error, err: &mut dyn Write) -> Status {
    // If standard error is closed, the exit status still reports the failure.
    let _ = writeln!(err, "error: {}", one_line(&error.to_string()));
    match error {
        Error::Interrupted => Status::Interrupted,
        _ => Status::Unusable,
    }
}

/// Adds a tip to the error if a nested subcommand was used without its parent, as in `deedbook
/// compact` for `deedbook log compact`.
fn with_subcommand_tip(mut error: clap::Error) -> clap::Error {
    let (ErrorKind::InvalidSubcommand, Some(ContextValue::String(name))) =
        (error.kind(), error.get(ContextKind::InvalidSubcommand))
    else {
        return error;
    };
    let root = Arguments::command();
    let belongs_to = |parent: &str| {
        root.find_subcommand(parent)
            .is_some_and(|parent| parent.find_subcommand(name).is_some())
    };
    let tip = if belongs_to("cluster") {
        format!("for a running cluster, use `deedbook cluster ADDRESS {name}`")
    } else if belongs_to("log") {
        format!("for an ownership log, use `deedbook log {name}`")
    } else {
        return error;
    };
    // At the top level, a similar name is a wrong guess, such as `completions` for `compact`.
    // Below it, `stat` and `status` may well have been confused.
    if let Some(ContextValue::Strings(similar)) = error.get(ContextKind::SuggestedSubcommand)
        && similar
            .iter()
            .all(|name| root.find_subcommand(name).is_some())
    {
        error.remove(ContextKind::SuggestedSubcommand);
    }
    error.insert(
        ContextKind::Suggested,
        ContextValue::StyledStrs(vec![tip.into()]),
    );
    error
}

/// Prints what the argument parser returned: help and version are data, the rest is an error.
fn answer(
    error: &clap::Error,
    args: &[OsString],
    out: &mut dyn Write,
    err: &mut dyn Write,
) -> Status {
    let mut text = error.render().to_string();
    // The parser quotes arguments, or the parts of `--flag=a,b`, as they are.
    for arg in args.iter().map(|arg| arg.to_string_lossy()) {
        let parts = arg.split(['=', ',']);
        for part in parts.filter(|part| part.contains('\n') && !part.trim().is_empty()) {
            text = text.replace(part, &one_line(part));
        }
    }
    let text = escape_controls(&text);
    match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => {
            let _ = write!(out, "{text}");
            Status::Good
        }
        _ => {
            let _ = write!(err, "{text}");
            Status::Unusable
        }
    }
}
