//! An operator can move, unload or suspend a bundle in every state.

use super::scene::*;
use deedbook::protocol::{Action, Answer, Intervention, Refused};
use deedbook::sim::{HookFault, HookKind, SimulatedCluster};
use deedbook::state::State;

fn intervene(cluster: &mut SimulatedCluster, asked: &str, how: Intervention) -> &'static str {
    let ticket = cluster.intervene(&broker(asked), &bundle(0, 1), how);
    outcome(cluster, ticket)
}

/// Clusters whose only bundle is free, served by `a`, or stuck in a hook of `a` or `b` that retries
/// for an hour.
fn every_state() -> Vec<(&'static str, SimulatedCluster)> {
    let split = Action::Split {
        cuts: halves(&bundle(0, 1)),
    };
    let mut states = vec![
        ("free", Some(Action::Unload), None, 1),
        ("served", None, None, 1),
        (
            "release",
            Some(transfer("b")),
            Some(("a", HookKind::Release)),
            1,
        ),
        (
            "unload",
            Some(Action::Unload),
            Some(("a", HookKind::Release)),
            1,
        ),
        (
            "acquire",
            Some(transfer("b")),
            Some(("b", HookKind::Acquire)),
            1,
        ),
        (
            "confirmed",
            Some(transfer("b")),
            Some(("b", HookKind::Acquire)),
            100,
        ),
    ];
    if PREPARES {
        states.push((
            "prepare",
            Some(transfer("b")),
            Some(("b", HookKind::Prepare)),
            1,
        ));
        states.push(("split", Some(split), Some(("a", HookKind::Split)), 1));
    }
    let build = |(name, action, stuck, time): (_, Option<Action>, Option<(&str, _)>, u64)| {
        let mut cluster = owned_by(&["a", "b", "c", "d"], &["a"]);
        if let Some((on, hook)) = stuck {
            cluster.break_hooks(HookFault::retries().in_hook(hook).on_broker(broker(on)));
        }
        if let Some(action) = action {
            ask(&mut cluster, "a", &bundle(0, 1), action);
        }
        cluster.advance(seconds(time)).unwrap();
        (name, cluster)
    };
    states.into_iter().map(build).collect()
}

#[test]
fn forced_transfer_works_in_every_state() {
    for asked in ["a", "b", "d"] {
        for (name, mut cluster) in every_state() {
            let began = cluster.now();
            let outcome = intervene(&mut cluster, asked, Intervention::Transfer(broker("c")));
            assert_eq!(outcome, "done", "{name}, at {asked}");
            assert_eq!(owner(&cluster, &bundle(0, 1)).as_deref(), Some("c"));
            assert!(cluster.now().since(began) < seconds(3), "{name}");
        }
    }
}

#[test]
fn forced_unload_works_in_every_state() {
    for (name, mut cluster) in every_state() {
        let began = cluster.now();
        let outcome = intervene(&mut cluster, "d", Intervention::Unload);
        assert_eq!(outcome, "done", "{name}");
        assert!(cluster.now().since(began) < seconds(3), "{name}");
        cluster.advance(seconds(100)).unwrap();
        assert_eq!(state(&cluster, &bundle(0, 1)), State::Free, "{name}");
    }
}

#[test]
fn forced_transfer_waits_for_a_quick_release() {
    let mut cluster = owned_by(&["a", "b"], &["a"]);
    slow_hooks(&mut cluster, "a", 1_500);
    let began = cluster.now();
    intervene(&mut cluster, "b", Intervention::Transfer(broker("b")));
    assert!(cluster.now().since(began).as_millis() >= 1_500);
}

#[test]
fn forced_transfer_never_gives_a_key_two_owners() {
    let mut cluster = owned_by(&["a", "b"], &["b"]);
    let bundle = bundle(0, 1);
    cluster.cut_log(&broker("b"), seconds(20));
    let forced = cluster.intervene(&broker("a"), &bundle, Intervention::Transfer(broker("a")));
    cluster.advance(seconds(19)).unwrap();
    assert!(cluster.is_mine(&broker("b"), &bundle).is_some());
    assert_eq!(outcome(&mut cluster, forced), "done");
}

#[test]
fn suspended_bundle_stays_out_of_service_until_it_is_resumed() {
    let mut cluster = owned_by(&["a", "b"], &["a"]);
    let bundle = bundle(0, 1);
    slow_hooks(&mut cluster, "a", 10_000);
    let began = cluster.now();
    assert_eq!(intervene(&mut cluster, "b", Intervention::Suspend), "done");
    assert!(cluster.now().since(began) >= seconds(10), "it flushes");
    let suspended = row(&cluster, &bundle);
    for name in ["a", "b"] {
        cluster.restart(&broker(name));
    }
    cluster.advance(seconds(300)).unwrap();

    let refused = Answer::Refused(Refused::Suspended {
        bundle: bundle.clone(),
    });
    let lookup = locate(&mut cluster, "a", &bundle);
    assert_eq!(wait(&mut cluster, lookup), refused);
    let place = Action::Assign { destination: None };
    assert_eq!(change(&mut cluster, "b", &bundle, place), refused);
    assert_eq!(row(&cluster, &bundle), suspended);

    assert_eq!(intervene(&mut cluster, "b", Intervention::Resume), "done");
    assert_eq!(state(&cluster, &bundle), State::Owned);
}

#[test]
fn suspend_stops_a_bundle_that_kills_its_brokers() {
    let mut cluster = owned_by(&["a", "b", "c"], &["a"]);
    let bundle = bundle(0, 1);
    cluster.break_hooks(HookFault::crashes().in_hook(HookKind::Acquire));
    cluster.restart(&broker("a"));
    cluster.advance(seconds(200)).unwrap();
    let asked = cluster.running_brokers().next().unwrap().to_string();
    assert_eq!(
        intervene(&mut cluster, &asked, Intervention::Suspend),
        "done"
    );
    let suspended = row(&cluster, &bundle);
    cluster.advance(seconds(1_000)).unwrap();
    assert_eq!(row(&cluster, &bundle), suspended);
}

#[test]
fn suspend_waits_for_an_acquire_and_its_release() {
    for asked in ["a", "b"] {
        let mut cluster = owned_by(&["a", "b"], &["a"]);
        let bundle = bundle(0, 1);
        slow_hooks(&mut cluster, "b", 5_000);
        ask(&mut cluster, "a", &bundle, transfer("b"));
        until(&mut cluster, seconds(10), &bundle, State::Assigning);
        let assigned = cluster.now();
        cluster.advance(seconds(1)).unwrap();
        assert_eq!(
            intervene(&mut cluster, asked, Intervention::Suspend),
            "done"
        );
        assert!(cluster.now().since(assigned) >= seconds(10), "{asked}");
    }
}
