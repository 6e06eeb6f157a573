//! Recovery when faults overlap with slow hooks, drains and forced commands.

use super::scene::*;
use deedbook::channel::{AsyncHandler, HookError};
use deedbook::ids::{BundleId, Fence};
use deedbook::planner::Allowed;
use deedbook::protocol::{Action, Answer, Config, Intervention, Request, Ticket};
use deedbook::sim::{Builder, HookFault, HookKind, SimulatedCluster};
use deedbook::state::State;
use std::time::Duration;

const PLACE: Action = Action::Assign { destination: None };
const FOREVER: Duration = Duration::from_secs(1_000_000);

/// Async hooks, which are dropped when they are overdue.
struct Cancellable;

impl AsyncHandler for Cancellable {
    type Value = ();

    async fn acquire(&self, _: &BundleId, _: Fence) -> Result<(), HookError> {
        Ok(())
    }
}

fn async_cluster(mut builder: Builder, names: &[&str]) -> SimulatedCluster {
    for name in names {
        builder = builder.handled_async_by(broker(name), || Cancellable);
    }
    cluster_with(builder, &[])
}

fn server(cluster: &SimulatedCluster, bundle: &BundleId) -> Option<String> {
    let mut brokers = cluster.running_brokers();
    let server = brokers.find(|name| cluster.is_mine(name, bundle).is_some());
    server.map(ToString::to_string)
}

fn is_served_within(cluster: &mut SimulatedCluster, bundle: &BundleId, limit: u64) -> bool {
    let is_served = |cluster: &SimulatedCluster| server(cluster, bundle).is_some();
    cluster.advance_until(seconds(limit), is_served).unwrap()
}

fn break_hook(cluster: &mut SimulatedCluster, name: &str, hook: HookKind, fault: HookFault) {
    cluster.break_hooks(fault.in_hook(hook).on_broker(broker(name)));
}

fn drain(cluster: &mut SimulatedCluster, name: &str) -> Ticket {
    let request = Request::Drain {
        broker: broker(name),
        expected: None,
    };
    cluster.ask_within(&broker(name), request, Some(seconds(300)))
}

fn allowing(primary: &[&str], secondary: &[&str]) -> Config {
    let mut config = config();
    let allowed = Allowed {
        primary: primary.iter().copied().map(broker).collect(),
        secondary: secondary.iter().copied().map(broker).collect(),
        primaries_min: 1,
    };
    config.constraints.allowed.insert(namespace(), allowed);
    config
}

/// Returns the leader, and the other one of `a` and `b`.
fn leader_and_follower(cluster: &SimulatedCluster) -> (&'static str, &'static str) {
    match leader(cluster).as_deref() {
        Some("a") => ("a", "b"),
        _ => ("b", "a"),
    }
}

#[test]
fn bundle_assigned_to_an_idle_leader_without_its_log_is_served() {
    let mut cluster = cluster(&["a", "b"]);
    let bundle = bundle(0, 1);
    create(&mut cluster, 1);
    let (leader, follower) = leader_and_follower(&cluster);
    cluster.cut_log(&broker(leader), FOREVER);
    ask(&mut cluster, follower, &bundle, assign(leader));
    let is_served = is_served_within(&mut cluster, &bundle, 1_800);
    assert!(is_served, "{:?}", row(&cluster, &bundle));
}

#[test]
fn resume_works_while_an_idle_leader_has_no_log() {
    let mut cluster = owned_by(&["a", "b"], &["a"]);
    let bundle = bundle(0, 1);
    let (leader, follower) = leader_and_follower(&cluster);
    let suspend = cluster.intervene(&broker(follower), &bundle, Intervention::Suspend);
    assert_eq!(outcome(&mut cluster, suspend), "done");
    cluster.advance(seconds(1)).unwrap();
    cluster.cut_log(&broker(leader), FOREVER);
    for _ in 0..10 {
        let resume = cluster.intervene(&broker(follower), &bundle, Intervention::Resume);
        wait(&mut cluster, resume);
    }
    assert_eq!(server(&cluster, &bundle).as_deref(), Some(follower));
}

#[test]
fn bundle_returns_to_the_drained_broker_from_an_acquire_that_retries() {
    let mut config = config();
    config.prepare_limit = seconds(300);
    let cluster = async_cluster(seeded(1).config(config), &["old", "new"]);
    let mut cluster = own(cluster, &["old"]);
    let bundle = bundle(0, 1);
    break_hook(&mut cluster, "new", HookKind::Acquire, HookFault::retries());
    drain(&mut cluster, "old");
    cluster.advance(seconds(5)).unwrap();
    let is_served = is_served_within(&mut cluster, &bundle, 3_000);
    assert!(is_served, "{:?}", hooks(&cluster, &bundle));
}

#[test]
fn bundle_reaches_a_secondary_when_acquire_retries_on_both_primaries() {
    for version in 1..=crate::VERSION {
        let mut config = allowing(&["p", "q"], &["s"]);
        config.prepare_limit = seconds(300);
        let builder = seeded(1).config(config).rules(version);
        let mut cluster = async_cluster(builder, &["p", "q", "s"]);
        create(&mut cluster, 1);
        for name in ["p", "q"] {
            break_hook(&mut cluster, name, HookKind::Acquire, HookFault::retries());
        }
        let bundle = bundle(0, 1);
        ask(&mut cluster, "s", &bundle, PLACE);
        let is_served = is_served_within(&mut cluster, &bundle, 700);
        assert!(is_served, "{version}: {:?}", hooks(&cluster, &bundle));
    }
}

#[test]
fn bundle_returns_to_the_drained_broker_when_crashed_pods_get_new_names() {
    let mut cluster = owned_by(&["old", "pod-0"], &["old"]);
    let bundle = bundle(0, 1);
    let slow = || HookFault::takes(seconds(10));
    break_hook(&mut cluster, "pod-0", HookKind::Acquire, slow());
    drain(&mut cluster, "old");
    for index in 0..8 {
        let (pod, next) = (format!("pod-{index}"), format!("pod-{}", index + 1));
        let is_assigned = |cluster: &SimulatedCluster| {
            row(cluster, &bundle).record.destination() == Some(&broker(&pod))
        };
        let has_settled = |cluster: &SimulatedCluster| {
            is_assigned(cluster) || index > 0 && server(cluster, &bundle).is_some()
        };
        assert!(cluster.advance_until(seconds(600), has_settled).unwrap());
        if server(&cluster, &bundle).is_some() && index > 0 {
            return;
        }
        // The pod dies in `acquire`, and the scheduler replaces it.
        cluster.advance(seconds(1)).unwrap();
        cluster.crash(&broker(&pod));
        break_hook(&mut cluster, &next, HookKind::Acquire, slow());
        cluster.add_broker(&broker(&next));
    }
    panic!("unserved until {:?}", cluster.now());
}

#[test]
fn drain_is_not_done_when_its_bundle_has_come_back() {
    let mut cluster = owned_by(&["old", "new"], &["old"]);
    let bundle = bundle(0, 1);
    break_hook(&mut cluster, "new", HookKind::Acquire, HookFault::hangs());
    let drained = drain(&mut cluster, "old");
    let outcome = outcome(&mut cluster, drained);
    let owner = owner(&cluster, &bundle);
    assert_ne!(outcome, "done", "the bundle is owned by {owner:?}");
}

#[test]
fn drain_has_a_trial_although_the_destination_has_an_old_member_list() {
    let mut cluster = owned_by(&["old", "new"], &["old"; 12]);
    break_hook(&mut cluster, "new", HookKind::Acquire, HookFault::hangs());
    cluster.cut_registry(&broker("new"), seconds(1));
    drain(&mut cluster, "old");
    cluster.advance(seconds(30)).unwrap();
    let served = (0..12).filter_map(|index| server(&cluster, &bundle(index, 12)));
    assert_eq!(served.count(), 11);
}

/// Drains `a`, which has the only bundle. Returns the cluster, the bundle's new owner and the third
/// broker.
fn after_a_drain() -> (SimulatedCluster, &'static str, &'static str) {
    let mut cluster = owned_by(&["a", "b", "c"], &["a"]);
    let drained = drain(&mut cluster, "a");
    assert_eq!(outcome(&mut cluster, drained), "done");
    match owner(&cluster, &bundle(0, 1)).as_deref() {
        Some("b") => (cluster, "b", "c"),
        _ => (cluster, "c", "b"),
    }
}

#[test]
fn undrain_does_not_cancel_a_transfer_between_other_brokers() {
    let (mut cluster, owner, third) = after_a_drain();
    let slow = HookFault::takes(seconds(10));
    break_hook(&mut cluster, third, HookKind::Prepare, slow);
    let moved = ask(&mut cluster, owner, &bundle(0, 1), transfer(third));
    cluster.advance(seconds(2)).unwrap();
    cluster.end_drain(&broker("a"));
    assert_eq!(outcome(&mut cluster, moved), "done");
}

#[test]
fn undrain_does_not_complete_a_transfer_whose_acquire_still_runs() {
    let (mut cluster, owner, third) = after_a_drain();
    let slow = HookFault::takes(seconds(50));
    break_hook(&mut cluster, third, HookKind::Acquire, slow);
    let moved = ask(&mut cluster, owner, &bundle(0, 1), transfer(third));
    cluster.advance(seconds(20)).unwrap();
    cluster.end_drain(&broker("a"));
    assert_eq!(outcome(&mut cluster, moved), "done");
    assert_eq!(server(&cluster, &bundle(0, 1)).as_deref(), Some(third));
}

#[test]
fn death_in_a_slow_acquire_counts_while_a_command_waits_for_the_bundle() {
    let mut uncounted = Vec::new();
    for seed in 0..10 {
        let mut cluster = own(cluster_with(seeded(seed), &["a", "b"]), &["a"]);
        let bundle = bundle(0, 1);
        let slow = HookFault::takes(seconds(50));
        break_hook(&mut cluster, "b", HookKind::Acquire, slow);
        ask(&mut cluster, "a", &bundle, transfer("b"));
        cluster.advance(seconds(25)).unwrap();
        cluster.crash(&broker("b"));
        until(&mut cluster, seconds(30), &bundle, State::Assigning);
        let counted = broker("deedbook-signals:unassigned-1");
        if row(&cluster, &bundle).record.destination() != Some(&counted) {
            uncounted.push(seed);
        }
    }
    assert_eq!(uncounted, [0; 0]);
}

#[test]
fn forced_transfer_does_not_blame_the_first_destination() {
    let mut cluster = owned_by(&["a", "b", "c"], &["a"; 4]);
    break_hook(&mut cluster, "a", HookKind::Release, HookFault::retries());
    slow_hooks(&mut cluster, "b", 500);
    let bundles = [0, 1, 2, 3].map(|index| bundle(index, 4));
    for bundle in &bundles {
        ask(&mut cluster, "a", bundle, transfer("b"));
    }
    cluster.advance(seconds(10)).unwrap();
    for bundle in &bundles {
        let forced = cluster.intervene(&broker("c"), bundle, Intervention::Transfer(broker("c")));
        assert_eq!(outcome(&mut cluster, forced), "done");
    }
    let now = cluster.clock_of(&broker("c")).unwrap();
    let avoided = cluster.protocol(&broker("c")).unwrap().avoided(now);
    assert!(avoided.is_empty(), "{avoided:?}");
}

#[test]
fn forced_unload_does_not_end_a_suspension() {
    let mut cluster = owned_by(&["a", "b"], &["a"]);
    let bundle = bundle(0, 1);
    break_hook(&mut cluster, "a", HookKind::Release, HookFault::retries());
    let suspend = cluster.intervene(&broker("b"), &bundle, Intervention::Suspend);
    assert_ne!(outcome(&mut cluster, suspend), "done");
    // This is the only way to end the release that the suspension waits for.
    let unload = cluster.intervene(&broker("b"), &bundle, Intervention::Unload);
    wait(&mut cluster, unload);
    let lookup = locate(&mut cluster, "b", &bundle);
    let answer = wait(&mut cluster, lookup);
    assert!(matches!(answer, Answer::Refused(_)), "{answer:?}");
}

/// A cluster whose only bundle is splitting, and whose only allowed broker has died.
fn with_an_orphaned_split() -> SimulatedCluster {
    let builder = seeded(1).config(allowing(&["a"], &[]));
    let mut cluster = own(cluster_with(builder, &["a", "b"]), &["a"]);
    break_hook(&mut cluster, "a", HookKind::Split, HookFault::hangs());
    let cuts = halves(&bundle(0, 1));
    ask(&mut cluster, "a", &bundle(0, 1), Action::Split { cuts });
    cluster.advance(seconds(1)).unwrap();
    cluster.crash(&broker("a"));
    cluster.advance(seconds(30)).unwrap();
    cluster
}

#[test]
fn namespace_with_a_split_without_a_holder_can_be_deleted() {
    let mut cluster = with_an_orphaned_split();
    ask_deletion(&mut cluster, "b");
    cluster.advance(seconds(600)).unwrap();
    assert_eq!(cluster.table().get(&bundle(0, 1)), None);
}

fn ask_deletion(cluster: &mut SimulatedCluster, name: &str) {
    let request = Request::DeleteNamespace {
        namespace: namespace(),
        expected: None,
    };
    cluster.ask(&broker(name), request);
}

#[test]
fn place_waits_for_the_acquire_of_an_inherited_split() {
    let mut cluster = owned_by(&["a"], &["a"]);
    let bundle = bundle(0, 1);
    cluster.break_hooks(HookFault::takes(seconds(20)));
    let cuts = halves(&bundle);
    ask(&mut cluster, "a", &bundle, Action::Split { cuts });
    cluster.advance(seconds(1)).unwrap();
    cluster.restart(&broker("a"));
    cluster.advance(seconds(2)).unwrap();
    assert_eq!(change(&mut cluster, "a", &bundle, PLACE).outcome(), "done");
    assert_eq!(server(&cluster, &bundle).as_deref(), Some("a"));
}

#[test]
fn work_for_a_hung_acquire_does_not_grow_with_time() {
    let mut cluster = cluster(&["a"]);
    create(&mut cluster, 1);
    break_hook(&mut cluster, "a", HookKind::Acquire, HookFault::hangs());
    ask(&mut cluster, "a", &bundle(0, 1), PLACE);
    let mut events_after = |wait| {
        cluster.advance(seconds(wait)).unwrap();
        let before = cluster.event_count();
        cluster.advance(seconds(30)).unwrap();
        cluster.event_count() - before
    };
    let early = events_after(70);
    let late = events_after(400);
    assert!(late <= early * 2, "{early} events, later {late}");
}

#[test]
fn forced_transfer_works_while_an_idle_leader_without_its_log_owns_the_bundle() {
    let mut cluster = cluster(&["a", "b"]);
    let (leader, follower) = leader_and_follower(&cluster);
    cluster = own(cluster, &[leader]);
    cluster.cut_log(&broker(leader), FOREVER);
    for _ in 0..10 {
        let how = Intervention::Transfer(broker(follower));
        let forced = cluster.intervene(&broker(follower), &bundle(0, 1), how);
        wait(&mut cluster, forced);
    }
    assert_eq!(server(&cluster, &bundle(0, 1)).as_deref(), Some(follower));
}

#[test]
fn forced_transfer_gives_a_lagging_owner_time_to_release() {
    let cluster = async_cluster(seeded(1), &["a", "b"]);
    let mut cluster = own(cluster, &["a"]);
    let bundle = bundle(0, 1);
    let quick = HookFault::takes(Duration::from_millis(500));
    break_hook(&mut cluster, "a", HookKind::Release, quick);
    cluster.pause(&broker("a"), seconds(3));
    let forced = cluster.intervene(&broker("b"), &bundle, Intervention::Transfer(broker("b")));
    assert_eq!(outcome(&mut cluster, forced), "done");
    assert_eq!(lines(&cluster, &["drops overdue hook"]), [""; 0]);
}

#[test]
fn repeated_drain_waits_for_the_bundles_of_the_first() {
    let mut cluster = owned_by(&["old", "new", "asked"], &["old"]);
    for name in ["new", "asked"] {
        break_hook(&mut cluster, name, HookKind::Acquire, HookFault::hangs());
    }
    drain(&mut cluster, "old");
    cluster.advance(seconds(5)).unwrap();
    let request = Request::Drain {
        broker: broker("old"),
        expected: None,
    };
    let answer = answer(&mut cluster, "asked", request);
    assert_ne!(answer.outcome(), "done");
}

#[test]
fn timed_out_drain_does_not_return_after_an_undrain() {
    let mut cluster = owned_by(&["a", "b", "c"], &["a"]);
    cluster.cut_log(&broker("c"), seconds(20));
    let request = Request::Drain {
        broker: broker("a"),
        expected: None,
    };
    let drained = cluster.ask_within(&broker("c"), request, Some(seconds(5)));
    assert_ne!(outcome(&mut cluster, drained), "done");
    cluster.end_drain(&broker("a"));
    cluster.advance(seconds(60)).unwrap();
    let a = cluster.protocol(&broker("a")).unwrap();
    assert!(a.is_destination(&broker("a")));
}

/// How many processes die in 20 minutes of a bundle whose slow `acquire` kills them.
fn deaths_in_a_slow_acquire(is_placed: bool) -> u32 {
    let mut cluster = owned_by(&["a", "b"], &["a"]);
    let poison = bundle(0, 1);
    let slow = HookFault::takes(seconds(50)).in_hook(HookKind::Acquire);
    cluster.break_hooks(slow);
    cluster.restart(&broker("a"));
    let mut deaths = 0;
    let mut opening = 0;
    for second in 0..1_200 {
        if is_placed && second % 10 == 0 {
            ask(&mut cluster, "b", &poison, PLACE);
        }
        cluster.advance(seconds(1)).unwrap();
        let owner = owner(&cluster, &poison);
        opening = if owner.is_some() { opening + 1 } else { 0 };
        if let Some(owner) = owner.filter(|_| opening >= 20) {
            cluster.restart(&broker(&owner));
            (deaths, opening) = (deaths + 1, 0);
        }
    }
    deaths
}

#[test]
fn bundle_that_kills_its_broker_backs_off_while_another_broker_places_it() {
    let deaths = [false, true].map(deaths_in_a_slow_acquire);
    // The backoffs of 10, 20, 40, 80, 160, 320 and 320 s alone take most of the time.
    assert!(deaths.iter().all(|deaths| *deaths <= 12), "{deaths:?}");
}

#[test]
fn release_of_an_earlier_session_delays_a_recreated_namespace() {
    let mut cluster = owned_by(&["a"], &["a"]);
    let slow = HookFault::takes(seconds(50));
    break_hook(&mut cluster, "a", HookKind::Release, slow);
    let began = cluster.now();
    ask_deletion(&mut cluster, "a");
    until(&mut cluster, seconds(5), &bundle(0, 1), State::Releasing);
    cluster.end_session(&broker("a"));
    // As the leader, the broker frees the row of its earlier session.
    until(&mut cluster, seconds(30), &bundle(0, 1), State::Init);
    cluster.advance(seconds(1)).unwrap();
    create(&mut cluster, 2);
    ask(&mut cluster, "a", &bundle(0, 2), PLACE);
    assert!(is_served_within(&mut cluster, &bundle(0, 2), 60));
    assert!(cluster.now().since(began) >= seconds(50));
}

#[test]
fn leader_that_reassigns_from_itself_does_not_cancel_its_release() {
    let cluster = async_cluster(seeded(1), &["a"]);
    let mut cluster = own(cluster, &["a"]);
    let bundle = bundle(0, 1);
    let slow = HookFault::takes(seconds(100));
    break_hook(&mut cluster, "a", HookKind::Release, slow);
    cluster.end_session(&broker("a"));
    until(&mut cluster, seconds(30), &bundle, State::Assigning);
    cluster.add_broker(&broker("b"));
    until_owned(&mut cluster, seconds(60), &bundle, "b");
    assert_eq!(lines(&cluster, &["drops overdue hook"]), [""; 0]);
}

/// Under protocol version 1, `a` inherits a split whose `acquire` hangs. Returns whether it still
/// has the same session after three timeouts.
fn keeps_its_session_in_a_hung_split(cluster: SimulatedCluster) -> bool {
    let mut cluster = own(cluster, &["a", "a"]);
    let bundle = bundle(0, 2);
    cluster.break_hooks(HookFault::hangs().for_keys_of(bundle.clone()));
    let cuts = halves(&bundle);
    ask(&mut cluster, "a", &bundle, Action::Split { cuts });
    cluster.advance(seconds(1)).unwrap();
    cluster.restart(&broker("a"));
    cluster.advance(seconds(20)).unwrap();
    let session = cluster.members().session_of(&broker("a"));
    cluster.advance(config().hook_limit * 3).unwrap();
    cluster.members().session_of(&broker("a")) == session
}

#[test]
fn hung_split_under_version_1_costs_the_session_only_if_it_cannot_be_cancelled() {
    let builder = || SimulatedCluster::builder(1).rules(1);
    let cancellable = async_cluster(builder(), &["a"]);
    assert!(keeps_its_session_in_a_hung_split(cancellable));
    let blocking = cluster_with(builder(), &["a"]);
    assert!(!keeps_its_session_in_a_hung_split(blocking));
}

#[test]
fn place_succeeds_as_soon_as_a_new_broker_is_ready() {
    for seed in 0..30 {
        let mut cluster = cluster_with(seeded(seed), &["old"]);
        create(&mut cluster, 1);
        drain(&mut cluster, "old");
        cluster.advance(seconds(1)).unwrap();
        let new = broker("new");
        cluster.add_broker(&new);
        let is_ready = |cluster: &SimulatedCluster| {
            let now = cluster.clock_of(&new).unwrap();
            cluster.protocol(&new).unwrap().is_ready(now)
        };
        assert!(cluster.advance_until(seconds(10), is_ready).unwrap());
        let answer = change(&mut cluster, "new", &bundle(0, 1), PLACE);
        assert_eq!(answer.outcome(), "done", "seed {seed}");
    }
}
