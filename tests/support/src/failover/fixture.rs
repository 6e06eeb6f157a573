//! A cluster with two bundles, whose brokers run on simulated hosts.

use crate::cluster::{Engine, LONG_TTL, Operator, ProcessCluster};
use crate::{Process, child_test, eventually, until};
use deedbook::ids::{Holder, SessionToken};
use deedbook::log::SessionEnd;
use deedbook::registry::Registration;
use deedbook::{BundleId, Fence};
use std::collections::BTreeMap;
use std::io::Write;
use std::process::{ChildStdin, Stdio};

pub(super) const BUNDLES: u32 = 2;

type Fences = BTreeMap<BundleId, Fence>;

/// A broker process, which is killed when this is dropped.
pub struct Broker {
    pub(super) process: Process,
    /// The broker's name and its first session.
    pub(super) holder: Holder,
    commands: ChildStdin,
}

pub struct Fixture<E> {
    bundles: Vec<BundleId>,
    operator: Operator,
    pub cluster: ProcessCluster<E>,
}

impl<E: Engine> Default for Fixture<E> {
    /// Starts a server, and creates the bundles. No lease expires during a test, so a session that
    /// ends was ended early.
    fn default() -> Self {
        let cluster = ProcessCluster::new(E::start_server(), LONG_TTL);
        let operator = cluster.operator(LONG_TTL);
        Self {
            bundles: operator.create_bundles("shop/carts", BUNDLES),
            operator,
            cluster,
        }
    }
}

impl<E: Engine> Fixture<E> {
    pub fn start(&self, name: &str, host: &str) -> Broker {
        self.start_with(name, host, &[])
    }

    /// Starts the first broker, and waits for its election.
    pub fn start_leader(&self, name: &str, host: &str) -> Broker {
        let broker = self.start(name, host);
        assert_eq!(self.cluster.leader(), broker.holder);
        broker
    }

    /// Starts a broker with additional environment variables, and waits until it is ready.
    pub fn start_with(&self, name: &str, host: &str, variables: &[(&str, &str)]) -> Broker {
        let mut command = child_test("shared::broker_process");
        command
            .env("OPTION", "")
            .env("TMPDIR", self.cluster.temp_dir(host))
            .envs(variables.iter().copied())
            .stdin(Stdio::piped());
        let start = self.cluster.journal.end();
        let mut process = self.cluster.start(name, &mut command);

        let prefix = format!("register {} ", process.id());
        let lines = self.cluster.journal.lines_from(start);
        let session = lines.iter().find_map(|line| line.strip_prefix(&prefix));
        let session: SessionToken = session.unwrap().parse().unwrap();
        Broker {
            holder: Holder::new(name.parse().unwrap(), session),
            commands: process.stdin.take().unwrap(),
            process,
        }
    }

    /// Sends a command to a broker, and waits until it is done.
    pub(super) fn tell(&self, broker: &mut Broker, command: &str) {
        writeln!(broker.commands, "{command}").unwrap();
        let done = format!("{command} {}", broker.process.id());
        until(command, || self.cluster.journal.lines().contains(&done));
    }

    pub(super) fn release_brake(&self) {
        self.cluster.server.forget_ended_sessions();
        // A membership record makes the brokers list the members now, and so notice it.
        let registry = self.cluster.observer().registry();
        let guest = Registration::default().as_guest();
        let session = registry.register_with(&"visitor".parse().unwrap(), guest);
        registry.close_session(session.unwrap()).unwrap();
    }

    pub fn kill(&self, broker: &mut Broker) {
        let child = &mut broker.process;
        self.cluster.journal.append(&format!("kill {}", child.id()));
        child.kill().unwrap();
        child.wait().unwrap();
    }

    pub fn give_bundles_to(&self, broker: &Broker) -> Fences {
        let name = &broker.holder.broker;
        let give = |bundle: &BundleId| (bundle.clone(), self.operator.give(bundle, name).fence);
        self.bundles.iter().map(give).collect()
    }

    /// Waits until the bundles are served with higher fencing tokens. Returns their owners.
    pub(super) fn await_takeover(&self, before: &Fences) -> Vec<Holder> {
        let new_owner = |(bundle, fence): (&BundleId, &Fence)| {
            let owner = || {
                self.operator
                    .live_owner(bundle)
                    .filter(|owner| owner.fence > *fence)
            };
            eventually("the bundle is served again", owner).holder
        };
        before.iter().map(new_owner).collect()
    }

    pub fn await_failover(&self, dead: &Broker, before: &Fences) {
        self.await_takeover(before);
        // The balancer recognises a crash loop only if the sessions were not closed.
        assert_eq!(
            self.cluster.members().end_of(&dead.holder),
            SessionEnd::Expired
        );
    }

    /// Checks that neither a starting nor a running broker on `host` ends the session. Instead of
    /// waiting for some time, it shows that they do end the session of a process that dies later.
    pub fn assert_keeps_session(&self, broker: &Broker, host: &str) {
        let mut control = self.start("control", host);
        self.kill(&mut control);
        until("the killed broker's session ends", || {
            let members = self.cluster.members();
            assert!(
                members.is_alive(broker.holder.session),
                "it was ended early"
            );
            !members.is_alive(control.holder.session)
        });
    }
}
