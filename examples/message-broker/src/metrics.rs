//! A broker's status in the text format of Prometheus. If your service already uses the `metrics`
//! crate, enable deedbook's feature `metrics` instead.

use deedbook::Status;

pub(super) fn render(status: &Status) -> String {
    let mut text = String::new();
    let mut previous = "";
    for sample in status.samples() {
        let metric = sample.metric;
        let name = metric.name;
        if name != previous {
            text += &format!("# HELP {name} {}\n", metric.help);
            text += &format!("# TYPE {name} {}\n", metric.kind);
            previous = name;
        }
        // Label values are fixed words, such as `done`, so they need no escaping.
        let labels = match metric.label.zip(sample.label) {
            Some((label, value)) => format!("{{{label}=\"{value}\"}}"),
            None => String::new(),
        };
        text += &format!("{name}{labels} {}\n", sample.value);
    }
    text
}
