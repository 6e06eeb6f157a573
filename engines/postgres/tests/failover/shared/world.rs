//! A server, broker processes on "hosts" that each have their own `TMPDIR`, and an operator.

use super::journal::Journal;
use crate::postgres::{PATIENCE, Process, eventually, until};
use crate::{Server, connect};
use deedbook::ids::{Holder, SessionToken};
use deedbook::log::{Members, SessionEnd};
use deedbook::registry::Registration;
use deedbook::state::{Row, State};
use deedbook::{BundleId, Channel, Cluster, Cuts, Fence, KeyRange};
use std::collections::BTreeMap;
use std::io::Write;
use std::path::PathBuf;
use std::process::{ChildStdin, Command, Stdio};
use std::time::Duration;
use std::{env, fs};
use tempfile::TempDir;

pub(super) const BUNDLES: u32 = 2;

/// No lease of this length runs out during a test, so a session that ends was ended early.
const LONG_TTL: Duration = Duration::from_secs(3600);

type Fences = BTreeMap<BundleId, Fence>;

/// A broker process, which is killed when this is dropped.
pub(crate) struct Broker {
    pub(super) process: Process,
    /// Its name and its first session.
    pub(super) holder: Holder,
    commands: ChildStdin,
}

pub(crate) struct World {
    /// Where brokers that start from now on connect.
    pub(crate) address: String,
    /// Their session TTL.
    pub(super) ttl: Duration,
    pub(super) journal: Journal,
    bundles: Vec<BundleId>,
    operator: Channel,
    cluster: Cluster,
    hosts: TempDir,
    pub(crate) server: Server,
}

impl World {
    pub(crate) fn new() -> Self {
        let server = Server::start();
        let cluster = connect(&server.address(), LONG_TTL);
        let operator = Channel::guest(cluster.clone(), "operator".parse().unwrap());
        let operator = operator.start().unwrap();
        assert!(operator.wait_ready(PATIENCE));

        let whole = BundleId::new("shop/carts".parse().unwrap(), KeyRange::FULL);
        let cuts = Cuts::even(KeyRange::FULL, BUNDLES).unwrap();
        let bundles = whole.children(&cuts).collect();
        let created = operator.create_namespace(whole.namespace(), Some(cuts));
        created.wait_result().unwrap();

        let hosts = tempfile::tempdir().unwrap();
        Self {
            address: server.address(),
            ttl: LONG_TTL,
            journal: Journal(hosts.path().join("journal")),
            bundles,
            operator,
            cluster,
            hosts,
            server,
        }
    }

    pub(super) fn members(&self) -> Members {
        self.cluster.registry().members().unwrap()
    }

    /// The `TMPDIR` of a host.
    pub(super) fn temp_dir(&self, host: &str) -> PathBuf {
        let path = self.hosts.path().join(host);
        fs::create_dir_all(&path).unwrap();
        path
    }

    /// The live session that serves a bundle, and its fencing token.
    fn owner(&self, bundle: &BundleId) -> Option<Owner> {
        let row = self.operator.read(|table| table.get(bundle).cloned())?;
        let holder = row.record.holder()?.clone();
        let is_alive = self.operator.members().is_alive(holder.session);
        let is_served = is_alive && Row::state_of(Some(&row)) == State::Owned;
        is_served.then_some(Owner {
            holder,
            fence: row.fence,
        })
    }

    pub(crate) fn start(&self, name: &str, host: &str) -> Broker {
        self.start_with(name, host, &[])
    }

    /// Starts the first broker, and waits for its election.
    pub(crate) fn start_leader(&self, name: &str, host: &str) -> Broker {
        let broker = self.start(name, host);
        let leader = eventually("a broker leads", || self.members().leader());
        assert_eq!(leader.session, broker.holder.session);
        broker
    }

    /// Starts a broker with additional environment variables, and waits until it is ready.
    pub(crate) fn start_with(&self, name: &str, host: &str, variables: &[(&str, &str)]) -> Broker {
        let mut command = Command::new(env::current_exe().unwrap());
        command
            .args(["--exact", "shared::broker::run", "--ignored", "--nocapture"])
            .env("FAILOVER_JOURNAL", &self.journal.0)
            .env("ADDRESS", &self.address)
            .env("BROKER", name)
            .env("OPTION", "")
            .env("TMPDIR", self.temp_dir(host))
            .env("TTL_SECONDS", self.ttl.as_secs().to_string())
            .envs(variables.iter().copied())
            .stdin(Stdio::piped())
            .stdout(Stdio::null());
        let start = self.journal.end();
        let mut process = Process(command.spawn().unwrap());
        let id = process.0.id();
        until("the broker is ready", || {
            assert_eq!(process.0.try_wait().unwrap(), None, "{name} has exited");
            self.journal
                .lines_from(start)
                .contains(&format!("ready {id}"))
        });

        let prefix = format!("register {id} ");
        let lines = self.journal.lines_from(start);
        let session = lines.iter().find_map(|line| line.strip_prefix(&prefix));
        let session: SessionToken = session.unwrap().parse().unwrap();
        Broker {
            holder: Holder::new(name.parse().unwrap(), session),
            commands: process.0.stdin.take().unwrap(),
            process,
        }
    }

    /// Sends a command to a broker, and waits until it is done.
    pub(super) fn tell(&self, broker: &mut Broker, command: &str) {
        writeln!(broker.commands, "{command}").unwrap();
        let done = format!("{command} {}", broker.process.0.id());
        until(command, || self.journal.lines().contains(&done));
    }

    pub(super) fn release_brake(&self) {
        self.server.release_brake();
        // A membership record makes the brokers list the members now, and so notice it.
        let registry = self.cluster.registry();
        let guest = Registration::default().as_guest();
        let session = registry.register_with(&"visitor".parse().unwrap(), guest);
        registry.close_session(session.unwrap()).unwrap();
    }

    pub(crate) fn kill(&self, broker: &mut Broker) {
        let child = &mut broker.process.0;
        self.journal.append(&format!("kill {}", child.id()));
        child.kill().unwrap();
        child.wait().unwrap();
    }

    pub(crate) fn give_bundles_to(&self, broker: &Broker) -> Fences {
        let name = &broker.holder.broker;
        let give = |bundle: &BundleId| {
            let owner = eventually("the broker serves the bundle", || {
                // The operator may not know the broker yet.
                let _ = match self.owner(bundle) {
                    Some(owner) if owner.holder.broker == *name => return Some(owner),
                    Some(_) => self.operator.transfer(bundle, name).wait(),
                    None => self.operator.on(bundle).assign(name.clone()).wait(),
                };
                None
            });
            (bundle.clone(), owner.fence)
        };
        self.bundles.iter().map(give).collect()
    }

    /// Waits until the bundles are served with higher fencing tokens. Returns their owners.
    pub(super) fn await_takeover(&self, before: &Fences) -> Vec<Holder> {
        let new_owner = |(bundle, fence): (&BundleId, &Fence)| {
            let owner = || self.owner(bundle).filter(|owner| owner.fence > *fence);
            eventually("the bundle is served again", owner).holder
        };
        before.iter().map(new_owner).collect()
    }

    pub(crate) fn await_failover(&self, dead: &Broker, before: &Fences) {
        self.await_takeover(before);
        // The balancer recognises a crash loop only if the sessions were not closed.
        assert_eq!(self.members().end_of(&dead.holder), SessionEnd::Expired);
    }

    /// Checks that neither a starting nor a running broker on `host` ends the session. Instead of
    /// waiting for some time, it shows that they do end the session of a process that dies later.
    pub(crate) fn assert_keeps_session(&self, broker: &Broker, host: &str) {
        let mut control = self.start("control", host);
        self.kill(&mut control);
        until("the killed broker's session ends", || {
            let members = self.members();
            assert!(
                members.is_alive(broker.holder.session),
                "it was ended early"
            );
            !members.is_alive(control.holder.session)
        });
    }
}

impl Drop for World {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let rows = self
                .operator
                .read(|table| format!("{:?}", Vec::from_iter(table.rows())));
            eprintln!("rows: {rows}");
            eprintln!("registry: {:?}", self.cluster.registry().members());
            eprintln!("operator: {:?}", self.operator.members());
            eprintln!("journal: {:?}", self.journal.lines());
        }
    }
}

struct Owner {
    holder: Holder,
    fence: Fence,
}
