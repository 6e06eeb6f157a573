use super::*;
use crate::Cache;

/// Returns a scenario whose flushes need 10 s of its timeout of 30 s.
fn service(event: Event) -> Scenario {
    Scenario {
        seed: 0,
        event,
        seconds: 30,
        cache: Some(Cache {
            closes: false,
            retries: true,
            flushes_on_timer: true,
            flush_time: 1.0,
        }),
        prepares: false,
        load: 60,
        fast_requests: false,
        connections: 10,
        own_pool_timeout: None,
        bundles: 100,
        open_time: 0.1,
    }
}

fn run(figure: Figure, value: u32) -> Outcome {
    let mut run = Outcome::default();
    match figure {
        Figure::Lost => run.lost = value,
        Figure::Refused => run.refused = value,
        Figure::FailedTimerFlushes => run.failed_timer_flushes = value,
        Figure::Unclean => run.is_unclean = value > 0,
        Figure::Unfinished => run.is_unfinished = value > 0,
        Figure::Unserved => run.unserved = value,
        Figure::P99 => run.p99 = value.into(),
        Figure::Duration => run.duration = value.into(),
    }
    run
}

fn losses(counts: &[u32]) -> Vec<Outcome> {
    counts
        .iter()
        .map(|&count| run(Figure::Lost, count))
        .collect()
}

fn fails(scenario: &Scenario, old: &[Outcome], new: &[Outcome]) -> bool {
    judge(scenario, old, new).iter().any(Finding::is_failure)
}

#[test]
fn losses_and_refusals_fail_above_their_limits() {
    let join = service(Event::Join);
    for (figure, old, limit) in [
        (Figure::Lost, 0, 0),
        (Figure::Lost, 10, 20),
        (Figure::Refused, 0, 5),
        (Figure::Refused, 10, 20),
        (Figure::FailedTimerFlushes, 10, 20),
        (Figure::Unclean, 0, 0),
        (Figure::Unfinished, 0, 0),
    ] {
        let old = [run(figure, old)];
        assert!(!fails(&join, &old, &[run(figure, limit)]), "{figure:?}");
        assert!(fails(&join, &old, &[run(figure, limit + 1)]), "{figure:?}");
    }
}

#[test]
fn longer_waits_are_reported_but_pass() {
    let join = service(Event::Join);
    for (figure, limit) in [
        (Figure::Unserved, 35),
        (Figure::P99, 21),
        (Figure::Duration, 18),
    ] {
        let old = [run(figure, 10)];
        let new = [run(figure, limit + 1)];
        assert_eq!(judge(&join, &old, &[run(figure, limit)]), []);
        assert_eq!(judge(&join, &old, &new).len(), 1, "{figure:?}");
        assert!(!fails(&join, &old, &new), "{figure:?}");
    }
}

#[test]
fn best_new_run_is_compared_with_worst_old_run() {
    let join = service(Event::Join);
    assert!(fails(&join, &losses(&[0, 1, 0]), &losses(&[9, 3, 9])));
    assert!(!fails(&join, &losses(&[0, 1, 0]), &losses(&[9, 2, 9])));
}

#[test]
fn seed_runs_up_to_three_times_while_it_looks_worse() {
    let repeats = |old, new| needs_another_run(&service(Event::Join), &losses(old), &losses(new));
    assert!(repeats(&[0], &[1]));
    assert!(repeats(&[0, 0], &[1, 1]));
    assert!(!repeats(&[0, 0], &[1, 0]));
    assert!(!repeats(&[0, 0, 0], &[1, 1, 1]));
    assert!(!repeats(&[], &[1]));
}

#[test]
fn overload_excuses_refusals_but_no_loss() {
    let overloaded = Scenario {
        load: 150,
        ..service(Event::Join)
    };
    let old = [Outcome::default()];
    assert_eq!(judge(&overloaded, &old, &[run(Figure::Refused, 100)]), []);
    assert!(fails(&overloaded, &old, &losses(&[1])));
}

#[test]
fn outage_excuses_timer_flushes_but_no_rise_in_refusals() {
    let restart = service(Event::Restart);
    let old = [Outcome::default()];
    assert_eq!(
        judge(&restart, &old, &[run(Figure::FailedTimerFlushes, 100)]),
        []
    );
    assert!(fails(&restart, &old, &[run(Figure::Refused, 100)]));
}

#[test]
fn nothing_excuses_a_loss_with_both_rules_or_without_a_cache() {
    let loss = Outcome {
        lost: 1,
        is_unclean: true,
        is_unfinished: true,
        ..Outcome::default()
    };
    for seed in 0..200 {
        let scenario = Scenario::draw(seed).with_safe_cache();
        assert!(
            fails(&scenario, &[loss], &[Outcome::default(), loss]),
            "{scenario}"
        );
        assert!(fails(&scenario, &[], &[loss]), "{scenario}");
        assert!(!fails(&scenario, &[], &[Outcome::default()]), "{scenario}");
    }
}

#[test]
fn loss_fails_unless_the_report_admits_it() {
    let silent = run(Figure::Lost, 1);
    let admitted = Outcome {
        is_unclean: true,
        ..silent
    };
    for event in [Event::Close, Event::Drain] {
        assert!(fails(&service(event), &[silent], &[silent]));
        assert!(!fails(&service(event), &[admitted], &[admitted]));
    }
}

#[test]
fn faults_of_a_healthy_service_are_noted_once() {
    let join = service(Event::Join);
    let hurried = Scenario {
        seconds: 29,
        ..join
    };
    assert_eq!(
        judge(&join, &[], &losses(&[1, 2])),
        [Finding::LostWithAmpleTime]
    );
    assert_eq!(judge(&hurried, &[], &losses(&[1])), []);
    assert_eq!(
        judge(&join, &[], &[run(Figure::Refused, 1)]),
        [Finding::RefusedWithoutOverload]
    );
    assert_eq!(
        judge(&join, &[], &[run(Figure::Unfinished, 1)]),
        [Finding::Unfinished]
    );
}
