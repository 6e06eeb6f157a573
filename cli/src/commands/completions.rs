//! `deedbook completions`: the script with which a shell completes commands and flags.

use crate::printer::Printer;
use crate::{Arguments, Error, Status};
use clap::{Args, CommandFactory};
use clap_complete::{Shell, generate};
use serde::Serialize;
use std::fmt;

/// Print a shell completion script
///
/// In bash and zsh, load it with `source <(deedbook completions SHELL)`; in fish, with
/// `deedbook completions fish | source`.
#[derive(Debug, Args)]
pub(crate) struct Completions {
    shell: Shell,
}

#[derive(Debug, Serialize)]
struct Output {
    shell: String,
    script: String,
}

impl Completions {
    pub(crate) fn run(&self, printer: &mut Printer<'_>) -> Result<Status, Error> {
        let mut script = Vec::new();
        generate(
            self.shell,
            &mut Arguments::command(),
            "deedbook",
            &mut script,
        );
        printer.print(&Output {
            shell: self.shell.to_string(),
            script: String::from_utf8_lossy(&script).into_owned(),
        })?;
        Ok(Status::Good)
    }
}

impl fmt::Display for Output {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.script)
    }
}
