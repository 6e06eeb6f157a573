//! Broker processes. Those of today's library run this test program again.

use crate::broker::{self, Bundles};
use crate::servers::{signal, until};
use deedbook::balance::ByCount;
use deedbook::{BrokerId, BundleId, Channel, Completion, Fence, Origin, OwnershipHandler};
use std::env;
use std::net::TcpStream;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

/// After this time a test gives up waiting.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(90);

/// Which broker a process runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Program {
    /// [`broker`] with an earlier release.
    Released,
    /// [`broker`] with today's library, and a hook `prepare`.
    Current,
    /// `examples/tokio_axum.rs`, which has no storage and ignores all settings.
    Axum,
}

/// How a process is started.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Settings {
    pub(crate) program: Program,
    pub(crate) session: Duration,
    /// How long it takes to open a bundle.
    pub(crate) open: Duration,
    /// How long closing may take.
    pub(crate) close: Duration,
    pub(crate) balances: bool,
    pub(crate) predecessor_is_gone: bool,
}

impl Settings {
    pub(crate) const fn for_program(program: Program) -> Self {
        Self {
            program,
            session: Duration::from_secs(10),
            open: Duration::from_millis(200),
            close: Duration::from_secs(20),
            balances: false,
            predecessor_is_gone: false,
        }
    }
}

/// A running broker. Dropping it ends the process.
pub(crate) struct Process(Child);

impl Process {
    /// Starts a broker, and waits until it listens.
    pub(crate) fn start(name: &BrokerId, settings: Settings, etcd: &str, storage: &str) -> Self {
        let mut command = if settings.program == Program::Released {
            Command::new(env::var_os("RELEASED_BROKER").expect("run this by scripts/upgrade"))
        } else {
            let mut command = Command::new(env::current_exe().unwrap());
            command.args(["--exact", "process::broker", "--ignored", "--nocapture"]);
            command
        };
        command
            .envs([
                ("BROKER", name.as_str()),
                ("ETCD", etcd),
                ("STORAGE", storage),
            ])
            .env("SESSION_MS", settings.session.as_millis().to_string())
            .env("OPEN_MS", settings.open.as_millis().to_string())
            .env("CLOSE_MS", settings.close.as_millis().to_string())
            .env("AXUM", (settings.program == Program::Axum).to_string())
            .env("BALANCES", settings.balances.to_string())
            .env(
                "PREDECESSOR_IS_GONE",
                settings.predecessor_is_gone.to_string(),
            );
        let mut process = Self(command.stdout(Stdio::null()).spawn().unwrap());
        until("the broker listens", TIMEOUT, || {
            assert_eq!(process.0.try_wait().unwrap(), None, "{name} has ended");
            TcpStream::connect(name.as_str()).is_ok()
        });
        process
    }

    /// Sends SIGTERM, and waits for the end.
    pub(crate) fn terminate(&mut self) -> ExitStatus {
        signal(self.0.id(), "TERM");
        until("the broker ends", TIMEOUT, || {
            self.0.try_wait().unwrap().is_some()
        });
        self.0.wait().unwrap()
    }

    pub(crate) fn kill(&mut self) {
        // It may have ended already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Loads a bundle while another broker serves it.
struct Preparing(Bundles);

impl OwnershipHandler for Preparing {
    fn prepare(&self, bundle: &BundleId, _: &Origin, done: Completion) {
        let (bundles, bundle) = (self.0.clone(), bundle.clone());
        Bundles::load(move || {
            bundles.loaded.lock().insert(bundle);
            done.done();
        });
    }

    fn cancel(&self, bundle: &BundleId) {
        self.0.loaded.lock().remove(bundle);
    }

    fn acquire(&self, bundle: &BundleId, fence: Fence, done: Completion) {
        self.0.acquire(bundle, fence, done);
    }

    fn release(&self, bundle: &BundleId, fence: Fence, next: Option<&BrokerId>, done: Completion) {
        self.0.release(bundle, fence, next, done);
    }
}

#[test]
#[ignore = "a process that other tests start"]
fn broker() {
    let is_on = |name| env::var(name).is_ok_and(|value| value == "true");
    if env::var_os("BROKER").is_none() {
        return;
    }
    if is_on("AXUM") {
        return crate::service::main().unwrap();
    }
    broker::run(|cluster, name, bundles| {
        let mut builder = Channel::join(cluster, name).handler(Preparing(bundles));
        if is_on("BALANCES") {
            let mut by_count = ByCount::default();
            by_count.schedule.interval = Duration::from_secs(1);
            by_count.schedule.roll_out_pause = Duration::from_secs(3);
            builder = builder.balance(by_count);
        }
        if is_on("PREDECESSOR_IS_GONE") {
            builder = builder.predecessor_is_gone();
        }
        builder
    });
}
