//! Commands that follow one another closely, and member lists that lag behind the log.

use super::scene::*;
use deedbook::ids::Namespace;
use deedbook::protocol::{Answer, Request, signals};
use deedbook::sim::{Delays, HookFault, HookKind, SimulatedCluster, Span};
use deedbook::state::State;

#[track_caller]
fn done(cluster: &mut SimulatedCluster, name: &str, request: Request) {
    let answer = answer(cluster, name, request);
    assert!(matches!(answer, Answer::Done { .. }), "{answer:?}");
}

fn drain(name: &str) -> Request {
    Request::Drain {
        broker: broker(name),
        expected: None,
    }
}

fn undrain_signal(name: &str) -> Namespace {
    signals::end_of_drain(&broker(name)).unwrap()
}

fn set(namespace: Namespace) -> Request {
    Request::CreateNamespace {
        namespace,
        cuts: None,
        expected: None,
    }
}

fn clear(namespace: Namespace) -> Request {
    Request::DeleteNamespace {
        namespace,
        expected: None,
    }
}

fn is_destination(cluster: &SimulatedCluster, observer: &str, name: &str) -> bool {
    let protocol = cluster.protocol(&broker(observer)).unwrap();
    protocol.is_destination(&broker(name))
}

fn until_ready(cluster: &mut SimulatedCluster, name: &str) {
    let is_ready = |cluster: &SimulatedCluster| cluster.is_ready(&broker(name));
    assert!(cluster.advance_until(seconds(30), is_ready).unwrap());
}

fn break_acquire(cluster: &mut SimulatedCluster, name: &str, fault: HookFault) {
    cluster.break_hooks(fault.in_hook(HookKind::Acquire).on_broker(broker(name)));
}

#[test]
fn member_list_has_a_broker_that_joined_during_the_replay() {
    let mut config = config();
    config.session_ttl = seconds(300);
    let mut cluster = cluster_with(seeded(1).config(config), &["a"]);
    cluster.add_broker(&broker("b"));
    cluster.cut_log(&broker("b"), seconds(2));
    cluster.advance(seconds(1)).unwrap();
    cluster.add_broker(&broker("c"));
    until_ready(&mut cluster, "b");
    cluster.advance(seconds(60)).unwrap();
    assert!(is_destination(&cluster, "b", "c"));
}

#[test]
fn next_command_succeeds_after_a_slow_acquire_on_the_asked_broker() {
    let mut failed = Vec::new();
    for seed in 0..10 {
        let mut cluster = cluster_with(seeded(seed), &["a", "b"]);
        let bundle = bundle(0, 1);
        create(&mut cluster, 1);
        break_acquire(&mut cluster, "a", HookFault::takes(seconds(20)));
        done(&mut cluster, "a", request(&bundle, assign("a")));
        let answer = change(&mut cluster, "a", &bundle, transfer("b"));
        failed.extend((answer.outcome() != "done").then_some((seed, answer)));
    }
    assert!(failed.is_empty(), "{failed:?}");
}

#[test]
fn repeated_drain_does_not_wait_for_a_bundle_of_other_brokers() {
    let mut cluster = cluster(&["a", "b", "c"]);
    create(&mut cluster, 1);
    let bundle = bundle(0, 1);
    done(&mut cluster, "a", request(&bundle, assign("a")));
    done(&mut cluster, "a", drain("c"));
    cluster.break_hooks(HookFault::retries().in_hook(HookKind::Release));
    ask(&mut cluster, "a", &bundle, transfer("b"));
    until(&mut cluster, seconds(5), &bundle, State::Releasing);
    cluster.advance(seconds(1)).unwrap();
    done(&mut cluster, "a", drain("c"));
}

#[test]
fn undrain_works_before_the_broker_has_listed_its_mark() {
    let mut cluster = cluster(&["a", "b"]);
    cluster.cut_registry(&broker("b"), seconds(1));
    done(&mut cluster, "a", drain("b"));
    done(&mut cluster, "a", set(undrain_signal("b")));
    cluster.advance(seconds(30)).unwrap();
    assert!(is_destination(&cluster, "a", "b"));
}

#[test]
fn replayed_undrain_does_not_end_a_later_drain() {
    let mut cluster = cluster(&["a", "b"]);
    done(&mut cluster, "a", set(undrain_signal("b")));
    done(&mut cluster, "a", clear(undrain_signal("b")));
    cluster.restart(&broker("b"));
    cluster.cut_log(&broker("b"), seconds(6));
    cluster.advance(seconds(1)).unwrap();
    done(&mut cluster, "a", drain("b"));
    cluster.advance(seconds(30)).unwrap();
    assert!(!is_destination(&cluster, "a", "b"));
}

#[test]
fn restarted_broker_is_not_ready_with_the_mark_of_its_predecessor() {
    for seed in 0..40 {
        let delays = Delays {
            registry: Span::millis(1, 500),
            ..Delays::default()
        };
        let mut cluster = cluster_with(seeded(seed).delays(delays), &["a", "b"]);
        create(&mut cluster, 1);
        done(&mut cluster, "a", drain("b"));
        cluster.advance(seconds(2)).unwrap();
        cluster.restart(&broker("b"));
        until_ready(&mut cluster, "b");
        let answer = change(&mut cluster, "b", &bundle(0, 1), assign("b"));
        assert_ne!(answer.outcome(), "refused", "seed {seed}: {answer:?}");
    }
}

#[test]
fn transfer_to_a_restarted_broker_waits_for_the_member_list() {
    let mut cluster = owned_by(&["a", "b"], &["a"]);
    let bundle = bundle(0, 1);
    done(&mut cluster, "a", drain("b"));
    cluster.cut_registry(&broker("a"), seconds(1));
    cluster.restart(&broker("b"));
    until_ready(&mut cluster, "b");
    done(&mut cluster, "a", request(&bundle, transfer("b")));
}

#[test]
fn drain_towards_a_new_broker_waits_for_the_member_list() {
    let mut cluster = owned_by(&["old"], &["old"]);
    cluster.cut_registry(&broker("old"), seconds(1));
    cluster.add_broker(&broker("new"));
    until_ready(&mut cluster, "new");
    done(&mut cluster, "old", drain("old"));
}

#[test]
fn leader_with_a_slow_registry_leaves_an_assignment_to_a_new_broker() {
    let mut cluster = cluster(&["old"]);
    let bundle = bundle(0, 1);
    create(&mut cluster, 1);
    cluster.cut_registry(&broker("old"), seconds(3));
    cluster.add_broker(&broker("new"));
    break_acquire(&mut cluster, "new", HookFault::takes(seconds(5)));
    until_ready(&mut cluster, "new");
    let answer = change(&mut cluster, "new", &bundle, assign("new"));
    cluster.advance(seconds(10)).unwrap();
    assert_eq!(answer.outcome(), "done", "{:?}", hooks(&cluster, &bundle));
}

#[test]
fn end_drain_works_before_the_broker_has_listed_its_mark() {
    let mut cluster = cluster(&["a", "b"]);
    cluster.cut_registry(&broker("b"), seconds(1));
    done(&mut cluster, "a", drain("b"));
    cluster.end_drain(&broker("b"));
    cluster.advance(seconds(30)).unwrap();
    assert!(is_destination(&cluster, "a", "b"));
}

#[test]
fn undrain_signal_is_found_in_a_snapshot() {
    let mut cluster = cluster(&["a"]);
    cluster.add_broker(&broker("b"));
    until_ready(&mut cluster, "b");
    done(&mut cluster, "a", drain("b"));
    cluster.advance(seconds(1)).unwrap();
    cluster.cut_log(&broker("b"), seconds(8));
    cluster.advance(seconds(1)).unwrap();
    // The log is trimmed only up to an earlier snapshot.
    for name in [undrain_signal("b"), namespace(), "t/other".parse().unwrap()] {
        done(&mut cluster, "a", set(name));
        cluster.compact_now().unwrap().unwrap();
    }
    cluster.advance(seconds(30)).unwrap();
    assert!(is_destination(&cluster, "a", "b"));
}
