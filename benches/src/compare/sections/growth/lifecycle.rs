//! Takes a cluster through the events of its life, and measures each one.
//!
//! All brokers run in this process, with default settings and hooks that do nothing. The examples
//! `heap` and `lifecycle` include this file, to count allocations and to run it on servers.

use deedbook::balance::{ByCount, Schedule, Switch};
use deedbook::channel::CommandResult;
use deedbook::planner::avg::AvgShedder;
use deedbook::planner::{BundleLoad, LoadReport, Resource};
use deedbook::{
    BrokerId, BundleId, Channel, Cluster, Completion, Cuts, Fence, KeyRange, Namespace,
    OwnershipHandler, Pending,
};
use rustix::time::{ClockId, clock_gettime};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

/// All events, in an order that begins and ends with all bundles served by all brokers.
pub(crate) const EVENTS: [&str; 13] = [
    "move",
    "add-brokers",
    "close-half",
    "drain",
    "close-one",
    "crash",
    "lose-leader",
    "split",
    "delete",
    "create",
    "place",
    "stop-all",
    "start-all",
];

const CLOSE_TIMEOUT: Duration = Duration::from_secs(30);
const EVENT_TIMEOUT: Duration = Duration::from_secs(900);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// How many commands are sent before their results are awaited.
const WINDOW: usize = 2_000;

/// `move` and `split` take one in this many bundles.
const SAMPLE_STEP: usize = 10;

/// The size and the settings of a cluster.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Shape {
    pub(crate) bundles: usize,
    pub(crate) namespaces: usize,
    pub(crate) brokers: usize,
    /// Whether there is one more broker, whose `acquire` always fails.
    pub(crate) has_failing_broker: bool,
    /// Whether brokers report the load of each bundle, and have `avg` instead of `ByCount`.
    pub(crate) balances_by_load: bool,
}

impl Shape {
    /// Returns whether this cluster can run an event. `add-brokers` waits for equal counts, so it
    /// needs `ByCount`.
    pub(crate) fn has_event(self, event: &str) -> bool {
        EVENTS.contains(&event) && !(self.balances_by_load && event == "add-brokers")
    }
}

/// What an event has cost. CPU time and memory are those of the process, divided by its brokers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cost {
    pub(crate) time: Duration,
    pub(crate) cpu: Duration,
    /// The peak of resident memory, in bytes. Only Linux reports it.
    pub(crate) memory: Option<usize>,
}

pub(crate) struct Lifecycle {
    shape: Shape,
    connect: Box<dyn Fn() -> Cluster>,
    brokers: Vec<Broker>,
    failing: Option<Broker>,
    namespaces: Vec<Namespace>,
    /// How many bundles should be served.
    wanted: usize,
    /// Numbers the names of brokers and tenants, so that none is used twice.
    last_number: usize,
}

struct Broker {
    name: BrokerId,
    channel: Channel,
    open: Arc<AtomicUsize>,
}

struct Hooks {
    open: Arc<AtomicUsize>,
    fails: bool,
}

impl OwnershipHandler for Hooks {
    fn acquire(&self, _: &BundleId, _: Fence, done: Completion) {
        if self.fails {
            return done.fail("no storage");
        }
        self.open.fetch_add(1, Relaxed);
        done.done();
    }

    fn release(&self, _: &BundleId, _: Fence, _: Option<&BrokerId>, done: Completion) {
        self.open.fetch_sub(1, Relaxed);
        done.done();
    }
}

impl Lifecycle {
    /// Starts the brokers, and lets them serve all bundles.
    pub(crate) fn start(shape: Shape, connect: impl Fn() -> Cluster + 'static) -> Self {
        let mut cluster = Self {
            shape,
            connect: Box::new(connect),
            brokers: Vec::new(),
            failing: None,
            namespaces: Vec::new(),
            wanted: 0,
            last_number: 0,
        };
        for event in ["start-all", "create", "place"] {
            cluster.measure(event);
        }
        cluster
    }

    /// Runs one of the [`EVENTS`], until all bundles are served again.
    pub(crate) fn measure(&mut self, event: &str) -> Cost {
        // As in a deploy, a replacement is there first. So the cluster keeps its size.
        if matches!(event, "drain" | "close-one" | "crash" | "lose-leader") {
            self.add_brokers(1);
        }
        self.report_load();
        let brokers_before = self.brokers.len();
        reset_peak_memory();
        let began = now(ClockId::Monotonic);
        let cpu_before = now(ClockId::ProcessCPUTime);

        self.run(event);
        if !self.brokers.is_empty() {
            self.wait_until(|open| open.iter().sum::<usize>() == self.wanted && self.is_settled());
        }

        let brokers =
            brokers_before.max(self.brokers.len()) + usize::from(self.shape.has_failing_broker);
        Cost {
            time: now(ClockId::Monotonic) - began,
            cpu: (now(ClockId::ProcessCPUTime) - cpu_before) / brokers as u32,
            memory: peak_memory().map(|bytes| bytes / brokers),
        }
    }

    /// If the brokers balance by load, gives each of them the reports of all. On a server they read
    /// those in the background, so an event may begin before they have them.
    pub(crate) fn report_load(&self) {
        if !self.shape.balances_by_load {
            return;
        }
        // A broker reads the others' reports when it publishes its own, so that takes two passes.
        for broker in self.brokers.iter().chain(&self.brokers) {
            let mut report = LoadReport::new();
            for served in broker.channel.served() {
                let mut load = BundleLoad::default();
                load.short_term.message_rate_in =
                    f64::from(6 + served.bundle().range().lower() % 9);
                report.load.traffic = report.load.traffic + load.short_term;
                report
                    .load
                    .bundles
                    .insert(served.bundle().clone(), Some(load));
            }
            let capacity = 20 * self.shape.bundles / self.shape.brokers;
            let usage = report.load.traffic.messages();
            report.load.cpu = Some(Resource::new(usage, capacity as f64));
            broker.channel.report(report);
        }
        // A lookup is answered only after the reports that are queued before it.
        let absent = BundleId::new("no/tenant".parse().unwrap(), KeyRange::FULL);
        for broker in &self.brokers {
            let _ = broker.channel.owner(&absent).wait();
        }
    }

    fn run(&mut self, event: &str) {
        assert!(
            self.shape.has_event(event),
            "this cluster has no event {event}"
        );
        match event {
            "create" => self.create(),
            "place" => {
                let bundles = self.bundles(1);
                self.for_each(&bundles, Channel::place);
                self.wanted = bundles.len();
            }
            "move" => self.for_each(&self.bundles(SAMPLE_STEP), Channel::move_away),
            "split" => {
                let bundles = self.bundles(SAMPLE_STEP);
                self.for_each(&bundles, |channel, bundle| {
                    channel.split(bundle, Cuts::even(bundle.range(), 2).unwrap())
                });
                self.wanted += bundles.len();
            }
            "add-brokers" => self.double(),
            "close-half" => close(self.brokers.split_off(self.brokers.len() / 2)),
            "drain" => {
                let broker = self.take_broker(false);
                broker.channel.drain(&broker.name).wait_result().unwrap();
                close(vec![broker]);
            }
            "close-one" => close(vec![self.take_broker(false)]),
            "crash" => drop(self.take_broker(false)),
            "lose-leader" => drop(self.take_broker(true)),
            "delete" => {
                self.for_each(&self.namespaces, Channel::delete_namespace);
                self.wanted = 0;
            }
            "stop-all" => close(self.brokers.drain(..).chain(self.failing.take()).collect()),
            "start-all" => {
                self.add_brokers(self.shape.brokers);
                self.failing = self.shape.has_failing_broker.then(|| self.join(true));
            }
            _ => unreachable!("each event has an arm"),
        }
    }

    fn create(&mut self) {
        let numbers = (self.last_number + 1..).take(self.shape.namespaces);
        let name = |number| Namespace::new(format!("tenant-{number}/data")).unwrap();
        self.namespaces = numbers.map(name).collect();
        self.last_number += self.shape.namespaces;
        let bundles_each = (self.shape.bundles / self.shape.namespaces) as u32;
        self.for_each(&self.namespaces, |channel, namespace| {
            channel.create_namespace(namespace, Cuts::bundles(bundles_each))
        });
    }

    /// Doubles the number of brokers, and waits until the balancer has filled the new ones.
    fn double(&mut self) {
        self.add_brokers(self.brokers.len());
        self.switch_balancing(Switch::On);
        // A failing broker may be planned to get a share too.
        let shares = self.brokers.len() + self.failing.iter().len();
        self.wait_until(|open| open.iter().all(|open| *open >= self.wanted / shares));
        self.switch_balancing(Switch::Off);
    }

    fn switch_balancing(&self, switch: Switch) {
        for broker in self.brokers.iter().chain(&self.failing) {
            broker.channel.switch_balancing(switch);
        }
    }

    fn add_brokers(&mut self, count: usize) {
        for _ in 0..count {
            let broker = self.join(false);
            self.brokers.push(broker);
        }
        for broker in &self.brokers {
            assert!(broker.channel.wait_ready(EVENT_TIMEOUT));
        }
    }

    fn join(&mut self, fails: bool) -> Broker {
        self.last_number += 1;
        let name = BrokerId::new(format!("broker-{}", self.last_number)).unwrap();
        let open = Arc::new(AtomicUsize::new(0));
        let hooks = Hooks {
            open: Arc::clone(&open),
            fails,
        };
        // This schedule has no pause for deploys, which would only add an idle minute.
        let schedule = Schedule::default();
        let builder = Channel::join((self.connect)(), name.clone()).handler(hooks);
        let builder = if self.shape.balances_by_load {
            builder.balance(AvgShedder::default())
        } else {
            builder.balance(ByCount { schedule })
        };
        let channel = builder.start().unwrap();
        // Otherwise an event would be charged for evening out the one before it.
        channel.switch_balancing(Switch::Off);
        Broker {
            name,
            channel,
            open,
        }
    }

    /// Removes the leader, or the oldest of the other brokers.
    fn take_broker(&mut self, is_leader: bool) -> Broker {
        let mut brokers = self.brokers.iter();
        let index = brokers.position(|broker| broker.channel.status().epoch.is_some() == is_leader);
        // The failing broker may lead.
        self.brokers.remove(index.unwrap_or(0))
    }

    fn bundles(&self, step: usize) -> Vec<BundleId> {
        self.brokers[0].channel.read(|table| {
            let rows = table.rows().step_by(step);
            rows.map(|(bundle, _)| bundle.clone()).collect()
        })
    }

    fn for_each<T>(&self, items: &[T], command: impl Fn(&Channel, &T) -> Pending<CommandResult>) {
        let channel = &self.brokers[0].channel;
        for window in items.chunks(WINDOW) {
            for pending in Vec::from_iter(window.iter().map(|item| command(channel, item))) {
                // A bundle that fails on one broker ends its command, and goes to the next.
                let result = pending.wait_result();
                assert!(result.is_ok() || self.failing.is_some(), "{result:?}");
            }
        }
    }

    /// Whether the broker that gets the commands has read the end of all moves.
    fn is_settled(&self) -> bool {
        let channel = &self.brokers[0].channel;
        channel.read(|table| table.in_flight().next().is_none() && table.offers().next().is_none())
    }

    /// Waits until `is_done` accepts the numbers of open bundles.
    fn wait_until(&self, is_done: impl Fn(&[usize]) -> bool) {
        let deadline = now(ClockId::Monotonic) + EVENT_TIMEOUT;
        loop {
            let open = Vec::from_iter(self.brokers.iter().map(|broker| broker.open.load(Relaxed)));
            if is_done(&open) {
                return;
            }
            assert!(now(ClockId::Monotonic) < deadline, "open bundles: {open:?}");
            std::thread::park_timeout(POLL_INTERVAL);
        }
    }
}

/// Closes these brokers at the same time.
fn close(brokers: Vec<Broker>) {
    let closing = brokers
        .iter()
        .map(|broker| broker.channel.close(CLOSE_TIMEOUT));
    for report in Vec::from_iter(closing) {
        if let Err(error) = report.wait().unwrap().into_result() {
            panic!("{error}");
        }
    }
    assert!(brokers.iter().all(|broker| broker.open.load(Relaxed) == 0));
}

fn now(clock: ClockId) -> Duration {
    clock_gettime(clock).try_into().unwrap()
}

fn reset_peak_memory() {
    let _ = std::fs::write("/proc/self/clear_refs", "5");
}

/// The peak of this process's resident memory, in bytes. Unlike a counting allocator, it includes
/// the memory of C libraries.
pub(crate) fn peak_memory() -> Option<usize> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let peak = status
        .lines()
        .find_map(|line| line.strip_prefix("VmHWM:"))?;
    let kibibytes: usize = peak.split_whitespace().next()?.parse().ok()?;
    Some(kibibytes * 1024)
}
