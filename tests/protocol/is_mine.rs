//! `is_mine` in each state of a bundle.

use super::scene::*;
use deedbook::protocol::{Action, Mine, NotMine};
use deedbook::sim::SimulatedCluster;
use deedbook::state::State;

/// In each state: a broker that splits a bundle still serves it, one that releases it does not.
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
