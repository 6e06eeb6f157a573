//! The protocol version is raised in a running cluster.

use super::scene::*;
use crate::support::cases::selected;
use deedbook::ids::Epoch;
use deedbook::sim::{SimulatedCluster, Span, Workload};
use deedbook::table::Error;

fn rules(cluster: &SimulatedCluster) -> u32 {
    cluster.table().facts().rules_version
}

#[test]
fn version_is_raised_after_the_last_older_broker_leaves() {
    for seed in selected(0..5) {
        let workload = Workload {
            closing_per_mille: 0,
            ..Workload::new(2)
        };
        let builder = SimulatedCluster::builder(seed)
            .workload(workload)
            .compactions(Span::millis(100, 9_000));
        // One is upgraded at once, the next after 20 s, the last after 40 s.
        let mut cluster = cluster_with(
            builder.upgrade(Span::millis(20_000, 20_000)),
            &["a", "b", "c"],
        );
        assert!(
            cluster
                .advance_until(seconds(70), |cluster| rules(cluster) == 2)
                .unwrap(),
            "seed {seed}"
        );
        assert!(cluster.now().nanos() >= 40_000_000_000, "seed {seed}");
        let offers = |cluster: &SimulatedCluster| cluster.table().offers().next().is_some();
        assert!(
            cluster.advance_until(seconds(60), offers).unwrap(),
            "seed {seed}"
        );
        cluster.quiesce().unwrap();
    }
}

#[test]
fn newer_leader_keeps_the_version_while_an_older_broker_is_a_member() {
    let names = ["a", "b", "c"];
    let builder = SimulatedCluster::builder(1).upgrade(Span::millis(1_000_000, 1_000_000));
    let mut cluster = cluster_with(builder, &names);
    let is_upgraded = |name: &&str| !lines(&cluster, &[&format!("upgrades {name}")]).is_empty();
    let (newer, older): (Vec<_>, Vec<_>) = names.into_iter().partition(is_upgraded);
    let [newer] = newer.try_into().unwrap();
    cluster.restart(&broker(newer));
    cluster.advance(seconds(30)).unwrap();
    // Only the newer broker can campaign. The outage is too short to end a session.
    let former = broker(&leader(&cluster).unwrap());
    for name in older {
        cluster.cut_registry(&broker(name), config().session_ttl / 2);
    }
    cluster.end_session(&former);
    cluster.advance(config().monitor_interval * 2).unwrap();
    assert_eq!(leader(&cluster).as_deref(), Some(newer));
    assert_eq!(rules(&cluster), 1);
}

#[test]
fn older_broker_stops_after_the_version_is_raised() {
    let builder = SimulatedCluster::builder(1).upgrade(Span::millis(1_000_000, 1_000_000));
    let mut cluster = cluster_with(builder, &["a", "b"]);
    let is_a = !lines(&cluster, &["upgrades a"]).is_empty();
    let [newer, older] = if is_a { ["a", "b"] } else { ["b", "a"] }.map(broker);
    cluster.restart(&newer);
    cluster.advance(seconds(100)).unwrap();
    assert_eq!(rules(&cluster), 1);
    cluster.crash(&older);
    cluster.advance(seconds(15)).unwrap();
    assert_eq!(rules(&cluster), 2);
    cluster.restart(&older);
    cluster.advance(seconds(5)).unwrap();
    let stopped = cluster.protocol(&older).unwrap().stopped();
    assert_eq!(
        stopped,
        Some(&Error::NewerRules {
            version: 2,
            known: 1
        })
    );
    assert_eq!(cluster.members().session_of(&older), None);
}

/// The entry that raises the version does not arrive, and commands wait for it. The cluster fails
/// if a broker floods the registry.
#[test]
fn commands_that_wait_for_the_new_version_request_no_member_lists() {
    let a = broker("a");
    let mut cluster = SimulatedCluster::builder(1)
        .rules(2)
        .broker(a.clone())
        .build()
        .unwrap();
    let leads = |cluster: &SimulatedCluster| cluster.table().facts().epoch > Epoch::default();
    assert!(cluster.advance_until(seconds(5), leads).unwrap());
    cluster.cut_log(&a, seconds(30));
    cluster.advance(seconds(1)).unwrap();
    let mut tickets = Vec::new();
    for _ in 0..200 {
        tickets.push(ask(&mut cluster, "a", &bundle(0, 1), transfer("a")));
        cluster.advance(seconds(1) / 10).unwrap();
    }
    assert_eq!((rules(&cluster), cluster.waiting_count()), (1, 200));
    for ticket in tickets {
        assert_eq!(outcome(&mut cluster, ticket), "refused", "no such bundle");
    }
    assert_eq!(rules(&cluster), 2);
}
