//! One run: a balanced cluster, its event, and the figures.

use super::rng::Rng;
use super::rollout::{TICK, play};
use super::scene::{Event, Layout, Scene, WINDOW};
use super::world::{Due, World};
use deedbook::Cuts;
use deedbook::planner::Strategy;
use deedbook::protocol::Request;
use std::collections::BTreeMap;

/// The seconds between two changes of a busy log.
const CHANGE_INTERVAL: f64 = 20.0;

/// The results of a run, by the names in the program's help.
pub type Figures = BTreeMap<&'static str, f64>;

pub fn run(scene: &Scene, strategy: Strategy) -> Figures {
    let world = &mut balanced_cluster(scene, strategy);
    let first = world.layout();
    world.moves = 0;
    world.is_server_slow = scene.options.has_slow_server;
    if scene.options.has_short_lived_bundles {
        world.later(0.0, 0, Due::ShortLivedBatch(0));
    }
    let peak = play(scene, world);

    let (last, now, count) = (world.layout(), world.now(), world.assigned);
    let ratio = |layout: &Layout, time| {
        let (busiest, mean) = scene.points(layout, time);
        busiest / mean
    };
    let packed = |from, to| ratio(&scene.pack(&last, count, from, to), now);
    let (busiest, mean) = scene.points(&last, now);
    let most_bundles = last.iter().map(|(_, bundles)| bundles.len()).max().unwrap();
    let empty = last.iter().filter(|(_, bundles)| bundles.is_empty());
    let moves = std::mem::take(&mut world.moves);
    let mut figures = Figures::from([
        ("before", ratio(&first, scene.begins_at)),
        ("untouched", ratio(&first, now)),
        ("forced", packed(now, now + WINDOW)),
        ("repacked", packed(now - 60.0, now)),
        ("after", busiest / mean),
        ("points", busiest),
        ("moves", moves as f64 / count as f64),
        ("fullest", (most_bundles * last.len()) as f64 / count as f64),
        ("empty", empty.count() as f64),
    ]);
    if scene.event != Event::ScaleOut {
        figures.insert("peak", peak / mean);
    }
    if !world.drains.is_empty() {
        let total: f64 = world.drains.iter().sum();
        figures.insert("drain", total / world.drains.len() as f64);
    }
    for (name, minute) in [("after3", 3), ("after10", 10), ("after30", 30)] {
        if minute > scene.options.minutes {
            return figures;
        }
        world.advance(now + 60.0 * minute as f64 - world.now());
        while !world.serves_all() {
            world.advance(TICK);
        }
        figures.insert(name, ratio(&world.layout(), world.now()));
    }
    figures.insert("later", world.moves as f64 / count as f64);
    figures
}

/// Starts the brokers, packs the bundles by their true cost, and waits for the event to begin.
fn balanced_cluster(scene: &Scene, strategy: Strategy) -> World<'_> {
    let mut world = World::new(scene, strategy);
    let rng = &mut Rng::new(scene.seed, 1);
    for slot in 0..scene.brokers {
        world.start(slot, None);
        world.advance(rng.between(0.1, 60.0 / scene.brokers as f64));
    }
    let creation = |name: &str, cuts| Request::CreateNamespace {
        namespace: name.parse().unwrap(),
        cuts,
        expected: None,
    };
    let cuts = Cuts::bundles(scene.costs.len() as u32);
    world.ask(0, creation("shop/carts", cuts));
    world.advance(1.0);
    let rows = world.pods[0].protocol.table().rows();
    world.bundles = rows.map(|(bundle, _)| bundle.clone()).collect();
    world.bundles.sort();

    let count = scene.costs.len() - scene.brokers * scene.options.new_bundles;
    let mut layout = world.layout();
    if scene.options.starts_gathered {
        layout.truncate(1);
    }
    let layout = scene.pack(&layout, count, 0.0, 900.0);
    for (at, (_, owned)) in layout.into_iter().enumerate() {
        for index in owned {
            world.assign(0, index, Some(world.pods[at].name.clone()));
        }
    }
    while scene.options.has_busy_log && world.now() + CHANGE_INTERVAL < scene.begins_at {
        world.advance(CHANGE_INTERVAL);
        world.ask(0, creation(&format!("shop/n{:.0}", world.now()), None));
    }
    // An early event may already be due, but the bundles must be served first.
    world.advance((scene.begins_at - world.now()).max(TICK));
    world
}
