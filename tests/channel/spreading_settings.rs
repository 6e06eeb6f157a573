//! Spreading must respect what the application has configured.

use crate::setup::*;
use deedbook::balance::{Balancer, ByCount, LeaderBalancer, Schedule, Switch};
use deedbook::channel::{Builder, Ignore};
use deedbook::clock::{Clock, ManualClock};
use deedbook::planner::{Allowed, Mode, Placement};
use deedbook::protocol::Config;
use deedbook::{BrokerId, BundleId, Channel, Cluster, Served, Strategy};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Runtime;

const JOB: &str = "shop/emails";

struct Shop {
    cluster: Cluster,
    clock: Arc<ManualClock>,
    runtime: Runtime,
    config: Config,
}

impl Shop {
    fn new() -> Self {
        let (cluster, clock) = manual_cluster();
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

    fn worker(&self, broker: &str) -> Builder {
        self.join(broker)
            .run(JOB, 6, self.runtime.handle().clone(), |_, _| pending())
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
}

fn quick(strategy: Strategy) -> LeaderBalancer {
    let shedder = strategy.settings(Mode::Safe).build().unwrap();
    let mut schedule = Schedule::default();
    schedule.interval = Duration::from_millis(10);
    LeaderBalancer::new(Balancer::new(shedder, Default::default()), schedule)
}

#[test]
fn partitions_stay_if_no_process_has_a_balancer() {
    let shop = Shop::new();
    let a = shop.start_first(shop.worker("a"));
    let b = start(shop.worker("b"));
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
    let worker = |broker| shop.worker(broker).placement(FirstByName);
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
    let a = shop.start_first(shop.worker("a"));
    let b = start(shop.worker("b"));
    shop.pass(&[&web, &a, &b], 70);
    assert_eq!(b.owned().len(), 0);
}

#[test]
fn job_is_spread_although_a_namespace_has_its_name() {
    let shop = Shop::new();
    let namespace: deedbook::ids::Namespace = JOB.parse().unwrap();
    let both = shop.worker("a").handler(Ignore).serves([namespace.clone()]);
    let a = shop.start_first(both.balance(quick(Strategy::Count)));
    a.ensure_namespace(&namespace, None).wait_result().unwrap();
    let b = start(shop.worker("b").balance(quick(Strategy::Count)));
    advance_until(&shop.clock, &[&a, &b], || b.owned().len() == 3);
}

#[test]
fn constraint_on_a_namespace_does_not_stop_the_job_of_that_name() {
    let mut shop = Shop::new();
    let allowed = Allowed {
        primary: [name("web")].into(),
        ..Allowed::default()
    };
    shop.config.constraints.allowed = [(JOB.parse().unwrap(), allowed)].into();
    let web = start(shop.join("web").handler(Ignore));
    web.ensure_namespace(&JOB.parse().unwrap(), None)
        .wait_result()
        .unwrap();
    let a = start(shop.worker("a"));
    advance_until(&shop.clock, &[&web, &a], || a.owned().len() == 6);
}

#[test]
fn worker_in_a_crash_loop_inherits_no_partition() {
    let shop = Shop::new();
    let worker = |broker| shop.worker(broker).balance(quick(Strategy::Count));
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

/// The default cool-down is 30 minutes, and the test covers two.
#[test]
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
        let builder = shop.join(broker).balance(quick(Strategy::Avg));
        start(
            builder
                .run(JOB, 8, shop.runtime.handle().clone(), task)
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
