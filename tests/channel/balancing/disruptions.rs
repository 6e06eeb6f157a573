//! The balancer's thread with strategies that panic or hang, after a change of leader, at shutdown,
//! and during an outage of the application's storage.

use crate::setup::*;
use deedbook::balance::{self, Balancer, LeaderBalancer, LoadStore, Reported, Schedule, Switch};
use deedbook::channel::{Balancing, Channel, Cluster, Completion, Ignore, OwnershipHandler};
use deedbook::clock::BootClock;
use deedbook::ids::{BrokerId, BundleId, Cuts, Fence, KeyRange, LogId};
use deedbook::log::MemoryLog;
use deedbook::planner::{
    BrokerLoad, BrokerVerdict, ClusterLoad, Constraints, Mode, Move, Plan, Shedder, Strategy,
    Traffic,
};
use deedbook::protocol::Answer;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Barrier};
use std::thread;
use std::time::Duration;

/// A session TTL that outlasts every pause of a busy machine.
const LONG: Duration = Duration::from_secs(20);

fn broker(name: &str) -> BrokerId {
    BrokerId::new(name).unwrap()
}

fn cluster() -> Cluster {
    let clock = Arc::new(BootClock);
    let log = Arc::new(MemoryLog::new(LogId::new(7), clock.clone()));
    Cluster::embedded(log, clock, LONG)
}

/// Never completes a release, so that moves do not end.
struct NeverReleases(std::sync::mpsc::Sender<Completion>);

impl OwnershipHandler for NeverReleases {
    fn acquire(&self, _: &BundleId, _: Fence, done: Completion) {
        done.done();
    }
    fn release(&self, _: &BundleId, _: Fence, _: Option<&BrokerId>, done: Completion) {
        let _ = self.0.send(done);
    }
}

fn start_balancing(
    name: &str,
    cluster: &Cluster,
    shedder: impl Shedder + 'static,
    handler: impl OwnershipHandler,
) -> Channel {
    let config = balance::Config::default();
    let balancer = Balancer::new(Box::new(shedder), config);
    let mut schedule = Schedule::default();
    schedule.interval = Duration::from_millis(5);
    let channel = Channel::join(cluster.clone(), broker(name))
        .handler(handler)
        .balance(LeaderBalancer::new(balancer, schedule))
        .start()
        .unwrap();
    assert!(channel.wait_ready(LIMIT));
    channel
}

/// Polls the balancer's status until it satisfies `wanted`, and returns it. Only the test runner
/// ends a wait that hangs.
fn until(channel: &Channel, wanted: impl Fn(&Balancing) -> bool) -> Balancing {
    loop {
        let found = channel.status().balancing.unwrap();
        if wanted(&found) {
            return found;
        }
        pause();
    }
}

/// A strategy that calls the test in each round, and then balances by count.
#[derive(Clone)]
struct Scripted(Arc<dyn Fn(&ClusterLoad) + Send + Sync>);

impl std::fmt::Debug for Scripted {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Scripted")
    }
}

impl Shedder for Scripted {
    fn plan(&mut self, load: &ClusterLoad, constraints: &Constraints) -> Plan {
        (self.0)(load);
        let mut by_count = Strategy::Count.settings(Mode::Safe).build().unwrap();
        by_count.plan(load, constraints)
    }

    fn counts_bundles(&self) -> bool {
        true
    }
}

/// A leader with four bundles and an empty broker. `script` is called in the rounds that see both.
fn uneven_pair(cluster: &Cluster, script: impl Fn() + Send + Sync + 'static) -> [Channel; 2] {
    let script = move |load: &ClusterLoad| {
        if load.brokers.len() == 2 {
            script();
        }
    };
    let a = start_balancing("a:1", cluster, Scripted(Arc::new(script)), Ignore);
    let namespace = whole().namespace().clone();
    let cuts = Cuts::even(KeyRange::FULL, 4);
    a.ensure_namespace(&namespace, cuts).wait_result().unwrap();
    a.place_namespace(&namespace).wait().unwrap();
    until(&a, |balancing| balancing.last.is_some());
    let b = Channel::join(cluster.clone(), broker("b:1"));
    [a, b.start().unwrap()]
}

/// A script whose first call waits twice at the barrier: when it begins, and before it ends.
fn first_waits_at(barrier: &Arc<Barrier>) -> impl Fn() + Send + Sync + use<> {
    let barrier = Arc::clone(barrier);
    let has_waited = AtomicBool::new(false);
    move || {
        if !has_waited.swap(true, Ordering::SeqCst) {
            barrier.wait();
            barrier.wait();
        }
    }
}

fn has_balanced(balancing: &Balancing) -> bool {
    balancing.moves.get("done") == Some(&2) && !balancing.failed
}

#[test]
fn panicking_strategy_is_reported_and_retried() {
    let is_broken = Arc::new(AtomicBool::new(true));
    let script = {
        let is_broken = Arc::clone(&is_broken);
        move || assert!(!is_broken.load(Ordering::SeqCst), "a rare case")
    };
    let [a, _b] = uneven_pair(&cluster(), script);
    let found = until(&a, |balancing| balancing.failed);
    assert_eq!(found.failure.unwrap(), "it panicked: a rare case");
    let is_named = |problem: &String| problem.ends_with("round: it panicked: a rare case");
    assert!(a.status().problems.iter().any(is_named));
    is_broken.store(false, Ordering::SeqCst);
    until(&a, has_balanced);
    assert!(!a.status().poisoned);
}

#[test]
fn hung_strategy_costs_one_round() {
    let barrier = Arc::new(Barrier::new(2));
    let [a, _b] = uneven_pair(&cluster(), first_waits_at(&barrier));
    barrier.wait();
    until(&a, has_balanced);
    barrier.wait();
}

/// With a round every hour, the strategy has an hour for its plan.
#[test]
fn hung_strategy_does_not_block_shutdown() {
    let barrier = Arc::new(Barrier::new(2));
    let script = first_waits_at(&barrier);
    let shedder = Scripted(Arc::new(move |_| script()));
    let mut schedule = Schedule::default();
    schedule.interval = Duration::from_secs(3600);
    let balancer = Balancer::new(Box::new(shedder), balance::Config::default());
    let builder = Channel::join(cluster(), broker("a:1"));
    let a = builder.balance(LeaderBalancer::new(balancer, schedule));
    let a = a.start().unwrap();
    barrier.wait();
    drop(a);
    barrier.wait();
}

#[test]
fn hung_dry_run_does_not_stop_balancing() {
    let barrier = Arc::new(Barrier::new(2));
    let script = first_waits_at(&barrier);
    let is_armed = Arc::new(AtomicBool::new(false));
    let armed = Arc::clone(&is_armed);
    let script = move |_: &ClusterLoad| armed.load(Ordering::SeqCst).then(&script).unwrap_or(());
    let cluster = cluster();
    let _leader = start_balancing("a:1", &cluster, Scripted(Arc::new(|_| ())), Ignore);
    let b = start_balancing("b:1", &cluster, Scripted(Arc::new(script)), Ignore);
    b.switch_balancing(Switch::Off);
    is_armed.store(true, Ordering::SeqCst);
    thread::scope(|scope| {
        scope.spawn(|| b.dry_run_balancing());
        barrier.wait();
        b.switch_balancing(Switch::On);
        b.plan_balancing().wait().unwrap();
        barrier.wait();
    });
}

#[test]
fn strategy_failure_clears_when_balancing_stops() {
    let [a, _b] = uneven_pair(&cluster(), || panic!("always"));
    until(&a, |balancing| balancing.failed);
    a.switch_balancing(Switch::Off);
    until(&a, |balancing| !balancing.failed);
}

#[test]
fn plan_is_discarded_after_switch_off_or_loss_of_leadership() {
    for resigns in [false, true] {
        let cluster = cluster();
        let barrier = Arc::new(Barrier::new(2));
        let [a, b] = uneven_pair(&cluster, first_waits_at(&barrier));
        barrier.wait();
        assert!(b.wait_ready(LIMIT));
        // The former leader may win the next election, but that is another term.
        let epoch = a.status().epoch;
        a.switch_balancing(if resigns { Switch::Paused } else { Switch::Off });
        if resigns {
            cluster.registry().resign(epoch.unwrap()).unwrap();
            while a.status().epoch == epoch {
                pause();
            }
        }
        barrier.wait();
        // The balancer answers this after the round.
        a.plan_balancing().wait().unwrap();
        let found = a.status().balancing.unwrap();
        assert_eq!((found.planned, found.under_way.len()), (0, 0));
        assert!(found.last.unwrap().plan.moves.is_empty());
    }
}

/// Each closing broker hands all its bundles to the one that was started for it.
#[test]
fn deploy_without_load_reports_moves_each_bundle_once() {
    let cluster = cluster();
    let start = |name: String| {
        let builder = Channel::join(cluster.clone(), broker(&name));
        let channel = builder.balance(Strategy::Avg).start().unwrap();
        assert!(channel.wait_ready(LIMIT));
        channel
    };
    let mut pods = Vec::from_iter((0..3).map(|number| start(format!("old-{number}:1"))));
    while pods[0].members().sessions().len() < 3 {
        pause();
    }
    let namespace = whole().namespace().clone();
    let cuts = Cuts::even(KeyRange::FULL, 30);
    pods[0]
        .ensure_namespace(&namespace, cuts)
        .wait_result()
        .unwrap();
    pods[0].place_namespace(&namespace).wait().unwrap();
    for number in 0..3 {
        let name = format!("new-{number}:1");
        pods.push(start(name.clone()));
        // The closing broker chooses by its own table, which must show the earlier handovers.
        let newest = pods[3].status().next.previous();
        pods[0].refresh(newest).wait().unwrap();
        assert!(pods.remove(0).close(LIMIT).wait().unwrap().left.is_empty());
        while pods.iter().map(|pod| pod.owned().len()).sum::<usize>() < 30 {
            pause();
        }
        assert_eq!(pods[2].owned().len(), 10, "{name}");
    }
}

/// A strategy whose plans have a verdict only for the drained brokers.
#[derive(Clone, Debug)]
struct ListsDrainedBrokers;

impl Shedder for ListsDrainedBrokers {
    fn plan(&mut self, _: &ClusterLoad, constraints: &Constraints) -> Plan {
        let drained = constraints.drained.iter().cloned();
        Plan {
            brokers: drained
                .map(|name| (name, BrokerVerdict::default()))
                .collect(),
            ..Plan::default()
        }
    }
}

/// A balancer plans under the constraints that its broker has now.
#[test]
fn balancer_uses_the_current_constraints() {
    let drained = |name: &str| Constraints {
        drained: [broker(name)].into(),
        ..Constraints::default()
    };
    let mut config = deedbook::protocol::Config::default();
    config.constraints = drained("b:1");
    let shedder = Box::new(ListsDrainedBrokers);
    let balancer = Balancer::new(shedder, balance::Config::default());
    let a = Channel::join(Cluster::memory(), broker("a:1"))
        .config(config)
        .balance(LeaderBalancer::new(balancer, Schedule::default()))
        .start()
        .unwrap();
    let reported = || {
        let plan = a.dry_run_balancing().unwrap();
        plan.brokers.into_keys().collect::<Vec<_>>()
    };
    assert_eq!(reported(), [broker("b:1")]);
    a.constrain(drained("c:1"));
    while reported() != [broker("c:1")] {
        pause();
    }
}

/// A strategy that moves the only bundle to `b`.
#[derive(Clone, Debug)]
struct MoveToB;

impl Shedder for MoveToB {
    fn plan(&mut self, load: &ClusterLoad, _: &Constraints) -> Plan {
        let has = |name: &str| load.brokers.get(&broker(name));
        let own = has("a:1").is_some_and(|report| report.bundles.contains_key(&whole()));
        if !own || has("b:1").is_none() || load.recently_moved.contains(&whole()) {
            return Plan::default();
        }
        Plan {
            moves: vec![Move {
                bundle: whole(),
                from: broker("a:1"),
                to: broker("b:1"),
                load: Traffic::default(),
                from_score_after: 0.0,
                to_score_after: 0.0,
            }],
            ..Plan::default()
        }
    }
}

/// Starts `a`, which leads and owns the only bundle, and an empty `b`. Both report their load.
fn two_brokers(cluster: &Cluster, handler: impl OwnershipHandler) -> (Channel, Channel) {
    let a = start_balancing("a:1", cluster, MoveToB, handler);
    let namespace = whole().namespace().clone();
    a.create_namespace(&namespace, None)
        .wait()
        .unwrap()
        .unwrap();
    let own = a.on(&whole()).assign(broker("a:1")).wait();
    own.unwrap().unwrap();
    while a.status().leader != Some(broker("a:1")) {
        pause();
    }
    let b = start_balancing("b:1", cluster, MoveToB, deedbook::channel::Ignore);
    a.report_load(BrokerLoad {
        bundles: [(whole(), None)].into(),
        ..BrokerLoad::default()
    });
    b.report_load(BrokerLoad::default());
    (a, b)
}

#[test]
fn move_interrupted_by_close_is_reported() {
    let (sender, held) = std::sync::mpsc::channel();
    let (a, _b) = two_brokers(&cluster(), NeverReleases(sender));
    let begun = until(&a, |balancing| !balancing.under_way.is_empty());
    assert_eq!(begun.reports.len(), 0);
    // A move is listed before it is submitted, and a closing broker would refuse it.
    let release = held.recv_timeout(LIMIT).unwrap();
    a.close(Duration::ZERO).wait().unwrap();
    let ended = until(&a, |balancing| balancing.under_way.is_empty());
    let answers: Vec<&Answer> = ended.reports.iter().map(|report| &report.answer).collect();
    assert_eq!(answers, [&Answer::Closed]);
    assert_eq!(ended.moves.get("closed"), Some(&1));
    drop(release);
}

#[test]
fn non_leader_tracks_recent_moves() {
    let (a, b) = two_brokers(&cluster(), deedbook::channel::Ignore);
    until(&a, |balancing| balancing.moves.get("done") == Some(&1));
    // A command moves it back, once `b` has applied the first move.
    let arrived = a.row(&whole()).unwrap().version;
    b.refresh(arrived).wait().unwrap();
    let back = b.transfer(&whole(), &broker("a:1")).wait().unwrap();
    let position = back.unwrap().position;
    b.refresh(position).wait().unwrap();
    let moved = b.dry_run_balancing().unwrap();
    assert_eq!(moved.moves, [], "a follower knows of recent moves");
    assert!(b.balancing().unwrap().last.is_none());
}

/// A strategy that blocks in `plan` until the test releases it.
#[derive(Clone, Debug)]
struct SlowStrategy {
    began: Arc<AtomicBool>,
    may_finish: Arc<AtomicBool>,
}

impl Shedder for SlowStrategy {
    fn plan(&mut self, _: &ClusterLoad, _: &Constraints) -> Plan {
        self.began.store(true, Ordering::SeqCst);
        while !self.may_finish.load(Ordering::SeqCst) {
            pause();
        }
        Plan::default()
    }
}

/// While a round is planned, commands and the status still get their answers.
#[test]
fn slow_plan_does_not_block_commands_or_status() {
    let strategy = SlowStrategy {
        began: Arc::default(),
        may_finish: Arc::default(),
    };
    let a = start_balancing(
        "a:1",
        &cluster(),
        strategy.clone(),
        deedbook::channel::Ignore,
    );
    while !strategy.began.load(Ordering::SeqCst) {
        pause();
    }
    let namespace = whole().namespace().clone();
    a.create_namespace(&namespace, None)
        .wait()
        .unwrap()
        .unwrap();
    a.place(&whole()).wait().unwrap().unwrap();
    let balancing = a.status().balancing.unwrap();
    assert!(balancing.last.is_none(), "it is still being planned");
    strategy.may_finish.store(true, Ordering::SeqCst);
    until(&a, |balancing| balancing.last.is_some());
}

/// A load store that answers a request for the load reports only when the test allows it.
#[derive(Clone, Debug, Default)]
struct SlowStore {
    was_called: Arc<AtomicBool>,
    may_finish: Arc<AtomicBool>,
}

impl LoadStore for SlowStore {
    fn publish(&self, _: &BrokerId, _: BrokerLoad) {}

    fn collect(&self) -> Vec<Reported> {
        self.was_called.store(true, Ordering::SeqCst);
        while !self.may_finish.load(Ordering::SeqCst) {
            pause();
        }
        Vec::new()
    }
}

/// An operator can stop balancing while the load reports are still being read.
#[test]
fn slow_load_store_does_not_block_the_switch() {
    let store = SlowStore::default();
    let cluster = cluster().loads_in(Arc::new(store.clone()));
    let a = start_balancing("a:1", &cluster, MoveToB, deedbook::channel::Ignore);
    while !store.was_called.load(Ordering::SeqCst) {
        pause();
    }
    a.switch_balancing(Switch::Off);
    let balancing = a.balancing().unwrap();
    assert_eq!(
        (balancing.switch, balancing.last.is_none()),
        (Switch::Off, true)
    );
    store.may_finish.store(true, Ordering::SeqCst);
}

/// After a rolling restart, the last broker to come back has nothing. No broker reports load.
#[test]
fn by_count_balances_without_load_reports() {
    let cluster = Cluster::memory();
    let mut by_count = balance::ByCount::default();
    by_count.schedule.interval = Duration::from_millis(1);
    by_count.schedule.roll_out_pause = Duration::ZERO;
    let brokers = ["a:1", "b:1", "c:1"].map(|name| {
        let builder = Channel::join(cluster.clone(), broker(name));
        let channel = builder.balance(by_count.clone()).start().unwrap();
        assert!(channel.wait_ready(LIMIT));
        channel.switch_balancing(Switch::Off);
        channel
    });
    let [a, ..] = &brokers;
    let namespace = whole().namespace().clone();
    let cuts = Cuts::even(KeyRange::FULL, 47);
    a.create_namespace(&namespace, cuts).wait_result().unwrap();
    let bundles = a.read(|table| {
        let rows = table.rows().map(|(bundle, _)| bundle.clone());
        rows.collect::<Vec<_>>()
    });
    for (index, bundle) in bundles.iter().enumerate() {
        let owner = if index < 36 { "a:1" } else { "b:1" };
        let assigned = a.on(bundle).assign(broker(owner));
        assigned.wait_result().unwrap();
    }
    for channel in &brokers {
        channel.switch_balancing(Switch::On);
    }
    let counts = || {
        let mut counts = brokers.each_ref().map(|channel| channel.owned().len());
        counts.sort_unstable();
        counts
    };
    while counts() != [15, 16, 16] {
        pause();
    }
}

const BUNDLES: u32 = 12;
const SLOTS: usize = 2;

/// The bundles that no broker can open.
#[derive(Clone, Default)]
struct Storage(Arc<Mutex<BTreeSet<BundleId>>>);

impl OwnershipHandler for Storage {
    fn acquire(&self, bundle: &BundleId, _: Fence, done: Completion) {
        if self.0.lock().contains(bundle) {
            done.fail("connection refused");
        } else {
            done.done();
        }
    }

    fn release(&self, _: &BundleId, _: Fence, _: Option<&BrokerId>, done: Completion) {
        done.done();
    }
}

fn balancer_with_few_slots() -> LeaderBalancer {
    let mut limits = balance::Config::default();
    limits.moves_at_once_max = SLOTS;
    let mut schedule = Schedule::default();
    schedule.interval = Duration::from_secs(2);
    let shedder = Strategy::Count.settings(Mode::Safe).build().unwrap();
    LeaderBalancer::new(Balancer::new(shedder, limits), schedule)
}

fn is_blocked(broker: &Channel) -> bool {
    broker
        .status()
        .problems
        .concat()
        .contains("cannot balance the load")
}

/// The application's storage refuses to open bundles.
#[test]
fn blocked_balancer_says_so_outlasts_its_leader_and_does_not_hold_up_a_drain() {
    let (cluster, clock) = manual_cluster();
    let storage = Storage::default();
    let join = |broker| {
        let builder = Channel::join(cluster.clone(), name(broker));
        builder
            .handler(storage.clone())
            .balance(balancer_with_few_slots())
    };
    // The first leader has no bundles, so it can close without interrupting any.
    let first = start(join("first").serves([]));
    wait_until_leader(&first);
    let a = start(join("a"));
    let carts = "shop/carts".parse().unwrap();
    a.ensure_namespace(&carts, Cuts::even(KeyRange::FULL, BUNDLES))
        .wait_result()
        .unwrap();
    let placed = a.place_namespace(&carts);
    advance_until(&clock, &[&first, &a], || placed.get().is_some());
    let served = |broker: &Channel| {
        BTreeSet::from_iter(broker.served().iter().map(|served| served.bundle().clone()))
    };
    *storage.0.lock() = served(&a);

    let b = start(join("b"));
    advance_until(&clock, &[&first, &a, &b], || is_blocked(&first));
    first.close(LIMIT).wait().unwrap();
    advance_until(&clock, &[&a, &b], || is_blocked(&a) || is_blocked(&b));
    let untouched = served(&a);
    assert_eq!(untouched.len(), BUNDLES as usize - SLOTS);

    storage
        .0
        .lock()
        .retain(|bundle| !untouched.contains(bundle));
    let _drained = b.drain(&name("a"));
    advance_until(&clock, &[&a, &b], || served(&b) == untouched);

    storage.0.lock().clear();
    advance_until(&clock, &[&a, &b], || !is_blocked(&a) && !is_blocked(&b));
}
