//! Subscribers converge at any pace, and block nothing. A channel and a follower change faster than
//! subscribers read, and the tests build copies from the updates alone.

use deedbook::channel::{Channel, Cluster, Follower, Subscription, SubscriptionConfig, Update};
use deedbook::ids::{BundleId, Cuts, KeyRange, Namespace};
use deedbook::receive::{Closed, Ended, MemoryLimit};
use deedbook::state::Row;
use deedbook::table::Table;
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::sync::mpsc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

/// A generous timeout; reaching it fails the test.
const LIMIT: Duration = Duration::from_secs(30);

type Copy = BTreeMap<BundleId, Row>;

fn start() -> (Cluster, Channel) {
    let cluster = Cluster::memory();
    let builder = Channel::join(cluster.clone(), "a:1".parse().unwrap());
    let channel = builder.start().unwrap();
    assert!(channel.wait_ready(LIMIT));
    (cluster, channel)
}

fn small_buffer() -> SubscriptionConfig {
    let mut config = SubscriptionConfig::default();
    config.size_max = 3;
    config
}

fn namespace(index: usize) -> Namespace {
    format!("t/n{index}").parse().unwrap()
}

/// Creates four namespaces of sixteen bundles each, and deletes the first one again.
fn change_table(channel: &Channel) {
    for index in 0..4 {
        let cuts = Cuts::even(KeyRange::FULL, 16);
        let created = channel.create_namespace(&namespace(index), cuts);
        created.wait().unwrap().unwrap();
    }
    let deleted = channel.delete_namespace(&namespace(0));
    deleted.wait().unwrap().unwrap();
}

fn copied(table: &Table) -> Copy {
    let rows = table.rows();
    rows.map(|(bundle, row)| (bundle.clone(), row.clone()))
        .collect()
}

/// Applies an update to the copy. Returns whether it was `Lagged`.
fn apply_update(copy: &mut Copy, update: Update) -> bool {
    let (changes, is_lag) = match update {
        Update::Changed(change) => (vec![change], false),
        Update::Lagged { changes, .. } => (changes, true),
    };
    for change in changes {
        assert_eq!(copy.get(&change.bundle), change.before.as_ref());
        match change.after {
            Some(row) => copy.insert(change.bundle, row),
            None => copy.remove(&change.bundle),
        };
    }
    is_lag
}

/// Applies all available updates. Returns whether one was `Lagged`.
fn drain(subscription: &Subscription, copy: &mut Copy) -> bool {
    let mut lagged = false;
    while let Ok(Some(update)) = subscription.try_next() {
        lagged |= apply_update(copy, update);
    }
    lagged
}

/// A subscriber that does not read blocks nothing, and little memory is kept for it.
#[test]
fn idle_subscriber_blocks_nothing_and_catches_up() {
    let (cluster, channel) = start();
    let follower = Follower::open(&cluster).unwrap();
    // A follower that starts late applies all changes at once, before its subscribers get any.
    assert!(follower.wait_for(channel.status().next.previous(), LIMIT));
    let followed = follower.subscribe(&small_buffer());
    let subscription = channel.subscribe_with(&small_buffer());
    change_table(&channel);
    let end = channel.status().next;
    assert!(follower.wait_for(end.previous(), LIMIT));
    assert_eq!((subscription.status().len, followed.status().len), (4, 4));

    let report = channel.close(LIMIT).wait();
    assert!(report.is_ok());
    let expected = copied(&channel.snapshot());
    assert_eq!(expected.len(), 3 * 16);
    for (subscription, is_closed) in [(&subscription, true), (&followed, false)] {
        let mut copy = Copy::new();
        assert!(
            drain(subscription, &mut copy),
            "all but three changes were merged"
        );
        // The table has a change a moment before its subscribers.
        while copy != expected {
            apply_update(&mut copy, subscription.next_for(LIMIT).unwrap().unwrap());
        }
        if is_closed {
            // The subscription ends after the channel has closed.
            assert_eq!(subscription.next_for(LIMIT), Err(Closed));
        } else {
            assert_eq!(subscription.try_next(), Ok(None));
        }
    }
    drop(follower);
    assert_eq!(followed.try_next(), Err(Closed));
}

/// A subscriber that reads while the channel works, one with a listener, and one that is awaited.
#[test]
fn blocking_async_and_listening_subscribers_converge() {
    let (_cluster, channel) = start();
    let limit = MemoryLimit::new(1 << 20);
    let mut config = small_buffer();
    config.limit = Some(limit.clone());
    let (sender, updates) = mpsc::channel();
    let subscription = channel.subscribe_with(&config);
    let listener = subscription.listen(move |update| sender.send(update).unwrap());
    let reads = channel.subscribe_with(&config);
    let awaits = channel.subscribe();
    let reader = std::thread::spawn(move || {
        let mut copy = Copy::new();
        while let Ok(update) = reads.next_for(LIMIT) {
            apply_update(&mut copy, update.expect("the channel ends before that"));
        }
        copy
    });
    change_table(&channel);
    channel.close(LIMIT).wait().unwrap();
    let expected = copied(&channel.snapshot());
    assert_eq!(reader.join().unwrap(), expected);
    assert_eq!(listener.unwrap().wait(), Ended::Closed);
    let mut copy = Copy::new();
    for update in updates {
        apply_update(&mut copy, update);
    }
    assert_eq!(copy, expected);

    let mut copy = Copy::new();
    let mut context = Context::from_waker(Waker::noop());
    while let Poll::Ready(Ok(update)) = pin!(awaits.next_async()).poll(&mut context) {
        assert!(!apply_update(&mut copy, update), "it had room for all");
    }
    assert_eq!(copy, expected);
    drop(awaits);
    assert_eq!(limit.used(), 0);
}

/// A subscriber that takes a snapshot later may get changes that the snapshot has, and ends with
/// the right table.
#[test]
fn snapshot_plus_later_changes_equals_the_table() {
    let (_cluster, channel) = start();
    let started = std::sync::Barrier::new(2);
    let copy = std::thread::scope(|scope| {
        let subscriber = scope.spawn(|| {
            started.wait();
            let subscription = channel.subscribe();
            let mut copy = copied(&channel.snapshot());
            while let Ok(update) = subscription.next_for(LIMIT) {
                let Some(Update::Changed(change)) = update else {
                    panic!("there is room, and the channel ends in time");
                };
                match change.after {
                    Some(row) => copy.insert(change.bundle, row),
                    None => copy.remove(&change.bundle),
                };
            }
            copy
        });
        started.wait();
        change_table(&channel);
        channel.close(LIMIT).wait().unwrap();
        subscriber.join().unwrap()
    });
    assert_eq!(copy, copied(&channel.snapshot()));
}

/// Dropping a wait for a row removes its listener. A watch receives only the changes of its bundle.
#[test]
fn dropped_wait_removes_its_listener() {
    let (_cluster, channel) = start();
    let one = BundleId::new(namespace(1), KeyRange::FULL);
    let alive = Arc::new(());
    let kept = Arc::clone(&alive);
    let waits = channel.wait_until(&one, move |_| Arc::strong_count(&kept) == 0);
    let watch = channel.watch(&one);
    create(&channel, 2);
    assert_eq!(Arc::strong_count(&alive), 2, "it still waits");
    assert!(
        watch.try_next().unwrap().is_none(),
        "another bundle changed"
    );
    drop(waits);
    create(&channel, 3);
    assert_eq!(Arc::strong_count(&alive), 1);
    create(&channel, 1);
    assert!(matches!(
        watch.try_next().unwrap(),
        Some(Update::Changed(change)) if change.bundle == one
    ));
}

/// Creates a namespace of one bundle, and waits until all listeners have seen that change.
fn create(channel: &Channel, index: usize) {
    let created = channel.create_namespace(&namespace(index), None);
    created.wait().unwrap().unwrap();
}
