//! Two brokers in one process, whose hooks do nothing.

use super::sections::log::open;
use super::{Figure, Latencies, Setting, Stopwatch, corpus};
use deedbook::channel::{Channel, Cluster, CommandError, CommandResult};
use deedbook::clock::{BootClock, Clock};
use deedbook::compactor::Policy;
use deedbook::ids::{BrokerId, BundleId, Cuts, KeyRange, LogId, Namespace};
use deedbook::log::MemoryLog;
use deedbook::log::file::Durability;
use deedbook::pending::{self, Pending};
use deedbook::protocol::{Config, Refused};
use deedbook::state::{RULES_VERSION, Row, State};
use std::collections::VecDeque;
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tempfile::TempDir;

/// The timeout of every wait. It is much longer than any operation here takes.
pub(crate) const LIMIT_OF_ALL: Duration = Duration::from_secs(300);

/// A session TTL so long that no session expires during a measurement, even under Valgrind.
const SESSION_TTL: Duration = Duration::from_secs(3600);

/// Where the log is stored.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Store {
    Memory,
    Files(Durability),
}

/// A command about a bundle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    Assign,
    Transfer,
    Unload,
    Split,
}

/// Work on all bundles of the second broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Workload {
    Transfer,
    Split,
    /// Pairs of neighbours are merged.
    Merge,
    /// The broker dies.
    Takeover,
    Drain,
}

/// Submits commands, with a limit for those in flight. Returns the rate and the latencies.
pub(crate) fn run(
    mut commands: impl ExactSizeIterator<Item = Pending<CommandResult>>,
    in_flight: usize,
) -> Vec<Figure> {
    let count = commands.len();
    let mut latencies = Latencies::default();
    let mut waiting = VecDeque::new();
    let mut end = |(since, command): (Stopwatch, Pending<CommandResult>)| {
        command.wait().unwrap().unwrap();
        latencies.note(since.elapsed());
    };
    let watch = Stopwatch::start();
    // The time of a command begins before it is submitted.
    while let (since, Some(command)) = (Stopwatch::start(), commands.next()) {
        waiting.push_back((since, command));
        if waiting.len() >= in_flight {
            end(waiting.pop_front().unwrap());
        }
    }
    waiting.into_iter().for_each(&mut end);
    let rate = watch.rate("rate", count);
    [vec![rate], latencies.figures().to_vec()].concat()
}

/// Two brokers, and free bundles.
pub(crate) struct Brokers {
    pub(crate) channels: Vec<Channel>,
    pub(crate) bundles: Vec<BundleId>,
    pub(crate) cluster: Cluster,
    /// The directory of a file log, which is removed on drop.
    _dir: Option<TempDir>,
}

pub(crate) fn name(index: usize) -> BrokerId {
    static NAMES: LazyLock<[BrokerId; 2]> = LazyLock::new(|| [0, 1].map(corpus::broker));
    NAMES[index].clone()
}

impl Brokers {
    pub(crate) fn start(setting: &Setting, store: Store, rules: u32) -> Self {
        Self::with_clock(setting, store, rules, Arc::new(BootClock))
    }

    pub(crate) fn with_clock(
        setting: &Setting,
        store: Store,
        rules: u32,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let (cluster, dir) = match store {
            Store::Memory => {
                let log = MemoryLog::new(LogId::new(1), Arc::clone(&clock));
                (Cluster::embedded(Arc::new(log), clock, SESSION_TTL), None)
            }
            Store::Files(durability) => {
                let dir = setting.scratch();
                let log = open(dir.path(), setting, durability);
                (
                    Cluster::embedded(Arc::new(log), clock, SESSION_TTL),
                    Some(dir),
                )
            }
        };
        Self::join(cluster, dir, rules, &Policy::default())
    }

    /// Brokers that compact by this policy, on a log in files with default settings.
    pub(crate) fn compacting(setting: &Setting, policy: &Policy) -> Self {
        let dir = setting.scratch();
        let cluster = Cluster::file(dir.path()).unwrap();
        Self::join(cluster, Some(dir), RULES_VERSION, policy)
    }

    fn join(cluster: Cluster, dir: Option<TempDir>, rules: u32, policy: &Policy) -> Self {
        let start = |index| {
            // A takeover then starts as soon as a session ends, and can be timed from there.
            let mut config = Config::default();
            config.expiry_margin = Duration::ZERO;
            let channel = Channel::join(cluster.clone(), name(index)).config(config);
            let channel = channel.compaction(policy.clone());
            let channel = channel.rules(rules).start().unwrap();
            assert!(channel.wait_ready(LIMIT_OF_ALL));
            channel
        };
        let brokers = Self {
            channels: (0..2).map(start).collect(),
            bundles: Vec::new(),
            cluster: cluster.clone(),
            _dir: dir,
        };
        while brokers.channels[0].status().rules_version < rules {
            std::thread::park_timeout(Duration::from_millis(1));
        }
        brokers.wait_for_second_broker();
        brokers
    }

    /// Waits until the first broker accepts the second as a destination, which it learns from the
    /// log. Leaves a free bundle behind that is not measured.
    fn wait_for_second_broker(&self) {
        let namespace = Namespace::new("tenant/first").unwrap();
        let created = self.channels[0].create_namespace(&namespace, None);
        created.wait().unwrap().unwrap();
        let bundle = BundleId::new(namespace, KeyRange::FULL);
        let assign = || self.command(Operation::Assign, &bundle).wait().unwrap();
        let unknown = |error| {
            matches!(
                error,
                CommandError::Refused(Refused::NotADestination { .. })
            )
        };
        while assign().is_err_and(unknown) {}
        let unloaded = self.command(Operation::Unload, &bundle);
        unloaded.wait().unwrap().unwrap();
    }

    /// Creates free bundles, at most `per_namespace` in each namespace.
    pub(crate) fn with_bundles(mut self, count: usize, per_namespace: usize) -> Self {
        let mut creations = Vec::new();
        for first in (0..count).step_by(per_namespace) {
            let parts = (count - first).min(per_namespace);
            let namespace = Namespace::new(format!("tenant/from-{first}")).unwrap();
            let cuts = Cuts::even(KeyRange::FULL, u32::try_from(parts).unwrap());
            creations.push(self.channels[0].create_namespace(&namespace, cuts.clone()));
            let whole = BundleId::new(namespace, KeyRange::FULL);
            match &cuts {
                Some(cuts) => self.bundles.extend(whole.children(cuts)),
                None => self.bundles.push(whole),
            }
        }
        let _ = run(creations.into_iter(), usize::MAX);
        self
    }

    pub(crate) fn give_all_to(&self, index: usize) {
        let assign = |bundle| self.channels[0].on(bundle).assign(name(index));
        let _ = run(self.bundles.iter().map(assign), 1024);
    }

    pub(crate) fn command(
        &self,
        operation: Operation,
        bundle: &BundleId,
    ) -> Pending<CommandResult> {
        let command = self.channels[0].on(bundle);
        match operation {
            Operation::Assign => command.assign(name(1)),
            Operation::Transfer => command.transfer(name(0)),
            Operation::Unload => command.unload(),
            Operation::Split => command.split(Cuts::even(bundle.range(), 2).unwrap()),
        }
    }

    /// Prepares a workload, and returns a function that runs it. The function returns the stopwatch
    /// that has timed the work, still running.
    pub(crate) fn prepare(
        mut self,
        workload: Workload,
        in_flight: usize,
    ) -> impl FnMut() -> Stopwatch {
        self.give_all_to(1);
        let members = self.cluster.registry().members().unwrap();
        let session = members.session_of(&name(1)).unwrap();
        if workload == Workload::Takeover {
            drop(self.channels.pop());
        }
        move || {
            let watch = Stopwatch::start();
            let broker = &self.channels[0];
            let on_each = |operation| {
                let bundles = self.bundles.iter();
                let commands = bundles.map(|bundle| self.command(operation, bundle));
                run(commands, in_flight)
            };
            match workload {
                Workload::Transfer => drop(on_each(Operation::Transfer)),
                Workload::Split => drop(on_each(Operation::Split)),
                Workload::Merge => {
                    let pairs = self.bundles.chunks_exact(2);
                    run(
                        pairs.map(|pair| broker.merge(&pair[0], &pair[1])),
                        in_flight,
                    );
                }
                Workload::Drain => drop(broker.drain(&name(1)).wait_result().unwrap()),
                Workload::Takeover => {
                    let owned = self.all_owned();
                    self.cluster.registry().close_session(session).unwrap();
                    owned.wait().unwrap();
                }
            }
            watch
        }
    }

    /// Completes once each bundle has a new owner.
    fn all_owned(&self) -> Pending<()> {
        let (completer, pending) = pending::channel();
        let mut completer = Some(completer);
        let mut left = self.bundles.len();
        self.channels[0].listen(move |_, row| {
            left -= usize::from(left > 0 && Row::state_of(row) == State::Owned);
            if left == 0
                && let Some(completer) = completer.take()
            {
                completer.complete(());
            }
        });
        pending
    }
}
