//! What a broker counts, and for which brokers its leader waits.

use super::scene::*;
use deedbook::protocol::{Action, Answer, Refused, Request};
use deedbook::sim::SimulatedCluster;
use deedbook::state::{Record, State};

fn lookup_count(cluster: &SimulatedCluster, name: &str, outcome: &str) -> u64 {
    let counters = cluster.protocol(&broker(name)).unwrap().counters();
    counters.look_ups.get(outcome).copied().unwrap_or_default()
}

#[test]
fn lookups_are_counted_by_outcome_and_deferred_ones_once() {
    let mut cluster = cluster(&["a", "b"]);
    create(&mut cluster, 1);
    let bundle = bundle(0, 1);
    let ask = Request::Owner {
        bundle: bundle.clone(),
    };
    assert!(matches!(
        answer(&mut cluster, "a", ask.clone()),
        Answer::Nobody { .. }
    ));
    assert_eq!(lookup_count(&cluster, "a", "nobody"), 1);
    let counters = cluster.protocol(&broker("a")).unwrap().counters();
    assert_eq!(counters.look_ups_deferred, 0);

    // The lookup that has the bundle assigned waits through several changes of the row.
    let ticket = locate(&mut cluster, "a", &bundle);
    assert!(matches!(wait(&mut cluster, ticket), Answer::Served { .. }));
    assert!(matches!(
        answer(&mut cluster, "a", ask),
        Answer::Served { .. }
    ));
    assert_eq!(lookup_count(&cluster, "a", "served"), 2);
    let counters = cluster.protocol(&broker("a")).unwrap().counters();
    assert_eq!(counters.look_ups_deferred, 1);
    assert_eq!(
        counters.commands.keys().collect::<Vec<_>>(),
        [&"done"],
        "the namespace"
    );
    let others = cluster.protocol(&broker("b")).unwrap().counters();
    assert!(others.look_ups.is_empty());
}

#[test]
fn refused_lookup_is_counted_as_a_lookup() {
    let mut config = config();
    config.waiting_max = 0;
    let mut cluster = cluster_with(seeded(1).config(config), &["a"]);
    let bundle = bundle(0, 1);
    let refused = answer(&mut cluster, "a", Request::Owner { bundle });
    assert_eq!(refused, Answer::Refused(Refused::TooMany));
    assert_eq!(lookup_count(&cluster, "a", "refused"), 1);
    let counters = cluster.protocol(&broker("a")).unwrap().counters();
    assert!(counters.commands.is_empty(), "{:?}", counters.commands);
}

#[test]
fn commands_conflicts_and_hooks_are_counted() {
    let mut cluster = cluster(&["a", "b"]);
    create(&mut cluster, 1);
    let bundle = bundle(0, 1);
    slow_hooks(&mut cluster, "b", 300);
    let first = ask(&mut cluster, "a", &bundle, assign("b"));
    let second = ask(&mut cluster, "b", &bundle, assign("a"));
    let answers = [first, second].map(|ticket| wait(&mut cluster, ticket));
    let lost = answers
        .iter()
        .filter(|answer| matches!(answer, Answer::Conflict { .. }));
    assert_eq!(lost.count(), 1, "{answers:?}");
    cluster.advance(seconds(1)).unwrap();
    // Both brokers read the rejected entry; the one that appended it answers.
    for name in ["a", "b"] {
        let counters = cluster.protocol(&broker(name)).unwrap().counters();
        assert_eq!(counters.conflicts, [("stale_version", 1)].into());
    }
    let owner = owner(&cluster, &bundle).unwrap();
    let hooks = &cluster.protocol(&broker(&owner)).unwrap().counters().hooks;
    assert_eq!(hooks["acquire"].count, 1);
    assert_eq!(hooks["acquire"].failed, 0);
    assert_eq!(hooks["acquire"].total, hooks["acquire"].longest);
}

#[test]
fn status_lists_pending_takeovers() {
    let mut cluster = owned_by(&["a", "b"], &["a", "b"]);
    let leads = leader(&cluster).unwrap();
    let dies = if leads == "a" { "b" } else { "a" };
    let theirs = bundle(usize::from(dies == "b"), 2);
    let Record::Owned { owner: holder } = row(&cluster, &theirs).record else {
        panic!("owned");
    };
    assert!(
        cluster
            .protocol(&broker(&leads))
            .unwrap()
            .waits()
            .is_empty()
    );
    cluster.crash(&broker(dies));
    // This kind of end does not prove that the broker has stopped serving.
    cluster.end_session(&broker(dies));
    let waits = |cluster: &SimulatedCluster| cluster.protocol(&broker(&leads)).unwrap().waits();
    let seen = cluster.advance_until(seconds(60), |cluster| !waits(cluster).is_empty());
    assert!(seen.unwrap());
    let wait = waits(&cluster).remove(0);
    assert_eq!((wait.holder, wait.bundles), (holder, 1));
    let seen = cluster.now();
    // These times are on the leader's own clock, which has another origin.
    assert_eq!(wait.until, wait.since.after(config().takeover_delay()));

    // The leader takes nothing before the session is certainly over, however fast its clock is, and
    // then waits for no broker.
    until_owned(&mut cluster, seconds(60), &theirs, &leads);
    assert!(cluster.now().since(seen) >= config().session_ttl);
    cluster.advance(seconds(20)).unwrap();
    assert_eq!(waits(&cluster), []);
    let protocol = cluster.protocol(&broker(&leads)).unwrap();
    assert_eq!(protocol.counters().overrides, 1);
    assert_eq!(protocol.counters().clean_ups, 0);
    assert!(protocol.in_flight().is_empty());
    assert_eq!(state(&cluster, &theirs), State::Owned);
}

/// Six bundles stay in six states: the outcome of a lookup follows from the state alone.
#[test]
fn lookups_are_counted_in_every_state() {
    let mut cluster = owned_by(&["a", "b"], &["b"; 6]);
    let [owned, releasing, splitting, free, deleted, assigning] =
        [0, 1, 2, 3, 4, 5].map(|index| bundle(index, 6));
    let split = |bundle| Action::Split {
        cuts: halves(bundle),
    };
    change(&mut cluster, "a", &free, Action::Unload);
    change(&mut cluster, "a", &deleted, split(&deleted));
    change(&mut cluster, "a", &assigning, Action::Unload);
    slow_hooks(&mut cluster, "b", 50_000);
    ask(&mut cluster, "a", &releasing, Action::Unload);
    ask(&mut cluster, "a", &splitting, split(&splitting));
    cluster.advance(seconds(1)).unwrap();
    cluster.cut_log(&broker("b"), seconds(50));
    ask(&mut cluster, "a", &assigning, assign("b"));
    cluster.advance(seconds(1)).unwrap();

    let asked = [
        (&owned, State::Owned, 3),
        (&releasing, State::Releasing, 2),
        (&splitting, State::Splitting, 1),
        (&free, State::Free, 1),
        (&deleted, State::Deleted, 2),
        (&bundle(0, 1), State::Init, 3),
    ];
    for (bundle, expected, times) in asked {
        assert_eq!(state(&cluster, bundle), expected);
        for _ in 0..times {
            let bundle = bundle.clone();
            answer(&mut cluster, "a", Request::Owner { bundle });
        }
    }
    let counters = cluster.protocol(&broker("a")).unwrap().counters();
    // Served: by the owner, even while it splits the bundle. Nobody: released, or free.
    let expected = [("served", 3 + 1), ("nobody", 2 + 1), ("refused", 2 + 3)];
    assert_eq!(counters.look_ups, expected.into());
    assert_eq!(counters.look_ups_deferred, 0);
    assert_eq!(state(&cluster, &assigning), State::Assigning);
    locate(&mut cluster, "a", &assigning);
    cluster.advance(seconds(1)).unwrap();
    let counters = cluster.protocol(&broker("a")).unwrap().counters();
    assert_eq!(counters.look_ups_deferred, 1);
}
