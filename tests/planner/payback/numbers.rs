//! Load in the application's own metrics.

use super::service::{Service, planner, rule};
use crate::support::broker;
use deedbook::planner::{LoadReport, Resource, Shedder};

#[test]
fn metric_without_a_limit_is_balanced() {
    let mut service = Service::new(&[("a", &[7.0, 4.0, 3.0]), ("b", &[])]);
    let reports = service.reports(|_, mut report| {
        report.profile.metrics.get_mut("sessions").unwrap().limit = None;
        report
    });
    let plan = service.round_by(&mut planner(|_| ()), &reports);
    assert_eq!((service.sums(), plan.moves.len()), (vec![7.0, 7.0], 1));
    let why = plan.outcome(&plan.moves[0].bundle, &reports.0).to_string();
    assert!(why.contains("100.0 points (sessions)"), "{why}");
}

#[test]
fn reports_without_metrics_are_balanced_by_count() {
    let mut service = Service::new(&[("a", &[1.0; 9]), ("b", &[]), ("c", &[])]);
    let reports = service.reports(|_, report| report.load.into());
    let plan = service.round_by(&mut planner(|_| ()), &reports);
    assert_eq!((service.sums(), plan.moves.len()), (vec![3.0; 3], 6));
}

#[test]
fn larger_machine_gets_more_load() {
    let mut service = Service::new(&[("a", &[10.0; 8]), ("b", &[])]);
    let reports = service
        .reports(|name, report| report.limit("sessions", if name == "b" { 300.0 } else { 100.0 }));
    service.round_by(&mut planner(|_| ()), &reports);
    assert_eq!(service.sums(), [20.0, 60.0]);
}

/// Sessions are even. The queue time, which no bundle reports, is 80 against 40 points.
#[test]
fn score_is_the_fullest_weighted_metric_or_resource() {
    for (weight, moves) in [(1.0, true), (0.25, false)] {
        let mut service = Service::new(&[("a", &[3.0; 10]), ("b", &[3.0; 10])]);
        let reports = service.reports(|name, mut report| {
            report.load.cpu = Some(Resource::new(5.0, 100.0));
            report
                .limit("queue", 10.0)
                .usage("queue", if name == "a" { 8.0 } else { 4.0 })
        });
        let mut planner =
            planner(|config| config.metric_weights = [("queue".into(), weight)].into());
        let plan = service.round_by(&mut planner, &reports);
        assert_eq!(!plan.moves.is_empty(), moves);
        let scores = planner.findings().unwrap().scores[&broker("a")].iter();
        let scores: Vec<_> = scores
            .map(|(name, points)| (name.as_str(), points.round()))
            .collect();
        assert_eq!(
            scores,
            [("cpu", 5.0), ("queue", 80.0 * weight), ("sessions", 30.0)]
        );
    }
}

#[test]
fn broker_without_metrics_is_not_treated_as_empty() {
    let mut service = Service::new(&[("a", &[10.0; 8]), ("old", &[10.0; 8])]);
    let reports = service.reports(|name, mut report| {
        report.load.cpu = Some(Resource::new(5.0, 100.0));
        if name == "old" {
            LoadReport::from(report.load)
        } else {
            report
        }
    });
    let plan = service.round_by(&mut planner(|_| ()), &reports);
    assert_eq!((plan.moves.len(), rule(&plan, "old")), (0, "no_data"));
}

#[test]
fn invalid_metrics_are_ignored() {
    for bad in [f64::NAN, f64::INFINITY, -1.0, f64::MAX] {
        let mut service = Service::new(&[("a", &[bad, 30.0, 30.0]), ("b", &[])]);
        let reports =
            service.reports(|_, report| report.limit("sessions", bad).usage("other", bad));
        service.round_by(&mut planner(|_| ()), &reports);
        assert_eq!(service.sums()[1], 30.0, "{bad}");
    }
}

/// Either big bundle alone would make the other broker hotter than their owner is.
#[test]
fn broker_makes_room_for_a_big_bundle_unless_the_budget_is_too_small() {
    for (moves_max, sums) in [(3, [60.0, 60.0]), (1, [80.0, 40.0])] {
        let mut service = Service::new(&[("a", &[40.0; 2]), ("b", &[10.0; 4])]);
        service.round(&mut planner(|config| config.moves_max = moves_max));
        assert_eq!(service.sums(), sums);
    }
}
