//! Runs the example in a child process.

use deedbook_test_support::postgres::Postgres;
use deedbook_test_support::{Process, eventually, loopback};
use std::fs;
use std::process::Command;
use tempfile::NamedTempFile;

pub(super) fn example_command(arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_message_broker"));
    command.args(arguments);
    command
}

/// The flag that lets the operating system choose a loopback port.
pub(super) fn any_port() -> String {
    format!("--listen={}", loopback(0))
}

pub(super) fn port_of(url: &str) -> u16 {
    let url: ureq::http::Uri = url.parse().unwrap();
    url.port_u16().unwrap()
}

/// A child process whose output can be read while it runs.
pub(super) struct Running {
    pub(super) process: Process,
    output: NamedTempFile,
}

impl Running {
    pub(super) fn spawn(command: &mut Command) -> Self {
        let output = NamedTempFile::new().unwrap();
        command.stdout(output.as_file().try_clone().unwrap());
        command.stderr(output.as_file().try_clone().unwrap());
        let process = Process::spawn(command);
        Self { process, output }
    }

    pub(super) fn example(arguments: &[&str]) -> Self {
        Self::spawn(&mut example_command(arguments))
    }

    pub(super) fn output(&self) -> String {
        fs::read_to_string(self.output.path()).unwrap()
    }

    /// Waits until `N` brokers of this process are ready, and returns their URLs.
    pub(super) fn urls<const N: usize>(&mut self) -> [String; N] {
        eventually("the brokers are ready", || {
            let exit = self.process.try_wait().unwrap();
            let output = self.output();
            assert_eq!(exit, None, "{output}");
            let lines = output.split("ready at ").skip(1);
            let urls = lines.filter_map(|rest| Some(rest.split_once('\n')?.0.to_owned()));
            Vec::from_iter(urls).try_into().ok()
        })
    }

    /// Waits for the exit, and returns whether its status was 0.
    pub(super) fn succeeds(&mut self) -> bool {
        eventually("the process exits", || self.process.try_wait().unwrap()).success()
    }

    /// Sends a signal, and checks that the shutdown is clean.
    pub(super) fn stop(&mut self, signal: &str) {
        self.process.signal(signal);
        assert!(self.succeeds(), "{}", self.output());
    }
}

/// A process with one broker, which is ready.
pub(super) struct Broker {
    pub(super) running: Running,
    pub(super) url: String,
}

impl Broker {
    pub(super) fn start(server: &Postgres, flags: &[&str]) -> Self {
        let database = server.url();
        Self::with_arguments(&[&[&*database, &any_port()], flags].concat())
    }

    pub(super) fn with_arguments(arguments: &[&str]) -> Self {
        Self::spawn(&mut example_command(arguments))
    }

    pub(super) fn spawn(command: &mut Command) -> Self {
        let mut running = Running::spawn(command);
        let [url] = running.urls();
        Self { running, url }
    }
}
