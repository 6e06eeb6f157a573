//! Starts and stops pods as Kubernetes would.

use super::rng::Rng;
use super::scene::{Event, Scene};
use super::world::{Due, World};

/// The seconds from SIGTERM to the drain, as in the tower layer.
const SHUTDOWN_DELAY: f64 = 8.0;

/// The seconds between the signals to pods that stop together.
const SIGNAL_GAP: f64 = 0.02;

/// The seconds from the start of a pod until it gets its new bundles.
const NEW_BUNDLES_DELAY: f64 = 2.0;

pub(super) const TICK: f64 = 0.25;

struct NewPod {
    /// When the pod joins the cluster, in seconds, or `None` once it has joined.
    joins_at: Option<f64>,
    available_at: f64,
}

/// Plays the event until all bundles are served by the brokers that stay. Returns the highest points
/// of any broker meanwhile.
pub(super) fn play(scene: &Scene, world: &mut World<'_>) -> f64 {
    let rng = &mut Rng::new(scene.seed, 2);
    let (count, quarter) = (scene.brokers, scene.brokers.div_ceil(4));
    let order = rng.permutation(count);
    // How many pods stop and start, and by how many the cluster may grow and shrink meanwhile.
    let (stops, starts, surge, unavailable) = match scene.event {
        Event::Surge1 => (count, count, 1, 0),
        Event::Surge25 => (count, count, quarter, count / 4),
        Event::BlueGreen => (count, count, count, 0),
        Event::InPlace => (count, count, 0, 1),
        Event::ScaleIn => (quarter, 0, 0, quarter),
        Event::ScaleOut => (0, quarter, quarter, 0),
        Event::Crash => (1, 0, 0, 1),
    };
    // The additional pods start at once, and no old pod stops until as many are available.
    let added = (count * scene.options.growth_percent).div_ceil(100);
    let starts = starts + added;
    let slots = Vec::from_iter((count..count + added).chain(order.iter().copied()));
    let mut new: Vec<NewPod> = Vec::new();
    let (mut stopped, mut peak, mut moves) = (0, 0.0_f64, 0);
    loop {
        let now = world.now();
        let available = new.iter().filter(|it| it.available_at <= now).count();
        let stopping = match scene.event {
            Event::BlueGreen if available < starts => &[],
            _ if available < added => &[],
            _ => &order[stopped..stops.min(available - added + unavailable)],
        };
        for (rank, pod) in stopping.iter().enumerate() {
            world.pods[*pod].is_running = scene.event != Event::Crash;
            if scene.options.has_lagging_log {
                world.later(SHUTDOWN_DELAY, *pod, Due::Close);
            } else {
                world.later(SHUTDOWN_DELAY + SIGNAL_GAP * rank as f64, *pod, Due::Drain);
            }
        }
        stopped += stopping.len();

        let gone = world.pods.len() - world.running().count();
        while new.len() < starts.min(added + if surge == 0 { gone } else { stopped + surge }) {
            let wait = scene.gap * rng.between(0.5, 1.5);
            let early_wait = wait * 5.0 / scene.gap;
            new.push(NewPod {
                joins_at: Some(now + if scene.joins_early { early_wait } else { wait }),
                available_at: now + wait + rng.between(0.0, 2.0),
            });
        }
        for (pod, slot) in new.iter_mut().zip(&slots) {
            if pod.joins_at.take_if(|at| *at <= now).is_some() {
                let name = (surge == 0 && *slot < count).then(|| world.pods[*slot].name.clone());
                let started = world.start(*slot, name);
                world.later(NEW_BUNDLES_DELAY, started, Due::NewBundles);
            }
        }

        world.advance(TICK);
        if moves != world.moves {
            moves = world.moves;
            peak = peak.max(scene.points(&world.layout(), now).0);
        }
        if (gone, available) == (stops, starts) && world.serves_all() {
            return peak;
        }
    }
}
