//! When a broker that does not lead, here named `follower`, reads the load reports of a store on a server.

use crate::setup::*;
use deedbook::balance::{LoadStore, Reported};
use deedbook::clock::{Clock, ManualClock};
use deedbook::planner::{BrokerLoad, BundleLoad, LoadReport};
use deedbook::{BrokerId, Channel, Cluster, Cuts, KeyRange, Strategy};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::Duration;

/// A load store in which each read waits for the test's answer.
#[derive(Debug)]
struct ManualStore(Sender<Sender<Vec<Reported>>>);

impl LoadStore for ManualStore {
    fn publish(&self, _: &BrokerId, _: BrokerLoad) {}

    fn collect(&self) -> Vec<Reported> {
        self.collect_uncached().unwrap_or_default()
    }

    /// Waits for the test to supply the reports. A read that is not answered fails. An empty result
    /// could reach the broker after it has skipped later reads, and would then count as fresh.
    fn collect_uncached(&self) -> Option<Vec<Reported>> {
        let (sender, answer) = mpsc::channel();
        let _ = self.0.send(sender);
        answer.recv().ok()
    }
}

/// A leader with one bundle, an empty broker, and a follower with eight that has skipped reads.
struct Idle {
    cluster: Cluster,
    reads: Receiver<Sender<Vec<Reported>>>,
    leader: Channel,
    empty: Channel,
    follower: Channel,
    /// How many of the follower's next health checks fail.
    failing_checks: Arc<AtomicU32>,
    clock: Arc<ManualClock>,
}

impl Idle {
    fn start() -> Self {
        let (cluster, clock) = manual_cluster_with(Duration::from_secs(30));
        let join = |cluster: &Cluster, broker| Channel::join(cluster.clone(), name(broker));
        let leader = start(join(&cluster, "leader"));
        here(&leader, 0);
        until(|| leader.status().rules_version == 2);
        let empty = start(join(&cluster, "empty"));
        let (sender, reads) = mpsc::channel();
        let with_store = cluster.clone().loads_in(Arc::new(ManualStore(sender)));
        let failing_checks = Arc::new(AtomicU32::new(0));
        let left = Arc::clone(&failing_checks);
        let check = move || match left.fetch_update(SeqCst, SeqCst, |left| left.checked_sub(1)) {
            Ok(_) => Err("out of memory".into()),
            Err(_) => Ok(()),
        };
        let builder = join(&with_store, "follower").health_check(check);
        let follower = start(builder.balance(Strategy::Avg));
        let all = deedbook::BundleId::new("acme/events".parse().unwrap(), KeyRange::FULL);
        let cuts = Cuts::even(KeyRange::FULL, 8);
        follower
            .ensure_namespace(all.namespace(), cuts.clone())
            .wait_result()
            .unwrap();
        for bundle in all.children(&cuts.unwrap()) {
            follower
                .on(&bundle)
                .assign(name("follower"))
                .wait_result()
                .unwrap();
        }
        catch_up(&follower);

        follower.report(LoadReport::new());
        reads.recv_timeout(LIMIT).unwrap();
        for _ in 0..50 {
            follower.report(LoadReport::new());
            catch_up(&follower);
        }
        assert!(reads.try_recv().is_err(), "an idle follower has read");
        Self {
            cluster,
            reads,
            leader,
            empty,
            follower,
            failing_checks,
            clock,
        }
    }

    fn report(&self, broker: &Channel, rate: f64) -> Reported {
        let mut traffic = BundleLoad::default();
        traffic.short_term.message_rate_in = rate;
        let mut load = BrokerLoad::default();
        for bundle in broker.owned() {
            load.bundles.insert(bundle, Some(traffic));
        }
        Reported {
            broker: broker.status().broker,
            load,
            at: self.clock.now(),
        }
    }
}

#[test]
fn close_places_bundles_by_fresh_reports() {
    let idle = Idle::start();
    let reports = vec![
        idle.report(&idle.leader, 1_000.0),
        idle.report(&idle.follower, 1.0),
    ];
    let closed = idle.follower.close(LIMIT);
    idle.reads
        .recv_timeout(LIMIT)
        .unwrap()
        .send(reports)
        .unwrap();
    assert!(closed.wait_for(LIMIT).is_some());
    until(|| idle.empty.owned().len() == 8);
}

#[test]
fn close_continues_if_the_store_does_not_answer() {
    let idle = Idle::start();
    let closed = idle.follower.close(LIMIT);
    let _unanswered = idle.reads.recv_timeout(LIMIT).unwrap();
    idle.clock.advance(Duration::from_millis(500));
    assert_eq!(closed.wait_for(LIMIT).unwrap().unwrap().left, []);
}

#[test]
fn drain_causes_a_read() {
    let idle = Idle::start();
    let _drained = idle.follower.drain(&name("follower"));
    assert!(idle.reads.recv_timeout(LIMIT).is_ok());
}

#[test]
fn drain_places_bundles_by_fresh_reports() {
    let idle = Idle::start();
    let reports = vec![
        idle.report(&idle.leader, 1_000.0),
        idle.report(&idle.follower, 1.0),
    ];
    let drained = idle.leader.drain(&name("follower"));
    let read = idle.reads.recv_timeout(LIMIT).unwrap();
    read.send(reports).unwrap();
    drained.wait_result().unwrap();
    until(|| idle.empty.owned().len() == 8);
}

#[test]
fn unhealthy_broker_places_bundles_by_fresh_reports() {
    let idle = Idle::start();
    idle.failing_checks.store(3, SeqCst);
    let brokers = [&idle.leader, &idle.empty, &idle.follower];
    advance_until(&idle.clock, &brokers, || {
        idle.failing_checks.load(SeqCst) == 0
    });
    let read = idle.reads.recv_timeout(LIMIT).unwrap();
    let reports = vec![
        idle.report(&idle.leader, 1_000.0),
        idle.report(&idle.follower, 1.0),
    ];
    read.send(reports).unwrap();
    until(|| idle.empty.owned().len() == 8);
}

#[test]
fn change_of_the_log_causes_a_read_with_the_next_report() {
    let idle = Idle::start();
    idle.follower.unload(&whole()).wait_result().unwrap();
    idle.follower.report(LoadReport::new());
    assert!(idle.reads.recv_timeout(LIMIT).is_ok());
}

/// Among fifteen brokers, five read in each interval, so each has every third turn.
#[test]
fn follower_of_a_large_cluster_reads_in_turns_and_still_spreads_new_tenants() {
    let idle = Idle::start();
    let join = |number| Channel::join(idle.cluster.clone(), name(&format!("more-{number}")));
    let more = Vec::from_iter((0..12).map(|number| start(join(number))));
    until(|| idle.follower.members().sessions().len() == 15);
    // No report of this test shows the new tenants.
    let reports = vec![
        idle.report(&idle.leader, 1.0),
        idle.report(&idle.follower, 1.0),
    ];

    for tenant in 1..=27 {
        let namespace = format!("tenant-{tenant}/data").parse().unwrap();
        idle.follower
            .ensure_namespace(&namespace, None)
            .wait_result()
            .unwrap();
        let bundle = deedbook::BundleId::new(namespace, KeyRange::FULL);
        idle.follower.place(&bundle).wait_result().unwrap();
        idle.follower.report(LoadReport::new());
        if tenant % 3 == 0 {
            let read = idle.reads.recv_timeout(LIMIT).unwrap();
            read.send(reports.clone()).unwrap();
        }
    }
    catch_up(&idle.follower);
    assert!(idle.reads.try_recv().is_err(), "it has read out of turn");
    for broker in more.iter().chain([&idle.leader, &idle.empty]) {
        until(|| broker.owned().len() == 2);
    }
}

#[test]
fn gateways_take_no_turns() {
    let idle = Idle::start();
    let join = |number| Channel::guest(idle.cluster.clone(), name(&format!("gateway-{number}")));
    let _gateways = Vec::from_iter((0..3).map(|number| start(join(number))));
    until(|| idle.follower.members().sessions().len() == 6);
    for tenant in 0..2 {
        let namespace = format!("tenant-{tenant}/data").parse().unwrap();
        let created = idle.follower.ensure_namespace(&namespace, None);
        created.wait_result().unwrap();
        idle.follower.report(LoadReport::new());
        idle.reads.recv_timeout(LIMIT).unwrap();
    }
}

/// Among eight brokers, each has every second turn.
#[test]
fn follower_keeps_its_turns_while_older_brokers_are_replaced() {
    let (cluster, _clock) = manual_cluster();
    let join = |number: u32| start(Channel::join(cluster.clone(), name(&format!("b{number}"))));
    let mut brokers = Vec::from_iter((0..7).map(join));
    let (sender, reads) = mpsc::channel();
    let with_store = cluster.clone().loads_in(Arc::new(ManualStore(sender)));
    let follower = start(Channel::join(with_store, name("follower")).balance(Strategy::Avg));
    follower.report(LoadReport::new());
    reads.recv_timeout(LIMIT).unwrap();

    for number in 7..13 {
        brokers.remove(1).close(LIMIT).wait().unwrap();
        brokers.push(join(number));
        let newest = name(&format!("b{number}"));
        until(|| follower.members().session_of(&newest).is_some());
        follower.report(LoadReport::new());
        if number % 2 == 0 {
            reads.recv_timeout(LIMIT).unwrap();
        }
    }
    catch_up(&follower);
    assert!(reads.try_recv().is_err(), "it has read out of turn");
}
