//! The broker process: the test program, started again with settings in its environment.

use super::ledger;
use crate::cluster::{Engine, Journal, own_journal, report_ready};
use crate::{TIMEOUT, required_env};
use deedbook::clock::BootClock;
use deedbook::ids::{BrokerId, Epoch, SessionToken};
use deedbook::log::Members;
use deedbook::protocol::Config;
use deedbook::registry::{Error, Registration, Registry};
use deedbook::{Channel, Cluster};
use std::io;
use std::process::{self, Command};
use std::sync::Arc;
use std::time::Duration;

pub fn run<E: Engine>() {
    let journal = own_journal();
    let ttl = Duration::from_secs(required_env("SESSION_SECONDS").parse().unwrap());
    let engine = E::connect_broker(&required_env(E::ADDRESS_VARIABLE), ttl);
    let registry = Arc::new(RecordingRegistry {
        inner: Arc::clone(engine.registry()),
        journal: journal.clone(),
    });
    let cluster = Cluster::on(Arc::clone(engine.log()), registry, Arc::new(BootClock));

    let mut builder = Channel::join(cluster, required_env("BROKER").parse().unwrap());
    match required_env("OPTION").as_str() {
        "no_witness" => builder = builder.witness_dir(None),
        "predecessor_is_gone" => builder = builder.predecessor_is_gone(),
        "reclaim_grace" => {
            let mut config = Config::default();
            config.reclaim_grace = ttl;
            builder = builder.config(config);
        }
        other => assert_eq!(other, ""),
    }
    match ledger::Writer::from_environment() {
        Some(writer) => obey(writer.start(builder), &journal),
        None => obey(builder.start().unwrap(), &journal),
    }
}

/// Carries out the commands on standard input, and exits when the test closes it.
fn obey<T: Send + Sync + 'static>(channel: Channel<T>, journal: &Journal) {
    assert!(channel.wait_ready(TIMEOUT));
    let problems = channel.status().problems.concat();
    assert!(!problems.contains("witness"), "{problems}");
    report_ready();

    let mut channel = Some(channel);
    let mut children = Vec::new();
    for command in io::stdin().lines().map(Result::unwrap) {
        match command.as_str() {
            "drop_channel" => drop(channel.take()),
            // The child inherits standard input, so it lives until the test closes that pipe.
            "spawn_child" => children.push(Command::new("cat").spawn().unwrap()),
            _ => panic!("unknown command: {command}"),
        }
        journal.append(&format!("{command} {}", process::id()));
    }
    process::exit(0);
}

/// Records which sessions this process has, and which ones it ends early.
#[derive(Debug)]
struct RecordingRegistry {
    inner: Arc<dyn Registry>,
    journal: Journal,
}

impl Registry for RecordingRegistry {
    fn register_with_metadata(
        &self,
        broker: &BrokerId,
        registration: Registration,
        metadata: &str,
    ) -> Result<SessionToken, Error> {
        let session = self
            .inner
            .register_with_metadata(broker, registration, metadata)?;
        self.journal
            .append(&format!("register {} {session}", process::id()));
        Ok(session)
    }

    fn expire(&self, session: SessionToken) -> Result<(), Error> {
        self.journal.append(&format!("expire {session}"));
        self.inner.expire(session)
    }

    fn ttl(&self) -> Duration {
        self.inner.ttl()
    }

    fn register(&self, broker: &BrokerId) -> Result<SessionToken, Error> {
        self.register_with_metadata(broker, Registration::default(), "")
    }

    fn renew(&self, session: SessionToken) -> Result<(), Error> {
        self.inner.renew(session)
    }

    fn members(&self) -> Result<Members, Error> {
        self.inner.members()
    }

    fn campaign(&self, session: SessionToken) -> Result<Option<Epoch>, Error> {
        self.inner.campaign(session)
    }

    fn drain(&self, session: SessionToken) -> Result<(), Error> {
        self.inner.drain(session)
    }

    fn resign(&self, epoch: Epoch) -> Result<(), Error> {
        self.inner.resign(epoch)
    }

    fn leave(&self, session: SessionToken) -> Result<(), Error> {
        self.inner.leave(session)
    }

    fn close_session(&self, session: SessionToken) -> Result<(), Error> {
        self.inner.close_session(session)
    }
}
