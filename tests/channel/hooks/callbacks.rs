//! Neither the embedder's callbacks nor its configuration can take a broker down.

use crate::setup::*;
use deedbook::balance::{ByCount, Switch};
use deedbook::channel::{CommandError, StartError};
use deedbook::planner::{BrokerLoad, Placement, Profiles};
use deedbook::protocol::{Config, Refused};
use deedbook::{BrokerId, BundleId, Channel, Cluster, Cuts, KeyRange, LookUpError, Route};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, OnceLock, mpsc};
use std::time::Duration;

#[test]
fn read_may_call_the_channel_while_a_step_waits_for_the_table() {
    // On a busy machine, the read would outlast a lease in real time.
    let (cluster, _clock) = manual_cluster();
    let a = start(Channel::join(cluster.clone(), name("a")));
    a.place(&whole()).wait_result().unwrap();
    let _b = start(Channel::join(cluster, name("b")));
    while a.members().sessions().len() < 2 {
        catch_up(&a);
    }
    let moved = a.read(|_| {
        let moved = a.move_away(&whole());
        for _ in 0..50 {
            pause();
            assert!(matches!(
                a.route_key(whole().namespace(), 7),
                Route::Here(_)
            ));
            assert_eq!(a.status().held, 1);
        }
        moved
    });
    moved.wait_result().unwrap();
}

#[test]
fn command_wait_inside_read_panics_only_the_caller() {
    let a = start(Channel::join(Cluster::memory(), name("a")));
    let waited = catch_unwind(AssertUnwindSafe(|| a.read(|_| a.place(&whole()).wait())));
    assert!(waited.is_err());
    here(&a, 7);
}

#[test]
fn row_wait_inside_read_panics_only_the_caller() {
    run_with_timeout(|| {
        let a = start(Channel::join(Cluster::memory(), name("a")));
        let owned = a.wait_until(&whole(), |row| row.is_some_and(|row| row.fence.get() > 0));
        assert!(catch_unwind(AssertUnwindSafe(|| a.read(|_| owned.wait()))).is_err());
        here(&a, 7);
        owned.wait().unwrap();
    });
}

#[test]
fn read_may_wait_for_another_channel() {
    let [a, b] = ["a", "b"].map(|broker| start(Channel::join(Cluster::memory(), name(broker))));
    let placed = a.read(|_| {
        drop(a.place(&whole()));
        b.place(&whole()).wait_result()
    });
    placed.unwrap();
}

/// A placement that calls its own channel once the test has supplied it, and panics before that.
#[derive(Debug, Default)]
struct FaultyPlacement(Arc<OnceLock<Channel>>);

impl Placement for FaultyPlacement {
    fn place(&mut self, _: &BundleId, _: &[BrokerId]) -> Option<BrokerId> {
        self.0.get().unwrap().status().leader
    }
}

#[test]
fn faulty_placement_falls_back_to_the_default() {
    let own = Arc::default();
    let a = start(
        Channel::join(Cluster::memory(), name("a")).placement(FaultyPlacement(Arc::clone(&own))),
    );
    a.place(&whole()).wait_result().unwrap();
    a.unload(&whole()).wait_result().unwrap();
    own.set(a.clone()).unwrap();
    a.place(&whole()).wait_result().unwrap();
    a.close(LIMIT).wait().unwrap();
}

/// A placement that declines every bundle, and sends the candidates to the test.
#[derive(Debug)]
struct DecliningPlacement(mpsc::Sender<Vec<BrokerId>>);

impl Placement for DecliningPlacement {
    fn place(&mut self, _: &BundleId, candidates: &[BrokerId]) -> Option<BrokerId> {
        self.0.send(candidates.to_vec()).unwrap();
        None
    }
}

#[test]
fn placement_that_declines_is_asked_once() {
    let ((cluster, _clock), (sender, asked)) = (manual_cluster(), mpsc::channel());
    let a = start(Channel::join(cluster, name("a")).placement(DecliningPlacement(sender)));
    let refused = Err(CommandError::Refused(Refused::NoDestination));
    assert_eq!(a.place(&whole()).wait_result(), refused);
    assert_eq!(Vec::from_iter(asked.try_iter()), [[name("a")]]);
}

/// A placement that routes two keys during a protocol step, and sends the results to the test.
#[derive(Debug)]
struct RoutingPlacement(Arc<OnceLock<Channel>>, mpsc::Sender<[Route; 2]>);

impl Placement for RoutingPlacement {
    fn place(&mut self, _: &BundleId, candidates: &[BrokerId]) -> Option<BrokerId> {
        let channel = self.0.get().unwrap();
        let route = |key| {
            channel
                .route_key_within(whole().namespace(), key, LIMIT)
                .wait()
        };
        self.1.send([0, u32::MAX].map(route)).unwrap();
        candidates.first().cloned()
    }
}

#[test]
fn known_route_does_not_wait_for_a_step() {
    let (cluster, own, (sender, routes)) = (Cluster::memory(), Arc::default(), mpsc::channel());
    let placement = RoutingPlacement(Arc::clone(&own), sender);
    let a = start(Channel::join(cluster.clone(), name("a")).placement(placement));
    own.set(a.clone()).unwrap();
    let _b = start(Channel::join(cluster, name("b")));
    while a.members().sessions().len() < 2 {
        catch_up(&a);
    }
    let cuts = Cuts::even(KeyRange::FULL, 3).unwrap();
    let thirds: Vec<_> = whole().children(&cuts).collect();
    a.on(&whole()).assign(name("a")).wait_result().unwrap();
    a.on(&whole()).split(cuts).wait_result().unwrap();
    a.transfer(&thirds[2], &name("b")).wait_result().unwrap();
    a.move_away(&thirds[1]).wait_result().unwrap();
    let [first, last] = routes.try_recv().unwrap();
    assert!(matches!(first, Route::Here(served) if *served.bundle() == thirds[0]));
    assert_eq!(last, Route::Elsewhere { broker: name("b") });
}

/// Fails instead of hanging if `work` deadlocks.
fn run_with_timeout(work: impl FnOnce() + Send + 'static) {
    let (done, ended) = mpsc::channel();
    std::thread::spawn(move || {
        work();
        done.send(())
    });
    ended.recv_timeout(LIMIT).unwrap();
}

#[test]
fn read_may_switch_the_balancer_while_a_step_waits_for_the_table() {
    run_with_timeout(|| {
        let a = start(Channel::join(Cluster::memory(), name("a")).balance(ByCount::default()));
        let placed = a.read(|_| {
            let placed = a.place(&whole());
            for _ in 0..50 {
                pause();
                assert!(a.switch_balancing(Switch::On));
            }
            placed
        });
        placed.wait_result().unwrap();
    });
}

/// A placement that switches the balancer of its own channel off.
#[derive(Debug)]
struct SwitchingPlacement(Arc<OnceLock<Channel>>);

impl Placement for SwitchingPlacement {
    fn place(&mut self, _: &BundleId, _: &[BrokerId]) -> Option<BrokerId> {
        self.0.get()?.switch_balancing(Switch::Off);
        None
    }
}

/// The balancer's thread may be waiting for the step that runs the placement.
#[test]
fn placement_that_waits_for_the_balancer_is_replaced() {
    let own = Arc::default();
    let builder = Channel::join(Cluster::memory(), name("a")).balance(ByCount::default());
    let a = start(builder.placement(SwitchingPlacement(Arc::clone(&own))));
    own.set(a.clone()).unwrap();
    a.place(&whole()).wait_result().unwrap();
    assert_eq!(a.balancing().unwrap().switch, Switch::On);
    a.close(LIMIT).wait().unwrap();
}

/// A placement that reads its own channel when load is reported, while that channel has a bundle to
/// place.
#[derive(Debug)]
struct Observer(Arc<OnceLock<Channel>>);

impl Placement for Observer {
    fn place(&mut self, _: &BundleId, candidates: &[BrokerId]) -> Option<BrokerId> {
        candidates.first().cloned()
    }

    fn observe_profiles(&mut self, _: &Profiles) {
        let channel = self.0.get().unwrap();
        drop(channel.place(&whole()));
        for _ in 0..50 {
            pause();
            drop(channel.members());
        }
    }
}

#[test]
fn placement_may_read_the_channel_when_load_is_reported() {
    run_with_timeout(|| {
        let own = Arc::default();
        let builder = Channel::join(Cluster::memory(), name("a"));
        let a = start(builder.placement(Observer(Arc::clone(&own))));
        own.set(a.clone()).unwrap();
        a.report_load(BrokerLoad::default());
        here(&a, 7);
        a.close(LIMIT).wait().unwrap();
    });
}

#[test]
fn invalid_config_error_names_the_field() {
    let check = |expected: &str, change: fn(&mut Config)| {
        let mut config = Config::default();
        change(&mut config);
        let started = Channel::join(Cluster::memory(), name("a"))
            .config(config)
            .start();
        assert!(
            matches!(started, Err(StartError::Config { field, .. }) if field == expected),
            "{expected}"
        );
    };
    check("drift", |config| config.drift = f64::NAN);
    check("drift", |config| config.drift = 1.0);
    check("retry_interval", |config| {
        config.retry_interval = Duration::ZERO
    });
    check("prepares_max", |config| config.prepares_max = 0);
    check("bundles_on_demand", |config| {
        config.bundles_on_demand = Some(u32::MAX)
    });
}

#[test]
fn maximum_timeouts_do_not_overflow() {
    let mut config = Config::default();
    for timeout in [
        &mut config.takeover_margin,
        &mut config.expiry_margin,
        &mut config.reclaim_grace,
        &mut config.monitor_interval,
        &mut config.in_flight_limit,
        &mut config.tombstone_delay,
        &mut config.hook_limit,
        &mut config.prepare_limit,
        &mut config.request_grace,
        &mut config.command_limit,
        &mut config.close_reserve,
    ] {
        *timeout = Duration::MAX;
    }
    let cluster = Cluster::memory();
    let [a, b] = ["a", "b"]
        .map(|broker| start(Channel::join(cluster.clone(), name(broker)).config(config.clone())));
    b.on(&whole()).assign(name("b")).wait_result().unwrap();
    cluster
        .registry()
        .leave(b.status().session.unwrap())
        .unwrap();
    catch_up(&a);
    a.close(Duration::MAX).wait().unwrap();
    assert!(!a.status().poisoned);
}

#[test]
fn starting_broker_does_not_report_an_unknown_namespace() {
    let cluster = Cluster::memory();
    let _a = start(Channel::join(cluster.clone(), name("a")));
    let topic = "persistent://acme/orders/eu".parse().unwrap();
    for _ in 0..20 {
        let b = Channel::join(cluster.clone(), name("b")).start().unwrap();
        let answer = b.owner_of(&topic).wait_result();
        assert!(!matches!(
            answer,
            Err(LookUpError::Refused(Refused::UnknownNamespace { .. }))
        ));
    }
}

/// A placement that waits for a dry run of its own channel's balancer.
#[derive(Debug)]
struct PlanningPlacement(Arc<OnceLock<Channel>>);

impl Placement for PlanningPlacement {
    fn place(&mut self, _: &BundleId, candidates: &[BrokerId]) -> Option<BrokerId> {
        drop(self.0.get()?.plan_balancing().wait());
        candidates.first().cloned()
    }
}

#[test]
fn placement_that_waits_for_a_plan_is_replaced() {
    run_with_timeout(|| {
        let own = Arc::default();
        let builder = Channel::join(Cluster::memory(), name("a")).balance(ByCount::default());
        let a = start(builder.placement(PlanningPlacement(Arc::clone(&own))));
        own.set(a.clone()).unwrap();
        a.place(&whole()).wait_result().unwrap();
    });
}

#[test]
fn blocking_wait_until_condition_does_not_stall_the_broker() {
    run_with_timeout(|| {
        let a = start(Channel::join(Cluster::memory(), name("a")));
        let own = a.clone();
        let _waiting = a.wait_until(&whole(), move |row| {
            row.is_some_and(|row| row.record.destination().is_some())
                && own.place(&whole()).wait().is_ok()
        });
        here(&a, 7);
    });
}

#[test]
fn block_on_inside_read_panics_only_the_caller() {
    run_with_timeout(|| {
        let a = start(Channel::join(Cluster::memory(), name("a")));
        let runtime = tokio::runtime::Builder::new_current_thread().build();
        let runtime = runtime.unwrap();
        let wait = || a.read(|_| runtime.block_on(a.place(&whole())));
        assert!(catch_unwind(AssertUnwindSafe(wait)).is_err());
        here(&a, 7);
    });
}
