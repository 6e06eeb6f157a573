//! How brokers were compared, and why each bundle stays.

use super::output::BrokerOutput;
use super::splits::reasons;
use crate::text::{
    Grid, bytes_per_second, count, joined, or_dash, paragraph, percent, points, rate,
};
use deedbook::planner::{Amount, Measure, Move, PairVerdict, SearchVerdict, StopReason};
use std::fmt::{self, Formatter};

/// Writes the pairs of brokers that the avg strategy compared.
pub(super) fn pairs(f: &mut Formatter<'_>, pairs: &[PairVerdict]) -> fmt::Result {
    let hits = |count, needed| format!("{count} of {needed}");
    Grid::new(pairs)
        .name("hot", |pair| &pair.hot)
        .name("cold", |pair| &pair.cold)
        .number("difference", |pair| points(Some(pair.difference)))
        .extra("low hits", |pair| hits(pair.low.count, pair.low.needed))
        .extra("high hits", |pair| hits(pair.high.count, pair.high.needed))
        .number("moves", |pair| or_dash(pair.amount.as_ref().map(amount)))
        .section(f, "Pairs")
}

/// Writes the target and the result of the global strategy's search.
pub(super) fn search(f: &mut Formatter<'_>, search: Option<&SearchVerdict>) -> fmt::Result {
    let Some(search) = search else {
        return Ok(());
    };

    let left = |after: f64| percent(after / search.potential_before);
    let target = format!(
        "target: {:.1} points for each broker; too high: {} before the moves, {} after",
        search.level, search.above_before, search.above_after
    );
    let imbalance = format!(
        "imbalance left: {}, for {} of the traffic; with the avg strategy {}, for {}",
        left(search.potential_after),
        percent(search.moved_share),
        left(search.potential_after_avg),
        percent(search.moved_share_avg),
    );
    f.write_str("\nThe whole cluster\n\n")?;
    paragraph(f, "  ", &target)?;
    paragraph(f, "  ", &imbalance)
}

/// Writes the brokers that should shed load, for strategies that judge one broker at a time.
pub(super) fn triggered(f: &mut Formatter<'_>, brokers: &[BrokerOutput]) -> fmt::Result {
    Grid::new(brokers.iter().filter(|row| row.triggered.is_some()))
        .name("broker", |row| &row.broker)
        .text("reason", |row| or_dash(row.triggered.as_ref()))
        .number("sheds", |row| or_dash(row.amount.as_ref().map(amount)))
        .section(f, "Brokers that should shed load")
}

/// Writes the rule that kept each broker from shedding.
pub(super) fn stopped(f: &mut Formatter<'_>, brokers: &[&BrokerOutput]) -> fmt::Result {
    Grid::new(brokers.iter().filter(|row| row.stopped.is_some()))
        .name("broker", |row| &row.broker)
        .text("reason", |row| or_dash(row.stopped.as_ref()))
        .section(f, "Nothing moves away from")
}

/// Writes the bundles that stay on a broker that should shed.
pub(super) fn kept(f: &mut Formatter<'_>, broker: &BrokerOutput) -> fmt::Result {
    reasons("reason", &broker.kept).section(f, &format!("What stays on {}", broker.broker))
}

/// Writes everything about one broker except its bundles.
pub(super) fn broker(
    f: &mut Formatter<'_>,
    broker_output: &BrokerOutput,
    pairs: &[PairVerdict],
    gives: &[Move],
) -> fmt::Result {
    let mut line = |label, text: &str| statement(f, label, text);
    line("broker", broker_output.broker.as_str())?;
    match (broker_output.score, &broker_output.resource) {
        (Some(score), Some(resource)) => line("score", &format!("{score:.1} points ({resource})"))?,
        // A score from a metric, or from measured CPU time, names no resource.
        (Some(score), None) => line("score", &format!("{score:.1} points"))?,
        (None, _) => line("score", "unknown")?,
    }
    if !broker_output.unknown_resources.is_empty() {
        line("unknown", &broker_output.unknown_resources.join(", "))?;
    }
    if let Some(score) = broker_output.smoothed {
        let text = format!("{score:.1} points with earlier rounds");
        line("smoothed", &text)?;
    }
    let after = points(broker_output.score_after);
    line("after", &format!("{after} points after all moves"))?;
    let bundles = count(broker_output.bundles, "bundle");
    let rates = rates(broker_output.message_rate, broker_output.throughput);
    line("load", &format!("{bundles}, {rates}"))?;
    for pair in pairs {
        let hits = format!(
            "low hits {} of {}, high hits {} of {}",
            pair.low.count, pair.low.needed, pair.high.count, pair.high.needed
        );
        let (which, other) = if pair.hot == broker_output.broker {
            ("more", &pair.cold)
        } else {
            ("less", &pair.hot)
        };
        let text = format!("{:.1} points {which} than {other}; {hits}", pair.difference);
        line("pair", &text)?;
        if let Some(moved) = &pair.amount {
            line("moves", &amount(moved))?;
        }
    }
    if let Some(rule) = &broker_output.triggered {
        line("trigger", &rule.to_string())?;
    }
    if let Some(moved) = &broker_output.amount {
        line("moves", &amount(moved))?;
    }
    match &broker_output.stopped {
        Some(StopReason::Drained) if !gives.is_empty() => {
            line("result", "is drained, and its bundles move")
        }
        Some(rule) => line("result", &format!("sheds nothing: {rule}")),
        None => line("result", "sheds load"),
    }
}

/// Writes an indented line with a label and its text.
pub(super) fn statement(f: &mut Formatter<'_>, label: &str, text: &str) -> fmt::Result {
    paragraph(f, &format!("  {label:<12}"), text)
}

/// Formats a message rate and a byte rate.
pub(super) fn rates(messages: f64, bytes: f64) -> String {
    if (messages, bytes) == (0.0, 0.0) {
        return "no reported traffic".to_owned();
    }
    format!("{} messages/s, {}", rate(messages), bytes_per_second(bytes))
}

fn amount(amount: &Amount) -> String {
    let reached = amount.reached;
    let wanted = amount.wanted;
    match amount.measure {
        Measure::Messages => format!("{} of {} messages/s", rate(reached), rate(wanted)),
        Measure::Bytes => joined([reached, wanted].map(bytes_per_second), " of "),
    }
}
