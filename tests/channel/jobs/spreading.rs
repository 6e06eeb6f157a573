//! Each job is spread over its workers, whichever process leads and however it balances.

use crate::setup::*;
use deedbook::balance::{Balancer, ByCount, LeaderBalancer, Schedule, Switch};
use deedbook::channel::{Builder, Ignore};
use deedbook::clock::{Clock, ManualClock};
use deedbook::planner::{Allowed, Mode, Placement};
use deedbook::protocol::Config;
use deedbook::{BrokerId, BundleId, Channel, Cluster, Served, Strategy};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::future::{pending, ready};
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Runtime;

const EMAILS: &str = "shop/emails";
const VIDEOS: &str = "shop/videos";

struct Shop {
    cluster: Cluster,
    clock: Arc<ManualClock>,
    runtime: Runtime,
    config: Config,
}

impl Shop {
    fn new() -> Self {
        let (cluster, clock) = manual_cluster();
        // The clock may run ahead of a busy machine.
        let mut config = Config::default();
        config.hook_limit = Duration::from_secs(365 * 24 * 3600);
        config.in_flight_limit = config.hook_limit;
        Self {
            cluster,
            clock,
            runtime: runtime(),
            config,
        }
    }

    fn join(&self, broker: &str) -> Builder {
        Channel::join(self.cluster.clone(), name(broker)).config(self.config.clone())
    }

    /// A worker with two jobs of six partitions.
    fn worker(&self, broker: &str) -> Builder {
        let runtime = self.runtime.handle();
        self.join(broker)
            .run(EMAILS, 6, runtime.clone(), |_, _| pending())
            .run(VIDEOS, 6, runtime.clone(), |_, _| pending())
    }

    fn email_worker(&self, broker: &str) -> Builder {
        self.join(broker)
            .run(EMAILS, 6, self.runtime.handle().clone(), |_, _| pending())
    }

    fn start_first(&self, builder: Builder) -> Channel {
        let worker = start(builder);
        advance_until(&self.clock, &[&worker], || worker.owned().len() == 6);
        worker
    }

    fn pass(&self, brokers: &[&Channel], seconds: u64) {
        let end = self.clock.now().after(Duration::from_secs(seconds));
        advance_until(&self.clock, brokers, || self.clock.now() >= end);
    }

    /// Starts another service, which has neither a balancer nor the workers' settings.
    fn start_leader(&self) -> Channel {
        let mut config = self.config.clone();
        config.constraints = Config::default().constraints;
        let web = start(self.join("web").config(config).handler(Ignore));
        until(|| web.status().epoch.is_some());
        web
    }

    /// Waits until each worker has this many partitions of each job.
    #[track_caller]
    fn settle(&self, workers: &[&Channel], each: usize) {
        advance_until(&self.clock, workers, || {
            workers.iter().all(|worker| counts(worker) == [each; 2])
        });
    }
}

fn partitions(worker: &Channel, job: &str) -> Vec<u32> {
    let owned = worker.owned();
    let all = owned.iter().filter_map(|bundle| bundle.namespace().job());
    all.filter_map(|(name, index)| (name == job).then_some(index))
        .collect()
}

fn counts(worker: &Channel) -> [usize; 2] {
    [EMAILS, VIDEOS].map(|job| partitions(worker, job).len())
}

fn balancer(strategy: Strategy) -> LeaderBalancer {
    balancer_with_cool_down(strategy, Duration::from_secs(30 * 60))
}

fn balancer_with_cool_down(strategy: Strategy, cool_down: Duration) -> LeaderBalancer {
    let shedder = strategy.settings(Mode::Safe).build().unwrap();
    let mut schedule = Schedule::default();
    schedule.interval = Duration::from_millis(10);
    let mut limits = deedbook::balance::Config::default();
    limits.cool_down = cool_down;
    LeaderBalancer::new(Balancer::new(shedder, limits), schedule)
}

#[test]
fn each_job_is_spread_under_every_strategy() {
    for strategy in Strategy::all().chain([Strategy::Count]) {
        let shop = Shop::new();
        let a = start(shop.worker("a").balance(balancer(strategy)));
        wait_until_leader(&a);
        shop.settle(&[&a], 6);
        let b = start(shop.worker("b").balance(balancer(strategy)));
        shop.settle(&[&a, &b], 3);
        until(|| !a.balancing().unwrap().reports.is_empty());
    }
}

#[test]
fn jobs_are_spread_when_another_service_without_a_balancer_leads() {
    let shop = Shop::new();
    let _web = shop.start_leader();
    let a = start(shop.worker("a").balance(balancer(Strategy::Count)));
    shop.settle(&[&a], 6);
    let b = start(shop.worker("b").balance(balancer(Strategy::Count)));
    shop.settle(&[&a, &b], 3);

    // The next worker takes over the spreading.
    a.close(LIMIT).wait().unwrap();
    shop.settle(&[&b], 6);
    let c = start(shop.worker("c").balance(balancer(Strategy::Count)));
    shop.settle(&[&b, &c], 3);
}

#[test]
fn closing_worker_spreads_each_job_without_a_round() {
    let shop = Shop::new();
    let start_worker = |broker| {
        let worker = start(shop.worker(broker).balance(balancer(Strategy::Avg)));
        assert!(worker.switch_balancing(Switch::Off));
        worker
    };
    let a = start_worker("a");
    shop.settle(&[&a], 6);
    let others = ["b", "c", "d"].map(start_worker);
    until(|| a.members().sessions().len() == 4);
    assert_eq!(counts(&a), [6, 6]);
    a.close(LIMIT).wait().unwrap();
    shop.settle(&others.each_ref(), 2);
}

#[test]
fn busy_partition_gets_a_worker_of_its_own() {
    assert_busy_partition_is_isolated(Builder::balance_by_traffic, |served, work| {
        served.record_traffic(work, 0);
    });
}

#[cfg(target_os = "linux")]
#[test]
fn costly_partition_gets_a_worker_of_its_own() {
    assert_busy_partition_is_isolated(Builder::balance_by_cpu, |served, work| {
        let time = Duration::from_micros(20 * work as u64);
        served.measure_cpu_sync(|| deedbook_test_support::use_cpu(time));
    });
}

fn assert_busy_partition_is_isolated(meter: fn(Builder) -> Builder, work: fn(&Served, usize)) {
    let mut shop = Shop::new();
    // The test keeps the handles of tasks that have ended.
    shop.config.request_grace = Duration::ZERO;
    let _web = shop.start_leader();
    let handles: Arc<Mutex<BTreeMap<u32, Served>>> = Arc::default();
    let workers = ["a", "b"].map(|broker| {
        let handles = Arc::clone(&handles);
        let task = move |index, served| {
            handles.lock().insert(index, served);
            pending()
        };
        let balancer = balancer_with_cool_down(Strategy::Avg, Duration::from_secs(5));
        let builder = shop.join(broker).balance(balancer);
        let runtime = shop.runtime.handle().clone();
        start(meter(builder.run(EMAILS, 8, runtime, task)))
    });
    advance_until(&shop.clock, &workers.each_ref(), || {
        for (index, served) in &*handles.lock() {
            work(served, if *index == 5 { 200 } else { 10 });
        }
        let mut owned = workers.each_ref().map(|worker| partitions(worker, EMAILS));
        owned.sort_by_key(Vec::len);
        owned[0] == [5] && owned[1].len() == 7
    });
}

#[test]
fn constraint_that_names_a_job_covers_all_its_partitions() {
    let mut shop = Shop::new();
    let allowed = Allowed {
        secondary: [name("a"), name("b")].into(),
        ..Allowed::default()
    };
    shop.config.constraints.allowed = [("shop/videos~job".parse().unwrap(), allowed)].into();
    let _web = shop.start_leader();
    let workers =
        ["a", "b", "c"].map(|broker| start(shop.worker(broker).balance(balancer(Strategy::Count))));
    advance_until(&shop.clock, &workers.each_ref(), || {
        workers.each_ref().map(counts) == [[2, 3], [2, 3], [2, 0]]
    });
}

#[test]
fn partitions_stay_if_no_process_has_a_balancer() {
    let shop = Shop::new();
    let a = shop.start_first(shop.email_worker("a"));
    let b = start(shop.email_worker("b"));
    shop.pass(&[&a, &b], 70);
    assert_eq!(b.owned().len(), 0);
}

#[derive(Debug)]
struct FirstByName;

impl Placement for FirstByName {
    fn place(&mut self, _: &BundleId, candidates: &[BrokerId]) -> Option<BrokerId> {
        candidates.first().cloned()
    }
}

#[test]
fn placement_of_the_application_chooses_among_all_workers() {
    let shop = Shop::new();
    let worker = |broker| shop.email_worker(broker).placement(FirstByName);
    let a = shop.start_first(worker("a"));
    let [b, c] = ["b", "c"].map(|broker| start(worker(broker)));
    until(|| a.members().sessions().len() == 3);
    a.close(LIMIT).wait().unwrap();
    advance_until(&shop.clock, &[&b, &c], || {
        b.owned().len() + c.owned().len() == 6
    });
    assert_eq!(b.owned().len(), 6);
}

#[test]
fn switching_the_only_balancer_off_stops_all_moves() {
    let shop = Shop::new();
    let web = start(shop.join("web").handler(Ignore).balance(ByCount::default()));
    until(|| web.status().epoch.is_some());
    assert!(web.switch_balancing(Switch::Off));
    let a = shop.start_first(shop.email_worker("a"));
    let b = start(shop.email_worker("b"));
    shop.pass(&[&web, &a, &b], 70);
    assert_eq!(b.owned().len(), 0);
}

#[test]
fn job_is_spread_although_a_namespace_has_its_name() {
    let shop = Shop::new();
    let namespace: deedbook::ids::Namespace = EMAILS.parse().unwrap();
    let both = shop
        .email_worker("a")
        .handler(Ignore)
        .serves([namespace.clone()]);
    let a = shop.start_first(both.balance(balancer(Strategy::Count)));
    a.ensure_namespace(&namespace, None).wait_result().unwrap();
    let b = start(shop.email_worker("b").balance(balancer(Strategy::Count)));
    advance_until(&shop.clock, &[&a, &b], || b.owned().len() == 3);
}

#[test]
fn constraint_on_a_namespace_does_not_stop_the_job_of_that_name() {
    let mut shop = Shop::new();
    let allowed = Allowed {
        primary: [name("web")].into(),
        ..Allowed::default()
    };
    shop.config.constraints.allowed = [(EMAILS.parse().unwrap(), allowed)].into();
    let web = start(shop.join("web").handler(Ignore));
    web.ensure_namespace(&EMAILS.parse().unwrap(), None)
        .wait_result()
        .unwrap();
    let a = start(shop.email_worker("a"));
    advance_until(&shop.clock, &[&web, &a], || a.owned().len() == 6);
}

#[test]
fn worker_in_a_crash_loop_inherits_no_partition() {
    let shop = Shop::new();
    let worker = |broker| shop.email_worker(broker).balance(balancer(Strategy::Count));
    let a = shop.start_first(worker("a"));
    let b = start(worker("b"));
    advance_until(&shop.clock, &[&a, &b], || b.owned().len() == 3);
    for broker in [&a, &b] {
        broker.switch_balancing(Switch::Off);
    }
    let mut looping = start(worker("c"));
    for _ in 0..3 {
        shop.pass(&[&a, &b], 20);
        drop(looping);
        looping = start(worker("c").predecessor_is_gone());
    }
    shop.pass(&[&a, &b], 10);
    b.close(LIMIT).wait().unwrap();
    advance_until(&shop.clock, &[&a, &looping], || {
        a.owned().len() + looping.owned().len() == 6
    });
    assert_eq!(looping.owned().len(), 0);
}

/// The cool-down is 30 minutes, and the test covers two.
#[test]
#[ignore = "slow; part of scripts/verify slow"]
fn bursts_do_not_move_a_partition_again_within_its_cool_down() {
    let mut shop = Shop::new();
    shop.config.request_grace = Duration::ZERO;
    let handles: Arc<Mutex<BTreeMap<u32, Served>>> = Arc::default();
    let starts = Arc::new(Mutex::new([0; 8]));
    let workers = ["a", "b"].map(|broker| {
        let handles = Arc::clone(&handles);
        let starts = Arc::clone(&starts);
        let task = move |index: u32, served| {
            handles.lock().insert(index, served);
            starts.lock()[index as usize] += 1;
            pending()
        };
        let builder = shop.join(broker).balance(balancer(Strategy::Avg));
        start(
            builder
                .run(EMAILS, 8, shop.runtime.handle().clone(), task)
                .balance_by_traffic(),
        )
    });
    let mut step = 0;
    advance_until(&shop.clock, &workers.each_ref(), || {
        for (index, served) in &*handles.lock() {
            served.record_traffic(if *index == step / 50 % 8 { 100 } else { 10 }, 0);
        }
        step += 1;
        step == 1200
    });
    let starts = *starts.lock();
    assert!(starts.iter().all(|count| *count <= 3), "{starts:?}");
}

#[test]
fn worker_that_failed_in_one_job_gets_its_share_after_a_restart() {
    let shop = Shop::new();
    let worker = |broker| {
        let builder = shop
            .email_worker(broker)
            .handler(Ignore)
            .serves([whole().namespace().clone()]);
        builder.balance(balancer(Strategy::Avg))
    };
    let a = shop.start_first(worker("a"));
    a.switch_balancing(Switch::Off);
    let broken = start(worker("b").claim_with(|_, _| ready(Err("wrong password".into()))));
    until(|| a.members().sessions().len() == 2);

    // These failures close the job's window for an hour, which is longer than the test waits.
    for partition in a.owned().iter().cycle().take(12) {
        let moved = a.transfer(partition, &name("b"));
        advance_until(&shop.clock, &[&a, &broken], || {
            moved.get().is_some() && a.owned().len() == 6
        });
    }
    // This success opens the window for everything else.
    a.on(&whole()).assign(name("b")).wait_result().unwrap();
    broken.close(LIMIT).wait().unwrap();

    let repaired = start(worker("b"));
    a.switch_balancing(Switch::On);
    advance_until(&shop.clock, &[&a, &repaired], || {
        partitions(&repaired, EMAILS).len() == 3
    });
}
