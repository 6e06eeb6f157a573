//! The feature `metrics` with the real Prometheus exporter. tests/observability.rs of the library
//! covers version 0.24 of `metrics`.

use deedbook::{Channel, Cluster};
use deedbook_test_support::TIMEOUT;
use metrics_exporter_prometheus::PrometheusBuilder;

#[test]
fn every_sample_reaches_the_exporter() {
    let channel = Channel::join(Cluster::memory(), "b:1".parse().unwrap())
        .start()
        .unwrap();
    assert!(channel.wait_ready(TIMEOUT));
    let status = channel.status();
    let recorder = PrometheusBuilder::new().build_recorder();
    metrics::with_local_recorder(&recorder, || status.record());
    let text = recorder.handle().render();

    assert!(
        text.contains("deedbook_ready{broker=\"b:1\"} 1\n"),
        "{text}"
    );
    for sample in status.samples() {
        let metric = sample.metric;
        let name = metric.name;
        let label = metric.label.zip(sample.label);
        let label = label.map_or_else(String::new, |(key, value)| format!(",{key}=\"{value}\""));
        for line in [
            format!("# HELP {name} {}\n", metric.help),
            format!("# TYPE {name} {}\n", metric.kind),
            format!("{name}{{broker=\"b:1\"{label}}} {}\n", sample.value),
        ] {
            assert!(text.contains(&line), "{line} is not in:\n{text}");
        }
    }
}
