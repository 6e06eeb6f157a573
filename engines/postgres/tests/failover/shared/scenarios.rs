//! When a session ends early, and when it must not. Leases last an hour.

use super::world::World;
use crate::postgres::output;
use deedbook::log::SessionEnd;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::process::Command;

/// The default directory of a host, as documented.
fn witness_dir(world: &World, host: &str) -> PathBuf {
    let parent = world.temp_dir(host);
    let user = parent.metadata().unwrap().uid();
    parent.join(format!("deedbook-{user}"))
}

#[test]
fn neighbour_notices_a_killed_follower() {
    let world = World::new();
    let _leader = world.start_leader("a", "elsewhere");
    let _neighbour = world.start("b", "host");
    let mut follower = world.start("c", "host");
    let owned = world.give_bundles_to(&follower);
    world.kill(&mut follower);
    world.await_failover(&follower, &owned);
}

#[test]
fn neighbour_notices_a_killed_leader() {
    let world = World::new();
    let mut leader = world.start_leader("a", "host");
    let _neighbours = ["b", "c"].map(|name| world.start(name, "host"));
    let owned = world.give_bundles_to(&leader);
    world.kill(&mut leader);
    world.await_failover(&leader, &owned);
}

/// As with an `emptyDir` of Kubernetes, or a preserved `RuntimeDirectory` of systemd.
#[test]
fn restart_with_the_same_directory_ends_the_old_session() {
    let world = World::new();
    let _leader = world.start_leader("a", "elsewhere");
    let mut broker = world.start("b", "pod");
    let owned = world.give_bundles_to(&broker);
    world.kill(&mut broker);
    let _restarted = world.start("b", "pod");
    world.await_failover(&broker, &owned);
    let witnesses = fs::read_dir(witness_dir(&world, "pod")).unwrap();
    assert_eq!(witnesses.count(), 1, "the old witness was removed");
}

/// As in a new pod, or with `PrivateTmp` alone.
#[test]
fn restart_with_a_new_directory_waits_for_the_lease() {
    let world = World::new();
    let mut broker = world.start("a", "old-pod");
    world.kill(&mut broker);
    let _restarted = world.start("a", "new-pod");
    assert_eq!(world.members().end_of(&broker.holder), SessionEnd::Replaced);
}

#[test]
fn reclaim_grace_keeps_the_bundles_for_a_restart() {
    let world = World::new();
    let start = |name| world.start_with(name, "host", &[("OPTION", "reclaim_grace")]);
    let _neighbour = start("a");
    let mut broker = start("b");
    let owned = world.give_bundles_to(&broker);
    world.kill(&mut broker);
    let restarted = start("b");
    for owner in world.await_takeover(&owned) {
        assert_eq!(owner, restarted.holder);
    }
}

#[test]
fn child_that_outlives_the_broker_does_not_delay_the_failover() {
    let world = World::new();
    let _neighbour = world.start("a", "host");
    let mut parent = world.start("b", "host");
    let owned = world.give_bundles_to(&parent);
    world.tell(&mut parent, "spawn_child");
    world.kill(&mut parent);
    world.await_failover(&parent, &owned);
}

#[test]
fn sessions_found_dead_together_end_together() {
    let world = World::new();
    let mut brokers = ["a", "b"].map(|name| world.start(name, "host"));
    // Otherwise the second could notice the death of the first.
    brokers[1].process.signal("STOP");
    for broker in &mut brokers {
        world.kill(broker);
    }
    let _newcomer = world.start("c", "host");
    for broker in &brokers {
        assert_eq!(world.members().end_of(&broker.holder), SessionEnd::Expired);
    }
}

/// A request kills each broker that serves its bundle.
#[test]
fn brake_makes_the_second_crash_wait_for_its_lease() {
    let world = World::new();
    let mut first = world.start("a", "one");
    let _neighbour = world.start("b", "one");
    let owned = world.give_bundles_to(&first);
    let mut second = world.start("c", "two");
    let _second_neighbour = world.start("d", "two");
    world.kill(&mut first);
    world.await_failover(&first, &owned);

    world.give_bundles_to(&second);
    world.kill(&mut second);
    // Neither the neighbour nor the restart uses its proof, although the first crash was elsewhere.
    let _restarted = world.start("c", "two");
    assert_eq!(world.members().end_of(&second.holder), SessionEnd::Replaced);
}

#[test]
fn paused_broker_keeps_its_session() {
    let world = World::new();
    let _neighbour = world.start_leader("a", "host");
    let paused = world.start("b", "host");
    paused.process.signal("STOP");
    world.assert_keeps_session(&paused, "host");
}

#[test]
fn process_that_drops_its_channel_keeps_its_session() {
    let world = World::new();
    let _neighbour = world.start("a", "host");
    let mut broker = world.start("b", "host");
    world.tell(&mut broker, "drop_channel");
    world.assert_keeps_session(&broker, "host");
}

#[test]
fn second_process_with_the_same_name_is_no_proof() {
    let world = World::new();
    let first = world.start("a", "host");
    first.process.signal("STOP");
    let _second = world.start("a", "host");
    assert_eq!(world.members().end_of(&first.holder), SessionEnd::Replaced);
}

#[test]
fn deleted_witness_is_no_proof() {
    let world = World::new();
    let _neighbour = world.start("a", "host");
    let broker = world.start("b", "host");
    fs::remove_dir_all(witness_dir(&world, "host")).unwrap();
    world.assert_keeps_session(&broker, "host");
}

#[test]
fn copied_witness_is_no_proof() {
    let world = World::new();
    let broker = world.start("a", "host");
    let paths = [witness_dir(&world, "host"), world.temp_dir("clone")];
    output(Command::new("cp").arg("-a").args(paths));
    let _on_the_clone = world.start("b", "clone");
    world.assert_keeps_session(&broker, "clone");
}

#[test]
fn clusters_can_share_a_directory() {
    let world = World::new();
    let other = World::new();
    let shared = world.temp_dir("host");
    let shared = [("TMPDIR", shared.to_str().unwrap())];
    let broker = world.start("a", "host");
    let mut namesake = other.start_with("a", "host", &shared);
    other.kill(&mut namesake);
    world.assert_keeps_session(&broker, "host");

    // The first cluster has left the other's proof in place.
    let _restarted = other.start_with("a", "host", &shared);
    assert_eq!(
        other.members().end_of(&namesake.holder),
        SessionEnd::Expired
    );
}

fn assert_crash_costs_the_lease(variable: &str, value: &str) {
    let world = World::new();
    let _neighbour = world.start("a", "host");
    let mut broker = world.start_with("b", "host", &[(variable, value)]);
    world.kill(&mut broker);
    world.assert_keeps_session(&broker, "host");
}

#[test]
fn off_switch_keeps_the_lease() {
    assert_crash_costs_the_lease("OPTION", "no_witness");
}

#[test]
fn predecessor_is_gone_turns_the_default_witness_off() {
    assert_crash_costs_the_lease("OPTION", "predecessor_is_gone");
}

/// Not even root can create a directory in `/proc`, as on a read-only or full file system.
#[test]
fn broker_starts_although_it_cannot_create_a_witness() {
    assert_crash_costs_the_lease("TMPDIR", "/proc");
}
