//! If any broker can serve a wanted bundle, it is served, also under faults that never end.

use super::scene::*;
use crate::support::cases::selected;
use deedbook::ids::BundleId;
use deedbook::planner::Allowed;
use deedbook::protocol::{Action, Answer, Refused, Request};
use deedbook::sim::{HookFault, HookKind, SimulatedCluster};
use deedbook::state::State;

fn server(cluster: &SimulatedCluster, bundle: &BundleId) -> Option<String> {
    let mut brokers = cluster.running_brokers();
    let server = brokers.find(|name| cluster.is_mine(name, bundle).is_some());
    server.map(ToString::to_string)
}

fn served(cluster: &SimulatedCluster, parts: u32) -> usize {
    let bundles = (0..parts as usize).map(|index| bundle(index, parts));
    bundles
        .filter_map(|bundle| server(cluster, &bundle))
        .count()
}

fn break_acquire(cluster: &mut SimulatedCluster, name: &str, fault: HookFault) {
    cluster.break_hooks(fault.in_hook(HookKind::Acquire).on_broker(broker(name)));
}

fn drain(cluster: &mut SimulatedCluster, name: &str) -> deedbook::protocol::Ticket {
    let broker = broker(name);
    let expected = None;
    let request = Request::Drain {
        broker: broker.clone(),
        expected,
    };
    cluster.ask_within(&broker, request, Some(seconds(300)))
}

const PLACE: Action = Action::Assign { destination: None };

#[test]
fn retries_reach_a_secondary_and_then_a_drained_broker() {
    let mut config = config();
    let allowed = Allowed {
        primary: ["p", "q", "d"].map(broker).into(),
        secondary: [broker("s")].into(),
        primaries_min: 1,
    };
    config.constraints.allowed.insert(namespace(), allowed);
    let mut cluster = cluster_with(seeded(1).config(config), &["p", "q", "s", "d"]);
    create(&mut cluster, 2);
    drain(&mut cluster, "d");
    cluster.advance(seconds(1)).unwrap();
    for name in ["p", "q"] {
        break_acquire(&mut cluster, name, HookFault::fails());
    }
    for (index, expected) in ["s", "d"].into_iter().enumerate() {
        let bundle = bundle(index, 2);
        ask(&mut cluster, "s", &bundle, PLACE);
        until_owned(&mut cluster, seconds(2), &bundle, expected);
        // Each broker before it was tried once.
        assert_eq!(hooks(&cluster, &bundle).len(), 3 + index);
        break_acquire(&mut cluster, "s", HookFault::fails());
    }
}

#[test]
fn drain_towards_a_broken_broker_leaves_the_bundles_served() {
    // A restarted destination may begin a trial before the last bundle is back.
    for (fault, at_risk) in [
        (HookFault::fails(), 1),
        (HookFault::hangs(), 1),
        (HookFault::crashes(), 2),
    ] {
        let mut cluster = owned_by(&["old", "new"], &["old"; 12]);
        break_acquire(&mut cluster, "new", fault.clone());
        drain(&mut cluster, "old");
        // The samples miss the moments at which one trial follows another.
        cluster.advance(seconds(2)).unwrap();
        let mut least = 12;
        let mut sum = 0;
        for _ in 0..120 {
            cluster.advance(seconds(5)).unwrap();
            let served = served(&cluster, 12);
            (least, sum) = (least.min(served), sum + served);
        }
        // Without offers the destination cannot ask for one bundle at a time.
        assert!(!PREPARES || least >= 12 - at_risk, "{fault:?}: {least}");
        assert!(sum >= 120 * 12 * 3 / 4, "{fault:?}: {sum}");
    }
}

#[test]
fn drain_completes_once_a_working_broker_joins() {
    let mut cluster = owned_by(&["old", "broken"], &["old"; 4]);
    break_acquire(&mut cluster, "broken", HookFault::fails());
    let drained = drain(&mut cluster, "old");
    cluster.advance(seconds(200)).unwrap();
    cluster.add_broker(&broker("new"));
    let joined = cluster.now();
    assert_eq!(outcome(&mut cluster, drained), "done");
    assert!(cluster.now().since(joined) < seconds(5));
}

#[test]
fn drain_does_not_wait_for_a_later_transfer_of_its_bundle() {
    let mut cluster = owned_by(&["a", "b"], &["a", "a"]);
    let [early, late] = [0, 1].map(|index| bundle(index, 2));
    let slow = HookFault::takes(seconds(20)).in_hook(HookKind::Release);
    cluster.break_hooks(slow.for_keys_of(late));
    cluster.break_hooks(
        HookFault::hangs()
            .on_broker(broker("c"))
            .in_hook(HookKind::Prepare),
    );
    ask(&mut cluster, "a", &early, transfer("b"));
    let drained = drain(&mut cluster, "a");
    let asked = cluster.now();
    cluster.advance(seconds(2)).unwrap();
    cluster.add_broker(&broker("c"));
    cluster.advance(seconds(2)).unwrap();
    ask(&mut cluster, "b", &early, transfer("c"));
    assert_eq!(outcome(&mut cluster, drained), "done");
    assert!(cluster.now().since(asked) < seconds(25));
}

#[test]
fn wanted_bundle_survives_the_replacement_of_the_only_broker() {
    // The successor starts during the release, or after the old process has ended.
    for delay in [1, 20] {
        let mut cluster = owned_by(&["old"], &["old", "old"]);
        let [wanted, unloaded] = [0, 1].map(|index| bundle(index, 2));
        change(&mut cluster, "old", &unloaded, Action::Unload);
        cluster.break_hooks(HookFault::takes(seconds(3)).in_hook(HookKind::Release));
        cluster.close(&broker("old"), seconds(10));
        cluster.advance(seconds(delay)).unwrap();
        cluster.add_broker(&broker("new"));
        until_owned(&mut cluster, seconds(5), &wanted, "new");
        assert_eq!(state(&cluster, &unloaded), State::Free);
    }
}

#[test]
fn place_ends_with_the_bundle_served_in_every_state() {
    let splitting = Action::Split {
        cuts: halves(&bundle(0, 1)),
    };
    for before in [
        None,
        Some(Action::Unload),
        Some(transfer("b")),
        Some(splitting),
    ] {
        let mut cluster = owned_by(&["a", "b"], &["a"]);
        let bundle = bundle(0, 1);
        slow_hooks(&mut cluster, "a", 3_000);
        if let Some(action) = before.clone() {
            ask(&mut cluster, "a", &bundle, action);
        }
        cluster.advance(seconds(1)).unwrap();
        let answer = change(&mut cluster, "b", &bundle, PLACE);
        assert_eq!(answer.outcome(), "done", "{before:?}");
        cluster
            .advance(std::time::Duration::from_millis(100))
            .unwrap();
        assert!(server(&cluster, &bundle).is_some(), "{before:?}");
    }
}

#[test]
fn lookup_is_refused_while_no_broker_may_have_a_wanted_bundle() {
    let mut config = config();
    let only_a = config.constraints.allowed.entry(namespace()).or_default();
    only_a.primary.insert(broker("a"));
    let mut cluster = own(cluster_with(seeded(1).config(config), &["a", "b"]), &["a"]);
    cluster.close(&broker("a"), seconds(5));
    cluster.advance(seconds(5)).unwrap();
    let ticket = locate(&mut cluster, "b", &bundle(0, 1));
    let end = cluster.end();
    let refused = Answer::Refused(Refused::NoDestination);
    assert_eq!(wait(&mut cluster, ticket), refused);
    cluster.advance(seconds(600)).unwrap();
    assert_eq!(cluster.end(), end, "waiting writes nothing");
}

#[test]
fn bundle_that_kills_its_brokers_backs_off_and_is_named() {
    let slow = HookFault::takes(seconds(20)).in_hook(HookKind::Acquire);
    for (brokers, is_slow) in [
        (&["a"][..], false),
        (&["a", "b", "c"], false),
        (&["a"], true),
    ] {
        // Protocol version 1 cannot show that a confirmed bundle is still being opened.
        if is_slow && !PREPARES {
            continue;
        }
        let owners = Vec::from_iter(brokers.iter().copied().cycle().take(6));
        let mut cluster = owned_by(brokers, &owners);
        let poison = bundle(0, 6);
        let fault = match is_slow {
            true => slow.clone(),
            false => HookFault::crashes().in_hook(HookKind::Acquire),
        };
        cluster.break_hooks(fault.for_keys_of(poison.clone()));
        cluster.restart(&broker("a"));
        let mut sum = 0;
        let mut opening = 0;
        for second in 0..1_200 {
            cluster.advance(seconds(1)).unwrap();
            // The slow hook kills its process shortly before it would end.
            let is_opening = cluster.table().destination(&poison).is_some()
                && state(&cluster, &poison) == State::Owned;
            opening = if is_opening { opening + 1 } else { 0 };
            if opening == 3 {
                cluster.restart(&broker("a"));
            }
            sum += if second < 300 { 0 } else { served(&cluster, 6) };
        }
        assert!(sum * 100 >= 900 * 5 * 90, "{brokers:?}, {is_slow}: {sum}");
        assert_eq!(server(&cluster, &poison), None);
    }
}

#[test]
fn assignments_to_brokers_that_were_already_dead_do_not_back_off() {
    let names = ["a", "b", "c", "d", "e"];
    let mut cluster = owned_by(&names, &["b"; 24]);
    for name in &names[1..] {
        cluster.crash(&broker(name));
        cluster.advance(seconds(1)).unwrap();
    }
    cluster.advance(config().session_ttl + seconds(2)).unwrap();
    assert_eq!(served(&cluster, 24), 24);
}

#[test]
fn leader_without_its_log_resigns_and_is_not_ready() {
    let mut cluster = owned_by(&["a", "b", "c"], &["a", "b", "c"]);
    let stuck = leader(&cluster).unwrap();
    let victim = if stuck == "c" { 1 } else { 2 };
    cluster.cut_log(&broker(&stuck), seconds(3_600));
    cluster.crash(&broker(["a", "b", "c"][victim]));
    let is_served = |cluster: &SimulatedCluster| server(cluster, &bundle(victim, 3)).is_some();
    assert!(cluster.advance_until(seconds(150), is_served).unwrap());
    assert!(!cluster.is_ready(&broker(&stuck)));
    assert_ne!(leader(&cluster), Some(stuck));
}

#[test]
fn owner_without_its_log_releases_before_its_bundles_move() {
    let mut cluster = owned_by(&["a", "b"], &["a", "b"]);
    let leader = leader(&cluster).unwrap();
    let (index, cut_off) = if leader == "a" { (1, "b") } else { (0, "a") };
    let bundle = bundle(index, 2);
    cluster.cut_log(&broker(cut_off), seconds(3_600));
    ask(&mut cluster, &leader, &bundle, transfer(&leader));
    until_owned(&mut cluster, seconds(300), &bundle, &leader);
    let calls = Vec::from_iter(hooks(&cluster, &bundle).into_iter().map(|(call, _)| call));
    let last = [format!("{cut_off} release"), format!("{leader} acquire")];
    assert!(calls.ends_with(&last), "{calls:?}");
}

#[test]
fn brokers_keep_serving_while_the_log_is_down_for_all() {
    let mut cluster = owned_by(&["a", "b", "c"], &["a", "b", "c"]);
    for name in ["a", "b", "c"] {
        cluster.cut_log(&broker(name), seconds(600));
    }
    ask(&mut cluster, "c", &bundle(2, 3), transfer("a"));
    for _ in 0..59 {
        cluster.advance(seconds(10)).unwrap();
        assert_eq!(served(&cluster, 3), 3);
    }
    cluster.advance(seconds(30)).unwrap();
    assert!(["a", "b", "c"].map(|name| cluster.is_ready(&broker(name))) == [true; 3]);
}

#[test]
fn requested_bundle_is_opened_before_idle_ones() {
    let mut config = config();
    config.hooks_max = 2;
    let mut cluster = own(
        cluster_with(seeded(1).config(config), &["a", "b"]),
        &["b"; 40],
    );
    cluster.break_hooks(HookFault::takes(seconds(1)).in_hook(HookKind::Acquire));
    cluster.crash(&broker("b"));
    let last = bundle(39, 40);
    until(&mut cluster, seconds(15), &last, State::Assigning);
    let ticket = locate(&mut cluster, "a", &last);
    let asked = cluster.now();
    assert_eq!(outcome(&mut cluster, ticket), "served");
    // The lookup waits for one running hook, and for the hook of its own bundle.
    assert!(cluster.now().since(asked) < seconds(3));
}

#[test]
fn table_forgets_the_names_of_departed_brokers() {
    let mut cluster = owned_by(&["a"], &["a"]);
    for index in 0..40 {
        let pod = format!("pod-{index}");
        cluster.add_broker(&broker(&pod));
        cluster.advance(seconds(1)).unwrap();
        change(&mut cluster, "a", &bundle(0, 1), transfer(&pod));
        cluster.close(&broker(&pod), seconds(10));
        cluster.advance(seconds(1)).unwrap();
    }
    assert_eq!(cluster.table().facts().sessions.len(), 41);
    cluster.advance(seconds(900)).unwrap();
    assert!(cluster.table().facts().sessions.keys().eq([&broker("a")]));
    assert!(cluster.table().facts().namespaces.keys().eq([&namespace()]));
}

#[test]
fn lookup_does_not_create_fixed_partitions() {
    let mut config = config();
    config.bundles_on_demand = Some(4);
    let mut cluster = cluster_with(seeded(1).config(config), &["a"]);
    let partitions = deedbook::Partitions::new("jobs/outbox", 16).unwrap();
    let namespace = partitions.namespace().clone();
    let request = Request::Locate {
        namespace: namespace.clone(),
        key: 0,
    };
    let refused = Answer::Refused(Refused::UnknownNamespace { namespace });
    assert_eq!(answer(&mut cluster, "a", request), refused);
}

#[test]
fn isolated_broker_leaves_although_a_release_never_ends() {
    let mut cluster = owned_by(&["a", "b"], &["b", "b"]);
    let stuck = HookFault::retries().in_hook(HookKind::Release);
    cluster.break_hooks(stuck.for_keys_of(bundle(0, 2)));
    cluster.cut_log(&broker("b"), seconds(3_600));
    cluster.add_broker(&broker("c"));
    cluster.advance(seconds(240)).unwrap();
    assert_eq!(served(&cluster, 2), 2);
}

#[test]
fn membership_changes_during_an_outage_of_the_log_cost_no_bundle() {
    for seed in selected(0..6) {
        let names = ["a", "b", "c", "d"];
        let mut cluster = own(cluster_with(seeded(seed), &names), &names[..3]);
        for name in names {
            cluster.cut_log(&broker(name), seconds(600));
        }
        cluster.crash(&broker("d"));
        cluster.advance(seconds(400)).unwrap();
        assert_eq!(served(&cluster, 3), 3, "seed {seed}");
    }
}

#[test]
fn place_waits_for_the_takeover_from_a_dead_owner() {
    let mut config = config();
    config.reclaim_grace = seconds(20);
    let mut cluster = own(cluster_with(seeded(1).config(config), &["a", "b"]), &["b"]);
    cluster.crash(&broker("b"));
    cluster.advance(seconds(15)).unwrap();
    let answer = change(&mut cluster, "a", &bundle(0, 1), PLACE);
    assert_eq!(answer.outcome(), "done");
    assert_eq!(server(&cluster, &bundle(0, 1)).as_deref(), Some("a"));
}
