//! Three brokers in one process, on real threads: assign, transfer, unload, split, and a broker
//! that dies and returns.

use crate::setup::{self, pause, until};
use deedbook::balance::{self, Balancer, LeaderBalancer, Schedule, Switch};
use deedbook::channel::{
    Channel, Cluster, CommandError, CommandResult, Completion, Follower, OwnershipHandler,
};
use deedbook::clock::BootClock;
use deedbook::compactor::Policy;
use deedbook::ids::{BrokerId, BundleId, Cuts, Fence, KeyRange, LogId, Namespace, Position};
use deedbook::log::{EventLog, MemoryLog, ReadError};
use deedbook::pending::{Abandoned, Pending};
use deedbook::planner::{BrokerLoad, ClusterLoad, Constraints, Move, Plan, Shedder, Traffic};
use deedbook::protocol::{Answer, Config, Mine, Refused};
use deedbook::state::{Record, Row, State};
use std::collections::BTreeMap;
use std::sync::{Arc, mpsc};
use std::time::Duration;

/// A generous timeout; reaching it fails the test.
const LIMIT: Duration = Duration::from_secs(30);

/// A session TTL that outlasts every pause of a busy machine.
const LONG: Duration = Duration::from_secs(20);

/// A session TTL that expires soon, but outlasts a pause of a second.
const SHORT: Duration = Duration::from_secs(2);

/// Sends each call of a hook to the test.
struct HookRecorder(mpsc::Sender<String>);

impl OwnershipHandler for HookRecorder {
    fn acquire(&self, bundle: &BundleId, _: Fence, done: Completion) {
        let _ = self.0.send(format!("acquire {}", bundle.range()));
        done.done();
    }

    fn release(&self, bundle: &BundleId, _: Fence, to: Option<&BrokerId>, done: Completion) {
        let to = to.map_or("nobody", BrokerId::as_str);
        let _ = self.0.send(format!("release {} to {to}", bundle.range()));
        done.done();
    }

    fn split(&self, bundle: &BundleId, _: Fence, children: &[BundleId], done: Completion) {
        let _ = self
            .0
            .send(format!("split {} into {}", bundle.range(), children.len()));
        done.done();
    }
}

struct Brokers {
    cluster: Cluster,
    channels: BTreeMap<&'static str, (Channel, mpsc::Receiver<String>)>,
}

impl Brokers {
    fn start(names: &[&'static str], ttl: Duration) -> Self {
        let clock = Arc::new(BootClock);
        let log = Arc::new(MemoryLog::new(LogId::new(7), clock.clone()));
        let cluster = Cluster::embedded(log, clock, ttl);
        let mut brokers = Self {
            cluster,
            channels: BTreeMap::new(),
        };
        for name in names {
            brokers.add(name);
        }
        brokers
    }

    fn add(&mut self, name: &'static str) {
        let (sender, hooks) = mpsc::channel();
        let mut config = Config::default();
        config.takeover_margin = Duration::from_millis(50);
        let channel = Channel::join(self.cluster.clone(), broker(name))
            .handler(HookRecorder(sender))
            .config(config)
            .start()
            .unwrap();
        assert!(channel.wait_ready(LIMIT), "{name} is ready");
        self.channels.insert(name, (channel, hooks));
    }

    /// Gives the whole key space to a broker, once it is a known member.
    fn assign(&self, by: &str, to: &str) {
        self.retry(|| self.get(by).on(&whole()).assign(broker(to)));
    }

    /// Moves the whole key space to a broker, once it is a known member.
    fn transfer(&self, by: &str, to: &str) {
        self.retry(|| self.get(by).on(&whole()).transfer(broker(to)));
    }

    /// Retries a command until its destination is a known member.
    fn retry(&self, submit: impl Fn() -> Pending<CommandResult>) {
        loop {
            match submit().wait().unwrap() {
                Err(CommandError::Refused(Refused::NotADestination { .. })) => {}
                ended => {
                    ended.unwrap();
                    return;
                }
            }
        }
    }

    fn get(&self, name: &str) -> &Channel {
        &self.channels[name].0
    }

    /// The next call of the broker's hooks.
    fn next_hook(&self, name: &str) -> String {
        self.channels[name].1.recv_timeout(LIMIT).unwrap()
    }
}

fn broker(name: &str) -> BrokerId {
    BrokerId::new(name).unwrap()
}

fn namespace() -> Namespace {
    Namespace::new("acme/orders").unwrap()
}

fn whole() -> BundleId {
    BundleId::new(namespace(), KeyRange::FULL)
}

fn owned_by(name: &str) -> impl Fn(Option<&Row>) -> bool + Send + 'static + use<> {
    let name = broker(name);
    move |row| {
        row.is_some_and(
            |row| matches!(&row.record, Record::Owned { owner } if owner.broker == name),
        )
    }
}

/// Waits until the row satisfies `wanted` on every broker.
fn wait_on_all_brokers(
    brokers: &Brokers,
    bundle: &BundleId,
    wanted: impl Fn(Option<&Row>) -> bool + Send + Clone + 'static,
) {
    for (channel, _) in brokers.channels.values() {
        let seen = channel.wait_until(bundle, wanted.clone());
        seen.wait_for(LIMIT)
            .expect("in time")
            .expect("not abandoned");
    }
}

#[test]
fn bundle_is_assigned_transferred_split_and_unloaded() {
    let brokers = Brokers::start(&["a", "b", "c"], LONG);
    let a = brokers.get("a");
    a.create_namespace(&namespace(), None)
        .wait()
        .unwrap()
        .unwrap();
    brokers.assign("a", "b");
    assert_eq!(brokers.next_hook("b"), "acquire 0x00000000_0xffffffff");

    // After a transfer one broker has released the bundle, and the other has acquired it.
    let version = a.row(&whole()).unwrap().version;
    brokers.retry(|| a.on(&whole()).expecting(version).transfer(broker("c")));
    assert_eq!(brokers.next_hook("b"), "release 0x00000000_0xffffffff to c");
    assert_eq!(brokers.next_hook("c"), "acquire 0x00000000_0xffffffff");
    assert!(!matches!(
        brokers.get("b").is_mine(&whole()),
        Mine::Yes { .. }
    ));
    let stale = a.on(&whole()).expecting(version).unload().wait().unwrap();
    assert!(
        matches!(
            stale,
            Err(CommandError::Refused(Refused::StaleVersion { .. }))
        ),
        "the version is stale: {stale:?}"
    );

    let cuts = Cuts::even(KeyRange::FULL, 2).unwrap();
    a.split(&whole(), cuts).wait().unwrap().unwrap();
    assert_eq!(brokers.next_hook("c"), "split 0x00000000_0xffffffff into 2");
    let mut rest: Vec<String> = (0..3).map(|_| brokers.next_hook("c")).collect();
    rest.sort();
    assert_eq!(
        rest,
        [
            "acquire 0x00000000_0x80000000",
            "acquire 0x80000000_0xffffffff",
            "release 0x00000000_0xffffffff to nobody",
        ]
    );
    let low: BundleId = "acme/orders/0x00000000_0x80000000".parse().unwrap();
    a.unload(&low).wait().unwrap().unwrap();
    assert_eq!(a.row(&low).unwrap().record, Record::Free);
    let refused = a.transfer(&low, &broker("nobody")).wait().unwrap();
    assert!(
        matches!(refused, Err(CommandError::Refused(_))),
        "{refused:?}"
    );
}

#[test]
fn concurrent_lookups_share_one_assignment() {
    let brokers = Brokers::start(&["a", "b"], LONG);
    let a = brokers.get("a");
    a.create_namespace(&namespace(), None)
        .wait()
        .unwrap()
        .unwrap();
    // Raising the protocol version is the last entry of a new leader.
    until(|| a.status().rules_version == 2);
    let before = a.status().next;
    let lookups: Vec<_> = (0..1000)
        .map(|key| a.locate_key(&namespace(), key, LIMIT))
        .collect();
    let owners: Vec<_> = lookups
        .iter()
        .map(|owner| owner.wait().unwrap().unwrap())
        .collect();
    assert!(owners.iter().all(|owner| owner.broker.is_some()));
    wait_on_all_brokers(&brokers, &whole(), |row| Row::state_of(row) == State::Owned);
    // The lookups share one Assigning and one Owned.
    let changes = a.status().next.get() - before.get();
    assert!(changes <= 4, "{changes} entries for a thousand lookups");
}

/// A listener runs on the thread that steps the protocol, which answers no request meanwhile.
#[test]
fn known_owner_is_returned_inside_a_listener() {
    let brokers = Brokers::start(&["a"], LONG);
    let a = brokers.get("a");
    a.create_namespace(&namespace(), None)
        .wait()
        .unwrap()
        .unwrap();
    brokers.assign("a", "a");
    let owned = a.wait_until(&whole(), owned_by("a"));
    owned.wait_for(LIMIT).expect("in time").unwrap();
    let (sender, answers) = mpsc::channel();
    let handle = a.clone();
    a.listen(move |_, _| {
        let _ = sender.send(handle.owner(&whole()).get());
    });
    let other = Namespace::new("acme/other").unwrap();
    a.create_namespace(&other, None).wait().unwrap().unwrap();
    let answer = answers.recv_timeout(LIMIT).unwrap();
    let owner = answer.expect("at once").unwrap().unwrap();
    assert_eq!((owner.bundle, owner.broker), (whole(), Some(broker("a"))));
    a.close(LIMIT).wait().unwrap();
}

#[test]
fn crashed_broker_is_replaced_and_rejoins() {
    let mut brokers = Brokers::start(&["a", "b"], SHORT);
    let a = brokers.get("a").clone();
    a.create_namespace(&namespace(), None)
        .wait()
        .unwrap()
        .unwrap();
    brokers.assign("a", "b");
    let fence_of_b = a.row(&whole()).unwrap().fence;

    // Dropping the last handle is as if the process had died: its session is not ended.
    brokers.channels.remove("b");
    let healed = a.wait_until(&whole(), owned_by("a"));
    let row = healed
        .wait_for(LIMIT)
        .expect("healed in time")
        .unwrap()
        .unwrap();
    assert!(
        row.fence > fence_of_b,
        "the later owner has the higher fence"
    );
    assert_eq!(brokers.next_hook("a"), "acquire 0x00000000_0xffffffff");

    brokers.add("b");
    brokers.transfer("a", "b");
    let b = brokers.get("b");
    let mine = b.wait_until(&whole(), owned_by("b")).wait_for(LIMIT);
    assert!(mine.is_some());
    assert_eq!(brokers.next_hook("b"), "acquire 0x00000000_0xffffffff");
}

#[test]
fn close_hands_over_and_the_last_broker_leaves_the_bundles_wanted() {
    let brokers = Brokers::start(&["a", "b"], LONG);
    let a = brokers.get("a");
    let b = brokers.get("b");
    a.create_namespace(&namespace(), Cuts::even(KeyRange::FULL, 4))
        .wait()
        .unwrap()
        .unwrap();
    let bundles: Vec<BundleId> = a.read(|table| table.rows().map(|(b, _)| b.clone()).collect());
    for bundle in &bundles {
        a.on(bundle).assign(broker("a")).wait().unwrap().unwrap();
    }
    // A closing broker hands bundles over only to a broker that it knows.
    while a.members().session_of(&broker("b")).is_none() {
        pause();
    }
    let report = a.close(LIMIT).wait().unwrap();
    assert!(report.left.is_empty(), "{report:?}");
    for bundle in &bundles {
        b.wait_until(bundle, owned_by("b"))
            .wait_for(LIMIT)
            .expect("handed over")
            .unwrap();
    }
    let refused = a.unload(&bundles[0]).wait().unwrap();
    assert_eq!(refused, Err(CommandError::Closed));
    let never = a.wait_until(&bundles[0], |_| false).wait_for(LIMIT);
    assert_eq!(never, Some(Err(Abandoned)), "every wait ends");

    let report = b.close(LIMIT).wait().unwrap();
    assert!(report.left.is_empty(), "{report:?}");
    let destination = broker("deedbook-signals:unassigned");
    let wanted = Record::Assigning { destination };
    assert!(b.read(|table| table.rows().all(|(_, row)| row.record == wanted)));
}

#[test]
fn leader_compacts_and_new_readers_start_from_the_snapshot() {
    let clock = Arc::new(BootClock);
    let log = Arc::new(MemoryLog::new(LogId::new(7), clock.clone()));
    let cluster = Cluster::embedded(log.clone(), clock, LONG);
    let mut policy = Policy::default();
    policy.entries_max = 20;
    policy.interval_min = Duration::ZERO;
    let start = |name| {
        let builder = Channel::join(cluster.clone(), broker(name));
        let channel = builder.compaction(policy.clone()).start().unwrap();
        assert!(channel.wait_ready(LIMIT), "{name} is ready");
        channel
    };
    let a = start("a");
    a.create_namespace(&namespace(), None)
        .wait()
        .unwrap()
        .unwrap();
    let horizon = || log.snapshot().unwrap().map(|snapshot| snapshot.horizon());
    let trimmed = || matches!(log.tail(Position::new(1)), Err(ReadError::Trimmed { .. }));
    // Each turn of assigning and unloading is four entries. A broker whose tail falls behind the
    // horizon meanwhile does not learn the outcome of its commands; this test tolerates that.
    let end = a.status().next.get() + 100_000;
    while !trimmed() && a.status().next.get() < end {
        let _ = a.place(&whole()).wait();
        let _ = a.unload(&whole()).wait();
    }
    assert!(trimmed(), "horizon {:?}, end {}", horizon(), log.end());

    while a.row(&whole()).unwrap().record != Record::Free {
        let _ = a.unload(&whole()).wait();
    }

    let b = start("b");
    assert_eq!(b.row(&whole()), a.row(&whole()));
    let follower = Follower::open(&cluster).unwrap();
    assert!(follower.wait_for(log.end().previous(), LIMIT));
    assert_eq!(follower.row(&whole()), a.row(&whole()));
}

#[test]
fn restarted_broker_reclaims_its_bundles_from_a_file_log() {
    let directory = tempfile::tempdir().unwrap();
    let fence = {
        let cluster = Cluster::file(directory.path()).unwrap();
        let a = Channel::join(cluster, broker("a")).start().unwrap();
        assert!(a.wait_ready(LIMIT));
        a.create_namespace(&namespace(), None)
            .wait()
            .unwrap()
            .unwrap();
        a.place(&whole()).wait().unwrap().unwrap();
        a.row(&whole()).unwrap().fence
        // Dropped, not closed: as if the process had died.
    };
    let cluster = Cluster::file(directory.path()).unwrap();
    // The lock on the files proves that the old process is gone: the new one takes over at once.
    let a = Channel::join(cluster.clone(), broker("a")).start().unwrap();
    assert!(a.wait_ready(LIMIT));
    let taken = a.wait_until(&whole(), move |row| {
        row.is_some_and(|row| row.fence > fence)
    });
    let row = taken.wait_for(LIMIT).expect("in time").unwrap().unwrap();
    assert!(matches!(row.record, Record::Owned { .. }), "{row:?}");
    let follower = Follower::open(&cluster).unwrap();
    assert!(follower.wait_for(row.version, LIMIT));
    assert_eq!(follower.row(&whole()), Some(row));
}

/// A strategy that moves one bundle from the broker with more to the one without any.
#[derive(Clone, Debug)]
struct MoveOneToIdleBroker;

impl Shedder for MoveOneToIdleBroker {
    fn plan(&mut self, load: &ClusterLoad, _: &Constraints) -> Plan {
        let busy = load
            .brokers
            .iter()
            .find(|(_, report)| report.bundles.len() > 1);
        let idle = load
            .brokers
            .iter()
            .find(|(_, report)| report.bundles.is_empty());
        let (Some((from, report)), Some((to, _))) = (busy, idle) else {
            return Plan::default();
        };
        let bundles = report.bundles.keys().take(1);
        let moves = bundles.map(|bundle| Move {
            bundle: bundle.clone(),
            from: from.clone(),
            to: to.clone(),
            load: Traffic::default(),
            from_score_after: 0.0,
            to_score_after: 0.0,
        });
        Plan {
            moves: moves.collect(),
            ..Plan::default()
        }
    }
}

/// The leader balances by what the brokers report, once it is switched on; a dry run moves nothing.
#[test]
fn leader_balances_by_the_reports_of_all_brokers() {
    let clock = Arc::new(BootClock);
    let log = Arc::new(MemoryLog::new(LogId::new(7), clock.clone()));
    let cluster = Cluster::embedded(log, clock, LONG);
    let start = |name: &str| {
        let config = balance::Config::default();
        let balancer = Balancer::new(Box::new(MoveOneToIdleBroker), config);
        let mut schedule = Schedule::default();
        schedule.interval = Duration::from_millis(20);
        // A new leader plans at once, so the balancer must be off before the broker starts.
        let mut balancer = LeaderBalancer::new(balancer, schedule);
        balancer.switch(Switch::Off);
        let channel = Channel::join(cluster.clone(), broker(name))
            .balance(balancer)
            .start()
            .unwrap();
        assert!(channel.wait_ready(LIMIT));
        channel
    };
    let a = start("a");
    let b = start("b");
    let cuts = Cuts::even(KeyRange::FULL, 2).unwrap();
    let created = a.create_namespace(&namespace(), Some(cuts.clone())).wait();
    created.unwrap().unwrap();
    let parts = cuts.parts(KeyRange::FULL);
    let bundles: Vec<BundleId> = parts
        .map(|range| BundleId::new(namespace(), range))
        .collect();
    for bundle in &bundles {
        a.on(bundle).assign(broker("a")).wait().unwrap().unwrap();
    }
    a.report_load(BrokerLoad {
        bundles: bundles
            .iter()
            .map(|bundle| (bundle.clone(), None))
            .collect(),
        ..BrokerLoad::default()
    });
    b.report_load(BrokerLoad::default());

    let plan = loop {
        // The plan is empty until `a` knows `b`.
        let plan = a.dry_run_balancing().unwrap();
        if !plan.moves.is_empty() {
            break plan;
        }
    };
    assert_eq!(plan.moves[0].to, broker("b"));
    assert_eq!(a.owned(), bundles, "it was a dry run");
    assert!(a.balancing().unwrap().last.is_none());

    let moved = a.wait_until(&bundles[0], owned_by("b"));
    for channel in [&a, &b] {
        assert!(channel.switch_balancing(Switch::On));
    }
    assert!(moved.wait_for(LIMIT).is_some(), "in time");
    // The leader has the report as soon as it gets the answer.
    let report = loop {
        let all = [&a, &b].map(|channel| channel.balancing().unwrap().reports);
        if let Some(report) = all.concat().pop() {
            break report;
        }
    };
    assert!(matches!(report.answer, Answer::Done { .. }), "{report:?}");
    assert_eq!(report.transfer.bundle, bundles[0]);
}

#[test]
fn count_of_bundles_far_above_the_limit_is_refused() {
    let a = setup::start(Channel::join(Cluster::memory(), setup::name("a")));
    a.place(&setup::whole()).wait_result().unwrap();
    let namespace = "acme/huge".parse().unwrap();
    let cuts = Cuts::bundles(u32::MAX);
    let created = a.ensure_namespace(&namespace, cuts.clone());
    let logged = deedbook::OwnershipLog::memory().ensure_namespace(&namespace, cuts.clone());
    let split = a.on(&setup::whole()).split(cuts.unwrap());
    for error in [
        created.wait_result().unwrap_err().to_string(),
        logged.unwrap_err().to_string(),
        split.wait_result().unwrap_err().to_string(),
    ] {
        assert!(error.contains("at most 65,536 bundles"), "{error}");
    }
    assert_eq!(a.read(|table| table.row_count()), 1);
    assert_eq!(a.owned(), [setup::whole()]);
}
