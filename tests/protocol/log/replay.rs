//! What a broker does with changes that it reads late: from a snapshot, or all at once.

use super::scene::*;
use deedbook::protocol::{Action, Answer};
use deedbook::sim::SimulatedCluster;
use deedbook::state::State;

/// Returns the last of `names` that is not the leader.
fn follower(cluster: &SimulatedCluster, names: &[&'static str]) -> &'static str {
    let leads = leader(cluster).unwrap();
    names.iter().copied().rfind(|name| *name != leads).unwrap()
}

/// A broker was away, and resumes from a snapshot. Between what it knew and the snapshot its bundle
/// had several owners. Its own release hook runs once, the acquire hook of the last owner runs
/// once, and no owner between keeps the bundle.
#[test]
fn hooks_run_once_after_a_jump_to_a_snapshot() {
    let names = ["a", "b", "c"];
    let mut cluster = owned_by(&names, &["a", "b", "c"]);
    let slow = follower(&cluster, &names);
    let index = names.iter().position(|name| *name == slow).unwrap();
    let bundle = bundle(index, 3);
    let others: Vec<_> = names.into_iter().filter(|name| *name != slow).collect();
    let before = hooks(&cluster, &bundle).len();
    // The broker is paused long enough to lose its session, and its bundles with it.
    cluster.pause(&broker(slow), seconds(120));
    let taken =
        |cluster: &SimulatedCluster| owner(cluster, &bundle).is_some_and(|name| name != slow);
    assert!(cluster.advance_until(seconds(110), taken).unwrap());
    for destination in [others[1], others[0], others[1]] {
        cluster.advance(seconds(2)).unwrap();
        if owner(&cluster, &bundle).as_deref() != Some(destination) {
            let answer = change(&mut cluster, others[0], &bundle, transfer(destination));
            assert!(matches!(answer, Answer::Done { .. }), "{answer:?}");
        }
    }
    cluster.compact_now().unwrap().unwrap();
    cluster.advance(seconds(200)).unwrap();
    let last = owner(&cluster, &bundle).unwrap();
    assert_ne!(last, slow);
    assert!(
        !lines(&cluster, &[slow, "jumped to"]).is_empty(),
        "it jumped"
    );
    let ran = hooks(&cluster, &bundle).split_off(before);
    let runs_of = |hook: String| ran.iter().filter(|(name, _)| *name == hook).count();
    assert_eq!(runs_of(format!("{slow} release")), 1, "{ran:?}");
    assert_eq!(runs_of(format!("{slow} acquire")), 0, "{ran:?}");
    let fence = row(&cluster, &bundle).fence;
    let last_hook = (format!("{last} acquire"), fence);
    assert_eq!(
        ran.iter().filter(|hook| **hook == last_hook).count(),
        1,
        "{ran:?}"
    );
    assert_eq!(cluster.is_mine(&broker(&last), &bundle), Some(fence));
    assert_eq!(cluster.is_mine(&broker(slow), &bundle), None);
}

/// A broker reads late that a bundle was assigned, released or split. It acts on that at once,
/// without the leader's round, and each hook runs once.
#[test]
fn replay_resumes_changes_in_flight() {
    let mut cluster = owned_by(&["a", "b"], &["a", "a"]);
    let [released, divided] = [0, 1].map(|index| bundle(index, 2));
    cluster.cut_log(&broker("a"), seconds(20));
    ask(&mut cluster, "b", &released, transfer("b"));
    let cuts = halves(&divided);
    ask(&mut cluster, "b", &divided, Action::Split { cuts });
    until(&mut cluster, seconds(5), &divided, State::Splitting);
    until(&mut cluster, seconds(5), &released, State::Releasing);
    cluster.advance(seconds(15)).unwrap();
    until_owned(&mut cluster, seconds(10), &released, "b");
    until(&mut cluster, seconds(10), &divided, State::Deleted);
    cluster.advance(seconds(2)).unwrap();
    for bundle in [&released, &divided] {
        let ran = hooks(&cluster, bundle);
        let releases = ran.iter().filter(|(hook, _)| hook == "a release").count();
        assert_eq!(releases, 1, "{ran:?}");
    }
}
