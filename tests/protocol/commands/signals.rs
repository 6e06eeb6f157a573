//! Signals of operators: all leaders obey them.

use super::scene::*;
use deedbook::balance::{LeaderBalancer, Reported, RoundInput};
use deedbook::ids::Namespace;
use deedbook::planner::Strategy;
use deedbook::protocol::{Answer, Protocol, Request, signals};
use deedbook::sim::SimulatedCluster;
use deedbook::testing::{HookFault, HookKind};
use std::time::Duration;

/// What a round reads at one broker, without any load.
struct At<'a>(&'a SimulatedCluster, &'a str);

impl RoundInput for At<'_> {
    fn read<T>(&self, read: impl FnOnce(&Protocol) -> T) -> T {
        read(self.0.protocol(&broker(self.1)).unwrap())
    }

    fn reports(&self) -> Vec<Reported> {
        Vec::new()
    }
}

fn done(cluster: &mut SimulatedCluster, request: Request) {
    let answer = answer(cluster, "b", request);
    assert!(matches!(answer, Answer::Done { .. }), "{answer:?}");
    // Let all other brokers read it.
    cluster.advance(seconds(1)).unwrap();
}

fn create(namespace: &Namespace) -> Request {
    Request::CreateNamespace {
        namespace: namespace.clone(),
        cuts: None,
        expected: None,
    }
}

fn delete(namespace: &Namespace) -> Request {
    Request::DeleteNamespace {
        namespace: namespace.clone(),
        expected: None,
    }
}

#[test]
fn no_leader_balances_while_balancing_is_off() {
    let mut cluster = cluster(&["a", "b"]);
    let leader = leader(&cluster).unwrap();
    let mut balancer = LeaderBalancer::from(Strategy::Avg);
    let interval = balancer.schedule().interval;
    let mut plans = |cluster: &mut SimulatedCluster| {
        cluster.advance(interval).unwrap();
        balancer.run(cluster.now(), &At(cluster, &leader)).is_some()
    };
    assert!(plans(&mut cluster));
    done(&mut cluster, create(signals::balancing_off()));
    assert!(!plans(&mut cluster) && !plans(&mut cluster));
    done(&mut cluster, delete(signals::balancing_off()));
    assert!(plans(&mut cluster));
}

fn drain(name: &str) -> Request {
    Request::Drain {
        broker: broker(name),
        expected: None,
    }
}

/// Ends the drain of a broker, as the command does.
fn undrain(cluster: &mut SimulatedCluster, name: &str) {
    let signal = signals::end_of_drain(&broker(name)).unwrap();
    done(cluster, create(&signal));
    done(cluster, delete(&signal));
}

#[test]
fn undrain_makes_a_broker_a_destination_until_the_next_drain() {
    let mut cluster = owned_by(&["a", "b"], &["a", "b"]);
    for _ in 0..3 {
        done(&mut cluster, drain("a"));
        assert_eq!(owner(&cluster, &bundle(0, 2)).as_deref(), Some("b"));
        let refused = change(&mut cluster, "b", &bundle(0, 2), transfer("a"));
        assert!(matches!(refused, Answer::Refused(_)), "{refused:?}");

        undrain(&mut cluster, "a");
        let moved = change(&mut cluster, "b", &bundle(0, 2), transfer("a"));
        assert!(matches!(moved, Answer::Done { .. }), "{moved:?}");
    }
}

#[test]
fn broker_that_has_just_started_knows_of_an_earlier_undrain() {
    for request in [drain("b"), request(&bundle(0, 1), transfer("a"))] {
        let mut cluster = owned_by(&["a", "b"], &["a"]);
        done(&mut cluster, drain("a"));
        undrain(&mut cluster, "a");
        cluster.advance(seconds(1)).unwrap();
        // The new broker's first member list arrives before it has read the log.
        cluster.add_broker(&broker("c"));
        cluster.slow_tail(&broker("c"), seconds(1));
        let is_ready = |cluster: &SimulatedCluster| cluster.is_ready(&broker("c"));
        assert!(cluster.advance_until(seconds(30), is_ready).unwrap());
        let protocol = cluster.protocol(&broker("c")).unwrap();
        assert!(protocol.is_destination(&broker("a")));
        let answer = answer(&mut cluster, "c", request);
        assert!(matches!(answer, Answer::Done { .. }), "{answer:?}");
    }
}

#[test]
fn undrain_keeps_the_session_and_cancels_the_remaining_handovers() {
    let builder = SimulatedCluster::builder(1).rules(2);
    let mut cluster = own(cluster_with(builder, &["a", "b"]), &["a", "a"]);
    let fences =
        |cluster: &SimulatedCluster| [0, 1].map(|i| cluster.is_mine(&broker("a"), &bundle(i, 2)));
    let before = fences(&cluster);
    let session = cluster.members().session_of(&broker("a"));
    cluster.break_hooks(HookFault::takes(seconds(30)).in_hook(HookKind::Prepare));
    let drained = cluster.ask(&broker("b"), drain("a"));
    cluster.advance(seconds(10)).unwrap();

    undrain(&mut cluster, "a");
    assert_eq!(outcome(&mut cluster, drained), "superseded");
    assert_eq!(unserved_during(&mut cluster, seconds(120)), Duration::ZERO);
    assert_eq!(fences(&cluster), before);
    assert_eq!(cluster.members().session_of(&broker("a")), session);
}

#[test]
fn undrained_broker_hands_over_on_close_and_leaves_no_signal() {
    let mut cluster = owned_by(&["a", "b"], &["a"]);
    done(&mut cluster, drain("a"));
    undrain(&mut cluster, "a");
    done(&mut cluster, request(&bundle(0, 1), transfer("a")));
    cluster.close(&broker("a"), seconds(10));
    until_owned(&mut cluster, seconds(2), &bundle(0, 1), "b");

    cluster.advance(config().monitor_interval * 2).unwrap();
    let namespaces = cluster.table().facts().namespaces.keys();
    assert!(namespaces.eq([&namespace()]));
}
