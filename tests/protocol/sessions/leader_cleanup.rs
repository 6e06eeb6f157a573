//! The leader's cleanup round: a dead broker loses its bundles, a slow one keeps them.

use super::scene::*;
use deedbook::ids::Epoch;
use deedbook::protocol::Action;
use deedbook::sim::{Delays, SimulatedCluster, Span};
use deedbook::state::{Body, Change, Entry, Record, State};

/// The longest time that a bundle of a dead holder may wait.
fn healed() -> std::time::Duration {
    config().session_ttl + config().takeover_delay() + config().monitor_interval
}

#[test]
fn bundles_of_a_dead_broker_are_taken_over() {
    let mut cluster = owned_by(&["a", "b", "c"], &["b", "b", "c"]);
    let untouched = row(&cluster, &bundle(2, 3));
    let fence = row(&cluster, &bundle(0, 3)).fence;
    cluster.crash(&broker("b"));
    let crashed = cluster.now();
    let first = bundle(0, 3);
    let moved =
        |cluster: &SimulatedCluster| owner(cluster, &first).is_some_and(|owner| owner != "b");
    assert!(cluster.advance_until(healed(), moved).unwrap());
    // The takeover waits for the dead broker's lease, which began with its last heartbeat.
    let waited = cluster.now().since(crashed);
    assert!(
        waited >= config().session_ttl - config().renew_interval(),
        "{waited:?}"
    );
    cluster.advance(seconds(2)).unwrap();
    assert!(row(&cluster, &first).fence > fence);
    assert_ne!(owner(&cluster, &bundle(1, 3)).unwrap(), "b");
    assert_eq!(row(&cluster, &bundle(2, 3)), untouched);
}

#[test]
fn release_by_a_dead_broker_ends_at_its_destination() {
    let mut cluster = owned_by(&["a", "b", "c"], &["b", "b"]);
    let [moved, unloaded] = [0, 1].map(|index| bundle(index, 2));
    slow_hooks(&mut cluster, "b", 50_000);
    ask(&mut cluster, "a", &moved, transfer("c"));
    ask(&mut cluster, "a", &unloaded, Action::Unload);
    until(&mut cluster, seconds(1), &unloaded, State::Releasing);
    cluster.crash(&broker("b"));
    until_owned(&mut cluster, healed(), &moved, "c");
    until(&mut cluster, seconds(1), &unloaded, State::Free);
}

#[test]
fn slow_live_broker_keeps_its_bundles() {
    let mut cluster = owned_by(&["a", "b", "c"], &["b", "b"]);
    let [moved, divided] = [0, 1].map(|index| bundle(index, 2));
    slow_hooks(&mut cluster, "b", 55_000);
    ask(&mut cluster, "a", &moved, transfer("c"));
    let cuts = halves(&divided);
    ask(&mut cluster, "a", &divided, Action::Split { cuts });
    cluster.advance(seconds(1)).unwrap();
    let rows = [&moved, &divided].map(|bundle| row(&cluster, bundle));
    cluster.advance(seconds(53)).unwrap();
    assert_eq!([&moved, &divided].map(|bundle| row(&cluster, bundle)), rows);
    until_owned(&mut cluster, seconds(5), &moved, "c");
    // The children may have to be prepared, which is slow too.
    let limit = seconds(if PREPARES { 60 } else { 5 });
    until(&mut cluster, limit, &divided, State::Deleted);
}

/// The destination lives, but does not take the bundle that it is assigned.
#[test]
fn unconfirmed_assignment_is_reassigned() {
    let delays = Delays {
        tail: Span::millis(300, 400),
        ..Delays::default()
    };
    let mut cluster = cluster_with(seeded(1).delays(delays), &["a", "b", "c"]);
    create(&mut cluster, 1);
    cluster.advance(seconds(2)).unwrap();
    let bundle = bundle(0, 1);
    // A slow tail is two hundred times slower.
    cluster.slow_tail(&broker("b"), seconds(600));
    cluster.advance(seconds(1)).unwrap();
    ask(&mut cluster, "a", &bundle, assign("b"));
    until(&mut cluster, seconds(2), &bundle, State::Assigning);
    let assigned_at = cluster.now();
    let kept =
        |cluster: &SimulatedCluster| owner(cluster, &bundle).is_some_and(|owner| owner != "b");
    assert!(cluster.advance_until(seconds(62), kept).unwrap());
    let waited = cluster.now().since(assigned_at);
    assert!(waited >= seconds(29), "{waited:?}");
}

#[test]
fn assignments_of_one_entry_time_out_separately() {
    let delays = Delays {
        tail: Span::millis(300, 400),
        ..Delays::default()
    };
    let mut cluster = cluster_with(seeded(1).delays(delays), &["a", "b", "c"]);
    create(&mut cluster, 2);
    cluster.advance(seconds(2)).unwrap();
    cluster.slow_tail(&broker("b"), seconds(600));
    cluster.advance(seconds(1)).unwrap();
    let slow = bundle(0, 2);
    let quick = bundle(1, 2);
    let changes = [(&slow, "b"), (&quick, "c")].map(|(bundle, to)| Change {
        bundle: bundle.clone(),
        expected: row(&cluster, bundle).version,
        next: Some(Record::Assigning {
            destination: broker(to),
        }),
    });
    let entry = Entry {
        author: holder("z", 900),
        counter: 1,
        epoch: None,
        body: Body::Changes(changes.into()),
    };
    cluster.append(entry).unwrap();
    cluster.advance(seconds(29)).unwrap();
    assert_eq!(owner(&cluster, &quick).as_deref(), Some("c"));
    assert_eq!(
        row(&cluster, &slow).record.destination(),
        Some(&broker("b"))
    );
    let moved =
        |cluster: &SimulatedCluster| owner(cluster, &slow).is_some_and(|owner| owner != "b");
    assert!(cluster.advance_until(seconds(33), moved).unwrap());
}

#[test]
fn assignment_to_a_dead_broker_is_reassigned() {
    let mut cluster = cluster(&["a", "b"]);
    create(&mut cluster, 1);
    let bundle = bundle(0, 1);
    let author = cluster.members().leader_holder().unwrap().1;
    let next = Record::Assigning {
        destination: broker("z"),
    };
    write(&mut cluster, author, None, &bundle, next).unwrap();
    until(
        &mut cluster,
        config().monitor_interval,
        &bundle,
        State::Owned,
    );
}

/// The destination takes the bundle and dies while the leader's change is in flight. That change is
/// rejected, and the next one is accepted.
#[test]
fn override_is_repeated_after_a_conflict() {
    let delays = Delays {
        log: Span::millis(300, 400),
        ..Delays::default()
    };
    let mut cluster = cluster_with(seeded(1).delays(delays), &["a", "b"]);
    create(&mut cluster, 1);
    let bundle = bundle(0, 1);
    let author = cluster.members().leader_holder().unwrap().1;
    let next = Record::Assigning {
        destination: broker("z"),
    };
    write(&mut cluster, author, None, &bundle, next).unwrap();
    let sent = |cluster: &SimulatedCluster| {
        !lines(cluster, &["> append", "epoch", "Assigning ->"]).is_empty()
    };
    assert!(
        cluster
            .advance_until(config().monitor_interval, sent)
            .unwrap()
    );
    let late = holder("z", 900);
    let owner = late.clone();
    write(&mut cluster, late, None, &bundle, Record::Owned { owner }).unwrap();
    cluster.advance(seconds(1)).unwrap();
    let rejected = lines(&cluster, &["log ", "REJECTED"]);
    assert_eq!(rejected.len(), 1, "{rejected:?}");
    assert_eq!(crate::scene::owner(&cluster, &bundle).unwrap(), "z");
    let is_taken_over = |cluster: &SimulatedCluster| {
        crate::scene::owner(cluster, &bundle).is_some_and(|owner| owner != "z")
    };
    assert!(cluster.advance_until(healed(), is_taken_over).unwrap());
}

#[test]
fn former_leader_is_rejected_and_its_successor_acts() {
    let mut cluster = owned_by(&["a", "b", "c"], &["a", "b", "c"]);
    let first = leader(&cluster).unwrap();
    let (epoch, former) = cluster.members().leader_holder().unwrap();
    cluster.crash(&broker(&first));
    let index = ["a", "b", "c"]
        .iter()
        .position(|name| *name == first)
        .unwrap();
    let orphan = bundle(index, 3);
    let healed = healed() * 2;
    let moved =
        |cluster: &SimulatedCluster| owner(cluster, &orphan).is_some_and(|owner| owner != first);
    assert!(cluster.advance_until(healed, moved).unwrap());
    assert_ne!(leader(&cluster).unwrap(), first);
    let before = row(&cluster, &orphan);
    for stale in [epoch, Epoch::new(1)] {
        write(
            &mut cluster,
            former.clone(),
            Some(stale),
            &orphan,
            Record::Free,
        )
        .unwrap();
        assert_eq!(row(&cluster, &orphan), before);
    }
    assert_eq!(lines(&cluster, &["REJECTED", "epoch"]).len(), 2);
    // Each election is followed by the leader's first entry, in that order.
    let started = lines(&cluster, &["log ", ": leads"]);
    assert_eq!(started.len(), 2, "{started:?}");
}

/// All brokers but one die, and the survivor takes every bundle. Then it dies too, and a new broker
/// takes over.
#[test]
fn last_live_broker_takes_over_everything() {
    let mut cluster = owned_by(&["a", "b", "c"], &["a", "b", "c", "b", "a"]);
    for name in ["a", "b"] {
        cluster.crash(&broker(name));
    }
    cluster.advance(healed() * 2).unwrap();
    for index in 0..5 {
        assert_eq!(owner(&cluster, &bundle(index, 5)).unwrap(), "c");
    }
    cluster.crash(&broker("c"));
    cluster.add_broker(&broker("a"));
    cluster.advance(healed() * 2).unwrap();
    for index in 0..5 {
        assert_eq!(owner(&cluster, &bundle(index, 5)).unwrap(), "a");
    }
}

/// The response to a campaign is lost, so the elected broker does not know that it leads.
#[test]
fn leader_recovers_from_a_lost_election_result() {
    for seed in 0..20 {
        let mut builder = seeded(seed);
        for name in ["a", "b"] {
            builder = builder.broker(broker(name));
        }
        let mut cluster = builder.build().unwrap();
        let asks = |cluster: &SimulatedCluster| !lines(cluster, &["> campaign"]).is_empty();
        assert!(cluster.advance_until(seconds(10), asks).unwrap());
        let name = lines(&cluster, &["> campaign"])[0][..1].to_owned();
        cluster.cut_registry(&broker(&name), seconds(3));
        cluster.advance(seconds(20)).unwrap();
        let leader = leader(&cluster).unwrap();
        let protocol = cluster.protocol(&broker(&leader)).unwrap();
        assert!(protocol.epoch().is_some(), "seed {seed}");
    }
}

/// A broker that does not know yet that another one has left may assign it a bundle. The bundle
/// does not wait until the next periodic round.
#[test]
fn assignment_to_a_departed_broker_is_reassigned_before_the_periodic_round() {
    let mut cluster = owned_by(&["a", "b", "c"], &["a", "b"]);
    let first = leader(&cluster).unwrap();
    let gone = ["a", "b", "c"].into_iter().find(|name| *name != first);
    let gone = gone.unwrap();
    cluster.close(&broker(gone), seconds(10));
    cluster.advance(seconds(30)).unwrap();
    let bundle = bundle(0, 2);
    let author = cluster.members().leader_holder().unwrap().1;
    change(&mut cluster, &first, &bundle, Action::Unload);
    let next = Record::Assigning {
        destination: broker(gone),
    };
    write(&mut cluster, author, None, &bundle, next).unwrap();
    until(&mut cluster, seconds(3), &bundle, State::Owned);
    assert_ne!(owner(&cluster, &bundle).as_deref(), Some(gone));
}

/// A cleanup round appends nothing about living brokers, nor about bundles that are owned or were
/// just split.
#[test]
fn cleanup_of_a_healthy_table_appends_nothing() {
    let mut cluster = owned_by(&["a", "b"], &["a"]);
    let parent = bundle(0, 1);
    let cuts = halves(&parent);
    change(&mut cluster, "a", &parent, Action::Split { cuts });
    cluster.advance(seconds(1)).unwrap();
    let end = cluster.end();
    cluster.advance(config().monitor_interval * 5).unwrap();
    assert_eq!(cluster.end(), end);
}

fn leaders(cluster: &SimulatedCluster) -> Vec<String> {
    let brokers = cluster.running_brokers();
    let leads = brokers.filter(|broker| cluster.protocol(broker).unwrap().epoch().is_some());
    leads.map(ToString::to_string).collect()
}

/// The leader changes often and quickly. In the end exactly one broker leads, in the highest epoch,
/// and gives away what a dead broker left. No forced change of an older epoch counts.
#[test]
fn repeated_elections_leave_one_leader() {
    let mut cluster = owned_by(&["a", "b", "c"], &["c"]);
    let bundle = bundle(0, 1);
    let mut epochs: Vec<Epoch> = Vec::new();
    for _ in 0..3 {
        let (epoch, holder) = cluster.members().leader_holder().unwrap();
        let leads = holder.broker.clone();
        epochs.push(epoch);
        cluster.pause(&leads, config().session_ttl + seconds(3));
        let other = |cluster: &SimulatedCluster| {
            cluster
                .members()
                .leader_holder()
                .is_some_and(|(now, _)| now > epoch)
        };
        assert!(cluster.advance_until(seconds(60), other).unwrap());
    }
    assert!(epochs.is_sorted_by(|one, next| one < next), "{epochs:?}");
    cluster.advance(seconds(60)).unwrap();
    assert_eq!(leaders(&cluster), [leader(&cluster).unwrap()]);
    let victim = owner(&cluster, &bundle).unwrap();
    cluster.crash(&broker(&victim));
    let healed =
        |cluster: &SimulatedCluster| owner(cluster, &bundle).is_some_and(|name| name != victim);
    assert!(cluster.advance_until(seconds(120), healed).unwrap());
}

/// A hundred orphans get an owner, though only a few changes may be in flight at once.
#[test]
fn takeover_obeys_the_override_limit() {
    let owners: Vec<&str> = std::iter::repeat_n("c", 100).collect();
    let in_flight_max = 10;
    let mut config = config();
    config.overrides_max = in_flight_max;
    let brokers = cluster_with(seeded(1).config(config), &["a", "b", "c"]);
    let mut cluster = own(brokers, &owners);
    cluster.crash(&broker("c"));
    let dead = row(&cluster, &bundle(0, 100)).record;
    let held_by_c =
        |cluster: &SimulatedCluster| cluster.table().held_by(dead.holder().unwrap()).count();
    let mut left = held_by_c(&cluster);
    let limit = cluster.now().after(seconds(200));
    while left > 0 && cluster.now() < limit {
        cluster
            .advance(std::time::Duration::from_millis(1))
            .unwrap();
        let now = held_by_c(&cluster);
        assert!(left - now <= in_flight_max, "{} at once", left - now);
        left = now;
    }
    assert_eq!(left, 0);
}
