//! Bundles of system namespaces, which other ones need to work, are taken over and given away last.

use super::scene::*;
use deedbook::ids::{BundleId, KeyRange, Namespace, Position};
use deedbook::protocol::{Action, Answer, Request};
use deedbook::sim::SimulatedCluster;
use deedbook::state::{Record, Row, State};

fn system() -> BundleId {
    BundleId::new(Namespace::new("pulsar/system").unwrap(), KeyRange::FULL)
}

/// Creates the system namespace, and assigns its bundle to `name`.
fn own_system(cluster: &mut SimulatedCluster, name: &str) {
    let create = Request::CreateNamespace {
        namespace: system().namespace().clone(),
        cuts: None,
        expected: None,
    };
    answer(cluster, name, create);
    let answer = change(cluster, name, &system(), assign(name));
    assert!(matches!(answer, Answer::Done { .. }), "{answer:?}");
}

/// Waits until the bundles have left the broker `from`. Returns, for each, the version of its first
/// row without that holder.
fn versions_when_left(
    cluster: &mut SimulatedCluster,
    from: &str,
    bundles: &[BundleId],
) -> Vec<Position> {
    let has_left = |cluster: &SimulatedCluster, bundle: &BundleId| {
        let holder = cluster
            .table()
            .get(bundle)
            .and_then(|row| row.record.holder());
        holder.is_none_or(|holder| holder.broker.as_str() != from)
    };
    let mut left = vec![Position::ZERO; bundles.len()];
    let ended = cluster.advance_until(seconds(300), |cluster| {
        for (at, bundle) in left.iter_mut().zip(bundles) {
            if *at == Position::ZERO && has_left(cluster, bundle) {
                *at = Row::version_of(cluster.table().get(bundle));
            }
        }
        left.iter().all(|at| *at > Position::ZERO)
    });
    assert!(ended.unwrap(), "{left:?}");
    left
}

/// The leader takes over what a dead broker owned, the system bundle last, more than one round
/// later. A broker that closes gives its bundles away in the same order.
#[test]
fn system_bundles_are_taken_over_last() {
    for dies in [true, false] {
        let mut cluster = cluster(&["a", "b", "c"]);
        let leads = leader(&cluster).unwrap();
        let from = if leads == "a" { "b" } else { "a" };
        own_system(&mut cluster, from);
        let mut cluster = own(cluster, &[from; 25]);
        if dies {
            cluster.crash(&broker(from));
        } else {
            cluster.close(&broker(from), seconds(100));
        }
        let mut bundles: Vec<_> = (0..25).map(|index| bundle(index, 25)).collect();
        bundles.push(system());
        let mut left = versions_when_left(&mut cluster, from, &bundles);
        let last = left.pop().unwrap();
        assert!(left.iter().all(|other| *other < last), "{left:?} {last}");
        until(&mut cluster, seconds(5), &system(), State::Owned);
    }
}

/// A broker takes the assigned system bundle and dies, while the leader takes over its other ones.
/// The leader must base its change on the current row.
#[test]
fn system_bundle_is_checked_again_before_its_takeover() {
    let mut cluster = cluster(&["a", "b"]);
    let leads = leader(&cluster).unwrap();
    let dies = if leads == "a" { "b" } else { "a" };
    own_system(&mut cluster, &leads);
    change(&mut cluster, &leads, &system(), Action::Unload);
    cluster = own(cluster, &[dies; 25]);
    // The follower takes the assigned bundle, and dies before the other broker reads that.
    ask(&mut cluster, &leads, &system(), assign(dies));
    until(&mut cluster, seconds(5), &system(), State::Owned);
    cluster.crash(&broker(dies));
    let Record::Owned { owner } = row(&cluster, &system()).record else {
        panic!("owned");
    };
    assert_eq!(owner.broker, broker(dies));
    until_owned(&mut cluster, seconds(100), &system(), &leads);
    cluster.advance(seconds(1)).unwrap();
    for index in 0..25 {
        assert_eq!(owner_of(&cluster, index), leads);
    }
}

fn owner_of(cluster: &SimulatedCluster, index: usize) -> String {
    owner(cluster, &bundle(index, 25)).unwrap()
}
