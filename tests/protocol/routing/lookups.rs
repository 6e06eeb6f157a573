//! Which broker serves a key: now, or as soon as that is known.

use super::scene::*;
use deedbook::protocol::{Action, Answer, Mine, NotMine, Refused, Request};
use deedbook::sim::{Delays, SimulatedCluster, Span};
use deedbook::state::{Record, State};

fn server(answer: &Answer) -> &str {
    match answer {
        Answer::Served { broker, .. } => broker.as_str(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn concurrent_lookups_assign_a_free_bundle_once() {
    let mut cluster = cluster(&["a", "b"]);
    create(&mut cluster, 1);
    let bundle = bundle(0, 1);
    let end = cluster.end();
    let tickets: Vec<_> = (0..1_000)
        .map(|_| locate(&mut cluster, "a", &bundle))
        .collect();
    let answers: Vec<Answer> = tickets
        .into_iter()
        .map(|ticket| wait(&mut cluster, ticket))
        .collect();
    let owner = server(&answers[0]).to_owned();
    assert!(answers.iter().all(|answer| server(answer) == owner));
    cluster.advance(seconds(2)).unwrap();
    assert_eq!(cluster.end().get() - end.get(), 2, "Assigning and Owned");
    assert_eq!(crate::scene::owner(&cluster, &bundle), Some(owner));
}

#[test]
fn lookups_on_all_brokers_name_the_same_owner() {
    let mut cluster = cluster(&["a", "b", "c"]);
    create(&mut cluster, 1);
    let bundle = bundle(0, 1);
    let tickets = ["a", "b", "c"].map(|name| locate(&mut cluster, name, &bundle));
    let answers = tickets.map(|ticket| wait(&mut cluster, ticket));
    assert_eq!(answers[0], answers[1]);
    assert_eq!(answers[1], answers[2]);
}

/// A lookup never names a dead broker: it waits until the leader has chosen another one.
#[test]
fn lookup_waits_while_the_owner_is_dead() {
    let mut cluster = owned_by(&["a", "b", "c"], &["b"]);
    let bundle = bundle(0, 1);
    cluster.crash(&broker("b"));
    cluster.end_session(&broker("b"));
    cluster.advance(seconds(4)).unwrap();
    assert_eq!(
        owner(&cluster, &bundle).unwrap(),
        "b",
        "nobody took over yet"
    );
    let ticket = locate(&mut cluster, "c", &bundle);
    cluster.advance(seconds(2)).unwrap();
    assert_eq!(cluster.outcome(ticket), None);
    let answer = wait(&mut cluster, ticket);
    assert_ne!(server(&answer), "b");
}

/// On timeout, the client gets the last known row.
#[test]
fn lookup_times_out_without_a_takeover() {
    let mut cluster = owned_by(&["a", "b"], &["b"]);
    let bundle = bundle(0, 1);
    cluster.crash(&broker("b"));
    cluster.end_session(&broker("b"));
    cluster.advance(seconds(4)).unwrap();
    let request = Request::Owner {
        bundle: bundle.clone(),
    };
    let limit = Some(seconds(3));
    let ticket = cluster.ask_within(&broker("a"), request, limit);
    let asked = cluster.now();
    let answer = wait(&mut cluster, ticket);
    let Answer::TimedOut {
        last_seen: Some(row),
    } = answer
    else {
        panic!("{answer:?}");
    };
    assert_eq!(row.record.holder().unwrap().broker, broker("b"));
    // The broker measures the timeout by its own clock, which may be slow.
    assert!(cluster.now().since(asked) <= seconds(4));
}

#[test]
fn lookup_waits_until_the_destination_serves() {
    let delays = Delays {
        log: Span::millis(500, 600),
        ..Delays::default()
    };
    let builder = seeded(1).delays(delays);
    let mut cluster = cluster_with(builder, &["a", "b"]);
    create(&mut cluster, 1);
    let bundle = bundle(0, 1);
    ask(&mut cluster, "a", &bundle, assign("b"));
    until(&mut cluster, seconds(2), &bundle, State::Assigning);
    cluster
        .advance(std::time::Duration::from_millis(50))
        .unwrap();
    let tickets = ["a", "b"].map(|name| locate(&mut cluster, name, &bundle));
    cluster
        .advance(std::time::Duration::from_millis(50))
        .unwrap();
    assert_eq!(tickets.map(|ticket| cluster.outcome(ticket)), [None, None]);
    let answers = tickets.map(|ticket| wait(&mut cluster, ticket));
    assert_eq!(answers.each_ref().map(server), ["b", "b"]);
    assert_eq!(state(&cluster, &bundle), State::Owned);
}

#[test]
fn lookup_during_a_transfer_names_the_new_owner_once_it_serves() {
    let mut cluster = owned_by(&["a", "b", "c"], &["a"]);
    let bundle = bundle(0, 1);
    slow_hooks(&mut cluster, "a", 5_000);
    slow_hooks(&mut cluster, "b", 5_000);
    let moved = ask(&mut cluster, "c", &bundle, transfer("b"));
    until(&mut cluster, seconds(6), &bundle, State::Releasing);
    cluster.advance(seconds(1)).unwrap();
    let ticket = locate(&mut cluster, "c", &bundle);
    let answer = wait(&mut cluster, ticket);
    assert_eq!(server(&answer), "b");
    // The owner reads its own confirmation.
    cluster
        .advance(std::time::Duration::from_millis(100))
        .unwrap();
    assert!(cluster.is_mine(&broker("b"), &bundle).is_some());
    assert!(matches!(wait(&mut cluster, moved), Answer::Done { .. }));
}

#[test]
fn lookup_during_an_unload_assigns_the_bundle_afterwards() {
    let mut cluster = owned_by(&["a", "b", "c"], &["a"]);
    let bundle = bundle(0, 1);
    slow_hooks(&mut cluster, "a", 5_000);
    ask(&mut cluster, "c", &bundle, Action::Unload);
    cluster.advance(seconds(1)).unwrap();
    let ticket = locate(&mut cluster, "c", &bundle);
    let request = Request::Owner {
        bundle: bundle.clone(),
    };
    let answer_now = answer(&mut cluster, "b", request);
    assert!(
        matches!(answer_now, Answer::Nobody { .. }),
        "{answer_now:?}"
    );
    let answer = wait(&mut cluster, ticket);
    assert_eq!(Some(server(&answer)), owner(&cluster, &bundle).as_deref());
}

#[test]
fn lookup_that_outlasts_the_lease_still_assigns_its_bundle() {
    let mut cluster = owned_by(&["a", "b"], &["a"]);
    let bundle = bundle(0, 1);
    slow_hooks(&mut cluster, "a", 15_000);
    ask(&mut cluster, "a", &bundle, Action::Unload);
    cluster.advance(seconds(1)).unwrap();
    cluster.cut_registry(&broker("b"), seconds(20));
    let ticket = locate(&mut cluster, "b", &bundle);
    assert_eq!(
        wait(&mut cluster, ticket),
        Answer::Refused(Refused::NotReady)
    );
    until(&mut cluster, seconds(60), &bundle, State::Owned);
}

#[test]
fn refusal_names_the_missing_namespace_of_a_bundle() {
    let mut cluster = owned_by(&["a"], &["a"]);
    let bundle = "t/other/0x00000000_0xffffffff".parse().unwrap();
    let Answer::Refused(refused) = answer(&mut cluster, "a", Request::Owner { bundle }) else {
        panic!("the lookup was not refused");
    };
    let message = refused.to_string();
    assert!(
        message.ends_with("the namespace t/other does not exist"),
        "{message}"
    );
}

#[test]
fn lookup_reports_absent_bundles_and_namespaces() {
    let mut cluster = owned_by(&["a", "b"], &["a", "b"]);
    let whole = bundle(0, 1);
    let request = Request::Owner {
        bundle: whole.clone(),
    };
    let covering = vec![bundle(0, 2), bundle(1, 2)];
    let absent = Refused::Absent {
        bundle: whole,
        covering,
    };
    assert_eq!(answer(&mut cluster, "a", request), Answer::Refused(absent));
    let namespace = deedbook::ids::Namespace::new("t/other").unwrap();
    let request = Request::Locate {
        namespace: namespace.clone(),
        key: 1,
    };
    let unknown = Refused::UnknownNamespace { namespace };
    assert_eq!(answer(&mut cluster, "a", request), Answer::Refused(unknown));
}

/// A lookup starts its own assignment, and still completes if a concurrent assignment wins.
#[test]
fn lookup_that_loses_the_assignment_names_the_winner() {
    let mut cluster = cluster(&["a", "b", "c"]);
    create(&mut cluster, 1);
    let bundle = bundle(0, 1);
    let looked_up = locate(&mut cluster, "c", &bundle);
    ask(&mut cluster, "a", &bundle, assign("a"));
    ask(&mut cluster, "b", &bundle, assign("b"));
    let answer = wait(&mut cluster, looked_up);
    cluster.advance(seconds(2)).unwrap();
    assert_eq!(server(&answer), owner(&cluster, &bundle).unwrap());
}

/// Clients locate keys in a namespace that does not exist. If the configuration allows it, it is
/// created, once for all clients at all brokers, and each key is served.
#[test]
fn lookup_creates_a_namespace_on_demand() {
    let mut config = config();
    config.bundles_on_demand = Some(4);
    let mut cluster = cluster_with(seeded(1).config(config), &["a", "b"]);
    let end = cluster.end();
    let parts = [0, 1, 2, 3].map(|index| bundle(index, 4));
    let asked: Vec<_> = (0..100)
        .map(|index| locate(&mut cluster, ["a", "b"][index % 2], &parts[index % 4]))
        .collect();
    for ticket in asked {
        let answer = wait(&mut cluster, ticket);
        assert!(matches!(answer, Answer::Served { .. }), "{answer:?}");
    }
    cluster.advance(seconds(1)).unwrap();
    assert_eq!(cluster.table().row_count(), 4);
    // Each broker appends once for the namespace and once for each bundle; the owners confirm the
    // four assignments.
    let written = cluster.end().get() - end.get();
    assert!(written <= 2 * (1 + 4) + 4, "{written} entries");
}

#[test]
fn lookup_in_a_missing_namespace_is_refused_by_default() {
    let mut cluster = cluster(&["a"]);
    let end = cluster.end();
    let ticket = locate(&mut cluster, "a", &bundle(0, 1));
    let namespace = namespace();
    let refused = Answer::Refused(Refused::UnknownNamespace { namespace });
    assert_eq!(wait(&mut cluster, ticket), refused);
    assert_eq!(cluster.end(), end);
}

/// The destination cannot reach the log. No broker names it before it serves, and all clients get
/// an answer in time.
#[test]
fn lookup_does_not_name_a_destination_that_cannot_append() {
    for from_owner in [true, false] {
        let mut cluster = cluster(&["a", "b"]);
        create(&mut cluster, 1);
        let bundle = bundle(0, 1);
        if from_owner {
            change(&mut cluster, "a", &bundle, assign("a"));
            cluster.advance(seconds(1)).unwrap();
        }
        cluster.cut_log(&broker("b"), seconds(20));
        let action = if from_owner {
            transfer("b")
        } else {
            assign("b")
        };
        ask(&mut cluster, "a", &bundle, action);
        if from_owner && PREPARES {
            // With offers, the owner keeps a bundle whose destination cannot write.
            cluster.advance(seconds(5)).unwrap();
            assert!(cluster.is_mine(&broker("a"), &bundle).is_some());
            for name in ["a", "b"] {
                let ticket = locate(&mut cluster, name, &bundle);
                assert_eq!(server(&wait(&mut cluster, ticket)), "a", "at {name}");
            }
        } else {
            until(&mut cluster, seconds(5), &bundle, State::Assigning);
        }
        cluster.advance(seconds(1)).unwrap();
        let asked = cluster.now();
        let [at_a, at_b] = ["a", "b"].map(|name| locate(&mut cluster, name, &bundle));
        if let Answer::Served { broker, .. } = wait(&mut cluster, at_a) {
            // The owner reads its own confirmation.
            cluster.advance(seconds(1)).unwrap();
            assert!(cluster.is_mine(&broker, &bundle).is_some());
        }
        wait(&mut cluster, at_b);
        for ticket in [at_a, at_b] {
            let took = cluster.ended_at(ticket).unwrap().since(asked);
            assert!(took <= config().lookup_limit + seconds(1), "{took:?}");
        }
        // In the end the bundle has an owner.
        until(&mut cluster, seconds(200), &bundle, State::Owned);
    }
}

/// A lookup ends by its timeout even if no broker confirms the assignment.
#[test]
fn lookup_during_an_assignment_completes() {
    let mut cluster = cluster(&["a", "b"]);
    create(&mut cluster, 1);
    let bundle = bundle(0, 1);
    slow_hooks(&mut cluster, "b", 3_600_000);
    let destination = broker("b");
    let author = cluster.members().leader_holder().unwrap().1.clone();
    cluster.crash(&broker("b"));
    write(
        &mut cluster,
        author,
        None,
        &bundle,
        Record::Assigning { destination },
    )
    .unwrap();
    let asked = cluster.now();
    let ticket = locate(&mut cluster, "a", &bundle);
    wait(&mut cluster, ticket);
    let took = cluster.now().since(asked);
    assert!(took <= config().lookup_limit, "{took:?}");
}

/// All readers of a broker agree after each step of a busy history.
#[test]
fn all_kinds_of_lookup_agree() {
    let mut cluster = owned_by(&["a", "b", "c"], &["a", "b", "c", "a"]);
    for step in 0..60_usize {
        let bundle = bundle(step % 4, 4);
        let destination = ["a", "b", "c"][(step * 7) % 3];
        if let Some(owner) = owner(&cluster, &bundle)
            && owner != destination
        {
            ask(&mut cluster, "a", &bundle, transfer(destination));
        }
        cluster
            .advance(std::time::Duration::from_millis(50))
            .unwrap();
        for name in ["a", "b", "c"] {
            let protocol = cluster.protocol(&broker(name)).unwrap();
            let held: Vec<_> = protocol.held().map(|(bundle, _)| bundle.clone()).collect();
            for index in 0..4 {
                let bundle = crate::scene::bundle(index, 4);
                if cluster.is_mine(&broker(name), &bundle).is_some() {
                    assert!(held.contains(&bundle), "{name} {bundle} at step {step}");
                }
            }
        }
    }
    cluster.advance(seconds(5)).unwrap();
    for index in 0..4 {
        let bundle = bundle(index, 4);
        let owner = owner(&cluster, &bundle).unwrap();
        for name in ["a", "b", "c"] {
            assert_eq!(
                cluster.is_mine(&broker(name), &bundle).is_some(),
                name == owner
            );
            let ticket = locate(&mut cluster, name, &bundle);
            assert_eq!(server(&wait(&mut cluster, ticket)), owner);
        }
    }
}

/// A broker that splits a bundle still serves it, but one that releases it does not.
#[test]
fn is_mine_holds_on_at_most_one_broker_in_every_state() {
    let mut cluster = cluster(&["a", "b"]);
    let bundle = bundle(0, 1);
    let is_mine_on =
        |cluster: &SimulatedCluster, name: &str| cluster.mine(&broker(name), &bundle).unwrap();
    assert_eq!(is_mine_on(&cluster, "a"), Mine::No(NotMine::NotHeld));
    create(&mut cluster, 1);
    assert_eq!(is_mine_on(&cluster, "a"), Mine::No(NotMine::NotHeld));
    slow_hooks(&mut cluster, "a", 5_000);
    ask(&mut cluster, "b", &bundle, assign("a"));
    until(&mut cluster, seconds(2), &bundle, State::Assigning);
    cluster.advance(seconds(1)).unwrap();
    assert_eq!(is_mine_on(&cluster, "a"), Mine::No(NotMine::Acquiring));
    cluster.advance(seconds(6)).unwrap();
    assert!(matches!(is_mine_on(&cluster, "a"), Mine::Yes { .. }));
    assert!(matches!(is_mine_on(&cluster, "b"), Mine::No(_)));
    let cuts = halves(&bundle);
    ask(&mut cluster, "b", &bundle, Action::Split { cuts });
    until(&mut cluster, seconds(2), &bundle, State::Splitting);
    cluster.advance(seconds(1)).unwrap();
    assert!(matches!(is_mine_on(&cluster, "a"), Mine::Yes { .. }));
    until(&mut cluster, seconds(20), &bundle, State::Deleted);
    cluster.advance(seconds(1)).unwrap();
    assert!(matches!(is_mine_on(&cluster, "a"), Mine::No(_)));
}

#[test]
fn is_mine_is_false_during_release() {
    let mut cluster = owned_by(&["a", "b"], &["a"]);
    let bundle = bundle(0, 1);
    slow_hooks(&mut cluster, "a", 5_000);
    ask(&mut cluster, "b", &bundle, Action::Unload);
    until(&mut cluster, seconds(2), &bundle, State::Releasing);
    cluster.advance(seconds(1)).unwrap();
    let mine = cluster.mine(&broker("a"), &bundle);
    assert_eq!(mine, Some(Mine::No(NotMine::LettingGo)));
}
