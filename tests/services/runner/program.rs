//! Runs one build of the service.

use crate::Result;
use deedbook_services::{Message, Outcome, Scenario};
use deedbook_test_support::postgres::{PASSWORD, Postgres};
use deedbook_test_support::{Process, sleep};
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

#[derive(Clone)]
pub(crate) struct Program {
    pub(crate) name: String,
    path: PathBuf,
}

impl Program {
    pub(crate) fn find(path: &str) -> Result<Self> {
        let path = Path::new(path).canonicalize()?;
        let name = path.file_name().filter(|_| path.is_file());
        let name = name.ok_or("it is not a file")?.display().to_string();
        Ok(Self { name, path })
    }

    /// Runs a scenario on a server of its own, because the scenario may restart that server.
    pub(crate) fn run(&self, scenario: &Scenario) -> Result<Outcome> {
        let server = Postgres::start();
        // The server trusts this role, which saves hashing a password for each connection.
        let url = format!("{}?sslmode=disable", server.url_as("admin", PASSWORD));
        // Linux shares the CPU by session, and each connection of a server has its own. In one
        // session, all services together would get the share of a single connection.
        let mut command = Command::new("setsid");
        command
            .arg(&self.path)
            .args([url, serde_json::to_string(scenario)?]);
        let mut service = Process::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()));
        let mut input = service.stdin.take().expect("the input is piped");
        let output = service.stdout.take().expect("the output is piped");

        for line in BufReader::new(output).lines() {
            match serde_json::from_str(&line?)? {
                Message::RestartDatabase => {
                    server.stop();
                    sleep(Duration::from_secs(scenario.seconds.into()));
                    server.run();
                    writeln!(input)?;
                }
                Message::Done(outcome) => return Ok(outcome),
            }
        }
        Err(format!("{} ended without a result ({})", self.name, service.wait()?).into())
    }
}
