//! A broker's status for Prometheus.
//!
//! This process can run three brokers, and each is a scrape target of its own. So each scrape gets
//! its own recorder, and needs no label for the broker. A service with a global recorder enables
//! deedbook's feature `metrics` instead, and calls `status.record()`.

use deedbook::Status;
use deedbook::channel::{MetricKind, Sample};
use metrics_exporter_prometheus::PrometheusBuilder;

pub(super) fn render(status: &Status) -> String {
    let recorder = PrometheusBuilder::new().build_recorder();
    metrics::with_local_recorder(&recorder, || status.samples().into_iter().for_each(record));
    recorder.handle().render()
}

fn record(sample: Sample) {
    let metric = sample.metric;
    let labels = Vec::from_iter(metric.label.zip(sample.label));
    match metric.kind {
        MetricKind::Counter => {
            metrics::describe_counter!(metric.name, metric.help);
            metrics::counter!(metric.name, &labels).absolute(sample.value as u64);
        }
        MetricKind::Gauge => {
            metrics::describe_gauge!(metric.name, metric.help);
            metrics::gauge!(metric.name, &labels).set(sample.value);
        }
    }
}
