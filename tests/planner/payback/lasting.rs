//! Bursts, restarts, and load that lasts.

use super::service::{Service, planner, rule};
use std::time::Duration;

/// Returns the first round, from 0, that moves something while a bundle of 5 has these sizes.
fn first_move(sizes: impl IntoIterator<Item = f64>) -> Option<usize> {
    let mut service = Service::new(&[("a", &[5.0; 8]), ("b", &[5.0; 8])]);
    let mut planner = planner(|_| ());
    service.round(&mut planner);
    sizes.into_iter().position(|size| {
        *service.bundles_mut("a").values_mut().next().unwrap() = size;
        !service.round(&mut planner).moves.is_empty()
    })
}

#[test]
fn load_jump_counts_in_its_fifth_round() {
    let hourly = (0..600).map(|round| if round % 60 < 4 { 55.0 } else { 5.0 });
    assert_eq!(first_move(hourly), None);
    assert_eq!(first_move([55.0; 9]), Some(4));
}

#[test]
fn recurring_bursts_count_as_load() {
    assert!(first_move([55.0, 5.0].repeat(30)).is_some());
}

#[test]
fn emptied_broker_waits_for_the_next_restart_and_a_new_one_does_not() {
    let mut service = Service::new(&[("a", &[5.0; 6]), ("b", &[5.0; 6])]);
    let mut planner = planner(|config| config.restart_rounds = 2);
    service.round(&mut planner);
    let bundles = std::mem::take(service.bundles_mut("b"));
    service.bundles_mut("a").extend(bundles);
    for _ in 0..2 {
        assert_eq!(rule(&service.round(&mut planner), "b"), "restarted");
        assert_eq!(service.sums(), [60.0, 0.0]);
    }
    service.round(&mut planner);
    assert_eq!(service.sums(), [30.0; 2]);
    let mut service = service.with("c", "t/n", &[]);
    service.round(&mut planner);
    assert_eq!(service.sums(), [20.0; 3]);
}

/// Another program takes 24 points of `a` in the tenth round.
#[test]
fn headroom_covers_a_part_of_a_background_burst() {
    let mut service = Service::new(&[("a", &[1.0; 40]), ("b", &[1.0; 40])]);
    let mut planner = planner(|_| ());
    for round in 1..=12 {
        let usage = service.sums()[0] + if round % 10 == 0 { 24.0 } else { 0.0 };
        let reports = service.reports(|name, report| {
            if name == "a" {
                report.usage("sessions", usage)
            } else {
                report
            }
        });
        service.round_by(&mut planner, &reports);
    }
    let room = service.sums()[1] - service.sums()[0];
    assert!((6.0..=12.0).contains(&room), "{room}");
}

#[test]
fn load_jump_counts_in_the_second_of_five_minute_rounds() {
    let mut service = Service::new(&[("a", &[5.0; 8]), ("b", &[5.0; 8])]);
    let mut planner = planner(|_| ());
    let moves = [5.0, 55.0, 55.0].map(|size| {
        *service.bundles_mut("a").values_mut().next().unwrap() = size;
        let mut reports = service.reports(|_, report| report);
        reports.1.elapsed = Some(Duration::from_secs(300));
        !service.round_by(&mut planner, &reports).moves.is_empty()
    });
    assert_eq!(moves, [false, false, true]);
}

#[test]
fn new_leader_acts_at_once_only_on_a_severe_difference() {
    for (bundles, seconds, expected) in [(6, 239, "no_history"), (6, 240, "gives"), (9, 0, "gives")]
    {
        let mut service = Service::new(&[("a", &vec![5.0; bundles]), ("b", &[])]);
        let mut reports = service.reports(|_, report| report);
        reports.1.observed = Some(Duration::from_secs(seconds));
        assert_eq!(
            rule(&service.round_by(&mut planner(|_| ()), &reports), "a"),
            expected
        );
    }
}

/// The bundles of `c` bring `a` to 60 or to 90 points.
#[test]
fn rolling_restart_pauses_moves_unless_a_broker_is_nearly_full() {
    for (size, expected) in [(5.0, "rolling_restart"), (7.5, "gives")] {
        let sizes = &[size; 6];
        let mut service = Service::new(&[("a", sizes), ("b", sizes), ("c", sizes)]);
        let mut planner = planner(|_| ());
        service.round(&mut planner);
        let bundles = std::mem::take(service.bundles_mut("c"));
        service.bundles_mut("a").extend(bundles);
        assert_eq!(rule(&service.round(&mut planner), "a"), expected);
    }
}

/// Bundles of 2 points in all rise to 42 in every tenth round. Four of them are distributed after
/// their second burst. A single one stays, although `b` is colder.
#[test]
fn bundles_that_burst_together_are_distributed() {
    for (count, shared, rounds) in [(4, [2, 2], vec![19]), (1, [1, 0], vec![])] {
        let service = Service::new(&[("a", &[5.0; 8]), ("b", &[4.5; 8])]);
        let mut service = service.with("a", "t/bursts", &vec![0.0; count]);
        let mut planner = planner(|_| ());
        let moving = (0..50).filter(|round| {
            let all = service.brokers.values_mut().flatten();
            for (_, size) in all.filter(|entry| entry.0.namespace().as_str() == "t/bursts") {
                *size = if round % 10 == 9 { 42.0 } else { 2.0 } / count as f64;
            }
            !service.round(&mut planner).moves.is_empty()
        });
        assert_eq!(moving.collect::<Vec<_>>(), rounds);
        assert_eq!(service.counts("t/bursts"), shared);
    }
}

/// The level is 60, or 20 beside a bundle that fills its broker. Moves end within 5 points of the
/// first, and within a tenth of the second.
#[test]
fn moves_stop_within_the_tolerance() {
    let mut service = Service::new(&[("a", &[0.75; 100]), ("b", &[0.75; 60])]);
    service.round(&mut planner(|_| ()));
    assert_eq!(service.sums(), [64.5, 55.5]);
    let mut service = Service::new(&[("a", &[0.625; 64]), ("b", &[]), ("c", &[95.0])]);
    service.round(&mut planner(|_| ()));
    assert_eq!(service.sums(), [21.875, 18.125, 95.0]);
}

/// The exchange would move about 65 points in order to gain about 15.
#[test]
fn exchange_must_be_worth_all_the_load_that_it_moves() {
    for (noise, exchanges) in [(0.0, true), (2.0, false)] {
        let mut service = Service::new(&[("a", &[45.0; 2]), ("b", &[10.0; 5])]);
        let mut reports = service.reports(|_, report| report);
        reports.1.noise = noise;
        let plan = service.round_by(&mut planner(|_| ()), &reports);
        assert_eq!(!plan.moves.is_empty(), exchanges, "noise {noise}");
    }
}
