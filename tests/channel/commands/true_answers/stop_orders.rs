//! The order that a command leaves while no broker runs, and the broker that comes back.

use super::*;
use crate::gated_registry::{Call, GatedRegistry};
use deedbook::clock::Clock;

const LEASE: Duration = Duration::from_secs(10);

/// Keeps each `acquire` running until the test ends it.
#[derive(Clone, Default)]
struct SlowAcquire(Hooks);

impl OwnershipHandler for SlowAcquire {
    fn acquire(&self, _: &BundleId, _: Fence, done: Completion) {
        self.0.run(done);
    }

    fn release(&self, _: &BundleId, _: Fence, _: Option<&BrokerId>, done: Completion) {
        done.done();
    }
}

/// Gives `guest` a member list without `red` that is newer than the bundle's row. A command leaves an
/// order only if it has such a list.
fn see_red_leave(guest: &Channel, leave: impl FnOnce()) {
    let is_listed = || guest.members().session_of(&name("red")).is_some();
    until(|| {
        is_listed()
            && guest
                .row(&whole())
                .is_some_and(|row| row.record != Record::Free)
    });
    leave();
    until(|| !is_listed());
}

/// A guest, and the only broker, which has lost its session while it opens the bundle.
struct Opening {
    broker: Channel,
    /// Keeps the broker from reading the log until `rejoin`.
    broker_link: Arc<Mutex<Link>>,
    /// Keeps the broker from beginning a new session until `rejoin`.
    registry: Arc<GatedRegistry>,
    acquire: Hooks,
    guest: Channel,
    guest_link: Arc<Mutex<Link>>,
    cluster: Cluster,
    clock: Arc<ManualClock>,
}

impl Opening {
    fn new() -> Self {
        let (cluster, clock) = manual_cluster_with(LEASE);
        let acquire = Hooks::default();
        acquire.hold();
        let registry = GatedRegistry::new(cluster.registry().clone());
        let gated = Cluster::on(cluster.log().clone(), registry.clone(), clock.clone());
        let (of_broker, broker_link) = linked(&gated, &clock);
        let handler = SlowAcquire(acquire.clone());
        // The broker neither confirms early nor gives up on the hook.
        let mut config = Config::default();
        config.in_flight_limit = Duration::from_secs(3_600);
        config.hook_limit = Duration::from_secs(3_600);
        let builder = Channel::join(of_broker, name("red")).config(config);
        let broker = start(builder.handler(handler));
        until(|| broker.status().rules_version > 1);
        let _placed = broker.place(&whole());
        until(|| acquire.are_running());

        let (of_guest, guest_link) = linked(&cluster, &clock);
        let guest = start_guest(of_guest);
        broker_link.lock().stops_reading = true;
        registry.block(&[Call::Register]);
        see_red_leave(&guest, || {
            let session = broker.status().session.unwrap();
            cluster.registry().leave(session).unwrap();
        });
        Self {
            broker,
            broker_link,
            registry,
            acquire,
            guest,
            guest_link,
            cluster,
            clock,
        }
    }

    fn advance_until(&self, holds: impl FnMut() -> bool) {
        advance_until(&self.clock, &[&self.broker, &self.guest], holds);
    }

    fn rejoin(&self) {
        self.broker_link.lock().stops_reading = false;
        self.registry.block(&[]);
        self.advance_until(|| self.guest.members().session_of(&name("red")).is_some());
    }

    fn record(&self) -> Record {
        self.guest.row(&whole()).unwrap().record
    }
}

#[test]
fn order_is_obeyed_by_a_broker_that_was_opening_the_bundle() {
    let commands: [(Command, bool); 2] = [(suspend, true), (force_unload, false)];
    for (command, suspends) in commands {
        let scene = Opening::new();
        let assigned = scene.record();
        let ordered = command(scene.guest.on(&whole()));
        advance_until(&scene.clock, &[&scene.guest], || ordered.get().is_some());
        let order = ordered.wait_result().unwrap().position;

        scene.rejoin();
        scene.broker.refresh(order).wait().unwrap();
        if suspends {
            let due = scene.clock.now().after(LEASE);
            scene.advance_until(|| scene.clock.now() >= due);
            assert_eq!(scene.record(), assigned, "suspended while `acquire` runs");
        }
        scene.acquire.finish();
        scene.advance_until(|| scene.record() != assigned);
        assert_eq!(scene.record().holder(), None);
        assert_eq!(scene.record() == Record::Free, !suspends);
        let is_suspended = scene.guest.read(|table| table.is_suspended(&whole()));
        assert_eq!(is_suspended, suspends);
    }
}

#[test]
fn forced_unload_whose_order_is_slow_does_not_wait_for_acquire() {
    let scene = Opening::new();
    scene.guest_link.lock().held = Some(Vec::new());
    let unloaded = force_unload(scene.guest.on(&whole()));
    advance_until(&scene.clock, &[&scene.guest], || {
        scene.guest_link.lock().has_held_entries()
    });

    scene.rejoin();
    scene.guest_link.lock().deliver(&scene.cluster);
    scene.advance_until(|| unloaded.get().is_some());
    unloaded.wait_result().unwrap();
    assert_eq!(scene.record(), Record::Free);
}

#[test]
fn order_does_not_wait_for_the_dead_owner_to_reclaim_its_bundle() {
    for command in [suspend, force_unload] {
        for is_slow in [false, true] {
            let (cluster, clock) = manual_cluster_with(LEASE);
            // Both outlast the command.
            let mut config = Config::default();
            config.reclaim_grace = Duration::from_secs(600);
            config.monitor_interval = Duration::from_secs(600);
            let join = |id| start(Channel::join(cluster.clone(), name(id)).config(config.clone()));
            let red = join("red");
            until(|| red.status().rules_version > 1);
            red.place(&whole()).wait_result().unwrap();
            let (of_guest, link) = linked(&cluster, &clock);
            let guest = start_guest(of_guest);
            see_red_leave(&guest, || kill(red, &cluster));

            link.lock().held = Some(Vec::new());
            let stopped = command(guest.on(&whole()));
            advance_until(&clock, &[&guest], || link.lock().has_held_entries());
            if !is_slow {
                link.lock().deliver(&cluster);
            }
            let green = join("green");
            wait_until_leader(&green);
            until(|| guest.members().session_of(&name("green")).is_some());
            if is_slow {
                let due = clock.now().after(2 * LEASE);
                advance_until(&clock, &[&green, &guest], || clock.now() >= due);
                link.lock().deliver(&cluster);
            }

            advance_until(&clock, &[&green, &guest], || stopped.get().is_some());
            stopped.wait_result().unwrap();
        }
    }
}
