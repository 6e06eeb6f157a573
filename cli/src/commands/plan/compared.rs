//! The output of `plan --compare`.

use super::verdict::unit;
use crate::text::{Details, Grid, count, joined, or_dash, paragraph, percent, points};
use deedbook::ids::Namespace;
use deedbook::planner::{ClusterLoad, DryRunResult, Mode, Strategy, Traffic};
use serde::Serialize;
use std::fmt::{self, Display, Formatter};

/// The output of `plan --compare`. cli/JSON.md describes its keys.
#[derive(Debug, Serialize)]
pub(super) struct Compared {
    /// Which strategy does best, in a sentence or two.
    verdict: String,
    /// The strategy that lowers the highest score most, or `None` if there is a tie or no strategy
    /// lowers it.
    best: Option<Strategy>,
    brokers: usize,
    bundles: usize,
    hottest_before: f64,
    imbalance_before: f64,
    compared: Vec<Comparison>,
    #[serde(skip)]
    has_traffic: bool,
    #[serde(skip)]
    details: Details,
}

#[derive(Debug, Serialize)]
struct Comparison {
    strategy: Strategy,
    mode: Mode,
    rounds: u32,
    moves: usize,
    unloads: usize,
    messages_share: f64,
    bytes_share: f64,
    hottest_after: Option<f64>,
    imbalance_after: Option<f64>,
    /// The rule that kept the hottest broker from shedding, if nothing moves.
    stopped: Option<Stop>,
    /// The namespaces that violate a placement rule after the plan.
    misplaced: Vec<Namespace>,
}

#[derive(Debug, Serialize)]
struct Stop {
    broker: String,
    rule: &'static str,
    text: String,
}

impl Compared {
    pub(super) fn new(
        load: &ClusterLoad,
        results: Vec<(DryRunResult, Vec<Namespace>)>,
        details: Details,
    ) -> Self {
        let units = results
            .iter()
            .map(|(result, _)| unit(&result.settings, load));
        let unit = units.reduce(|one, other| if one == other { one } else { "points" });
        let effect = results.first().map(|(first, _)| first.effect);
        let effect = effect.unwrap_or_default();
        let bundles = load.brokers.values().map(|broker| broker.bundles.len());
        let mut compared = Self {
            verdict: String::new(),
            best: None,
            brokers: load.brokers.len(),
            bundles: bundles.sum(),
            hottest_before: effect.hottest_before,
            imbalance_before: effect.imbalance_before,
            compared: results.into_iter().map(Comparison::from).collect(),
            has_traffic: (load.brokers.values()).any(|broker| broker.traffic != Traffic::default()),
            details,
        };
        compared.find_best(unit.unwrap_or("%"));
        compared
    }

    /// Finds the strategy that lowers the highest score most. Scores that round to the same integer
    /// are a tie.
    fn find_best(&mut self, unit: &str) {
        let before = self.hottest_before.round();
        let after = |row: &&Comparison| row.hottest_after.map_or(f64::INFINITY, f64::round);
        let mut order: Vec<&Comparison> = self.compared.iter().collect();
        order.sort_by(|one, other| after(one).total_cmp(&after(other)));
        let lowest = order.first().map_or(before, after);
        if order.iter().all(|row| row.moves + row.unloads == 0) {
            self.verdict =
                format!("No strategy moves anything; the highest score is {before} {unit}.");
            return;
        }
        if lowest >= before {
            self.verdict = match lowest > before && lowest.is_finite() {
                true => {
                    format!("The highest score rises from {before} to {lowest} {unit} at least.")
                }
                false => format!("No strategy lowers the highest score, {before} {unit}."),
            };
            return;
        }
        let (first, rest) = order.split_at(order.partition_point(|row| after(row) <= lowest));
        let names: Vec<&str> = first.iter().map(|row| row.strategy.name()).collect();
        let (who, best) = match (first, names.as_slice()) {
            ([best], _) => {
                let moves = count(best.moves, "move");
                let who = format!(
                    "{} lowers the highest score most, by {moves}",
                    best.strategy
                );
                (who, Some(best.strategy))
            }
            (_, [names @ .., last]) => {
                let names = names.join(", ");
                let who = format!("{names} and {last} lower the highest score equally");
                (who, None)
            }
            _ => return,
        };
        let next = rest.iter().find(|row| row.hottest_after.is_some());
        let next = next.map_or_else(String::new, |next| {
            format!(" Next is {} with {} {unit}.", next.strategy, after(next))
        });
        self.verdict = format!("{who}: from {before} to {lowest} {unit}.{next}");
        self.best = best;
    }
}

impl From<(DryRunResult, Vec<Namespace>)> for Comparison {
    fn from((result, misplaced): (DryRunResult, Vec<Namespace>)) -> Self {
        let settings = result.settings;
        let plan = result.plan;
        let effect = result.effect;
        let quiet = plan.moves.is_empty() && plan.unloads.is_empty();
        let points = |verdict: &deedbook::planner::BrokerVerdict| {
            verdict.score.as_ref().map_or(-1.0, |score| score.points)
        };
        let verdicts = plan.brokers.iter().filter(|_| quiet);
        let hottest = verdicts.max_by(|a, b| points(a.1).total_cmp(&points(b.1)));
        let stopped = hottest.and_then(|(broker, verdict)| {
            let stopped = verdict.stopped.as_ref()?;
            Some(Stop {
                broker: broker.to_string(),
                rule: stopped.rule(),
                text: stopped.to_string(),
            })
        });
        Self {
            strategy: settings.strategy(),
            mode: settings.mode(),
            rounds: result.rounds,
            moves: plan.moves.len(),
            unloads: plan.unloads.len(),
            messages_share: effect.messages_share,
            bytes_share: effect.bytes_share,
            hottest_after: effect.hottest_after,
            imbalance_after: effect.imbalance_after,
            stopped,
            misplaced,
        }
    }
}

impl Display for Compared {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        paragraph(f, "", &self.verdict)?;
        let brokers = count(self.brokers, "broker");
        let bundles = count(self.bundles, "bundle");
        let hottest = self.hottest_before;
        writeln!(
            f,
            "\n{brokers}, {bundles}; the highest score is {hottest:.1} points\n"
        )?;
        let left = |row: &Comparison| {
            let after = row.imbalance_after.filter(|_| self.imbalance_before > 0.0);
            or_dash(after.map(|after| percent(after / self.imbalance_before)))
        };
        let share = |share| or_dash(self.has_traffic.then(|| percent(share)));
        let mut table = Grid::new(&self.compared)
            .text("strategy", |row| row.strategy)
            .number("highest after", |row| points(row.hottest_after))
            .number("moves", |row| row.moves + row.unloads)
            .number("messages moved", |row| share(row.messages_share))
            .number("imbalance left", left)
            .number("rounds", |row| row.rounds);
        if self.details.wanted {
            table = table
                .number("bytes moved", |row| share(row.bytes_share))
                .text("mode", |row| row.mode);
        }
        table.fmt(f)?;
        for row in self.compared.iter().filter(|row| !row.misplaced.is_empty()) {
            let strategy = row.strategy;
            let names = joined(&row.misplaced, ", ");
            paragraph(
                f,
                "",
                &format!("{strategy} leaves placement rules violated for: {names}"),
            )?;
        }
        let stopped = self.compared.iter();
        Grid::new(stopped.filter_map(|row| Some((row.strategy, row.stopped.as_ref()?))))
            .text("strategy", |(strategy, _)| strategy)
            .name("broker", |(_, stop)| &stop.broker)
            .text("reason", |(_, stop)| &stop.text)
            .section(f, "Nothing moves")?;
        if !self.details.wanted {
            f.write_str("\n--details adds the bytes that move and the modes.\n")?;
        }
        Ok(())
    }
}
