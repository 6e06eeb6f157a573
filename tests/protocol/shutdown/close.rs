//! Graceful shutdown of a broker.

use super::scene::*;
use deedbook::protocol::{Action, Answer};
use deedbook::sim::SimulatedCluster;
use deedbook::state::Record;

fn has_closed(name: &str) -> impl Fn(&SimulatedCluster) -> bool {
    let name = broker(name);
    move |cluster| cluster.close_report(&name).is_some()
}

#[test]
fn close_hands_over_all_bundles() {
    let mut cluster = owned_by(&["a", "b", "c"], &["a", "a", "b"]);
    let first = leader(&cluster).unwrap();
    let bundles: Vec<_> = (0..3).map(|index| bundle(index, 3)).collect();
    for bundle in &bundles {
        if owner(&cluster, bundle).unwrap() != first {
            change(&mut cluster, "a", bundle, transfer(&first));
        }
    }
    cluster.advance(seconds(2)).unwrap();
    let closing = cluster.now();
    cluster.close(&broker(&first), seconds(60));
    assert!(
        cluster
            .advance_until(seconds(60), has_closed(&first))
            .unwrap()
    );
    let took = cluster.now().since(closing);
    assert!(took < seconds(10), "{took:?}");
    assert!(
        cluster
            .close_report(&broker(&first))
            .unwrap()
            .left
            .is_empty()
    );
    cluster.advance(seconds(2)).unwrap();
    for bundle in &bundles {
        let owner = owner(&cluster, bundle).unwrap();
        assert_ne!(owner, first);
        assert!(cluster.is_mine(&broker(&owner), bundle).is_some());
    }
    // The broker first tells all members that it is leaving. Then it releases its bundles, resigns,
    // and ends its session.
    let done = |what: &str| {
        let all: Vec<String> = cluster.trace().lines().map(str::to_owned).collect();
        let of_broker = |line: &String| line.contains(&format!(" {first}.")) && line.contains(what);
        all.iter()
            .rposition(of_broker)
            .unwrap_or_else(|| panic!("{what}"))
    };
    let order = ["> drain", "release", "> resign", "> leave", "> closed"].map(done);
    assert!(order.is_sorted(), "{order:?}");
    assert!(lines(&cluster, &["log ", &format!("Owned by {first}")]).len() <= 3);
    cluster.advance(seconds(10)).unwrap();
    assert_ne!(leader(&cluster).unwrap(), first);
}

/// No broker is left, so assigned and owned bundles stay wanted, and none is owned afterwards.
#[test]
fn last_broker_leaves_its_bundles_wanted() {
    let mut cluster = owned_by(&["a"], &["a", "a"]);
    let [owned, assigned] = [0, 1].map(|index| bundle(index, 2));
    change(&mut cluster, "a", &assigned, Action::Unload);
    let author = cluster.members().leader_holder().unwrap().1;
    let next = Record::Assigning {
        destination: broker("a"),
    };
    cluster.close(&broker("a"), seconds(5));
    write(&mut cluster, author, None, &assigned, next).unwrap();
    let end = cluster.end();
    assert!(cluster.advance_until(seconds(5), has_closed("a")).unwrap());
    assert!(is_unassigned(&cluster, &owned) && is_unassigned(&cluster, &assigned));
    assert!(cluster.close_report(&broker("a")).unwrap().left.is_empty());
    let claims = lines(&cluster, &["log ", "=> Owned"]);
    let late = |line: &&String| {
        let position: u64 = line.split(' ').nth(1).unwrap().parse().unwrap();
        position >= end.get()
    };
    assert_eq!(claims.iter().filter(late).count(), 0, "{claims:?}");
}

#[test]
fn close_keeps_its_deadline_with_bundles_left() {
    let mut cluster = owned_by(&["a", "b"], &["b", "b"]);
    slow_hooks(&mut cluster, "b", 50_000);
    let closing = cluster.now();
    cluster.close(&broker("b"), seconds(10));
    assert!(cluster.advance_until(seconds(11), has_closed("b")).unwrap());
    let took = cluster.now().since(closing);
    assert!(took <= seconds(10), "{took:?}");
    assert_eq!(cluster.close_report(&broker("b")).unwrap().left.len(), 2);
    cluster.advance(seconds(1)).unwrap();
    // The closed broker's releases still run, so nobody may take over before its lease expires.
    assert_eq!(cluster.members().sessions().len(), 2);
    let limit = config().takeover_delay() + config().monitor_interval;
    for index in 0..2 {
        until_owned(&mut cluster, limit, &bundle(index, 2), "a");
    }
}

#[test]
fn closing_broker_refuses_new_requests_and_answers_waiting_ones() {
    let mut cluster = owned_by(&["a", "b", "c"], &["b"]);
    let bundle = bundle(0, 1);
    slow_hooks(&mut cluster, "b", 3_000);
    let waits = ask(&mut cluster, "b", &bundle, transfer("c"));
    cluster.advance(seconds(1)).unwrap();
    cluster.close(&broker("b"), seconds(30));
    let refused = change(&mut cluster, "b", &bundle, Action::Unload);
    assert!(matches!(refused, Answer::Refused(_)), "{refused:?}");
    let answer = wait(&mut cluster, waits);
    assert!(
        matches!(answer, Answer::Done { .. } | Answer::Closed),
        "{answer:?}"
    );
    cluster.advance(seconds(5)).unwrap();
    assert_eq!(owner(&cluster, &bundle).unwrap(), "c");
    assert!(has_closed("b")(&cluster));
}

/// A broker that leaves gets no bundle, neither from placement nor by name.
#[test]
fn lookups_never_name_a_closing_broker() {
    let mut cluster = owned_by(&["a", "b"], &["b", "a"]);
    slow_hooks(&mut cluster, "b", 20_000);
    cluster.close(&broker("b"), seconds(60));
    cluster.advance(seconds(5)).unwrap();
    let answer = change(&mut cluster, "a", &bundle(1, 2), transfer("b"));
    assert!(matches!(answer, Answer::Refused(_)), "{answer:?}");
}

/// Most appends of the closing broker are lost, and it retries them within its timeout.
#[test]
fn close_retries_failed_appends() {
    let mut cluster = owned_by(&["a", "b"], &["b", "b", "b"]);
    cluster.lose_appends(&broker("b"), seconds(20));
    cluster.close(&broker("b"), seconds(120));
    assert!(
        cluster
            .advance_until(seconds(120), has_closed("b"))
            .unwrap()
    );
    assert!(cluster.close_report(&broker("b")).unwrap().left.is_empty());
    cluster.advance(seconds(2)).unwrap();
    for index in 0..3 {
        assert_eq!(owner(&cluster, &bundle(index, 3)).unwrap(), "a");
    }
}

/// The leader takes over what the lost session was releasing.
#[test]
fn close_does_not_wait_for_bundles_of_a_lost_session() {
    let mut cluster = owned_by(&["a"], &["a"]);
    slow_hooks(&mut cluster, "a", 5_000);
    cluster.close(&broker("a"), seconds(600));
    cluster.advance(seconds(1)).unwrap();
    cluster.end_session(&broker("a"));
    cluster.advance(seconds(2)).unwrap();
    let sessions = cluster.members().sessions().values();
    assert!(sessions.map(|info| info.draining).eq([true]));
    cluster.advance(seconds(5)).unwrap();
    assert!(cluster.close_report(&broker("a")).is_some());
}

#[test]
fn last_broker_does_not_wait_for_a_destination_that_has_closed() {
    let mut cluster = cluster(&["b"]);
    cluster.add_broker(&broker("a"));
    cluster.advance(seconds(1)).unwrap();
    let mut cluster = own(cluster, &["a"]);
    slow_hooks(&mut cluster, "a", 5_000);
    cluster.close(&broker("a"), seconds(60));
    cluster.advance(seconds(1)).unwrap();
    // Broker `b` leads, so nobody is left to assign the bundle again.
    cluster.close(&broker("b"), seconds(60));
    assert!(cluster.advance_until(seconds(10), has_closed("a")).unwrap());
    assert_eq!(cluster.close_report(&broker("a")).unwrap().left, []);
}
