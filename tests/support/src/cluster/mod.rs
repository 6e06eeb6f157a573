//! A cluster of broker processes on a real server of either engine.
//!
//! The test chooses the program, such as an example or a build of an earlier release. Each process
//! gets the environment variables that the examples read: `BROKER`, `SESSION_SECONDS`, and
//! [`Engine::ADDRESS_VARIABLE`]. [`CounterService`] adds HTTP clients that check every response.

mod counter;
mod journal;
mod operator;
mod service;

pub use counter::{Connection, Counter, Response};
pub use journal::Journal;
pub use operator::{Operator, Owner};
pub use service::{BROKERS, CounterService};

use crate::{Process, TIMEOUT, eventually, required_env, until_within};
use deedbook::Cluster;
use deedbook::ids::Holder;
use deedbook::log::Members;
use deedbook::table::{Reader, ReaderEvent, Table};
use std::ffi::OsStr;
use std::path::PathBuf;
use std::process::{self, Command, Stdio};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use std::{fs, thread};
use tempfile::TempDir;

/// A session TTL so long that no lease expires during a test.
pub const LONG_TTL: Duration = Duration::from_secs(3600);

/// A server that brokers coordinate through.
pub trait Engine {
    /// The environment variable from which this engine's examples take its address.
    const ADDRESS_VARIABLE: &str;

    fn start_server() -> Self;

    fn address(&self) -> String;

    fn connect_broker(address: &str, session_ttl: Duration) -> Cluster;

    /// Connects without upgrading what an earlier release has stored.
    fn connect_observer(&self, session_ttl: Duration) -> Cluster {
        Self::connect_broker(&self.address(), session_ttl)
    }

    /// Forgets how sessions ended, which otherwise takes six TTLs.
    fn forget_ended_sessions(&self);
}

/// Starts broker processes, and observes their cluster.
pub struct ProcessCluster<E> {
    /// The address to which brokers connect if they start from now on. It may be that of a proxy.
    pub address: String,
    /// The session TTL of the brokers that start from now on, in whole seconds.
    pub session_ttl: Duration,
    pub journal: Journal,
    /// The test's own connection. It is opened lazily, so that a broker can create the log.
    observer: OnceLock<Cluster>,
    hosts: TempDir,
    /// The engine's server. This field is last, so that it is dropped after the connections.
    pub server: E,
}

impl<E: Engine> ProcessCluster<E> {
    pub fn new(server: E, session_ttl: Duration) -> Self {
        let hosts = tempfile::tempdir().unwrap();
        Self {
            address: server.address(),
            session_ttl,
            journal: Journal(hosts.path().join("journal")),
            observer: OnceLock::new(),
            hosts,
            server,
        }
    }

    /// The `TMPDIR` of a simulated host. Brokers that share it can detect each other's exit.
    pub fn temp_dir(&self, host: &str) -> PathBuf {
        let path = self.hosts.path().join(host);
        fs::create_dir_all(&path).unwrap();
        path
    }

    pub fn observer(&self) -> &Cluster {
        self.observer
            .get_or_init(|| self.server.connect_observer(LONG_TTL))
    }

    pub fn members(&self) -> Members {
        self.observer().registry().members().unwrap()
    }

    /// Waits until there is a leader.
    pub fn leader(&self) -> Holder {
        let (_, leader) = eventually("a broker leads", || self.members().leader_holder());
        leader
    }

    /// Reads the table as of the end of the log.
    pub fn read<T>(&self, read: impl FnOnce(&Table) -> T) -> T {
        let mut reader = Reader::new(Arc::clone(self.observer().log()));
        loop {
            if let ReaderEvent::CaughtUp { .. } = reader.wait(TIMEOUT).unwrap().unwrap() {
                return read(reader.table());
            }
        }
    }

    /// Joins as a guest, over a new connection.
    pub fn operator(&self, session_ttl: Duration) -> Operator {
        Operator::join(self.server.connect_observer(session_ttl))
    }

    /// Starts a broker, and waits until it calls [`report_ready`].
    pub fn start(&self, name: &str, command: &mut Command) -> Process {
        let offset = self.journal.end();
        let is_ready = |id| {
            self.journal
                .lines_from(offset)
                .contains(&format!("ready {id}"))
        };
        let process = self.try_start(name, command, is_ready);
        process.unwrap_or_else(|| panic!("{name} exited while starting"))
    }

    /// Waits until `is_ready` holds for the process ID. Returns `None` if the process exits first.
    fn try_start(
        &self,
        name: &str,
        command: &mut Command,
        is_ready: impl Fn(u32) -> bool,
    ) -> Option<Process> {
        set_default(command, "BROKER", name);
        set_default(command, E::ADDRESS_VARIABLE, &self.address);
        set_default(
            command,
            "SESSION_SECONDS",
            self.session_ttl.as_secs().to_string(),
        );
        set_default(command, "JOURNAL", &self.journal.0);
        set_default(command, "TMPDIR", self.temp_dir("default"));
        let mut process = Process::spawn(command.stdout(Stdio::null()));
        // The broker's own timeout comes first, and has the more useful message.
        until_within("the broker is ready", 2 * TIMEOUT, || {
            process.has_exited() || is_ready(process.id())
        });
        (!process.has_exited()).then_some(process)
    }
}

impl<E> Drop for ProcessCluster<E> {
    fn drop(&mut self) {
        if thread::panicking() {
            let members = self.observer.get().map(|it| it.registry().members());
            eprintln!("registry: {members:?}");
            eprintln!("journal: {:?}", self.journal.lines());
        }
    }
}

/// Returns the journal of the cluster that started this broker process.
pub fn own_journal() -> Journal {
    Journal(required_env("JOURNAL").into())
}

/// Tells the test that this broker process is ready, which lets [`ProcessCluster::start`] return.
pub fn report_ready() {
    own_journal().append(&format!("ready {}", process::id()));
}

/// Sets an environment variable, unless the test has set it for this command.
fn set_default(command: &mut Command, name: &str, value: impl AsRef<OsStr>) {
    if !command.get_envs().any(|(existing, _)| existing == name) {
        command.env(name, value);
    }
}
