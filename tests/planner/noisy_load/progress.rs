//! Progress: if an imbalance lasts and an allowed move would clearly reduce it, a bundle moves.

use super::STRATEGIES;
use super::cluster::{Cluster, MINUTE, pick};
use crate::support::random_load::for_each_seed;
use deedbook::planner::{Mode, Settings, Strategy};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::Rng;
use std::time::Duration;

/// Whether two brokers are 25 points apart, and a move would narrow that without reversing it.
fn has_useful_move(cluster: &Cluster) -> bool {
    let scores = cluster.scores();
    let mut movable = cluster
        .bundles
        .iter()
        .filter(|bundle| bundle.movable_at <= cluster.now);
    movable.any(|bundle| {
        let points_on = |index: usize| 100.0 * bundle.load / cluster.machines[index].capacity;
        (0..scores.len()).any(|to| {
            let gap = scores[bundle.owner] - scores[to];
            gap > 25.0 && (2.0..gap).contains(&(points_on(bundle.owner) + points_on(to)))
        })
    })
}

/// Adds a broker that is the hottest or the coldest, but cannot help.
fn add_obstacle(cluster: &mut Cluster, rng: &mut ChaCha8Rng) {
    let index = cluster.machines.len();
    match rng.next_u32() % 4 {
        0 => cluster.add(300.0, &[290.0]),
        1 => {
            cluster.add(100.0, &[9.5; 10]);
            cluster
                .bundles_of(index)
                .for_each(|bundle| bundle.movable_at = Duration::MAX);
        }
        2 => cluster.add(1.0, &[]),
        _ => {}
    }
}

fn unbalance(cluster: &mut Cluster, rng: &mut ChaCha8Rng) {
    match rng.next_u32() % 4 {
        0 => cluster.add(100.0, &[]),
        1 => cluster.bundles_of(0).for_each(|bundle| bundle.load *= 2.0),
        2 => cluster.machines[0].background = 0.45 * cluster.machines[0].capacity,
        _ => cluster.machines[0].capacity /= 2.0,
    }
}

#[test]
fn useful_move_is_made_within_ten_rounds_and_ten_minutes() {
    for_each_seed("useful_move_is_made", |rng| {
        for strategy in STRATEGIES {
            let mut cluster = Cluster::even(strategy, 36.0, rng);
            cluster.noise = pick(rng, &[0.0, 0.02, 0.3]);
            cluster.burst_chance = pick(rng, &[0.0, 0.01]);
            add_obstacle(&mut cluster, rng);
            cluster.run(pick(rng, &[Duration::ZERO, 20 * MINUTE]));
            unbalance(&mut cluster, rng);
            assert!(has_useful_move(&cluster), "{strategy}: nothing to test");

            let limit = 10 * cluster.interval + 10 * MINUTE;
            let end = cluster.now + 10 * limit;
            let mut last_move = cluster.now;
            while has_useful_move(&cluster) {
                let plan = cluster.round();
                if !plan.moves.is_empty() {
                    last_move = cluster.now;
                }
                let scores = cluster.scores();
                assert!(
                    cluster.now <= last_move + limit,
                    "{strategy} stalls at {scores:.0?}"
                );
                assert!(
                    cluster.now < end,
                    "{strategy} moves in vain at {scores:.0?}"
                );
            }
        }
    });
}

#[test]
fn new_broker_gets_four_fifths_of_its_share_in_time() {
    for_each_seed("new_broker_gets_four_fifths", |rng| {
        for (strategy, minutes) in [(Strategy::Avg, 20), (Strategy::Payback, 6)] {
            let mut cluster = Cluster::new(strategy, rng.next_u64());
            cluster.noise = pick(rng, &[0.0, 0.02, 0.3]);
            let brokers = pick(rng, &[2, 6, 10]);
            let points = pick(rng, &[35.0, 50.0, 70.0]);
            for _ in 0..brokers {
                cluster.add(100.0, &[points / 24.0; 24]);
            }
            cluster.run(15 * MINUTE);
            cluster.add(100.0, &[]);
            cluster.run(minutes * MINUTE);
            let share = points * brokers as f64 / (brokers + 1) as f64;
            let scores = cluster.scores();
            // `avg` ignores differences below 15 points, and its estimate may be 1 off.
            let is_within_threshold = strategy == Strategy::Avg
                && scores.iter().all(|score| score - scores[brokers] < 16.0);
            assert!(
                scores[brokers] >= 0.8 * share || is_within_threshold,
                "{strategy}: {scores:.1?}"
            );
        }
    });
}

/// Smoothing adds no delay to the hits of `avg` and the burst filter of `payback`.
#[test]
fn step_that_stands_out_from_noise_is_not_smoothed() {
    for_each_seed("step_that_stands_out", |rng| {
        for (strategy, factor, rounds) in [
            (Strategy::Avg, 1.5, 8),
            (Strategy::Avg, 2.2, 2),
            (Strategy::Payback, 1.5, 2),
            (Strategy::Payback, 2.2, 5),
        ] {
            let mut cluster = Cluster::even(strategy, 44.0, rng);
            cluster.interval = MINUTE;
            cluster.noise = pick(rng, &[0.0, 0.02, 0.1]);
            cluster.run(30 * MINUTE);
            cluster
                .bundles_of(0)
                .for_each(|bundle| bundle.load *= factor);
            cluster.run(rounds * MINUTE);
            assert!(cluster.moved > 0.0, "{strategy}, factor {factor}");
        }
    });
}

#[test]
fn bundle_slightly_above_half_the_difference_moves() {
    for strategy in Strategy::all() {
        let mut cluster = Cluster::new(strategy, 0);
        cluster.add(100.0, &[45.0, 45.0]);
        cluster.add(100.0, &[6.0]);
        cluster.run(10 * MINUTE);
        assert_eq!(cluster.scores(), [45.0, 51.0], "{strategy}");
    }
}

#[test]
fn uniform_passes_over_a_busiest_broker_that_cannot_shed() {
    let mut cluster = Cluster::new(Strategy::Uniform, 0);
    cluster.add(100.0, &[90.0]);
    cluster.add(100.0, &[10.0; 6]);
    cluster.add(100.0, &[]);
    cluster.round();
    assert_eq!(cluster.scores(), [90.0, 30.0, 30.0]);
}

/// A step of 20 points, of which each round adds half of the rest to the estimate.
#[test]
fn configured_history_ratio_applies_to_each_round() {
    for interval in [MINUTE / 6, 5 * MINUTE] {
        let mut settings = Strategy::Payback.settings(Mode::Safe);
        if let Settings::Payback(config) = &mut settings {
            config.history_ratio = 0.5;
            config.moves_max = 0;
        }
        let mut cluster = Cluster::new(Strategy::Payback, 0);
        cluster.elect(settings.build().unwrap());
        cluster.interval = interval;
        cluster.add(100.0, &[40.0]);
        cluster.add(100.0, &[60.0]);
        cluster.round();
        cluster.bundles[0].load = 60.0;
        cluster.bundles[1].load = 40.0;
        for expected in [50.0, 55.0, 57.5] {
            let (_, first) = cluster.round().brokers.pop_first().unwrap();
            assert_eq!(first.smoothed, Some(expected));
        }
    }
}

#[test]
fn absurd_reports_do_not_stop_balancing() {
    for strategy in STRATEGIES {
        let mut cluster = Cluster::new(strategy, 0);
        cluster.add(100.0, &[5.0; 12]);
        for load in [5.0, 1e18, 5.0, 1e18, 5.0] {
            cluster.bundles[0].load = load;
            cluster.round();
        }
        // An empty broker would be filled whatever the noise.
        cluster.add(100.0, &[5.0]);
        cluster.run(30 * MINUTE);
        assert!(cluster.scores()[1] > 5.0, "{strategy}");
    }
}

/// A faulty counter reports nonsense for ten minutes, as traffic or as CPU usage alone.
#[test]
fn estimate_recovers_from_a_series_of_invalid_or_absurd_reports() {
    let invalid = [f64::NAN, 0.0, f64::INFINITY, -1.0, 1e300];
    let absurd = [1e18, 9e18, 2e18, 7e18, 4e18];
    for strategy in STRATEGIES {
        for values in [invalid, absurd] {
            for has_traffic in [true, false] {
                let mut cluster = Cluster::new(strategy, 0);
                cluster.noise = 0.02;
                for _ in 0..3 {
                    cluster.add(100.0, &[4.0; 12]);
                }
                cluster.run(15 * MINUTE);
                for value in values.repeat(2) {
                    if has_traffic {
                        cluster.bundles[0].load = value;
                    } else {
                        cluster.machines[0].background = value;
                    }
                    cluster.round();
                }
                cluster.bundles[0].load = 4.0;
                cluster.machines[0].background = 0.0;
                cluster.run(15 * MINUTE);

                let scores = cluster.scores();
                for (verdict, score) in cluster.round().brokers.values().zip(scores) {
                    let estimate = verdict.smoothed.unwrap_or(score);
                    assert!(
                        (estimate - score).abs() < 20.0,
                        "{strategy}, {values:?}, traffic {has_traffic}: {estimate} for {score}"
                    );
                }
            }
        }
    }
}

/// Each value is valid, but their ratios exceed single precision. A rate that decays exponentially
/// while its bundle is idle becomes that small.
#[test]
fn estimate_stays_finite_when_load_jumps_between_extremes() {
    let extremes = [0.0, 1e-42, 1e-20, 4.0, 1e20];
    for_each_seed("estimate_stays_finite", |rng| {
        for strategy in STRATEGIES {
            let mut cluster = Cluster::new(strategy, 0);
            for _ in 0..4 {
                cluster.add(100.0, &[4.0; 3]);
            }
            for _ in 0..30 {
                let common = pick(rng, &extremes);
                for owner in 0..4 {
                    let own = pick(rng, &extremes);
                    let load = pick(rng, &[common, common, common, own]);
                    for bundle in cluster.bundles_of(owner) {
                        bundle.load = load;
                    }
                    cluster.machines[owner].is_silent = rng.next_u32().is_multiple_of(8);
                }
                for verdict in cluster.round().brokers.values() {
                    let is_finite = verdict.smoothed.is_none_or(f64::is_finite);
                    assert!(is_finite, "{strategy}: {verdict:?}");
                }
            }
        }
    });
}

/// Returns the minutes until a broker sheds after a step of 26 points, in noise of 10 points.
fn minutes_to_answer_hidden_step(strategy: Strategy, seed: u64) -> u32 {
    let mut cluster = Cluster::new(strategy, seed);
    cluster.noise = 0.3;
    cluster.burst_chance = 0.05;
    for _ in 0..4 {
        cluster.add(100.0, &[2.75; 16]);
    }
    for bundle in &mut cluster.bundles {
        bundle.movable_at = 40 * MINUTE;
    }
    cluster.run(40 * MINUTE);
    cluster.bundles_of(0).for_each(|bundle| bundle.load *= 1.5);
    let minutes = (1..=60).find(|_| {
        cluster.round();
        cluster.bundles_of(0).count() < 16
    });
    minutes.expect("the step is answered within an hour")
}

/// Without noise, `avg` waits for 8 hits, and `payback` for up to 5 rounds.
#[test]
fn step_within_heavy_noise_typically_takes_at_most_twice_as_long() {
    for (strategy, limit) in [(Strategy::Avg, 16), (Strategy::Payback, 10)] {
        let mut minutes: Vec<_> = (0..21)
            .map(|seed| minutes_to_answer_hidden_step(strategy, seed))
            .collect();
        minutes.sort_unstable();
        println!("{strategy}: {minutes:?} minutes");
        assert!(minutes[minutes.len() / 2] <= limit, "{strategy}");
    }
}

/// The noise of the others must not make the last moves to a new broker seem worthless.
#[test]
fn payback_fills_a_new_broker_despite_heavy_noise() {
    for seed in 0..9 {
        let mut cluster = Cluster::new(Strategy::Payback, seed);
        cluster.noise = 0.9;
        cluster.burst_chance = 0.1;
        for _ in 0..5 {
            cluster.add(100.0, &[2.0; 18]);
        }
        cluster.run(30 * MINUTE);
        cluster.add(100.0, &[]);
        cluster.run(6 * MINUTE);
        let scores = cluster.scores();
        assert!(scores[5] >= 0.8 * 30.0, "seed {seed}: {scores:?}");
    }
}

/// Most brokers are empty, so the median broker is no measure of what they lack.
#[test]
fn cluster_that_triples_is_filled_despite_heavy_noise() {
    for (strategy, minutes) in [(Strategy::Avg, 20), (Strategy::Payback, 6)] {
        for seed in 0..5 {
            let mut cluster = Cluster::new(strategy, seed);
            cluster.noise = 0.9;
            cluster.burst_chance = 0.2;
            for _ in 0..2 {
                cluster.add(100.0, &[2.5; 18]);
            }
            cluster.run(30 * MINUTE);
            for _ in 0..4 {
                cluster.add(100.0, &[]);
            }
            cluster.run(minutes * MINUTE);
            // The share is six bundles. Noise leaves `avg` less exact, because it stops at its threshold.
            let least = if strategy == Strategy::Avg { 3 } else { 5 };
            for new in 2..6 {
                let count = cluster.bundles_of(new).count();
                assert!(
                    count >= least,
                    "{strategy}, seed {seed}: {:?}",
                    cluster.scores()
                );
            }
        }
    }
}

/// The first broker is the hottest in every round, so each bundle that leaves it lowers the peak.
#[test]
fn ordinary_bundles_leave_the_broker_of_a_large_noisy_one() {
    for strategy in STRATEGIES {
        let mut cluster = Cluster::new(strategy, 0);
        cluster.noise = 0.5;
        cluster.add(100.0, &[80.0, 2.0, 2.0, 2.0, 2.0]);
        for _ in 0..5 {
            cluster.add(100.0, &[2.0; 20]);
        }
        for bundle in &mut cluster.bundles {
            bundle.movable_at = 60 * MINUTE;
        }
        cluster.run(80 * MINUTE);
        assert_eq!(cluster.scores()[0], 80.0, "{strategy}");
    }
}

/// Clients switch from one bundle to another of the same broker while the leader is new.
#[test]
fn single_shift_between_bundles_is_not_remembered_as_noise() {
    for strategy in STRATEGIES {
        let mut cluster = Cluster::new(strategy, 0);
        cluster.noise = 0.02;
        for _ in 0..3 {
            cluster.add(100.0, &[30.0, 0.0, 4.0, 4.0, 4.0, 4.0, 4.0]);
        }
        cluster.run(5 * MINUTE);
        cluster.bundles[0].load = 0.0;
        cluster.bundles[1].load = 30.0;
        cluster.run(15 * MINUTE);
        cluster.machines[0].background = 30.0;
        cluster.run(20 * MINUTE);
        assert!(cluster.moved > 0.0, "{strategy}");
    }
}

#[test]
fn cold_brokers_that_can_take_nothing_do_not_hide_one_that_can() {
    for strategy in STRATEGIES {
        let mut cluster = Cluster::new(strategy, 0);
        cluster.add(1600.0, &[160.0; 8]);
        cluster.add(1600.0, &[160.0; 2]);
        for _ in 0..15 {
            cluster.add(100.0, &[]);
        }
        cluster.run(20 * MINUTE);
        assert_eq!(cluster.scores()[..2], [50.0, 50.0], "{strategy}");
    }
}

/// The hot broker differs from the cold one by less than the high threshold, so it needs eight hits.
#[test]
fn coldest_broker_does_not_wait_for_one_that_has_just_become_the_hottest() {
    let mut cluster = Cluster::new(Strategy::Avg, 0);
    cluster.add(100.0, &[2.0; 25]);
    cluster.add(100.0, &[2.0; 10]);
    cluster.add(100.0, &[2.0; 15]);
    cluster.run(7 * MINUTE);
    cluster.machines[2].background = 25.0;
    cluster.round();
    assert!(cluster.bundles_of(0).count() < 25);
}

/// The first pair leaves the new broker half full. The rest of the difference is no noise either.
#[test]
fn avg_keeps_filling_a_new_broker_despite_heavy_noise() {
    for seed in 0..9 {
        let mut cluster = Cluster::new(Strategy::Avg, seed);
        cluster.noise = 0.9;
        cluster.burst_chance = 0.2;
        for _ in 0..5 {
            cluster.add(100.0, &[2.5; 18]);
        }
        cluster.run(30 * MINUTE);
        cluster.add(100.0, &[]);
        cluster.run(20 * MINUTE);
        let scores = cluster.scores();
        assert!(scores[5] >= 0.8 * 37.5, "seed {seed}: {scores:?}");
    }
}

#[test]
fn each_new_broker_gets_four_fifths_of_its_share_when_the_cluster_triples() {
    for (strategy, minutes) in [(Strategy::Avg, 20), (Strategy::Payback, 6)] {
        let mut cluster = Cluster::new(strategy, 0);
        cluster.noise = 0.02;
        for _ in 0..2 {
            cluster.add(100.0, &[2.5; 30]);
        }
        cluster.run(10 * MINUTE);
        for _ in 0..4 {
            cluster.add(100.0, &[]);
        }
        cluster.run(minutes * MINUTE);
        let scores = cluster.scores();
        let is_filled = scores.iter().all(|&score| score >= 0.8 * 25.0);
        assert!(is_filled, "{strategy}: {scores:?}");
    }
}
