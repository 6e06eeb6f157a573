//! Splitting a bundle.

use super::scene::*;
use deedbook::ids::{BundleId, Fence};
use deedbook::protocol::{Action, Answer};
use deedbook::sim::SimulatedCluster;
use deedbook::state::State;
use std::time::Duration;

fn split(bundle: &BundleId) -> Action {
    Action::Split {
        cuts: halves(bundle),
    }
}

fn children(bundle: &BundleId) -> [BundleId; 2] {
    let cuts = halves(bundle);
    let children: Vec<_> = bundle.children(&cuts).collect();
    children.try_into().unwrap()
}

#[test]
fn split_gives_the_owner_the_children_and_releases_the_parent_once() {
    let mut cluster = owned_by(&["a", "b"], &["a"]);
    let parent = bundle(0, 1);
    let fence = row(&cluster, &parent).fence;
    let answer = change(&mut cluster, "b", &parent, split(&parent));
    let divided = row(&cluster, &parent).version;
    // A probe may have changed the children since the split.
    let done = Answer::Done {
        position: cluster
            .protocol(&broker("b"))
            .unwrap()
            .version_of(&namespace()),
        fence: None,
    };
    assert_eq!(answer, done);
    assert_eq!(state(&cluster, &parent), State::Deleted);
    cluster.advance(seconds(1)).unwrap();
    for child in children(&parent) {
        let row = row(&cluster, &child);
        assert_eq!(row.fence, Fence::at(divided));
        assert_eq!(cluster.is_mine(&broker("a"), &child), Some(row.fence));
        assert_eq!(
            hooks(&cluster, &child),
            [("a acquire".to_owned(), row.fence)]
        );
    }
    let expected = ["a acquire", "a split", "a release"].map(|hook| (hook.to_owned(), fence));
    assert_eq!(hooks(&cluster, &parent), expected);
    assert_eq!(cluster.is_mine(&broker("a"), &parent), None);
}

#[test]
fn parent_is_served_while_its_split_is_prepared() {
    let mut cluster = owned_by(&["a", "b"], &["a"]);
    let parent = bundle(0, 1);
    slow_hooks(&mut cluster, "a", 5_000);
    ask(&mut cluster, "b", &parent, split(&parent));
    cluster.advance(seconds(4)).unwrap();
    assert_eq!(state(&cluster, &parent), State::Splitting);
    assert!(cluster.is_mine(&broker("a"), &parent).is_some());
    let ticket = locate(&mut cluster, "b", &parent);
    let answer = wait(&mut cluster, ticket);
    assert!(matches!(answer, Answer::Served { broker, .. } if broker.as_str() == "a"));
}

/// The cuts are in the log, so any broker that finishes the split makes the same children, once.
#[test]
fn split_resumes_after_a_restart() {
    let mut cluster = owned_by(&["a", "b"], &["a"]);
    let parent = bundle(0, 1);
    slow_hooks(&mut cluster, "a", 5_000);
    ask(&mut cluster, "b", &parent, split(&parent));
    until(&mut cluster, seconds(1), &parent, State::Splitting);
    cluster.restart(&broker("a"));
    // The restart has interrupted the split. A request with other cuts cannot replace it.
    let other = Action::Split {
        cuts: deedbook::ids::Cuts::even(parent.range(), 3).unwrap(),
    };
    let answer = change(&mut cluster, "b", &parent, other);
    assert!(
        matches!(answer, Answer::Refused(_) | Answer::Conflict { .. }),
        "{answer:?}"
    );
    until(&mut cluster, seconds(120), &parent, State::Deleted);
    cluster.advance(seconds(10)).unwrap();
    for child in children(&parent) {
        assert_eq!(state(&cluster, &child), State::Owned);
    }
    assert_eq!(lines(&cluster, &["log ", "=> Deleted"]).len(), 1);
}

#[test]
fn split_of_a_dead_broker_is_finished_by_another() {
    let mut cluster = owned_by(&["a", "b", "c"], &["b"]);
    let parent = bundle(0, 1);
    let before = row(&cluster, &parent).fence;
    slow_hooks(&mut cluster, "b", 5_000);
    ask(&mut cluster, "a", &parent, split(&parent));
    until(&mut cluster, seconds(1), &parent, State::Splitting);
    cluster.crash(&broker("b"));
    let limit = config().session_ttl + config().takeover_delay() + config().monitor_interval;
    until(&mut cluster, limit, &parent, State::Deleted);
    cluster.advance(seconds(2)).unwrap();
    for child in children(&parent) {
        let row = row(&cluster, &child);
        let owner = owner(&cluster, &child).unwrap();
        assert_ne!(owner, "b");
        assert!(row.fence > before);
        assert!(cluster.is_mine(&broker(&owner), &child).is_some());
    }
}

#[test]
fn equal_splits_share_one_operation() {
    let mut cluster = owned_by(&["a", "b"], &["a"]);
    let parent = bundle(0, 1);
    slow_hooks(&mut cluster, "a", 2_000);
    let first = ask(&mut cluster, "a", &parent, split(&parent));
    cluster.advance(seconds(1)).unwrap();
    let second = ask(&mut cluster, "b", &parent, split(&parent));
    let outcomes = [first, second].map(|ticket| outcome(&mut cluster, ticket));
    assert_eq!(outcomes, ["done"; 2]);
    assert_eq!(lines(&cluster, &["log ", "=> Splitting"]).len(), 1);
}

/// The deleted parent leaves the table after a while, and nothing else does.
#[test]
fn only_old_tombstones_are_removed() {
    let mut config = config();
    config.tombstone_delay = seconds(120);
    let builder = seeded(1).config(config);
    let mut cluster = own(cluster_with(builder, &["a", "b"]), &["a", "b", "a"]);
    let [owned, free, parent] = [0, 1, 2].map(|index| bundle(index, 3));
    change(&mut cluster, "a", &free, Action::Unload);
    change(&mut cluster, "a", &parent, split(&parent));
    let divided = cluster.now();
    until(&mut cluster, seconds(300), &parent, State::Init);
    let age = cluster.now().since(divided);
    // The leader's clock may be fast.
    assert!(age >= seconds(118), "{age:?}");
    assert!(age <= seconds(120 + 61), "{age:?}");
    assert_eq!(state(&cluster, &owned), State::Owned);
    assert_eq!(state(&cluster, &free), State::Free);
    cluster.advance(seconds(300)).unwrap();
    assert_eq!(cluster.table().row_count(), 4);
}

/// A cluster with one tombstone that expires in 120 s, and the bundle of that tombstone.
fn with_tombstone(retry_interval: Duration) -> (SimulatedCluster, BundleId) {
    let mut config = config();
    (config.tombstone_delay, config.retry_interval) = (seconds(120), retry_interval);
    let mut cluster = own(cluster_with(seeded(1).config(config), &["a"]), &["a"]);
    let parent = bundle(0, 1);
    change(&mut cluster, "a", &parent, split(&parent));
    (cluster, parent)
}

#[test]
fn long_retry_interval_does_not_keep_tombstones() {
    let (mut cluster, parent) = with_tombstone(seconds(600));
    until(&mut cluster, seconds(200), &parent, State::Init);
}

#[test]
fn leader_does_not_poll_while_it_removes_a_tombstone() {
    let events = |retry_interval| {
        let (mut cluster, parent) = with_tombstone(retry_interval);
        let before = cluster.event_count();
        until(&mut cluster, seconds(200), &parent, State::Init);
        cluster.event_count() - before
    };
    let eager = events(Duration::from_micros(1));
    let usual = events(seconds(1));
    assert!(eager < usual + 200, "{eager} events, and usually {usual}");
}

/// The owner cannot reach the log. The split stays in flight, no other broker gets it while the
/// owner lives, and the owner finishes it when it reaches the log again.
#[test]
fn split_is_retried_after_a_failed_append() {
    let mut cluster = owned_by(&["a", "b"], &["a"]);
    let parent = bundle(0, 1);
    let cuts = halves(&parent);
    cluster.cut_log(&broker("a"), seconds(100));
    ask(
        &mut cluster,
        "b",
        &parent,
        Action::Split { cuts: cuts.clone() },
    );
    until(&mut cluster, seconds(5), &parent, State::Splitting);
    cluster.advance(seconds(80)).unwrap();
    assert_eq!(state(&cluster, &parent), State::Splitting);
    until(&mut cluster, seconds(60), &parent, State::Deleted);
    for child in parent.children(&cuts) {
        assert_eq!(owner(&cluster, &child).as_deref(), Some("a"));
    }
}

/// A deleted parent leaves the table in the end, though nothing else is appended, the log is
/// compacted again and again, and the leader is replaced once, which counts the delay from when it
/// first saw the parent.
#[test]
fn tombstone_is_removed_in_an_idle_log() {
    let names = ["a", "b", "c"];
    let mut cluster = owned_by(&names, &["a"]);
    let parent = bundle(0, 1);
    let cuts = halves(&parent);
    change(&mut cluster, "a", &parent, Action::Split { cuts });
    let divided = cluster.now();
    cluster.advance(config().tombstone_delay / 2).unwrap();
    let first = leader(&cluster).unwrap();
    cluster.crash(&broker(&first));
    let mut rounds = 0;
    while state(&cluster, &parent) == State::Deleted {
        cluster.advance(seconds(60)).unwrap();
        if let Some(compacted) = cluster.compact_now() {
            compacted.unwrap();
        }
        rounds += 1;
        assert!(rounds < 200, "the tombstone was not removed");
    }
    let age = cluster.now().since(divided);
    let limit = config().tombstone_delay * 3 / 2 + seconds(300);
    assert!(age >= config().tombstone_delay - seconds(60), "{age:?}");
    assert!(age <= limit, "{age:?}");
    cluster.compact_now().unwrap().unwrap();
    assert_eq!(cluster.table().row_count(), 2);
}
