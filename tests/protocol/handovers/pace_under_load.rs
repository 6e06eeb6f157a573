//! Planned moves of a write-back service whose hooks share a connection pool (I13).
//!
//! The pool has ten connections, and refuses a hook that has waited for 5 s. A flush takes 0.3 s, so
//! of 256 flushes that start together, only 170 get a connection.

use super::scene::*;
use crate::support::cases::quick_or_full;
use deedbook::ids::{BundleId, Cuts, KeyRange, Namespace};
use deedbook::internal::{HookPool, SimulatedService};
use deedbook::protocol::{Action, Request, Ticket};
use deedbook::sim::{HookFault, HookKind, SimulatedCluster, Span};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const POOL: HookPool = HookPool {
    size: 10,
    patience: Duration::from_secs(5),
    prepare: Span::millis(0, 0),
    acquire: Span::millis(10, 10),
    release: Span::millis(300, 300),
};

/// The longest acceptable pause of a bundle. A few flushes may be ahead of a bundle's own, but not
/// a queue of seconds.
const PAUSE_MAX: Duration = Duration::from_secs(2);

const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);

/// A cluster in which `a` serves all bundles, and has cached writes.
struct Loaded {
    cluster: SimulatedCluster,
    bundles: Vec<BundleId>,
}

impl Loaded {
    fn new(brokers: &[&str]) -> Self {
        Self::with_pool(brokers, POOL)
    }

    fn with_pool(brokers: &[&str], pool: HookPool) -> Self {
        let mut cluster = cluster(brokers);
        // The service has 16 keys in each namespace.
        for number in 0..16 {
            let create = Request::CreateNamespace {
                namespace: Namespace::new(format!("t/n{number}")).unwrap(),
                cuts: Cuts::even(KeyRange::FULL, 16),
                expected: None,
            };
            assert_eq!(answer(&mut cluster, "a", create).outcome(), "done");
        }
        let rows = cluster.table().rows();
        let bundles = rows.map(|(bundle, _)| bundle.clone()).collect();
        let mut loaded = Self { cluster, bundles };
        loaded.ask_all("a", &assign("a"));
        loaded.cluster.advance(seconds(2)).unwrap();
        assert_eq!(loaded.served_by("a"), 256);
        loaded.service().set_pool(pool);
        loaded.service().write_to_all_keys();
        loaded
    }

    fn service(&mut self) -> SimulatedService<'_> {
        SimulatedService::new(&mut self.cluster)
    }

    fn served_by(&self, name: &str) -> usize {
        let name = broker(name);
        let is_served = |bundle: &&BundleId| self.cluster.is_mine(&name, bundle).is_some();
        self.bundles.iter().filter(is_served).count()
    }

    fn ask_all(&mut self, name: &str, action: &Action) -> Vec<Ticket> {
        let ask = |bundle| ask(&mut self.cluster, name, bundle, action.clone());
        self.bundles.iter().map(ask).collect()
    }

    /// Runs until `is_done`. Returns the longest time for which a bundle was between two owners.
    fn run_until(&mut self, is_done: impl Fn(&SimulatedCluster) -> bool) -> Duration {
        let deadline = self.cluster.now().after(seconds(600));
        let mut pauses = BTreeMap::<BundleId, Duration>::new();
        while !is_done(&self.cluster) {
            assert!(self.cluster.now() < deadline, "the moves do not end");
            self.cluster.advance(SAMPLE_INTERVAL).unwrap();
            for (bundle, _) in self.cluster.table().in_flight() {
                if !is_unassigned(&self.cluster, bundle) {
                    *pauses.entry(bundle.clone()).or_default() += SAMPLE_INTERVAL;
                }
            }
        }
        pauses.into_values().max().unwrap_or_default()
    }

    /// Waits until the commands are done, and returns the longest pause.
    fn complete(&mut self, tickets: &[Ticket]) -> Duration {
        let pause = self.run_until(|cluster| cluster.waiting_count() == 0);
        for ticket in tickets {
            assert_eq!(outcome(&mut self.cluster, *ticket), "done");
        }
        pause
    }

    /// Drains `a`, and returns the longest pause.
    fn drain(&mut self, asked: &str, timeout: Duration) -> Duration {
        let drain = Request::Drain {
            broker: broker("a"),
            expected: None,
        };
        let ticket = self
            .cluster
            .ask_within(&broker(asked), drain, Some(timeout));
        self.complete(&[ticket])
    }

    /// Closes `a`, and returns the longest pause.
    fn close(&mut self, timeout: Duration) -> Duration {
        self.cluster.close(&broker("a"), timeout);
        self.run_until(|cluster| cluster.close_report(&broker("a")).is_some())
    }

    /// Waits until `a` has ended its session, and returns the longest pause.
    fn until_session_ends(&mut self) -> Duration {
        self.run_until(|cluster| cluster.members().session_of(&broker("a")).is_none())
    }

    fn reported(&self) -> BTreeSet<BundleId> {
        let report = self.cluster.close_report(&broker("a")).unwrap();
        report.left.iter().cloned().collect()
    }

    #[track_caller]
    fn assert_no_loss(&mut self) {
        let lost = self.service().lost_bundles().len();
        assert_eq!(lost, 0, "bundles have lost writes");
    }

    #[track_caller]
    fn assert_paced(&mut self, pause: Duration) {
        self.assert_no_loss();
        assert!(pause < PAUSE_MAX, "a bundle paused for {pause:?}");
    }
}

#[test]
fn close_flushes_every_bundle() {
    let mut loaded = Loaded::new(&["a", "b"]);
    let pause = loaded.close(seconds(30));
    loaded.assert_paced(pause);
    assert!(loaded.reported().is_empty());
    // The old owner can read the last confirmation a few milliseconds before its author does.
    loaded.cluster.advance(SAMPLE_INTERVAL).unwrap();
    assert_eq!(loaded.served_by("b"), 256);
}

#[test]
fn last_broker_flushes_every_bundle() {
    let mut loaded = Loaded::new(&["a"]);
    let pause = loaded.close(seconds(30));
    loaded.assert_paced(pause);
    assert!(loaded.reported().is_empty());
}

#[test]
fn close_stays_paced_when_its_destination_closes_too() {
    let mut loaded = Loaded::new(&["a", "b"]);
    loaded.cluster.close(&broker("a"), seconds(30));
    loaded.cluster.advance(seconds(1)).unwrap();
    loaded.service().write_to_all_keys();
    loaded.cluster.close(&broker("b"), seconds(30));
    let pause = loaded.run_until(|cluster| cluster.running_brokers().next().is_none());
    loaded.assert_paced(pause);
}

#[test]
fn drain_and_close_flush_every_bundle() {
    for asked in ["a", "c"] {
        let mut loaded = Loaded::new(&["a", "b", "c"]);
        let pause = loaded.drain(asked, seconds(60));
        assert_eq!(loaded.served_by("a"), 0);
        loaded.close(seconds(30));
        loaded.assert_paced(pause);
        assert!(loaded.reported().is_empty());
    }
}

#[test]
fn bulk_transfer_flushes_every_bundle() {
    for asked in ["a", "b", "c"] {
        let mut loaded = Loaded::new(&["a", "b", "c"]);
        let tickets = loaded.ask_all(asked, &transfer("b"));
        let pause = loaded.complete(&tickets);
        loaded.assert_paced(pause);
    }
}

#[test]
fn bulk_unload_flushes_every_bundle() {
    for asked in ["a", "b"] {
        let mut loaded = Loaded::new(&["a", "b"]);
        let tickets = loaded.ask_all(asked, &Action::Unload);
        let pause = loaded.complete(&tickets);
        loaded.assert_paced(pause);
        assert_eq!(loaded.served_by("a"), 0);
    }
}

#[test]
fn close_during_a_bulk_unload_stays_paced() {
    for asked in ["a", "b"] {
        let mut loaded = Loaded::new(&["a", "b"]);
        loaded.ask_all(asked, &Action::Unload);
        loaded.cluster.close(&broker(asked), seconds(30));
        let end = loaded.cluster.now().after(seconds(30));
        let pause = loaded.run_until(|cluster| cluster.now() >= end);
        loaded.assert_paced(pause);
        // The last few commands race with the end of their broker's session.
        let served = loaded.served_by("a") + loaded.served_by("b");
        assert!(served <= 16, "{served} unloads at {asked} were dropped");
    }
}

#[test]
fn twenty_destinations_do_not_overrun_one_source() {
    let names: Vec<String> = ('a'..=quick_or_full('d', 'u')).map(String::from).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let mut loaded = Loaded::new(&names);
    let pause = loaded.close(seconds(30));
    loaded.assert_no_loss();
    // Each destination starts with two moves and then tries four, which makes a queue of 2.4 s.
    assert!(pause < PAUSE_MAX * 2, "a bundle paused for {pause:?}");
    assert!(loaded.reported().is_empty());
}

#[test]
fn slow_flushes_stay_paced_in_a_long_drain() {
    let pool = HookPool {
        patience: seconds(30),
        release: Span::millis(9_000, 9_000),
        ..POOL
    };
    let mut loaded = Loaded::with_pool(&["a", "b"], pool);
    loaded.drain("a", seconds(3600));
    loaded.assert_no_loss();
}

#[test]
fn bundles_do_not_queue_for_the_pool_of_their_destination() {
    let pool = HookPool {
        acquire: POOL.release,
        release: POOL.acquire,
        ..POOL
    };
    let mut loaded = Loaded::with_pool(&["a", "b"], pool);
    let pause = loaded.drain("a", seconds(60));
    loaded.assert_paced(pause);
}

#[test]
fn unhealthy_broker_hands_over_and_returns_when_it_recovers() {
    let mut loaded = Loaded::new(&["a", "b"]);
    loaded
        .service()
        .fail_health_check(&broker("a"), seconds(60));
    let pause = loaded.until_session_ends();
    loaded.assert_paced(pause);
    loaded.cluster.advance(seconds(10)).unwrap();
    assert_eq!(loaded.served_by("b"), 256);
    assert!(!loaded.cluster.is_ready(&broker("a")));

    loaded.cluster.advance(seconds(60)).unwrap();
    let back = change(&mut loaded.cluster, "b", &loaded.bundles[0], transfer("a"));
    assert_eq!(back.outcome(), "done");
}

#[test]
fn broker_whose_health_check_hangs_flushes_every_bundle() {
    let mut loaded = Loaded::new(&["a", "b"]);
    loaded
        .service()
        .hang_health_check(&broker("a"), seconds(60));
    loaded.until_session_ends();
    loaded.assert_no_loss();
}

#[test]
fn last_broker_serves_again_after_it_was_unhealthy() {
    let mut loaded = Loaded::new(&["a"]);
    loaded
        .service()
        .fail_health_check(&broker("a"), seconds(60));
    let pause = loaded.until_session_ends();
    loaded.assert_paced(pause);
    loaded.cluster.advance(seconds(90)).unwrap();
    assert_eq!(loaded.served_by("a"), 256);
}

/// The flushes need 7.7 s, but the timeout is 3 s.
#[test]
fn close_without_enough_time_reports_what_it_loses() {
    let mut loaded = Loaded::new(&["a", "b"]);
    loaded.close(seconds(3));
    let lost = loaded.service().lost_bundles();
    assert!(!lost.is_empty());
    assert!(lost.is_subset(&loaded.reported()));
}

#[test]
fn close_reports_a_flush_that_failed_in_the_drain() {
    let mut loaded = Loaded::new(&["a", "b"]);
    let failing = loaded.bundles[0].clone();
    let fault = HookFault::fails().in_hook(HookKind::Release);
    loaded
        .cluster
        .break_hooks(fault.for_keys_of(failing.clone()));
    loaded.drain("b", seconds(60));
    loaded.close(seconds(30));
    let expected = BTreeSet::from([failing]);
    assert_eq!(loaded.service().lost_bundles(), expected);
    assert_eq!(loaded.reported(), expected);
}

/// The simulator checks that each loss is listed as a problem.
#[test]
fn writes_lost_behind_a_hung_hook_are_reported() {
    // Protocol version 1 cannot move a bundle whose split hangs.
    let split = PREPARES.then_some(HookKind::Split);
    for kind in split.into_iter().chain([HookKind::Release]) {
        let mut cluster = owned_by(&["a", "b"], &["a"]);
        let whole = bundle(0, 1);
        SimulatedService::new(&mut cluster).write_to_all_keys();
        cluster.break_hooks(HookFault::hangs().in_hook(kind).on_broker(broker("a")));
        if kind == HookKind::Split {
            let cuts = halves(&whole);
            ask(&mut cluster, "a", &whole, Action::Split { cuts });
            cluster.advance(seconds(70)).unwrap();
        }
        ask(&mut cluster, "b", &whole, transfer("b"));
        cluster.advance(seconds(200)).unwrap();
        let lost = SimulatedService::new(&mut cluster).lost_bundles();
        assert_eq!(lost, BTreeSet::from([whole]), "{kind:?}");
    }
}

/// The deadline starts all flushes within 100 s, but they take 208 s. So the last ones queue for
/// much longer than `hook_limit`.
#[test]
fn flushes_in_a_moving_queue_are_not_overdue() {
    let pool = HookPool {
        patience: seconds(300),
        release: Span::millis(8_000, 8_000),
        ..POOL
    };
    let mut loaded = Loaded::with_pool(&["a", "b"], pool);
    loaded.drain("a", seconds(300));
    loaded.cluster.advance(seconds(100)).unwrap();
    loaded.assert_no_loss();
}

#[test]
fn hung_flush_is_overdue_although_later_ones_keep_ending() {
    let pool = HookPool {
        patience: seconds(300),
        release: Span::millis(8_000, 8_000),
        ..POOL
    };
    let mut loaded = Loaded::with_pool(&["a", "b"], pool);
    let hung = loaded.bundles[0].clone();
    let fault = HookFault::hangs().in_hook(HookKind::Release);
    loaded.cluster.break_hooks(fault.for_keys_of(hung.clone()));
    ask(&mut loaded.cluster, "a", &hung, transfer("b"));
    loaded.cluster.advance(seconds(1)).unwrap();
    loaded.cluster.close(&broker("a"), seconds(300));
    until_owned(
        &mut loaded.cluster,
        config().hook_limit + seconds(1),
        &hung,
        "b",
    );
}

#[test]
fn one_slow_flush_does_not_start_all_others() {
    let mut loaded = Loaded::new(&["a", "b"]);
    let fault = HookFault::takes(seconds(2)).in_hook(HookKind::Release);
    loaded
        .cluster
        .break_hooks(fault.for_keys_of(loaded.bundles[3].clone()));
    let pause = loaded.close(seconds(30));
    loaded.assert_no_loss();
    // Starting all would make a queue of more than 6 s.
    assert!(pause < PAUSE_MAX * 2, "a bundle paused for {pause:?}");
}

/// The flushes take 14 s. If they start evenly over 10 s, the last one waits for 4 s, which the pool
/// just allows.
#[test]
fn ordinary_flushes_start_over_a_full_third_of_the_timeout() {
    let pool = HookPool {
        release: Span::millis(550, 550),
        ..POOL
    };
    let mut loaded = Loaded::with_pool(&["a", "b"], pool);
    loaded.close(seconds(30));
    loaded.assert_no_loss();
}
