//! The events that brokers emit by the crate `tracing`, and their status as metrics of the crate
//! `metrics`. `tests/docs.rs` compares names and fields in src/channel/METRICS.md with the source;
//! this test sees them arrive.
//!
//! A program of its own, as a process has one subscriber and one recorder.
#![cfg(test)]
#![expect(
    clippy::disallowed_types,
    reason = "the lock that collects belongs to the test"
)]

use deedbook::channel::{Channel, Cluster, METRICS, MetricKind, Status};
use deedbook::ids::{
    BrokerId, BundleId, Cuts, Holder, KeyRange, Namespace, Position, SessionToken,
};
use deedbook::log::{Append, Guard};
use deedbook::state::{Body, Entry};
use deedbook::table::Notice;
use deedbook_test_support::until;
use metrics::{Counter, CounterFn, Gauge, GaugeFn, Histogram, Key, KeyName, Metadata, Recorder};
use metrics::{SharedString, Unit};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tracing::field::{Field, Visit};
use tracing::span;

/// A generous timeout; reaching it fails the test.
const LIMIT: Duration = Duration::from_secs(30);

/// An event: its name, and its fields as they are shown.
type Event = (&'static str, BTreeMap<&'static str, String>);

/// Keeps all events of the library.
#[derive(Clone, Default)]
struct Collector(Arc<Mutex<Vec<Event>>>);

struct Fields(BTreeMap<&'static str, String>);

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        self.0.insert(field.name(), format!("{value:?}"));
    }
}

impl tracing::Subscriber for Collector {
    fn enabled(&self, metadata: &tracing::Metadata<'_>) -> bool {
        metadata.target() == "deedbook"
    }
    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }
    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}
    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}
    fn event(&self, event: &tracing::Event<'_>) {
        let mut fields = Fields(BTreeMap::new());
        event.record(&mut fields);
        let mut events = self.0.lock().unwrap();
        events.push((event.metadata().name(), fields.0));
    }
    fn enter(&self, _: &span::Id) {}
    fn exit(&self, _: &span::Id) {}
}

/// Keeps the newest number of each metric, by name and labels.
#[derive(Clone, Default)]
struct Numbers(Arc<Mutex<BTreeMap<String, f64>>>);

struct Cell(Numbers, String);

impl Cell {
    fn set_to(&self, value: f64) {
        let mut numbers = self.0.0.lock().unwrap();
        numbers.insert(self.1.clone(), value);
    }
}

impl CounterFn for Cell {
    fn increment(&self, _: u64) {
        unreachable!("counters are only set");
    }
    fn absolute(&self, value: u64) {
        self.set_to(value as f64);
    }
}

impl GaugeFn for Cell {
    fn increment(&self, _: f64) {
        unreachable!("gauges are only set");
    }
    fn decrement(&self, _: f64) {
        unreachable!("gauges are only set");
    }
    fn set(&self, value: f64) {
        self.set_to(value);
    }
}

impl Numbers {
    fn cell(&self, key: &Key) -> Arc<Cell> {
        let labels = key.labels();
        let labels = labels.map(|label| format!(" {}={}", label.key(), label.value()));
        let name = key.name().to_owned() + &labels.collect::<String>();
        Arc::new(Cell(self.clone(), name))
    }
}

impl Recorder for Numbers {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        Counter::from_arc(self.cell(key))
    }
    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        Gauge::from_arc(self.cell(key))
    }
    fn register_histogram(&self, _: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::noop()
    }
}

fn start(name: &str, cluster: &Cluster) -> Channel {
    let broker = BrokerId::new(name).unwrap();
    let channel = Channel::join(cluster.clone(), broker).start().unwrap();
    assert!(channel.wait_ready(LIMIT));
    channel
}

/// Checks that the end of a session resets the gauge of its age, because a recorder keeps a gauge's
/// last value.
fn check_session_age(mut status: Status) {
    let numbers = Numbers::default();
    for (age, expected) in [(Some(Duration::from_secs(7)), 7.0), (None, 0.0)] {
        status.session_age = age;
        metrics::with_local_recorder(&numbers, || status.record());
        let numbers = numbers.0.lock().unwrap();
        assert_eq!(numbers["deedbook_session_age_seconds broker=b:1"], expected);
    }
}

/// Checks the metrics that a recorder gets from the status of `b:1`, which holds two bundles and
/// has read one rejection.
fn compare_with_metrics(status: &Status) {
    check_session_age(status.clone());
    let numbers = Numbers::default();
    metrics::with_local_recorder(&numbers, || status.record());
    let numbers = numbers.0.lock().unwrap().clone();
    let number = |name: &str| numbers.get(&format!("{name} broker=b:1")).copied();
    assert_eq!(number("deedbook_ready"), Some(1.0));
    assert_eq!(number("deedbook_owned_bundles"), Some(2.0));
    assert_eq!(number("deedbook_unreleased_bundles_total"), Some(0.0));
    let next = status.next.get() as f64;
    assert_eq!(number("deedbook_log_position"), Some(next));
    assert!(number("deedbook_log_lag_seconds").is_some_and(|lag| lag < 5.0));
    let conflicts = "deedbook_conflicts_total broker=b:1 reason=namespace_exists";
    assert_eq!(numbers.get(conflicts), Some(&1.0));
    // The alert needs a zero before the first failure.
    let broken = "deedbook_forwarded_requests_total broker=b:1 outcome=broken";
    assert_eq!(numbers.get(broken), Some(&0.0));
    // Each sample arrives, with the kind of its metric.
    assert_eq!(numbers.len(), status.samples().len());
    let balances = |name: &str| name.starts_with("deedbook_balance");
    let present: BTreeSet<&str> = status.samples().iter().map(|s| s.metric.name).collect();
    let seldom = [
        "deedbook_in_flight_bundles",
        "deedbook_look_ups_total",
        "deedbook_own_splits_total",
    ];
    for metric in METRICS {
        let expected = !balances(metric.name) && !seldom.contains(&metric.name);
        assert!(present.contains(metric.name) || !expected, "{metric:?}");
        let is_total = metric.name.ends_with("_total");
        assert_eq!(is_total, metric.kind == MetricKind::Counter, "{metric:?}");
    }
}

/// Appends a notice, and returns its position. The rules reject every notice, but it must not count
/// as a conflict.
fn append_notice(cluster: &Cluster, bundle: &BundleId) -> Position {
    let guest = BrokerId::new("gateway:1").unwrap();
    let notice = Notice::Requested.to_change(bundle, &guest, Position::ZERO);
    let entry = Arc::new(Entry {
        author: Holder::new(guest, SessionToken::new(1_000)),
        counter: 1,
        epoch: None,
        body: Body::Changes(vec![notice]),
    });
    let guard = Guard::None;
    let appended = cluster.log().append(Append { entry, guard });
    appended.wait().unwrap().unwrap().position
}

/// One broker starts, owns a bundle, loses a conflict, and closes.
#[test]
fn events_report_changes_and_metrics_report_state() {
    let collector = Collector::default();
    tracing::subscriber::set_global_default(collector.clone()).unwrap();
    let cluster = Cluster::memory();
    let a = start("a:1", &cluster);
    // A broker is ready before it campaigns.
    let acts = |(name, _): &Event| *name == "deedbook.lead.acts";
    until("the first broker leads", || {
        collector.0.lock().unwrap().iter().any(acts)
    });
    let b = start("b:1", &cluster);
    let namespace = Namespace::new("acme/orders").unwrap();
    let done = a.create_namespace(&namespace, None).wait().unwrap();
    let created = done.unwrap().position;
    // The log has a second creation, which is rejected.
    b.create_namespace(&namespace, None)
        .wait()
        .unwrap()
        .unwrap_err();
    let bundle = BundleId::new(namespace, KeyRange::FULL);
    let assigned = a.on(&bundle).assign(BrokerId::new("a:1").unwrap());
    let position = assigned.wait().unwrap().unwrap().position;
    // The second broker knows both, since it came later.
    b.refresh(position).wait().unwrap();
    let moved = b.transfer(&bundle, &BrokerId::new("b:1").unwrap());
    moved.wait().unwrap().unwrap();
    // The split comes after the acquire hook, which has ended by then.
    let halves = Cuts::even(KeyRange::FULL, 2).unwrap();
    b.split(&bundle, halves).wait().unwrap().unwrap();

    let notice_position = append_notice(&cluster, &bundle);
    b.refresh(notice_position).wait().unwrap();

    compare_with_metrics(&b.status());
    let report = a.close(LIMIT).wait().unwrap();
    assert_eq!(report.left, []);
    drop((a, b));
    let events = collector.0.lock().unwrap().clone();
    let mut names_by_message = BTreeMap::new();
    for (name, fields) in &events {
        let message = fields.get("message").expect(name);
        assert!(message.contains(' '), "{name}: {message}");
        assert_eq!(*names_by_message.entry(message).or_insert(name), name);
    }
    let was_emitted = |name: &str, field: &str, value: &str| {
        let mut events = events.iter();
        let is_it = |(event, fields): &Event| {
            *event == name && fields.get(field).is_some_and(|shown| shown == value)
        };
        assert!(events.any(is_it), "{name} {field}={value}: {events:?}");
    };
    was_emitted("deedbook.session.began", "broker", "a:1");
    was_emitted("deedbook.lead.began", "broker", "a:1");
    was_emitted("deedbook.lead.acts", "broker", "a:1");
    was_emitted("deedbook.broker.ready", "ready", "true");
    was_emitted("deedbook.bundle.changed", "position", &created.to_string());
    was_emitted("deedbook.bundle.changed", "after", "Assigning");
    was_emitted("deedbook.hook.began", "kind", "acquire");
    was_emitted("deedbook.hook.began", "kind", "release");
    was_emitted("deedbook.question.answered", "outcome", "conflict");
    was_emitted("deedbook.broker.bundles", "released", "1");
    was_emitted("deedbook.broker.closed", "left", "0");
    let names: BTreeSet<&str> = events.iter().map(|(name, _)| *name).collect();
    assert!(names.contains("deedbook.entry.rejected"), "{names:?}");
    for (_, fields) in events
        .iter()
        .filter(|(name, _)| *name == "deedbook.entry.rejected")
    {
        assert_ne!(fields["position"], notice_position.to_string());
    }
    assert!(names.contains("deedbook.hook.done"), "{names:?}");
}
