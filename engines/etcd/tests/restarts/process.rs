//! Broker processes. Those of today's library run this test program again.

use crate::broker::{self, Bundles};
use deedbook::balance::ByCount;
use deedbook::{BrokerId, BundleId, Channel, Completion, Fence, Origin, OwnershipHandler};
use deedbook_test_support::{child_test, required_env};
use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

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

    pub(crate) fn command(self, storage: SocketAddr) -> Command {
        let mut command = match self.program {
            Program::Released => Command::new(required_env("RELEASED_BROKER")),
            Program::Current => child_test("process::broker"),
            Program::Axum => child_test("process::axum_example"),
        };
        command
            .env("STORAGE", storage.to_string())
            .env("SESSION_SECONDS", self.session.as_secs().to_string())
            .env("OPEN_MS", self.open.as_millis().to_string())
            .env("CLOSE_MS", self.close.as_millis().to_string())
            .env("BALANCES", self.balances.to_string())
            .env("PREDECESSOR_IS_GONE", self.predecessor_is_gone.to_string());
        command
    }
}

/// Loads a bundle while another broker serves it.
struct Preparing(Bundles);

impl OwnershipHandler for Preparing {
    fn prepare(&self, bundle: &BundleId, _: &Origin, done: Completion) {
        let bundles = self.0.clone();
        let bundle = bundle.clone();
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
fn axum_example() {
    crate::service::main().unwrap();
}

#[test]
#[ignore = "a process that other tests start"]
fn broker() {
    let is_on = |name| required_env(name) == "true";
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
