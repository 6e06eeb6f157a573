//! Uniform shedding: which broker is the busiest, by which measure, and by how much.

use super::BOTH;
use crate::support::load::{broker, bytes, messages, settle};
use crate::support::shedding::{departure_count, plan, rule, sources, verdict_of, with_traffic};
use deedbook::planner::uniform::{Config, UniformShedder};
use deedbook::planner::{ClusterLoad, Measure, Mode, Traffic};

/// Returns settings that move at most a fifth of a difference.
fn config(mode: Mode) -> Config {
    Config {
        mode,
        unload_ratio_max: 0.2,
        ..Config::default()
    }
}

fn shedder(config: Config) -> UniformShedder {
    UniformShedder::new(config).unwrap()
}

/// Returns all orders of some values.
fn orders<T: Copy>(values: &[T]) -> Vec<Vec<T>> {
    let Some((first, rest)) = values.split_first() else {
        return vec![Vec::new()];
    };
    let orders = orders(rest).into_iter();
    let with_first = |order: Vec<T>| {
        (0..=order.len()).map(move |place| {
            let mut order = order.clone();
            order.insert(place, *first);
            order
        })
    };
    orders.flat_map(with_first).collect()
}

/// One broker for each pair of messages and bytes per second, in ten bundles.
fn tenths(brokers: &[(f64, f64)]) -> ClusterLoad {
    with_traffic(brokers.iter().map(|(rate, bytes)| {
        let one = Traffic {
            throughput_out: bytes / 10.0,
            ..messages(rate / 10.0)
        };
        std::iter::repeat_n(one, 10)
    }))
}

/// The busiest broker by messages and the busiest by bytes are independent, whatever the order of
/// the brokers: all 120 orders of five.
#[test]
fn messages_and_bytes_are_compared_separately() {
    let five = [
        (50e3, 50e6),
        (60e3, 60e6),
        (70e3, 70e6),
        (10e3, 80e6),
        (20e3, 10e6),
    ];
    for mode in BOTH {
        for order in orders(&five) {
            let load = tenths(&order);
            let place = |rates: (f64, f64)| order.iter().position(|other| *other == rates).unwrap();
            let name = |rates| ["a", "b", "c", "d", "e"][place(rates)];
            for (messages_percent, busiest, measure, wanted) in [
                (50.0, name(five[2]), Measure::Messages, 12e3),
                (0.0, name(five[3]), Measure::Bytes, 14e6),
            ] {
                let config = Config {
                    messages_percent,
                    ..config(mode)
                };
                let plan = plan(&mut shedder(config), &load);
                let verdict = verdict_of(&plan, busiest);
                assert!(verdict.triggered.is_some(), "{mode:?}, {order:?}");
                let amount = verdict.amount.unwrap();
                assert_eq!(amount.measure, measure);
                assert!((amount.wanted - wanted).abs() < 1.0, "{mode:?}: {amount:?}");
                let others = plan.brokers.values().filter(|other| *other != verdict);
                assert!(others.clone().all(|other| other.triggered.is_none()));
            }
        }
    }
}

/// A measure that is switched off decides nothing, and no broker is paired with itself.
#[test]
fn disabled_measure_is_ignored() {
    let three = [(10e3, 20e6), (30e3, 10e6), (10e3, 40e6)];
    for mode in BOTH {
        for order in orders(&three) {
            let mut load = tenths(&order);
            settle(&mut load, Measure::Messages);
            let place = order.iter().position(|other| *other == three[1]).unwrap();
            let config = Config {
                bytes_factor: 0.0,
                message_rate_min: 0.0,
                throughput_min: 0.0,
                ..config(mode)
            };
            let plan = plan(&mut shedder(config), &load);
            assert_eq!(sources(&plan), [["a", "b", "c"][place]], "{mode:?}");
            let source = broker(["a", "b", "c"][place]);
            assert!(plan.moves.iter().all(|planned| planned.to != source));
        }
    }
}

/// Any difference from an idle broker without bundles is large; a fifth of it moves.
#[test]
fn idle_broker_gets_a_fifth_of_the_difference() {
    for mode in BOTH {
        let load = with_traffic(
            [vec![bytes(5e6); 100], Vec::new()]
                .into_iter()
                .map(Vec::into_iter),
        );
        let first = plan(&mut shedder(config(mode)), &load);
        let moved: Vec<_> = sources(&first);
        assert_eq!(moved, ["a"], "{mode:?}");
        assert!(
            (19..=20).contains(&departure_count(&first, "a")),
            "100 MB/s of 500"
        );
    }
}

/// A fifth of 1 MB/s is not worth a move.
#[test]
fn small_amounts_stay() {
    for mode in BOTH {
        let load = with_traffic(
            [vec![bytes(5e5); 2], Vec::new()]
                .into_iter()
                .map(Vec::into_iter),
        );
        let plan = plan(&mut shedder(config(mode)), &load);
        assert_eq!(rule(&plan, "a"), "too_little", "{mode:?}");
    }
}

/// In the reference, bundles without traffic leave with the big one, for no gain.
#[test]
fn reference_mode_moves_bundles_without_traffic() {
    let mut bundles = vec![messages(0.0); 4];
    bundles.push(messages(3000.0));
    bundles.push(messages(12_048.0));
    for (mode, leaving) in [(Mode::Reference, 5), (Mode::Safe, 1)] {
        let mut load = with_traffic(
            [bundles.clone(), Vec::new()]
                .into_iter()
                .map(Vec::into_iter),
        );
        settle(&mut load, Measure::Messages);
        let config = Config {
            unload_ratio_max: 1.0,
            ..config(mode)
        };
        let plan = plan(&mut shedder(config), &load);
        assert_eq!(departure_count(&plan, "a"), leaving, "{mode:?}");
    }
}

/// A difference whose share is exactly the minimum is worth a move; one less is not.
#[test]
fn amount_equal_to_the_minimum_moves() {
    for mode in BOTH {
        for (rate, reason) in [(6000.0, "gives"), (5995.0, "too_little")] {
            let mut load = tenths(&[(rate, 0.0), (1000.0, 0.0)]);
            settle(&mut load, Measure::Messages);
            let plan = plan(&mut shedder(config(mode)), &load);
            assert_eq!(rule(&plan, "a"), reason, "{mode:?}, {rate}");
        }
    }
}

/// Traffic near zero counts as one message in the reference, so that a tiny rate is not infinitely
/// larger. Safe mode uses the exact value, and its minimum prevents the move.
#[test]
fn reference_mode_counts_near_zero_traffic_as_one_message() {
    let load = tenths(&[(1.4, 0.0), (1e-7, 0.0)]);
    for (mode, reason) in [(Mode::Reference, "even_enough"), (Mode::Safe, "too_little")] {
        let plan = plan(&mut shedder(config(mode)), &load);
        assert_eq!(rule(&plan, "a"), reason, "{mode:?}");
    }
}

/// With the lowest thresholds still nothing moves: the reason has both numbers of the blocking
/// rule, and all other brokers learn which one is the busiest.
#[test]
fn each_broker_has_a_stop_reason() {
    let load = tenths(&[(2500.0, 0.0), (1000.0, 0.0)]);
    for mode in BOTH {
        let config = Config {
            messages_percent: 1.0,
            bytes_factor: 1.1,
            ..config(mode)
        };
        let plan = plan(&mut shedder(config), &load);
        let reason = |name| {
            verdict_of(&plan, name)
                .stopped
                .as_ref()
                .unwrap()
                .to_string()
        };
        let expected = "wanted 300.0 msg/s, below the minimum of 1000";
        assert_eq!(reason("a"), expected, "{mode:?}");
        assert!(reason("b").contains('a'), "{mode:?}: {}", reason("b"));
    }
}

/// The reference chooses bundles by bytes and leaves the destination to another rule, which places
/// by messages; the safe mode decides both by bytes.
#[test]
fn safe_mode_sheds_and_places_by_one_measure() {
    let load = tenths(&[(100.0, 100e6), (10_000.0, 10e6), (50.0, 40e6)]);
    for mode in BOTH {
        let config = Config {
            messages_percent: 0.0,
            bytes_factor: 1.1,
            ..config(mode)
        };
        let plan = plan(&mut shedder(config), &load);
        assert_eq!(sources(&plan), ["a"], "{mode:?}");
        assert_eq!(plan.moves.is_empty(), mode == Mode::Reference);
        assert!(plan.moves.iter().all(|planned| planned.to == broker("b")));
    }
}

/// Messages are compared by percent, bytes by a factor; a difference exactly at the threshold moves
/// nothing.
#[test]
fn thresholds_are_a_percentage_for_messages_and_a_factor_for_bytes() {
    let cases = [
        ((150e3, 0.0), (100e3, 0.0), false),
        ((151e3, 0.0), (100e3, 0.0), true),
        ((0.0, 400e6), (0.0, 100e6), false),
        ((0.0, 401e6), (0.0, 100e6), true),
    ];
    for mode in BOTH {
        for (most, least, uneven) in cases {
            let plan = plan(&mut shedder(config(mode)), &tenths(&[most, least]));
            let is_uneven = rule(&plan, "a") != "even_enough";
            assert_eq!(is_uneven, uneven, "{mode:?}: {most:?} and {least:?}");
        }
    }
}

/// 9 GB/s and 1 MB/s, then 9 and 5 GB/s. The reference keeps what it wants in 32 bits, and looks
/// for the least below 2^31: if both brokers have more, it uses 2^31 for one of them.
#[test]
fn reference_mode_keeps_amounts_in_32_bits() {
    for mode in BOTH {
        let config = Config {
            bytes_factor: 1.5,
            unload_ratio_max: 0.5,
            ..config(mode)
        };
        for (least, exact, cut) in [
            (1e6, 4_499_500_000.0, 2_147_483_647.0),
            (5e9, 2e9, 2_147_483_647.0),
        ] {
            let plan = plan(
                &mut shedder(config.clone()),
                &tenths(&[(0.0, 9e9), (0.0, least)]),
            );
            let wanted = match mode {
                Mode::Reference => cut,
                Mode::Safe => exact,
            };
            let amount = verdict_of(&plan, "a").amount.unwrap();
            assert!((amount.wanted - wanted).abs() < 1.0, "{mode:?}: {amount:?}");
        }
    }
}
