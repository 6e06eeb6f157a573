//! The conformance suite accepts correct engines other than ours, and brokers run on them.

use super::engine::{Engine, Fault, subject};
use super::unreliable::{self, Network};
use deedbook::clock::BootClock;
use deedbook::testing::conformance::{self, Subject};
use deedbook::{Channel, Cluster, Cuts};
use deedbook_test_support::{TIMEOUT, sleep, until};
use std::sync::Arc;
use std::time::Duration;

// This also runs the example's own module of conformance tests.
#[path = "../../../examples/own_engine/main.rs"]
mod own_engine;

mod without_a_fault {
    use super::*;

    deedbook::conformance_tests!(|| subject(Fault::Correct));
}

mod without_optional_parts {
    use super::*;

    deedbook::conformance_tests!(|| subject(Fault::LacksOptionalParts));
}

mod with_gaps {
    use super::*;

    deedbook::conformance_tests!(|| subject(Fault::HasGaps));
}

mod with_closed_connections {
    use super::*;

    deedbook::conformance_tests!(|| unreliable::subject(Network::ClosesConnections));
}

mod with_lost_answers {
    use super::*;

    deedbook::conformance_tests!(|| unreliable::subject(Network::LosesAnswers));
}

#[test]
fn client_that_repeats_appends_by_itself_passes() {
    let subject = unreliable::subject(Network::RepeatsAppends);
    conformance::an_append_that_is_repeated_is_the_same_append(&subject);
}

#[test]
fn restart_that_ends_sessions_without_an_early_takeover_passes() {
    let subject = subject(Fault::EndsSessionsAtRestart);
    conformance::an_outage_longer_than_a_session_loses_nothing(&subject);
}

#[test]
fn outage_for_which_zero_seconds_mean_forever_passes() {
    let engine = Arc::new(Engine::new(Fault::Correct, Duration::from_secs(3)));
    let clock = engine.clock.clone();
    let subject = Subject::new(engine.clone(), engine.clone(), move |time| {
        clock.advance(time)
    })
    .with_outages(move |time| {
        // Tools such as `timeout` take zero for no limit.
        assert_ne!(time.as_secs(), 0, "the server stays down");
        engine.restart(time);
    });
    conformance::an_outage_longer_than_a_session_loses_nothing(&subject);
}

#[test]
fn clock_that_runs_while_it_is_set_forward_passes() {
    let engine = Arc::new(Engine::new(Fault::Correct, Duration::from_secs(1)));
    let delay = Duration::from_millis(5);
    let subject = Subject::new(engine.clone(), engine.clone(), move |time| {
        sleep(delay);
        engine.clock.advance(time + delay);
    });
    conformance::a_session_lives_while_it_is_renewed_and_never_again(&subject);
}

#[test]
fn machine_that_stalls_for_longer_than_a_lease_passes() {
    let ttl = Duration::from_millis(5);
    for test in [
        conformance::a_session_lives_while_it_is_renewed_and_never_again,
        conformance::members_stand_in_the_log,
    ] {
        let engine = Arc::new(Engine::new(Fault::Correct, ttl));
        test(&Subject::new(engine.clone(), engine.clone(), move |time| {
            // The suite notices a stall only by the real time that it takes.
            sleep(time + ttl);
            engine.clock.advance(time + ttl);
        }));
    }
}

#[test]
fn broker_without_membership_records_serves_and_lists_a_problem() {
    for (fault, count) in [(Fault::LacksOptionalParts, 1), (Fault::Correct, 0)] {
        let engine = Arc::new(Engine::new(fault, Duration::from_secs(3_600)));
        let cluster = Cluster::on(engine.clone(), engine, Arc::new(BootClock));
        let builder = Channel::join(cluster, conformance::broker(1));
        let broker = builder.rules(1).witness_dir(None).start().unwrap();
        assert!(broker.wait_ready(TIMEOUT));
        let namespace = "acme/orders".parse().unwrap();
        broker
            .ensure_namespace(&namespace, Cuts::bundles(2))
            .wait_result()
            .unwrap();
        broker.place_namespace(&namespace).wait().unwrap();
        until("both bundles are served", || broker.served().len() == 2);

        let problems = broker.status().problems;
        assert_eq!(problems.len(), count, "{problems:?}");
        assert!(
            problems
                .iter()
                .all(|text| text.contains("no membership records"))
        );
        assert!(broker.wait_ready(TIMEOUT));
    }
}

#[test]
fn example_goes_through_a_compaction_a_transfer_and_a_takeover() {
    let mut printed = Vec::new();
    own_engine::run(&mut printed).unwrap();
    let expected = [
        "assign    red serves 4",
        "compact   blue starts from a snapshot, and finds 4 bundles",
        "transfer  red serves 3, blue 1",
        "takeover  red serves 0, blue 4",
    ];
    assert_eq!(
        Vec::from_iter(str::from_utf8(&printed).unwrap().lines()),
        expected
    );
}
