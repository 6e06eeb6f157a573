//! Brokers that measure their own traffic, and mistakes in reports that are written by hand.

use super::metered_cluster::{INTERVAL, TestCluster, fill};
use crate::setup::*;
use deedbook::balance::{self, Balancer, LeaderBalancer, Schedule, Splitter};
use deedbook::channel::{Builder, StartError};
use deedbook::clock::Clock;
use deedbook::planner::split::{self, NoSplitReason};
use deedbook::planner::{
    BundleLoad, LoadReport, Mode, Resource, Traffic, avg, global, greedy, overload, payback,
    threshold, transfer, uniform,
};
use deedbook::{
    AvgShedder, BrokerId, BundleId, Channel, Completion, Fence, OwnershipHandler, Strategy,
};
use std::sync::mpsc;
use std::time::Duration;

fn cpu_report(percent: f64) -> LoadReport {
    let mut report = LoadReport::new();
    report.load.cpu = Some(Resource::new(percent, 100.0));
    report
}

/// Sends two small messages per second to each of 24 bundles, until an empty broker has its share.
fn assert_balances(report: impl Fn(&Channel)) {
    let cluster = TestCluster::new();
    let a = cluster.start(cluster.join("a"));
    fill(&a);
    let b = cluster.start(cluster.join("b"));
    until(|| {
        for broker in [&a, &b] {
            report(broker);
            for bundle in broker.served() {
                bundle.record_traffic(60, 6_000);
            }
        }
        cluster.measure_after(INTERVAL, [&a, &b]);
        until(|| a.served().len() + b.served().len() == 24);
        (10..=14).contains(&b.served().len())
    });
}

#[test]
fn brokers_in_one_process_are_balanced_by_their_message_rates() {
    assert_balances(|_| {});
}

#[test]
fn few_costly_requests_are_balanced_by_cpu() {
    assert_balances(|broker| broker.report(cpu_report(4.0 * broker.served().len() as f64)));
}

#[test]
fn each_shedder_gets_the_balancer_of_its_strategy() {
    let balancers: [LeaderBalancer; 8] = [
        AvgShedder::default().into(),
        threshold::ThresholdShedder::default().into(),
        overload::OverloadShedder::default().into(),
        uniform::UniformShedder::default().into(),
        transfer::TransferShedder::default().into(),
        global::GlobalPlanner::new(global::Config::default())
            .unwrap()
            .into(),
        payback::PaybackPlanner::new(payback::Config::default())
            .unwrap()
            .into(),
        greedy::GreedyShedder::new(greedy::Config::default())
            .unwrap()
            .into(),
    ];
    assert_eq!(balancers.len(), Strategy::all().count());
    for (balancer, strategy) in balancers.iter().zip(Strategy::all()) {
        assert_eq!(balancer.schedule().roll_out_pause, Duration::from_secs(60));
        assert_eq!(
            format!("{balancer:?}"),
            format!("{:?}", LeaderBalancer::from(strategy))
        );
    }
}

/// With default settings, half of the 24 bundles would move.
#[test]
fn configured_shedder_balances_measured_traffic_in_either_order() {
    let orders: [fn(Builder, AvgShedder) -> Builder; 2] = [
        |builder, shedder| builder.balance(shedder).balance_by_traffic(),
        |builder, shedder| builder.balance_by_traffic().balance(shedder),
    ];
    for configure in orders {
        let cluster = TestCluster::new();
        let join = |name| {
            let config = avg::Config {
                unload_ratio_max: 0.1,
                ..avg::Config::default()
            };
            cluster.start_configured(configure(
                cluster.join(name),
                AvgShedder::new(config).unwrap(),
            ))
        };
        let a = join("a");
        fill(&a);
        let b = join("b");
        let mut moves = 0;
        until(|| {
            for bundle in a.served() {
                bundle.record_traffic(60, 6_000);
            }
            cluster.measure_after(INTERVAL, [&a, &b]);
            moves = a
                .balancing()
                .unwrap()
                .last
                .map_or(0, |round| round.plan.moves.len());
            moves > 0
        });
        assert_eq!(moves, 2);
        until(|| b.served().len() >= 2);
    }
}

#[test]
fn empty_broker_reports_before_a_whole_interval_has_passed() {
    let cluster = TestCluster::new();
    let started = cluster.clock.now();
    let a = start(cluster.join("a").balance_by_traffic());
    // The baseline is taken on another thread, so the clock approaches its limit ever more slowly.
    until(|| {
        catch_up(&a);
        std::thread::park_timeout(Duration::from_millis(1));
        let left = started.after(INTERVAL / 2).since(cluster.clock.now());
        cluster.clock.advance(left / 100);
        cluster.last_report(&a).is_some()
    });
    assert!(cluster.last_report(&a).unwrap().load.bundles.is_empty());
}

/// Passes the completion of each `acquire` to the test.
struct SlowToOpen(mpsc::Sender<Completion>);

impl OwnershipHandler for SlowToOpen {
    fn acquire(&self, _: &BundleId, _: Fence, done: Completion) {
        self.0.send(done).unwrap();
    }

    fn release(&self, _: &BundleId, _: Fence, _: Option<&BrokerId>, done: Completion) {
        done.done();
    }
}

#[test]
fn rate_counts_all_threads_and_excludes_a_slow_acquire() {
    let cluster = TestCluster::new();
    let (sender, acquires) = mpsc::channel();
    let a = cluster.start(cluster.join("a").handler(SlowToOpen(sender)));
    cluster.measure_after(INTERVAL, [&a]);

    let _placed = a.place(&whole());
    let acquire = acquires.recv_timeout(LIMIT).unwrap();
    cluster.clock.advance(Duration::from_secs(10));
    acquire.done();
    let bundle = here(&a, 7);
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| (0..5_000).for_each(|_| bundle.record_traffic(1, 50)));
        }
    });

    let [load] = cluster.measure_after(Duration::from_secs(20), [&a]);
    assert_eq!(load.traffic.messages(), 1_000.0);
    assert_eq!(load.traffic.bytes(), 50_000.0);
    assert_eq!(load.bundles[&whole()].unwrap().short_term, load.traffic);
}

#[test]
fn traffic_of_a_job_is_reported() {
    let cluster = TestCluster::new();
    let runtime = runtime();
    let (sender, tasks) = mpsc::channel();
    let task = move |_, partition| {
        sender.send(partition).unwrap();
        std::future::pending()
    };
    let builder = cluster.join("a");
    let a = cluster.start(builder.run("acme/mail", 1, runtime.handle().clone(), task));
    let mut partition = None;
    advance_until(&cluster.clock, &[&a], || {
        partition = tasks.try_recv().ok();
        partition.is_some()
    });
    cluster.measure_after(INTERVAL, [&a]);
    cluster.measure_after(INTERVAL, [&a]);
    partition.unwrap().record_traffic(180, 0);
    let [load] = cluster.measure_after(INTERVAL, [&a]);
    assert_eq!(load.traffic.messages(), 3.0);
}

#[test]
fn traffic_that_comes_once_a_minute_is_in_every_report() {
    let cluster = TestCluster::new();
    let a = cluster.start(cluster.join("a"));
    let bundle = here(&a, 7);
    cluster.measure_after(INTERVAL, [&a]);
    cluster.measure_after(INTERVAL, [&a]);
    for messages in [600, 0, 600, 0] {
        bundle.record_traffic(messages, 0);
        let [load] = cluster.measure_after(INTERVAL, [&a]);
        assert_eq!(load.traffic.messages(), 10.0);
    }
}

/// The load is reversed after the first moves, so the second ones need a cool-down to end.
#[test]
fn speedup_shortens_rounds_and_the_cool_down() {
    let cluster = TestCluster::new();
    let join = |name| {
        cluster
            .join(name)
            .speed_up_balancing(60)
            .balance(Strategy::Avg)
    };
    let a = start(join("a"));
    wait_until_leader(&a);
    fill(&a);
    let b = start(join("b"));
    let seconds_until_move = |hot: &Channel, cold: &Channel| {
        let seconds = (1..=60).find(|_| {
            hot.report(manual_report(hot, 90.0, 9_000.0));
            cold.report(manual_report(cold, 10.0, 1_000.0));
            run_round_after(Duration::from_secs(1), &cluster, &a);
            !a.balancing().unwrap().last.unwrap().plan.moves.is_empty()
        });
        until(|| {
            let state = a.balancing().unwrap();
            state.planned == 0 && state.under_way.is_empty()
        });
        seconds.expect("a bundle moves within a minute")
    };
    assert!(seconds_until_move(&a, &b) <= 5);
    assert!((30..=35).contains(&seconds_until_move(&b, &a)));
}

#[test]
fn speedup_out_of_range_is_refused() {
    for factor in [0, 1001] {
        let builder = TestCluster::new().join("a").balance_by_traffic();
        let Err(StartError::Config { field, .. }) = builder.speed_up_balancing(factor).start()
        else {
            panic!("the broker has started");
        };
        assert_eq!(field, "speed_up_balancing");
    }
}

fn splitter() -> Splitter {
    Splitter::new(split::Config::default()).unwrap()
}

/// Ten times the default limit for splits, over one interval.
const HOT_MESSAGES: usize = 300_000 * 30;

#[test]
fn hot_keys_are_separated_and_a_single_one_is_not_split_further() {
    let cluster = TestCluster::new();
    let a = cluster.start(cluster.join("a").split(splitter()));
    for _ in 0..60 {
        // Both keys are in the lower half, so it takes two splits to separate them.
        for key in [0x1000_0000, 0x5000_0000] {
            here(&a, key).record_traffic(HOT_MESSAGES, 0);
        }
        cluster.measure_after(INTERVAL, [&a]);
        until(|| a.splitting().unwrap().under_way.is_empty());
    }
    assert_eq!(a.served().len(), 3);
    let reasons = Vec::from_iter(a.splitting().unwrap().last.whole.into_values());
    assert_eq!(reasons, [NoSplitReason::OneTopic; 2]);
    assert_eq!(a.status().problems, [""; 0]);
}

#[test]
fn splitter_counts_one_hit_per_minute_however_often_the_application_reports() {
    let cluster = TestCluster::new();
    let a = cluster.start(cluster.join("a").split(splitter()));
    for _ in 0..6 {
        for key in [1, u32::MAX] {
            here(&a, key).record_traffic(HOT_MESSAGES, 0);
            a.report(LoadReport::new().label("zone", "west"));
        }
        cluster.measure_after(INTERVAL, [&a]);
    }
    let reason = a.splitting().unwrap().last.whole[&whole()];
    assert_eq!(reason, NoSplitReason::Hits { hits: 3, needed: 3 });
}

#[test]
fn measuring_both_traffic_and_a_gauge_is_refused() {
    let builder = TestCluster::new().join("a").balance_by(|_| 1.0);
    let Err(StartError::Config { field, .. }) = builder.balance_by_traffic().start() else {
        panic!("the broker has started");
    };
    assert_eq!(field, "balance_by_traffic");
}

/// A report as an application writes it, with `rate` messages of 500 bytes for each bundle.
fn manual_report(broker: &Channel, cpu_percent: f64, rate: f64) -> LoadReport {
    let mut load = BundleLoad::default();
    load.short_term.message_rate_in = rate;
    load.short_term.throughput_in = rate * 500.0;
    let mut report = cpu_report(cpu_percent);
    for bundle in broker.owned() {
        report.load.bundles.insert(bundle, Some(load));
        report.load.traffic = report.load.traffic + load.short_term;
    }
    report
}

fn avg(mode: Mode) -> LeaderBalancer {
    let shedder = Strategy::Avg.settings(mode).build().unwrap();
    let balancer = Balancer::new(shedder, balance::Config::default());
    LeaderBalancer::new(balancer, Schedule::default())
}

/// Lets the leader plan one round.
fn run_round(cluster: &TestCluster, leader: &Channel) {
    run_round_after(2 * INTERVAL, cluster, leader);
}

fn run_round_after(time: Duration, cluster: &TestCluster, leader: &Channel) {
    // A report may have started a split, which would time out when the clock jumps.
    until(|| {
        leader
            .splitting()
            .is_none_or(|splits| splits.under_way.is_empty())
    });
    cluster.clock.advance(time);
    until(|| {
        leader.plan_balancing().wait().unwrap();
        let last = leader.balancing().unwrap().last;
        last.is_some_and(|round| round.began == cluster.clock.now())
    });
}

/// Checks that the problem is listed in every round while `report` keeps a hot broker from
/// shedding, and no longer once the report is corrected.
fn assert_listed(mode: Mode, problem: &str, report: impl Fn(&Channel) -> LoadReport) {
    let cluster = TestCluster::new();
    let a = start(cluster.join("a").balance(avg(mode)));
    wait_until_leader(&a);
    fill(&a);
    let b = start(cluster.join("b"));
    for round in 0..20 {
        a.report(report(&a));
        b.report(cpu_report(5.0));
        run_round(&cluster, &a);
        let is_listed = has_problem(&a, problem);
        assert!(
            round < 15 || is_listed,
            "{mode:?}: {:?}",
            a.status().problems
        );
    }
    until(|| {
        a.report(manual_report(&a, 95.0, 1_000.0));
        b.report(cpu_report(5.0));
        run_round(&cluster, &a);
        !has_problem(&a, problem)
    });
}

#[test]
fn report_without_the_total_traffic_is_a_problem_in_reference_mode() {
    assert_listed(Mode::Reference, "`BrokerLoad::traffic`", |broker| {
        let mut report = manual_report(broker, 95.0, 1_000.0);
        report.load.traffic = Traffic::default();
        report
    });
}

#[test]
fn hot_broker_below_the_minimum_traffic_is_a_problem() {
    for mode in [Mode::Reference, Mode::Safe] {
        assert_listed(mode, "`message_rate_min`", |broker| {
            manual_report(broker, 95.0, 75.0)
        });
    }
}

#[test]
fn oversized_bundle_without_a_topic_count_is_a_problem() {
    let on_owner = |builder: Builder| builder.balance(avg(Mode::Safe)).split(splitter());
    let on_leader = |builder: Builder| builder.balance(avg(Mode::Safe).splitting(splitter()));
    for configure in [on_owner, on_leader] {
        let cluster = TestCluster::new();
        let a = start(configure(cluster.join("a")));
        here(&a, 0);
        for topics in [0, 1] {
            let mut report = manual_report(&a, 50.0, 300_000.0);
            for load in report.load.bundles.values_mut().flatten() {
                load.topics = topics;
            }
            a.report(report);
            run_round(&cluster, &a);
            assert_eq!(has_problem(&a, "`BundleLoad::topics`"), topics == 0);
        }
    }
}

/// Returns the broker's first bundle, and a report in which it has all the traffic, though far less
/// than the limit for splits.
fn report_with_costly_bundle(broker: &Channel, cpu_percent: f64) -> (BundleId, LoadReport) {
    let mut report = manual_report(broker, cpu_percent, 0.0);
    let (bundle, load) = report.load.bundles.iter_mut().next().unwrap();
    let load = load.as_mut().unwrap();
    load.short_term.message_rate_in = 5_000.0;
    load.topics = 2;
    (bundle.clone(), report)
}

/// An owner splits at half of its capacity. The leader knows that 40 % exceed a broker's share.
#[test]
fn bundle_that_uses_too_much_cpu_is_split() {
    let on_owner = |builder: Builder| builder.balance(avg(Mode::Safe)).split(splitter());
    let on_leader = |builder: Builder| builder.balance(avg(Mode::Safe).splitting(splitter()));
    for (configure, percent) in [on_owner, on_leader].into_iter().zip([60.0, 40.0]) {
        let cluster = TestCluster::new();
        let a = start(configure(cluster.join("a")));
        wait_until_leader(&a);
        here(&a, 0);
        let b = start(cluster.join("b"));
        until(|| a.members().sessions().len() == 2);
        for cpu_percent in [[percent - 20.0; 4], [percent; 4]].concat() {
            assert_eq!(a.owned().len(), 1);
            a.report(report_with_costly_bundle(&a, cpu_percent).1);
            b.report(cpu_report(1.0));
            run_round(&cluster, &a);
        }
        until(|| a.read(|table| table.deleted().count()) == 1);
    }
}

#[test]
fn bundle_that_exceeds_a_brokers_share_is_named_if_nothing_splits_it() {
    let cluster = TestCluster::new();
    let a = start(cluster.join("a").balance(avg(Mode::Safe)));
    wait_until_leader(&a);
    fill(&a);
    let b = start(cluster.join("b"));
    let (bundle, report) = report_with_costly_bundle(&a, 95.0);
    until(|| {
        a.report(report.clone());
        b.report(cpu_report(5.0));
        run_round(&cluster, &a);
        has_problem(&a, &format!("{bundle} alone exceeds"))
    });
}

/// The bundles alternate between the brokers, so that every merge needs a move.
#[test]
fn merges_keep_the_keys_spread_over_the_brokers() {
    let cluster = TestCluster::new();
    let mut merges = balance::MergeConfig::default();
    merges.small_for = Duration::ZERO;
    let a = start(cluster.join("a").balance(avg(Mode::Safe).merging(merges)));
    wait_until_leader(&a);
    fill(&a);
    let b = start(cluster.join("b"));
    until(|| a.members().sessions().len() == 2);
    for bundle in a.owned().into_iter().skip(1).step_by(2) {
        b.on(&bundle).transfer(name("b")).wait_result().unwrap();
    }
    let percent = |bundle: &BundleId| 100.0 * bundle.range().width() as f64 / f64::from(u32::MAX);
    until(|| {
        for broker in [&a, &b] {
            let mut report = manual_report(broker, 0.0, 0.0);
            let mut keys = 0.0;
            for (bundle, load) in &mut report.load.bundles {
                load.as_mut().unwrap().short_term.message_rate_in = percent(bundle);
                keys += percent(bundle);
            }
            assert!(keys < 70.0, "a broker has {keys:.0} % of the keys");
            report.load.cpu = Some(Resource::new(keys, 2_000.0));
            broker.report(report);
        }
        run_round(&cluster, &a);
        until(|| a.read(|table| table.offers().count() + table.in_flight().count()) == 0);
        a.read(|table| table.rows().count() - table.deleted().count()) <= 18
    });
}
