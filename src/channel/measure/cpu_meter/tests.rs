//! Tests the arithmetic of the meter, on periods of one second. Results are in thousandths of a
//! core.

use super::*;

const SECOND: Duration = Duration::from_secs(1);
const LISTED: Presence = Presence::Listed { open_for: SECOND };

/// A broker with one core.
#[derive(Default)]
struct Broker {
    meter: CpuMeter,
    demands: [Demand; 2],
    /// The number of messages that the application records for each bundle.
    messages: u64,
}

/// Returns the `Work` of `requests` successful requests that each take `millis` milliseconds of CPU
/// time.
fn finished(requests: f64, millis: f64) -> Work {
    let time = requests * millis / 1e3;
    Work {
        requests,
        finished: requests,
        time,
        finished_time: time,
        ..Work::default()
    }
}

fn failed(requests: f64, millis: f64) -> Work {
    let time = requests * millis / 1e3;
    Work {
        requests,
        time,
        failed_time: time,
        ..Work::default()
    }
}

impl Broker {
    /// Creates a broker whose peers need 3 ms for a request, of which 1 ms is overhead.
    fn with_peers() -> Self {
        let mut broker = Self::default();
        broker.meter.peers = Costs {
            rate: 1_000.0,
            overhead: 0.001,
            request: 0.003,
        };
        broker
    }

    /// Measures one period in which the process also uses `rest` thousandths of a core outside the
    /// `bundles`. Returns the load of each bundle and then the total, in thousandths of a core.
    fn report(&mut self, rest: f64, bundles: &[Work]) -> Vec<u32> {
        let listed = Vec::from_iter(bundles.iter().map(|work| (LISTED, *work)));
        self.report_changes(rest, &listed)
    }

    fn report_changes(&mut self, rest: f64, bundles: &[(Presence, Work)]) -> Vec<u32> {
        let bundle = "acme/orders/0x00000000_0xffffffff".parse().unwrap();
        let own: f64 = bundles.iter().map(|(_, work)| work.time).sum();
        let period = Period {
            length: SECOND,
            used: Some(own + rest / 1e3),
            quota: 1.0,
        };
        let samples = bundles.iter().zip(&mut self.demands);
        let samples = samples.map(|(&(presence, work), demand)| Sample {
            bundle: &bundle,
            presence,
            work,
            messages: self.messages,
            demand,
        });
        let load = self.meter.measure(period, samples.collect());
        let cores = load.bundles.iter().map(|(_, cores)| *cores);
        let cores = cores.chain([load.total.usage]);
        cores.map(|cores| (cores * 1e3).round() as u32).collect()
    }
}

#[test]
fn rest_is_shared_by_requests() {
    let bundles = [finished(90.0, 1.0), finished(10.0, 30.0)];
    for mut broker in [Broker::default(), Broker::with_peers()] {
        assert_eq!(broker.report(200.0, &bundles), [270, 320, 590]);
    }
}

#[test]
fn one_request_does_not_discard_the_recorded_traffic() {
    let mut broker = Broker {
        messages: 1_000,
        ..Broker::default()
    };
    let bundles = [finished(1.0, 1.0), Work::default()];
    assert_eq!(broker.report(200.0, &bundles), [101, 100, 201]);
}

#[test]
fn start_stays_on_a_broker_that_joins_a_cluster() {
    let mut broker = Broker::with_peers();
    assert_eq!(broker.report(500.0, &[finished(10.0, 2.0)]), [40, 520]);
}

#[test]
fn base_load_stays_on_a_broker_that_was_empty() {
    let mut broker = Broker::default();
    for rest in [900.0, 400.0, 300.0] {
        assert_eq!(broker.report(rest, &[]), [rest as u32]);
    }
    assert_eq!(broker.report(310.0, &[finished(10.0, 2.0)]), [30, 330]);
}

#[test]
fn start_is_not_taken_for_base_load() {
    for (periods, start) in [(2, 90.0), (5, 800.0)] {
        let mut broker = Broker::default();
        for _ in 0..periods {
            broker.report(start, &[]);
        }
        assert_eq!(broker.report(100.0, &[finished(100.0, 2.0)]), [300, 300]);
    }
}

#[test]
fn arrival_is_extrapolated_with_its_overhead_but_without_the_start() {
    let open_for = SECOND / 4;
    let arrival = [(Presence::Listed { open_for }, finished(25.0, 2.0))];
    let report = |rest| Broker::with_peers().report_changes(rest, &arrival);
    assert_eq!(report(25.0), [300, 300]);
    assert_eq!(report(100.0), [300, 300]);
}

#[test]
fn load_leaves_with_a_bundle_and_stays_in_a_split() {
    let work = finished(100.0, 2.0);
    let report = |both: [Presence; 2]| {
        Broker::with_peers().report_changes(200.0, &both.map(|presence| (presence, work)))
    };
    assert_eq!(report([LISTED, Presence::Omitted]), [300, 300]);
    assert_eq!(report([LISTED, Presence::Unattributed]), [300, 600]);
    assert_eq!(report([Presence::Omitted; 2]), [50]);
}

#[test]
fn unfinished_request_counts_with_at_least_the_cost_of_a_finished_one() {
    for (millis, expected) in [(0.0, 80), (2.0, 80), (5.0, 170)] {
        let work = finished(10.0, 2.0) + failed(30.0, millis);
        assert_eq!(Broker::default().report(0.0, &[work]), [expected; 2]);
    }
}

#[test]
fn load_stays_through_any_outage_and_falls_afterwards() {
    let slow = finished(25.0, 3.0) + failed(75.0, 0.0);
    let only_cheap_ones_finish = finished(5.0, 0.1) + failed(95.0, 0.1);
    for outage in [failed(100.0, 0.0), slow, only_cheap_ones_finish] {
        let mut broker = Broker::with_peers();
        assert_eq!(broker.report(100.0, &[finished(100.0, 3.0)]), [400; 2]);
        for _ in 0..1_000 {
            assert_eq!(broker.report(20.0, &[outage]), [400; 2]);
        }
        assert_eq!(broker.report(100.0, &[finished(100.0, 1.0)]), [200; 2]);
    }
}

#[test]
fn bundle_that_never_finished_a_request_has_the_usual_cost() {
    let mut broker = Broker::with_peers();
    let failing = failed(10.0, 0.0);
    assert_eq!(broker.report(0.0, &[failing]), [30, 30]);
    let both = [failing, finished(10.0, 5.0)];
    assert_eq!(broker.report(0.0, &both), [50, 50, 100]);
    assert_eq!(broker.report(0.0, &[failing]), [50, 50]);
}

#[test]
fn retries_do_not_make_a_bundle_large_enough_to_split() {
    let mut broker = Broker::default();
    broker.report(0.0, &[finished(10.0, 5.0)]);
    let load = broker.report(0.0, &[failed(10_000.0, 0.0)])[0];
    assert!((50..250).contains(&load), "{load}");
    // Time that was really used always counts.
    assert_eq!(broker.report(0.0, &[failed(100.0, 9.0)]), [900; 2]);
}

#[test]
fn background_work_is_not_part_of_the_cost_of_a_request() {
    let background = Work {
        time: 0.1,
        ..Work::default()
    };
    let work = background + finished(1.0, 1.0) + failed(9.0, 0.0);
    assert_eq!(Broker::default().report(0.0, &[work]), [110; 2]);
}
