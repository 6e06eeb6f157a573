//! The experiment with receiver queues in virtual time.

use crate::cases::quick_or_full;
use deedbook::receive::MemoryLimit;
use deedbook::sim::receiver::{Outcome, Setup, run};
use std::time::Duration;

const TIME: Duration = Duration::from_secs(20);

fn simulate(setup: Setup) -> Outcome {
    run(&[setup], None, 1, TIME).remove(0)
}

#[test]
fn equal_seeds_give_equal_runs() {
    let setup = Setup {
        parts: 3,
        rate_per_s: Some(quick_or_full(100, 3_000)),
        ..Setup::default()
    };
    let outcome = simulate(setup);
    assert_eq!(outcome, simulate(setup));
    assert_ne!(outcome, run(&[setup], None, 2, TIME).remove(0));
}

/// The consumer takes what is offered, and the size grows with the rate.
#[test]
fn sizes_grow_with_the_rate_and_stay_small() {
    let mut last = 0;
    for rate in [10, 100, 1_000, quick_or_full(2_000, 10_000)] {
        let setup = Setup {
            rate_per_s: Some(rate),
            ..Setup::default()
        };
        let outcome = simulate(setup);
        assert!(outcome.size >= last, "{rate}: {outcome:?}");
        assert!(outcome.size < 10_000, "{rate}: {outcome:?}");
        assert!(outcome.items_max <= outcome.size, "{rate}: {outcome:?}");
        let share = outcome.rate_per_s / f64::from(rate);
        assert!((0.9..1.1).contains(&share), "{rate}: {outcome:?}");
        last = outcome.size;
    }
}

/// The size depends on the consumer's side alone. If each message is taken before the next one
/// comes, the queue never fills, and the round trip limits the rate: one queue of messages for
/// each. Such a consumer needs a larger smallest size.
#[test]
#[ignore = "slow; part of scripts/verify slow"]
fn queue_that_never_fills_does_not_grow() {
    let steady = Setup {
        rate_per_s: Some(10_000),
        jitter: Duration::ZERO,
        wake: Duration::ZERO,
        pause_every: TIME * 100,
        pause_max: Duration::ZERO,
        ..Setup::default()
    };
    let outcome = simulate(steady);
    assert_eq!(outcome.size, 2);
    assert!(
        (outcome.rate_per_s - 2.0 / 0.005).abs() < 20.0,
        "{outcome:?}"
    );
    let larger = Setup {
        size: (128, 1_000_000),
        ..steady
    };
    assert!(simulate(larger).rate_per_s > 9_800.0);
}

#[test]
fn memory_limit_bounds_sizes_without_starvation() {
    let small = Setup {
        rate_per_s: Some(5_000),
        ..Setup::default()
    };
    let large = Setup {
        message_bytes: [5_000_000; 2],
        work: [Duration::from_millis(5); 2],
        ..Setup::default()
    };
    let limit = MemoryLimit::new(64 << 20);
    let both = run(&[small, large], Some(&limit), 1, TIME);
    let [small, large] = &both[..] else {
        panic!("two went in");
    };
    assert!((small.rate_per_s - 5_000.0).abs() < 250.0, "{small:?}");
    assert!(large.rate_per_s > 190.0, "{large:?}");
    assert!(large.size <= 16, "{large:?}");
    let without = run(
        &[Setup {
            size: (1_000, 1_000),
            message_bytes: [5_000_000; 2],
            work: [Duration::from_millis(5); 2],
            ..Setup::default()
        }],
        None,
        1,
        TIME,
    );
    assert!(without[0].bytes_max > 10 * large.bytes_max, "{without:?}");
    assert_eq!(limit.used(), 0);
}
