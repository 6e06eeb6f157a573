//! Brokers that measure the CPU time of their bundles. The time is real, but only CPU clocks are
//! compared, so the load of the machine does not matter.

use super::metered_cluster::{INTERVAL, TestCluster, fill};
use crate::setup::*;
use deedbook::balance::Splitter;
use deedbook::channel::{Builder, StartError};
use deedbook::planner::{LoadReport, split};
use deedbook::{Channel, Cluster, Served, Strategy};
use deedbook_test_support::use_cpu;
use std::cell::Cell;
use std::future::{pending, poll_fn};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::{Pin, pin};
use std::sync::{Arc, mpsc};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

/// The unit of CPU time in which loads are compared. It is far above the error of a measurement.
const UNIT: Duration = Duration::from_millis(40);

impl TestCluster {
    fn start_by_cpu(&self, builder: Builder) -> Channel {
        self.start_configured(builder.balance_by_cpu())
    }
}

/// A broker, and two of its bundles that have been open for a whole window.
struct Measured {
    cluster: TestCluster,
    broker: Channel,
    bundles: [Served; 2],
}

impl Measured {
    fn start() -> Self {
        let cluster = TestCluster::new();
        let broker = cluster.start_by_cpu(cluster.join("a"));
        fill(&broker);
        let bundles = [0, 1].map(|index| broker.served().remove(index));
        for _ in 0..2 {
            cluster.measure_after(INTERVAL, [&broker]);
        }
        Self {
            cluster,
            broker,
            bundles,
        }
    }

    /// Ends a measurement interval, and returns each bundle's CPU time in the last two intervals,
    /// in multiples of [`UNIT`].
    fn units(&self) -> [u32; 2] {
        self.cluster.measure_after(INTERVAL, [&self.broker]);
        let profile = &self.cluster.cluster.loads().profiles()[&name("a")];
        self.bundles.each_ref().map(|served| {
            let cores = profile.metrics["load"].bundles[served.bundle()];
            (cores * (2 * INTERVAL).div_duration_f64(UNIT)).round() as u32
        })
    }

    /// Returns how many messages the last report counts in the two intervals that it covers.
    fn messages(&self) -> u32 {
        let load = self.cluster.last_report(&self.broker).unwrap().load;
        (load.traffic.messages() * (2 * INTERVAL).as_secs_f64()).round() as u32
    }
}

fn poll_once<F: Future>(future: Pin<&mut F>) -> Poll<F::Output> {
    future.poll(&mut Context::from_waker(Waker::noop()))
}

#[test]
fn nested_measurements_count_once_for_the_innermost_bundle() {
    let measured = Measured::start();
    let [outer, inner] = &measured.bundles;
    let request = outer.measure_cpu(async {
        outer.measure_cpu(async { use_cpu(UNIT) }).await;
        inner.measure_cpu_sync(|| use_cpu(3 * UNIT));
        outer.measure_cpu_sync(|| use_cpu(UNIT));
        7
    });
    assert_eq!(poll_once(pin!(request)), Poll::Ready(7));
    use_cpu(UNIT);
    assert_eq!(measured.units(), [2, 3]);
    assert_eq!(measured.messages(), 2);
}

#[test]
fn future_that_moves_between_threads_is_one_request() {
    let measured = Measured::start();
    let mut request = pin!(measured.bundles[0].measure_cpu(poll_fn(|_| {
        use_cpu(UNIT);
        Poll::<()>::Pending
    })));
    for _ in 0..3 {
        std::thread::scope(|scope| _ = scope.spawn(|| poll_once(request.as_mut())));
    }
    assert_eq!((measured.units(), measured.messages()), ([3, 0], 1));
}

#[test]
fn waiting_for_a_spawned_task_does_not_count() {
    let measured = Measured::start();
    let [waiting, working] = &measured.bundles;
    let runtime = runtime();
    waiting.measure_cpu_sync(|| {
        let task = runtime.spawn(working.measure_cpu(async { use_cpu(2 * UNIT) }));
        runtime.block_on(task).unwrap();
    });
    assert_eq!(measured.units(), [0, 2]);
}

#[test]
fn many_short_pieces_add_up() {
    let measured = Measured::start();
    for _ in 0..1_000 {
        measured.bundles[0].measure_cpu_sync(|| use_cpu(UNIT / 1_000));
        use_cpu(UNIT / 1_000);
    }
    assert_eq!(measured.units(), [1, 0]);
}

#[test]
fn long_task_counts_as_it_goes_and_is_not_the_cost_of_a_request() {
    let measured = Measured::start();
    let bundle = &measured.bundles[0];
    let mut polls = 0;
    let mut task = pin!(bundle.measure_cpu(poll_fn(|_| {
        use_cpu(UNIT);
        polls += 1;
        if polls < 4 {
            Poll::Pending
        } else {
            Poll::Ready(())
        }
    })));
    for expected in [1, 2, 2, 2] {
        let _ = poll_once(task.as_mut());
        assert_eq!(measured.units(), [expected, 0]);
    }
    let _ = poll_once(pin!(bundle.measure_cpu(pending::<()>())));
    assert_eq!(measured.units(), [1, 0]);
}

#[test]
fn long_closure_counts_as_it_goes_and_only_once() {
    let measured = Measured::start();
    let bundle = measured.bundles[0].clone();
    let (orders, ordered) = mpsc::channel();
    let (done, results) = mpsc::channel();
    let worker = std::thread::spawn(move || {
        bundle.measure_cpu_sync(|| {
            for time in ordered {
                use_cpu(time);
                done.send(()).unwrap();
            }
        });
    });
    for expected in [1, 2, 2] {
        orders.send(UNIT).unwrap();
        results.recv_timeout(LIMIT).unwrap();
        assert_eq!(measured.units(), [expected, 0]);
    }
    drop(orders);
    worker.join().unwrap();
    assert_eq!(measured.units(), [1, 0]);
}

#[test]
fn requests_inside_a_long_task_count_once_each_whether_they_finish_or_hang() {
    let measured = Measured::start();
    let bundle = &measured.bundles[0];
    let handler: Cell<fn(&Served)> = Cell::new(|_| ());
    let mut connection = pin!(bundle.measure_cpu(poll_fn(|_| {
        handler.get()(bundle);
        Poll::<()>::Pending
    })));
    let mut window_after = |requests, handle| {
        handler.set(handle);
        (0..requests).for_each(|_| _ = poll_once(connection.as_mut()));
        measured.units();
        (measured.units(), measured.messages())
    };
    assert_eq!(window_after(1, |_| ()), ([0, 0], 1));

    let finishes = |bundle: &Served| {
        let part = || bundle.measure_cpu_sync(|| use_cpu(UNIT / 2));
        bundle.measure_cpu_sync(|| [part(), part()]);
    };
    assert_eq!(window_after(2, finishes), ([2, 0], 2));

    let hangs = |bundle: &Served| {
        let part = bundle.measure_cpu(pending::<()>());
        let _ = poll_once(pin!(bundle.measure_cpu(part)));
    };
    assert_eq!(window_after(3, hangs), ([3, 0], 3));
}

#[test]
fn part_of_a_request_stays_a_part_however_long_it_hangs() {
    let measured = Measured::start();
    let bundle = &measured.bundles[0];
    let mut request = pin!(bundle.measure_cpu(bundle.measure_cpu(pending::<()>())));
    for expected in [1, 1, 0, 0] {
        let _ = poll_once(request.as_mut());
        measured.units();
        assert_eq!(measured.messages(), expected);
    }
}

/// A thread for each connection is nearly always inside a request when the meter looks.
#[test]
fn long_closure_counts_its_requests_and_the_time_between_them() {
    let measured = Measured::start();
    let bundle = measured.bundles[0].clone();
    let (orders, ordered) = mpsc::channel();
    let (done, results) = mpsc::channel();
    let worker = std::thread::spawn(move || {
        let wait = || done.send(()).is_ok() && ordered.recv().is_ok();
        bundle.measure_cpu_sync(|| {
            let mut is_open = wait();
            while is_open {
                use_cpu(UNIT);
                is_open = bundle.measure_cpu_sync(wait);
            }
        });
    });
    results.recv_timeout(LIMIT).unwrap();
    for _ in 0..2 {
        measured.units();
    }
    for expected in [1, 2, 2] {
        orders.send(()).unwrap();
        results.recv_timeout(LIMIT).unwrap();
        assert_eq!(measured.units(), [expected, 0]);
        assert_eq!(measured.messages(), expected);
    }
    drop(orders);
    worker.join().unwrap();
}

#[test]
fn requests_that_are_dropped_hang_or_panic_count_with_the_last_known_cost() {
    let measured = Measured::start();
    let bundle = &measured.bundles[0];
    bundle.measure_cpu_sync(|| use_cpu(UNIT));
    for expected in [1, 1, 0] {
        assert_eq!(measured.units(), [expected, 0]);
    }
    let _ = poll_once(pin!(bundle.measure_cpu(pending::<()>())));
    let mut hanging = pin!(bundle.measure_cpu(pending::<()>()));
    let _ = poll_once(hanging.as_mut());
    let panic = || bundle.measure_cpu_sync(|| std::panic::resume_unwind(Box::new(())));
    assert!(catch_unwind::<_, ()>(AssertUnwindSafe(panic)).is_err());
    use_cpu(UNIT);
    assert_eq!(measured.units(), [3, 0]);
}

#[test]
fn broker_that_has_never_finished_a_request_takes_the_cost_from_the_others() {
    let measured = Measured::start();
    let cluster = &measured.cluster;
    let other = cluster.start_by_cpu(cluster.join("b"));
    other.on(&whole()).assign(name("b")).wait_result().unwrap();
    here(&other, 0).measure_cpu_sync(|| use_cpu(UNIT));
    cluster.measure_after(INTERVAL, [&measured.broker, &other]);
    let _ = poll_once(pin!(measured.bundles[0].measure_cpu(pending::<()>())));
    assert_eq!(measured.units(), [1, 0]);
}

/// Returns a report by which a broker is fully loaded if it uses this much CPU time in each
/// interval.
fn limit(time: Duration) -> LoadReport {
    LoadReport::new().limit("cpu", time.div_duration_f64(INTERVAL))
}

#[test]
fn stated_capacity_is_the_limit_of_the_cpu_and_of_the_metric() {
    let measured = Measured::start();
    measured.broker.report(LoadReport::new().limit("cpu", 0.5));
    let [load] = measured.cluster.measure_after(INTERVAL, [&measured.broker]);
    let metrics = &measured.cluster.cluster.loads().profiles()[&name("a")].metrics;
    assert_eq!(load.cpu.unwrap().limit, 0.5);
    assert_eq!(metrics["load"].limit, Some(0.5));
    assert!(!metrics.contains_key("cpu"));
}

#[test]
fn costly_bundles_are_separated_and_the_cheap_ones_stay() {
    assert_costly_bundles_are_separated(|builder| builder);
}

#[test]
fn payback_separates_costly_bundles() {
    assert_costly_bundles_are_separated(|builder| builder.balance(Strategy::Payback));
}

/// Checks that balancing separates two of 24 bundles, which have one request each but nearly all
/// the work.
fn assert_costly_bundles_are_separated(strategy: fn(Builder) -> Builder) {
    let cluster = TestCluster::new();
    let a = cluster.start_by_cpu(strategy(cluster.join("a")));
    fill(&a);
    let costly = [0, 1].map(|index| a.owned().remove(index));
    let b = cluster.start_by_cpu(strategy(cluster.join("b")));
    until(|| {
        for broker in [&a, &b] {
            broker.report(limit(2 * UNIT));
            for served in broker.served() {
                match costly.contains(served.bundle()) {
                    true => served.measure_cpu_sync(|| use_cpu(UNIT)),
                    false => served.record_traffic(1_000, 0),
                }
            }
        }
        cluster.measure_after(INTERVAL, [&a, &b]);
        until(|| a.served().len() + b.served().len() == 24);
        !b.served().is_empty()
    });
    assert!(matches!(&b.owned()[..], [only] if costly.contains(only)));
}

#[test]
fn bundle_is_split_for_its_requests_or_its_time_but_not_for_an_outage() {
    let scenes = [(1.0, 0, 100, true), (1e9, 8, 0, true), (1e9, 1, 100, false)];
    for (message_rate_max, tenths, dropped, is_split) in scenes {
        let cluster = TestCluster::new();
        let config = split::Config {
            message_rate_max,
            ..split::Config::default()
        };
        let a = cluster.start_by_cpu(cluster.join("a").split(Splitter::new(config).unwrap()));
        a.report(limit(UNIT));
        for _ in 0..12 {
            here(&a, 1).measure_cpu_sync(|| use_cpu(UNIT * tenths / 10));
            // A bundle with a single key is never split.
            drop(here(&a, 2));
            for _ in 0..dropped {
                let _ = poll_once(pin!(here(&a, 2).measure_cpu(pending::<()>())));
            }
            cluster.measure_after(INTERVAL, [&a]);
            until(|| a.splitting().unwrap().under_way.is_empty());
        }
        assert_eq!(!a.splitting().unwrap().reports.is_empty(), is_split);
    }
}

#[test]
fn bundle_with_only_a_long_task_is_split_for_its_time() {
    for (tenths, is_split) in [(8, true), (2, false)] {
        let cluster = TestCluster::new();
        let splitter = Splitter::new(split::Config::default()).unwrap();
        let a = cluster.start_by_cpu(cluster.join("a").split(splitter));
        a.report(limit(UNIT));
        // A bundle with a single key is never split.
        drop(here(&a, 2));
        let mut task = pin!(here(&a, 1).measure_cpu(poll_fn(|_| {
            use_cpu(UNIT * tenths / 10);
            Poll::<()>::Pending
        })));
        for _ in 0..12 {
            let _ = poll_once(task.as_mut());
            cluster.measure_after(INTERVAL, [&a]);
            until(|| a.splitting().unwrap().under_way.is_empty());
        }
        assert_eq!(!a.splitting().unwrap().reports.is_empty(), is_split);
    }
}

#[test]
fn routing_without_measuring_is_a_problem() {
    let measured = Measured::start();
    let is_listed = || {
        for _ in 0..3 {
            measured.units();
        }
        has_problem(&measured.broker, "`Served::measure_cpu`")
    };
    assert!(!is_listed());
    let served = here(&measured.broker, 0);
    assert!(is_listed());
    served.measure_cpu_sync(|| ());
    assert!(!is_listed());
}

/// A system without CPU clocks for threads also reports its load by requests.
#[test]
fn limit_of_the_message_rate_scores_by_requests() {
    let measured = Measured::start();
    measured
        .broker
        .report(LoadReport::new().limit("load", 10.0));
    (0..120).for_each(|_| measured.bundles[0].measure_cpu_sync(|| ()));
    let [load] = measured.cluster.measure_after(INTERVAL, [&measured.broker]);
    let profile = &measured.cluster.cluster.loads().profiles()[&name("a")];
    assert_eq!((load.cpu, profile.metrics["load"].usage), (None, Some(2.0)));
}

#[test]
fn other_meters_ignore_measurements_and_cannot_be_combined_with_it() {
    let cluster = TestCluster::new();
    let a = cluster.start_configured(cluster.join("a").balance_by_traffic());
    let served = here(&a, 0);
    let request = served.measure_cpu(async { served.measure_cpu_sync(|| 7) });
    assert_eq!(poll_once(pin!(request)), Poll::Ready(7));
    let [load] = cluster.measure_after(INTERVAL, [&a]);
    assert_eq!(load.traffic.messages(), 0.0);
    assert!(
        cluster.cluster.loads().profiles()[&name("a")]
            .labels
            .is_empty()
    );

    let by_cpu = || cluster.join("b").balance_by_cpu();
    for builder in [by_cpu().balance_by_traffic(), by_cpu().balance_by(|_| 1.0)] {
        let Err(StartError::Config { field, .. }) = builder.start() else {
            panic!("the broker has started");
        };
        assert_eq!(field, "balance_by_cpu");
    }
}

#[test]
fn measured_future_stores_its_work_only_once() {
    let a = start(Channel::join(Cluster::memory(), name("a")));
    let work = std::future::ready([0_u8; 4096]);
    let size = size_of_val(&work);
    let added = size_of_val(&here(&a, 0).measure_cpu(work)) - size;
    // A measurement consists of a pointer, two numbers and a few flags.
    assert!(added <= 64, "{added} bytes");
}

#[test]
fn completed_future_does_not_keep_its_work() {
    let a = start(Channel::join(Cluster::memory(), name("a")).balance_by_cpu());
    let captured = Arc::new(7);
    let watched = Arc::downgrade(&captured);
    let work = poll_fn(move |_| Poll::Ready(*captured));
    let mut measured = Box::pin(here(&a, 0).measure_cpu(work));
    assert_eq!(runtime().block_on(&mut measured), 7);
    assert_eq!(watched.upgrade(), None);
}
