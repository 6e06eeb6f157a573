//! Brokers with storage of their own, and clients that wait for each response.
//!
//! Heartbeats, rounds, timeouts and latencies take virtual time. The meter sees real CPU time.

mod recipe;

use crate::setup::{join, manual_cluster, start, until, virtual_runtime};
use deedbook::channel::Builder;
use deedbook::clock::{Clock, ManualClock};
use deedbook::planner::LoadReport;
use deedbook::state::State;
use deedbook::{BundleId, Channel, Cluster, HookError, KeyRange, Namespace, Route};
use deedbook_test_support::use_cpu;
use parking_lot::Mutex;
use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;
use tokio::runtime::Runtime;
use tokio::sync::oneshot;
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep};

const BROKERS: usize = 3;
const BUNDLES_EACH: usize = 6;
/// Each client uses a bundle of its own.
const CLIENTS: u32 = (BROKERS * BUNDLES_EACH) as u32;

/// The step of the brokers' clock. It is just long enough for one heartbeat.
const TICK: Duration = Duration::from_millis(3_750);
const TICKS_PER_MINUTE: u32 = 16;
const REQUESTS_PER_TICK: u32 = 3;
const REPORT_INTERVAL: Duration = Duration::from_secs(30);

/// The CPU time of a write.
const COST: Duration = Duration::from_micros(200);

type Meter = fn(Builder) -> Builder;
const METERS: [Meter; 2] = [Builder::balance_by_cpu, Builder::balance_by_traffic];

#[derive(Clone, Copy, Default)]
enum Condition {
    #[default]
    Healthy,
    Slow,
    Hanging,
}

#[derive(Default)]
struct Storage(Mutex<Condition>);

impl Storage {
    fn set(&self, condition: Condition) {
        *self.0.lock() = condition;
    }

    async fn write(self: Arc<Self>) -> Result<(), HookError> {
        let condition = *self.0.lock();
        match condition {
            Condition::Healthy => sleep(Duration::from_millis(10)).await,
            Condition::Slow => sleep(Duration::from_secs(8)).await,
            Condition::Hanging => pending().await,
        }
        use_cpu(COST);
        Ok(())
    }
}

/// Applies the recipe. The probes get a runtime of their own, so that they advance no other clock.
fn with_check(builder: Builder, storage: Arc<Storage>) -> Builder {
    let runtime = virtual_runtime();
    let handle = runtime.handle().clone();
    let (running, stopped) = oneshot::channel::<()>();
    std::thread::spawn(move || runtime.block_on(stopped));
    recipe::check_storage(builder, handle, move || {
        // The runtime ends when the broker drops this closure.
        let _running = &running;
        storage.clone().write()
    })
}

#[derive(Clone)]
struct Broker {
    channel: Channel,
    storage: Arc<Storage>,
}

impl Broker {
    fn bundles(&self) -> usize {
        self.channel.served().len()
    }

    fn has_left(&self) -> bool {
        self.channel.status().session.is_none()
    }
}

/// Sends requests at a steady rate, but never before the last one has been answered.
async fn run_client(brokers: [Broker; BROKERS], namespace: Namespace, successes: Arc<AtomicU32>) {
    let period = TICK / REQUESTS_PER_TICK;
    let mut pace = interval_at(Instant::now() + period / 2, period);
    pace.set_missed_tick_behavior(MissedTickBehavior::Skip);
    loop {
        pace.tick().await;
        for Broker { channel, storage } in &brokers {
            if let Route::Here(served) = channel.route_key(&namespace, 0) {
                served.record_traffic(1, 100);
                let response = recipe::handle(&served, storage.clone().write()).await;
                successes.fetch_add(response.is_ok().into(), Relaxed);
                break;
            }
        }
    }
}

struct Service {
    cluster: Cluster,
    clock: Arc<ManualClock>,
    clients: Runtime,
    brokers: [Broker; BROKERS],
    /// The successful requests of the last tick.
    successes: Arc<AtomicU32>,
}

impl Service {
    /// Starts an even cluster whose brokers are about half full, and runs it for a minute.
    fn start(meter: Meter, has_check: bool) -> Self {
        let (cluster, clock) = manual_cluster();
        let brokers = ["a", "b", "c"].map(|name| {
            let storage = Arc::<Storage>::default();
            let mut builder = meter(join(&cluster, name));
            if has_check {
                builder = with_check(builder, storage.clone());
            }
            let channel = start(builder);
            let cores = (COST * REQUESTS_PER_TICK * BUNDLES_EACH as u32).div_duration_f64(TICK);
            channel.report(LoadReport::new().limit("cpu", 2.0 * cores));
            Broker { channel, storage }
        });
        let (clients, successes) = (virtual_runtime(), Arc::<AtomicU32>::default());
        for (client, Broker { channel, .. }) in (0..CLIENTS).zip(brokers.iter().cycle()) {
            let namespace: Namespace = format!("shop/tenant-{client}").parse().unwrap();
            let created = channel.ensure_namespace(&namespace, None);
            created.wait_result().unwrap();
            let bundle = BundleId::new(namespace.clone(), KeyRange::FULL);
            let assigned = channel.on(&bundle).assign(channel.status().broker);
            assigned.wait_result().unwrap();
            clients.spawn(run_client(brokers.clone(), namespace, successes.clone()));
        }
        let service = Self {
            cluster,
            clock,
            clients,
            brokers,
            successes,
        };
        service.run(1);
        service.run_until("all requests succeed", 1, || service.is_at_full_rate());
        service
    }

    /// Runs the clients for one tick, and then lets the brokers catch up.
    fn tick(&self) {
        self.successes.store(0, Relaxed);
        self.clients.block_on(async { sleep(TICK).await });
        self.clock.advance(TICK);
        for Broker { channel, .. } in &self.brokers {
            until("the broker has caught up", || self.has_caught_up(channel));
            // A dry run wakes the balancer.
            channel.plan_balancing().wait().unwrap();
        }
        let registry = self.cluster.registry();
        until("all sessions are renewed", || {
            let shortest_lease = registry.members().unwrap().next_expiry();
            shortest_lease.is_none_or(|left| left == registry.ttl())
        });
    }

    /// Returns whether a broker has made the report that is due, and waits for no request.
    fn has_caught_up(&self, channel: &Channel) -> bool {
        // The broker's threads sleep in real time, so they need an event to see the clock.
        channel.constrain(Default::default());
        let status = channel.status();
        let is_report_due = self.cluster.loads().collect().iter().any(|report| {
            report.broker == status.broker && self.clock.now().since(report.at) >= REPORT_INTERVAL
        });
        !(status.ready && is_report_due || status.in_flight.contains_key(&State::Releasing))
    }

    fn run(&self, minutes: u32) {
        (0..minutes * TICKS_PER_MINUTE).for_each(|_| self.tick());
    }

    #[track_caller]
    fn run_until(&self, what: &str, minutes_max: u32, condition: impl Fn() -> bool) {
        for _ in 0..minutes_max * TICKS_PER_MINUTE {
            self.tick();
            if condition() {
                return;
            }
        }
        let bundles = self.brokers.each_ref().map(Broker::bundles);
        panic!("not within {minutes_max} min: {what}; the brokers have {bundles:?} bundles");
    }

    fn is_at_full_rate(&self) -> bool {
        self.successes.load(Relaxed) >= CLIENTS * REQUESTS_PER_TICK
    }
}

fn assert_broker_leaves_and_returns(fault: Condition) {
    for meter in METERS {
        let service = Service::start(meter, true);
        let faulty = &service.brokers[0];
        faulty.storage.set(fault);
        service.tick();
        assert!(!service.is_at_full_rate());
        service.run_until("the broker leaves", 1, || faulty.has_left());
        service.run_until("all requests succeed", 1, || service.is_at_full_rate());
        let problems = || faulty.channel.status().problems.concat();
        service.run_until("the cause is listed", 1, || problems().contains("too slow"));

        service.run(5);
        assert!(faulty.has_left() && faulty.bundles() == 0);

        faulty.storage.set(Condition::Healthy);
        service.run_until("the broker joins", 1, || faulty.channel.status().ready);
        service.run_until("the broker is used again", 30, || {
            faulty.bundles() >= BUNDLES_EACH / 2 && service.is_at_full_rate()
        });
    }
}

#[test]
fn slow_broker_hands_its_bundles_over_until_it_recovers() {
    assert_broker_leaves_and_returns(Condition::Slow);
}

#[test]
fn hanging_broker_hands_its_bundles_over_until_it_recovers() {
    assert_broker_leaves_and_returns(Condition::Hanging);
}

/// This is the limit of the meters that makes the recipe necessary.
#[test]
fn without_the_check_a_slow_or_hanging_broker_gets_more_bundles() {
    for meter in METERS {
        for fault in [Condition::Slow, Condition::Hanging] {
            let service = Service::start(meter, false);
            let faulty = &service.brokers[0];
            faulty.storage.set(fault);
            service.run_until("it gains bundles", 30, || {
                faulty.bundles() > BUNDLES_EACH + 1
            });
            assert!(!service.is_at_full_rate());
        }
    }
}

#[test]
fn nothing_is_served_while_all_brokers_fail_the_check() {
    let service = Service::start(Builder::balance_by_cpu, true);
    let brokers = &service.brokers;
    for broker in brokers {
        broker.storage.set(Condition::Slow);
    }
    service.run_until("all leave", 3, || brokers.iter().all(Broker::has_left));
    assert_eq!(brokers.each_ref().map(Broker::bundles), [0; BROKERS]);

    brokers[1].storage.set(Condition::Healthy);
    service.run_until("all requests succeed", 2, || service.is_at_full_rate());
    assert_eq!(brokers[1].bundles(), BROKERS * BUNDLES_EACH);
}
