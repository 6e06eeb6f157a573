//! Lookups at a broker whose lease is in doubt: it does not name itself.

use super::scene::*;
use crate::support::manual_broker::ManualBroker;
use deedbook::clock::Tick;
use deedbook::ids::{BundleId, SessionToken};
use deedbook::planner::AtRandom;
use deedbook::protocol::{Answer, Effect, Input, Mine, NotMine, RegistryAnswer, Request, Ticket};
use deedbook::sim::SimulatedCluster;

/// Both lookups that can name the owner of a bundle.
fn lookups(bundle: &BundleId) -> [Request; 2] {
    let owner = Request::Owner {
        bundle: bundle.clone(),
    };
    let locate = Request::Locate {
        namespace: bundle.namespace().clone(),
        key: bundle.range().lower(),
    };
    [owner, locate]
}

/// A broker that reaches neither registry nor log cannot know that another one has taken over. Its
/// lookups wait, and end in time with what it read last.
#[test]
fn partitioned_broker_does_not_name_itself() {
    let mut cluster = owned_by(&["a", "b"], &["a"]);
    let bundle = bundle(0, 1);
    cluster.cut_registry(&broker("a"), seconds(300));
    cluster.cut_log(&broker("a"), seconds(300));
    until_owned(&mut cluster, seconds(200), &bundle, "b");
    assert_eq!(cluster.mine(&broker("a"), &bundle), Some(Mine::Unknown));
    for request in lookups(&bundle) {
        let asked = cluster.now();
        let ticket = cluster.ask_within(&broker("a"), request, Some(seconds(3)));
        let answer = wait(&mut cluster, ticket);
        let Answer::TimedOut {
            last_seen: Some(row),
        } = answer
        else {
            panic!("{answer:?}");
        };
        assert_eq!(row.record.holder().unwrap().broker, broker("a"));
        // The broker measures the timeout by its own clock, which may be slow.
        assert!(cluster.now().since(asked) <= seconds(4));
    }
}

/// Returns broker `a`, its only bundle, and the first moment at which its lease is in doubt.
fn owner_with_lease_deadline() -> (ManualBroker, BundleId, Tick) {
    let mut own = ManualBroker::new(Box::new(AtRandom::default()), &["b"]);
    let created = own.ask(1, create_whole());
    own.read(created);
    let bundle = bundle(0, 1);
    let assigned = own.ask(2, request(&bundle, assign("a")));
    own.read(assigned);
    (own, bundle, Tick::ZERO.after(config().certain_for()))
}

fn ask_at(own: &mut ManualBroker, now: Tick, ticket: u64, request: Request) -> Vec<(u64, Answer)> {
    let input = Input::Ask {
        ticket: Ticket(ticket),
        request,
        deadline: None,
    };
    answers(own.protocol.step(now, input))
}

fn answers(effects: Vec<Effect>) -> Vec<(u64, Answer)> {
    let answers = effects.into_iter().filter_map(|effect| match effect {
        Effect::Answer { ticket, answer } => Some((ticket.0, answer)),
        _ => None,
    });
    answers.collect()
}

/// The heartbeat is late, but the session has survived. All waiting lookups are answered in the
/// step that renews the lease.
#[test]
fn lookups_resume_when_the_lease_is_valid_again() {
    let (mut own, bundle, expired) = owner_with_lease_deadline();
    let served = Answer::Served {
        bundle: bundle.clone(),
        broker: broker("a"),
    };
    let valid = Tick::from_nanos(expired.nanos() - 1);
    let [owner, locate] = lookups(&bundle);
    let answered = ask_at(&mut own, valid, 10, owner.clone());
    assert_eq!(answered, [(10, served.clone())]);
    // `served_at` gives the same answers, by the caller's clock.
    let served_at = |at| own.protocol.served_at(&bundle, || at);
    assert_eq!(served_at(valid), Some(served.clone()));
    assert_eq!(served_at(expired), None);
    assert_eq!(ask_at(&mut own, expired, 11, owner), []);
    assert_eq!(ask_at(&mut own, expired, 12, locate), []);
    let renewed = RegistryAnswer::Renewed {
        sent_at: valid,
        session: own.protocol.session().unwrap().session,
        result: Ok(()),
    };
    let answered = answers(own.protocol.step(expired, Input::Registry(renewed)));
    assert_eq!(answered, [(11, served.clone()), (12, served)]);
}

/// A new session does not inherit the previous one's bundles: the log may still show a takeover.
#[test]
fn new_session_does_not_serve_the_bundles_of_the_previous_one() {
    let (mut own, bundle, _) = owner_with_lease_deadline();
    let before = own.protocol.session().unwrap().session;
    // No new member list arrives, so the last one still has the previous session.
    let registered = RegistryAnswer::Registered {
        sent_at: Tick::ZERO,
        result: Ok(SessionToken::new(before.get() + 10)),
    };
    own.protocol.step(Tick::ZERO, Input::Registry(registered));
    assert!(own.protocol.is_ready(Tick::ZERO));
    assert!(own.protocol.members().unwrap().is_alive(before));
    let mine = own.protocol.is_mine(Tick::ZERO, &bundle);
    assert_eq!(mine, Mine::No(NotMine::NotHeld));
    for request in lookups(&bundle) {
        assert_eq!(ask_at(&mut own, Tick::ZERO, 10, request), []);
    }
}

#[test]
fn takeover_that_is_due_while_the_lease_is_in_doubt_follows_the_next_heartbeat() {
    // With some of these delays, the takeover is due during the doubt.
    for grace in 10..40 {
        let mut config = config();
        // One lost heartbeat now puts the lease in doubt, but does not end the session.
        config.drift = 0.5;
        config.reclaim_grace = seconds(grace);
        config.monitor_interval = seconds(600);
        let mut cluster = cluster_with(seeded(1).config(config), &["a"]);
        cluster.add_broker(&broker("b"));
        cluster.advance(seconds(1)).unwrap();
        let mut cluster = own(cluster, &["b"]);

        cluster.crash(&broker("b"));
        cluster.advance(seconds(30)).unwrap();
        cluster.cut_registry(&broker("a"), seconds(4));
        let is_in_doubt = |cluster: &SimulatedCluster| !cluster.is_ready(&broker("a"));
        assert!(cluster.advance_until(seconds(8), is_in_doubt).unwrap());
        until_owned(&mut cluster, seconds(90), &bundle(0, 1), "a");
    }
}
