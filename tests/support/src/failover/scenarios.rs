//! When a session ends early, and when it must not. Leases last an hour.
//!
//! List each new scenario in [`failover_tests`](crate::failover_tests).

use super::fixture::Fixture;
use crate::cluster::Engine;
use crate::output;
use deedbook::log::SessionEnd;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::process::Command;

/// Returns the default witness directory of a simulated host, as the manual documents it.
fn witness_dir(fixture: &Fixture<impl Engine>, host: &str) -> PathBuf {
    let parent = fixture.cluster.temp_dir(host);
    let user = parent.metadata().unwrap().uid();
    parent.join(format!("deedbook-{user}"))
}

pub fn neighbour_notices_a_killed_follower<E: Engine>() {
    let fixture = Fixture::<E>::default();
    let _leader = fixture.start_leader("a", "elsewhere");
    let _neighbour = fixture.start("b", "host");
    let mut follower = fixture.start("c", "host");
    let owned = fixture.give_bundles_to(&follower);
    fixture.kill(&mut follower);
    fixture.await_failover(&follower, &owned);
}

pub fn neighbour_notices_a_killed_leader<E: Engine>() {
    let fixture = Fixture::<E>::default();
    let mut leader = fixture.start_leader("a", "host");
    let _neighbours = ["b", "c"].map(|name| fixture.start(name, "host"));
    let owned = fixture.give_bundles_to(&leader);
    fixture.kill(&mut leader);
    fixture.await_failover(&leader, &owned);
}

/// Restarts a broker with its old witness directory, as an `emptyDir` of Kubernetes or a preserved
/// `RuntimeDirectory` of systemd allows.
pub fn restart_with_the_same_directory_ends_the_old_session<E: Engine>() {
    let fixture = Fixture::<E>::default();
    let _leader = fixture.start_leader("a", "elsewhere");
    let mut broker = fixture.start("b", "pod");
    let owned = fixture.give_bundles_to(&broker);
    fixture.kill(&mut broker);
    let _restarted = fixture.start("b", "pod");
    fixture.await_failover(&broker, &owned);
    let witnesses = fs::read_dir(witness_dir(&fixture, "pod")).unwrap();
    assert_eq!(witnesses.count(), 1, "the old witness was removed");
}

/// Restarts a broker without its old witness directory, as in a new pod, or with `PrivateTmp`
/// alone.
pub fn restart_with_a_new_directory_waits_for_the_lease<E: Engine>() {
    let fixture = Fixture::<E>::default();
    let mut broker = fixture.start("a", "old-pod");
    fixture.kill(&mut broker);
    let _restarted = fixture.start("a", "new-pod");
    assert_eq!(
        fixture.cluster.members().end_of(&broker.holder),
        SessionEnd::Replaced
    );
}

pub fn reclaim_grace_keeps_the_bundles_for_a_restart<E: Engine>() {
    let fixture = Fixture::<E>::default();
    let start = |name| fixture.start_with(name, "host", &[("OPTION", "reclaim_grace")]);
    let _neighbour = start("a");
    let mut broker = start("b");
    let owned = fixture.give_bundles_to(&broker);
    fixture.kill(&mut broker);
    let restarted = start("b");
    for owner in fixture.await_takeover(&owned) {
        assert_eq!(owner, restarted.holder);
    }
}

pub fn child_that_outlives_the_broker_does_not_delay_the_failover<E: Engine>() {
    let fixture = Fixture::<E>::default();
    let _neighbour = fixture.start("a", "host");
    let mut parent = fixture.start("b", "host");
    let owned = fixture.give_bundles_to(&parent);
    fixture.tell(&mut parent, "spawn_child");
    fixture.kill(&mut parent);
    fixture.await_failover(&parent, &owned);
}

pub fn sessions_found_dead_together_end_together<E: Engine>() {
    let fixture = Fixture::<E>::default();
    let mut brokers = ["a", "b"].map(|name| fixture.start(name, "host"));
    // Otherwise the second could notice the death of the first.
    brokers[1].process.signal("STOP");
    for broker in &mut brokers {
        fixture.kill(broker);
    }
    let _newcomer = fixture.start("c", "host");
    for broker in &brokers {
        assert_eq!(
            fixture.cluster.members().end_of(&broker.holder),
            SessionEnd::Expired
        );
    }
}

/// Kills two owners in a row, like a request that crashes each broker that serves its bundle.
pub fn brake_makes_the_second_crash_wait_for_its_lease<E: Engine>() {
    let fixture = Fixture::<E>::default();
    let mut first = fixture.start("a", "one");
    let _neighbour = fixture.start("b", "one");
    let owned = fixture.give_bundles_to(&first);
    let mut second = fixture.start("c", "two");
    let _second_neighbour = fixture.start("d", "two");
    fixture.kill(&mut first);
    fixture.await_failover(&first, &owned);

    fixture.give_bundles_to(&second);
    fixture.kill(&mut second);
    // Neither the neighbour nor the restart uses its proof, although the first crash was elsewhere.
    let _restarted = fixture.start("c", "two");
    assert_eq!(
        fixture.cluster.members().end_of(&second.holder),
        SessionEnd::Replaced
    );
}

pub fn paused_broker_keeps_its_session<E: Engine>() {
    let fixture = Fixture::<E>::default();
    let _neighbour = fixture.start_leader("a", "host");
    let paused = fixture.start("b", "host");
    paused.process.signal("STOP");
    fixture.assert_keeps_session(&paused, "host");
}

pub fn process_that_drops_its_channel_keeps_its_session<E: Engine>() {
    let fixture = Fixture::<E>::default();
    let _neighbour = fixture.start("a", "host");
    let mut broker = fixture.start("b", "host");
    fixture.tell(&mut broker, "drop_channel");
    fixture.assert_keeps_session(&broker, "host");
}

pub fn second_process_with_the_same_name_is_no_proof<E: Engine>() {
    let fixture = Fixture::<E>::default();
    let first = fixture.start("a", "host");
    first.process.signal("STOP");
    let _second = fixture.start("a", "host");
    assert_eq!(
        fixture.cluster.members().end_of(&first.holder),
        SessionEnd::Replaced
    );
}

pub fn deleted_witness_is_no_proof<E: Engine>() {
    let fixture = Fixture::<E>::default();
    let _neighbour = fixture.start("a", "host");
    let broker = fixture.start("b", "host");
    fs::remove_dir_all(witness_dir(&fixture, "host")).unwrap();
    fixture.assert_keeps_session(&broker, "host");
}

pub fn copied_witness_is_no_proof<E: Engine>() {
    let fixture = Fixture::<E>::default();
    let broker = fixture.start("a", "host");
    let paths = [
        witness_dir(&fixture, "host"),
        fixture.cluster.temp_dir("clone"),
    ];
    output(Command::new("cp").arg("-a").args(paths));
    let _on_the_clone = fixture.start("b", "clone");
    fixture.assert_keeps_session(&broker, "clone");
}

pub fn clusters_can_share_a_directory<E: Engine>() {
    let fixture = Fixture::<E>::default();
    let other = Fixture::<E>::default();
    let shared = fixture.cluster.temp_dir("host");
    let shared = [("TMPDIR", shared.to_str().unwrap())];
    let broker = fixture.start("a", "host");
    let mut namesake = other.start_with("a", "host", &shared);
    other.kill(&mut namesake);
    fixture.assert_keeps_session(&broker, "host");

    // The first cluster has left the other's proof in place.
    let _restarted = other.start_with("a", "host", &shared);
    assert_eq!(
        other.cluster.members().end_of(&namesake.holder),
        SessionEnd::Expired
    );
}

fn assert_crash_costs_the_lease<E: Engine>(variable: &str, value: &str) {
    let fixture = Fixture::<E>::default();
    let _neighbour = fixture.start("a", "host");
    let mut broker = fixture.start_with("b", "host", &[(variable, value)]);
    fixture.kill(&mut broker);
    fixture.assert_keeps_session(&broker, "host");
}

pub fn off_switch_keeps_the_lease<E: Engine>() {
    assert_crash_costs_the_lease::<E>("OPTION", "no_witness");
}

pub fn predecessor_is_gone_turns_the_default_witness_off<E: Engine>() {
    assert_crash_costs_the_lease::<E>("OPTION", "predecessor_is_gone");
}

/// Starts a broker whose `TMPDIR` is `/proc`. Not even root can create a directory there, as on a
/// read-only or full file system.
pub fn broker_starts_although_it_cannot_create_a_witness<E: Engine>() {
    assert_crash_costs_the_lease::<E>("TMPDIR", "/proc");
}
