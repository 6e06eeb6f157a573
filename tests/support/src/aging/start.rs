//! How the retained history of the log affects a starting broker.

use super::{fill, retained_changes};
use crate::cluster::{Engine, LONG_TTL};
use crate::{TIMEOUT, eventually};
use deedbook::clock::{BootClock, Clock};
use deedbook::compactor::{Attempt, Config, End, Policy};
use deedbook::log::TailItem;
use deedbook::table::{Feed, FeedItem};
use deedbook::{Channel, Cuts};
use std::time::Duration;

/// Checks that a new feed delivers the history as one table. Brokers and followers would pass
/// single entries on to their listeners and metrics.
pub fn assert_history_is_not_replayed_as_events<E: Engine>() {
    let server = E::start_server();
    let cluster = E::connect_broker(&server.address(), LONG_TTL);
    fill(&cluster, 100, 1);
    let mut feed = Feed::gathered(cluster.log().clone());
    let items = [(); 2].map(|()| feed.wait(TIMEOUT).unwrap().unwrap());
    assert!(
        matches!(
            items,
            [FeedItem::Jump(_), FeedItem::Tail(TailItem::CaughtUp { .. })]
        ),
        "{items:?}"
    );
}

/// Prints how long a broker takes to connect and become ready, with no history, and with the least
/// and the most that the default policy retains. Bundles move one at a time, which makes the most
/// entries.
pub fn measure_start<E: Engine>() {
    let server = E::start_server();
    let connect = || E::connect_broker(&server.address(), LONG_TTL);
    let mut never = Policy::default();
    never.interval_min = Duration::MAX;
    let start = |name: &str| {
        let builder = Channel::join(connect(), name.parse().unwrap());
        let channel = builder.compaction(never.clone()).start().unwrap();
        assert!(channel.wait_ready(TIMEOUT));
        channel
    };
    let leader = start("a");
    let epoch = eventually("a leads", || leader.status().epoch);
    let _other = start("b");
    let namespace = "shop/orders".parse().unwrap();
    leader
        .ensure_namespace(&namespace, Cuts::bundles(1_000))
        .wait_result()
        .unwrap();
    let bundles = leader.place_namespace(&namespace).wait().unwrap();
    let mut bundles = bundles.iter().cycle();
    let cluster = connect();
    Attempt::new(
        cluster.log().clone(),
        epoch,
        End::CaughtUp,
        Config::default(),
    )
    .run()
    .unwrap();

    for wanted in [0, 10_000, 20_000] {
        while retained_changes(&cluster) < wanted {
            for (bundle, _) in bundles.by_ref().take(100) {
                leader.move_away(bundle).wait_result().unwrap();
            }
        }
        let changes = retained_changes(&cluster);
        let mut times = [(); 9].map(|()| {
            let began = BootClock.now();
            let channel = start("newcomer");
            let time = BootClock.now().since(began);
            channel.close(TIMEOUT).wait().unwrap();
            time
        });
        times.sort_unstable();
        let [least, _, _, _, median, .., most] = times;
        println!("{changes} changes: ready after {median:.1?} ({least:.1?} to {most:.1?})");
    }
}
