//! Many changes share an entry, and the pace of the log bounds what is in flight.

use super::scene::*;
use crate::support::manual_broker::ManualBroker;
use deedbook::ids::{BundleId, Cuts, KeyRange, Namespace};
use deedbook::log::{Payload, codec};
use deedbook::protocol::{Action, Answer, AtRandom, ENTRIES_UNDER_WAY_MAX, Request};
use deedbook::sim::SimulatedCluster;
use deedbook::state::{Body, Change, Entry, Record, State};
use deedbook::table::Table;
use std::sync::Arc;
use std::time::Duration;

const PLACE: Action = Action::Assign { destination: None };

fn bundles(table: &Table) -> Vec<BundleId> {
    table.rows().map(|(bundle, _)| bundle.clone()).collect()
}

fn count(table: &Table, state: State) -> usize {
    table
        .rows()
        .filter(|(_, row)| row.record.state() == state)
        .count()
}

/// A broker with `parts` free bundles.
fn with_free(parts: u32) -> (ManualBroker, Vec<BundleId>) {
    let mut own = ManualBroker::new(Box::<AtRandom>::default(), &[]);
    let cuts = Cuts::even(KeyRange::FULL, parts);
    let entries = own.ask(
        0,
        Request::CreateNamespace {
            namespace: namespace(),
            cuts,
            expected: None,
        },
    );
    own.read(entries);
    own.answers.clear();
    let all = bundles(own.protocol.table());
    (own, all)
}

fn ask_all(
    own: &mut ManualBroker,
    first: u64,
    all: &[BundleId],
    action: impl Fn(&BundleId) -> Action,
) -> Vec<Arc<Entry>> {
    let asked = (first..).zip(all);
    asked
        .flat_map(|(ticket, bundle)| own.ask(ticket, request(bundle, action(bundle))))
        .collect()
}

#[test]
fn stale_change_does_not_fail_the_rest_of_its_batch() {
    let (mut own, all) = with_free(3000);
    let mut entries = ask_all(&mut own, 1, &all, |_| PLACE);
    assert!(entries.len() <= ENTRIES_UNDER_WAY_MAX);
    // Another broker was faster with each hundredth bundle.
    let expected = own.protocol.table().get(&all[0]).unwrap().version;
    let next = Some(Record::Assigning {
        destination: broker("z"),
    });
    let change = |bundle: &BundleId| Change {
        bundle: bundle.clone(),
        expected,
        next: next.clone(),
    };
    let body = Body::Changes(all.iter().step_by(100).map(change).collect());
    entries.insert(
        0,
        Arc::new(Entry {
            author: holder("z", 99),
            counter: 1,
            epoch: None,
            body,
        }),
    );
    own.read(entries);
    assert_eq!(own.answers.len(), 3000);
    for (ticket, answer) in &own.answers {
        let lost = ticket.0 % 100 == 1;
        assert_eq!(
            answer.outcome(),
            if lost { "conflict" } else { "done" },
            "{ticket:?}"
        );
    }
    // Two steps for each bundle, and a hundred or more of them in an entry.
    assert!(
        own.protocol.table().next().get() < 60,
        "{}",
        own.protocol.table().next()
    );
}

/// Each split takes 300 kB, so four of them are more than an entry may have.
#[test]
fn batches_stay_within_the_entry_size_limit() {
    let (mut own, all) = with_free(12);
    let entries = ask_all(&mut own, 1, &all, |_| PLACE);
    own.read(entries);
    let split = |bundle: &BundleId| Action::Split {
        cuts: Cuts::even(bundle.range(), 60_000).unwrap(),
    };
    let sent = ask_all(&mut own, 100, &all, split);
    let next = own.read_one(Arc::clone(&sent[0]));
    let splits =
        |entry: &Arc<Entry>| matches!(entry.changes()[0].next, Some(Record::Splitting { .. }));
    let entry = next.into_iter().find(splits).unwrap();
    codec::encode(&Payload::Entry(entry)).unwrap();
}

/// The engine takes 20 ms for an entry. Without batching, the 2,000 steps would keep heartbeats
/// waiting for 40 s.
#[test]
fn slow_engine_causes_no_session_loss() {
    let builder = SimulatedCluster::builder(1)
        .rules(2)
        .time_per_entry(Duration::from_millis(20));
    let mut cluster = cluster_with(builder, &["a", "b", "c"]);
    create(&mut cluster, 1000);
    let members = cluster.members().clone();
    for bundle in bundles(cluster.table()) {
        ask(&mut cluster, "a", &bundle, PLACE);
    }
    cluster.advance(seconds(3)).unwrap();
    assert_eq!(count(cluster.table(), State::Owned), 1000);
    assert_eq!(*cluster.members(), members);

    cluster.close(&broker("b"), seconds(60));
    cluster.advance(seconds(5)).unwrap();
    assert_eq!(cluster.close_report(&broker("b")).unwrap().left, []);
    cluster.crash(&broker("c"));
    cluster.advance(seconds(12)).unwrap();
    assert_eq!(cluster.protocol(&broker("a")).unwrap().held().count(), 1000);
}

#[test]
fn assignments_of_a_lost_session_are_retried_by_the_next() {
    let (mut own, all) = with_free(100);
    drop(ask_all(&mut own, 1, &all[..90], |_| PLACE));
    let again = own.lose_session();
    assert!(
        own.answers
            .iter()
            .all(|(_, answer)| matches!(answer, Answer::Unknown { .. }))
    );
    own.read(again);
    assert_eq!(count(own.protocol.table(), State::Owned), 90);
}

#[test]
fn lookup_without_a_valid_lease_is_assigned_later() {
    let mut config = config();
    config.bundles_on_demand = Some(4);
    let mut cluster = cluster_with(seeded(1).config(config), &["a"]);
    cluster.cut_registry(&broker("a"), seconds(20));
    cluster.advance(seconds(15)).unwrap();
    let ticket = locate(&mut cluster, "a", &bundle(2, 4));
    assert_eq!(outcome(&mut cluster, ticket), "refused");
    until_owned(&mut cluster, seconds(60), &bundle(2, 4), "a");
    assert_eq!(count(cluster.table(), State::Free), 3);
}

/// Each completed deletion makes the creations and deletions in flight stale.
#[test]
fn many_namespaces_can_be_created_and_deleted_concurrently() {
    let mut cluster = cluster(&["a", "b"]);
    let name = |number| Namespace::new(format!("t/n{number}")).unwrap();
    let create = |number| Request::CreateNamespace {
        namespace: name(number),
        cuts: None,
        expected: None,
    };
    let delete = |number| Request::DeleteNamespace {
        namespace: name(number),
        expected: None,
    };
    let first: Vec<_> = (0..200).map(create).collect();
    let second = (0..200)
        .flat_map(|number| [delete(number), create(200 + number)])
        .collect();
    for requests in [first, second] {
        let tickets: Vec<_> = requests
            .into_iter()
            .map(|request| cluster.ask(&broker("b"), request))
            .collect();
        for ticket in tickets {
            assert_eq!(outcome(&mut cluster, ticket), "done");
        }
    }
    assert!(
        cluster
            .table()
            .facts()
            .namespaces
            .keys()
            .cloned()
            .eq((200..400).map(name))
    );
}
