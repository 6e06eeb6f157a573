//! The output of `tune`.

use super::holdout::{Basis, Validation};
use super::search::{Candidate, Search};
use crate::broker_conf::{BrokerConf, as_keys, pulsar_class};
use crate::judge::{Gain, Outcome};
use crate::measures::{Range, SUMMARY};
use crate::text::Details;
use deedbook::planner::Mode;
use deedbook::sim::measures::Measure;
use serde::Serialize;
use std::collections::BTreeMap;

/// The best settings compared with the current ones, if possible on unseen load.
#[derive(Debug, Serialize)]
pub(super) struct HeldBack {
    pub(super) runs: usize,
    /// In how many runs the best settings did better.
    pub(super) better: usize,
    /// How much lower the cost of the best settings is on average, in points.
    pub(super) gain: f64,
    /// The standard error of `gain`, in points.
    pub(super) gain_error: f64,
    /// The main measures, each with its value under the current and under the best settings.
    pub(super) measures: Vec<Checked>,
    #[serde(skip)]
    pub(super) is_sure: bool,
    #[serde(skip)]
    is_clear: bool,
    #[serde(skip)]
    pub(super) basis: Basis,
}

/// A measure with the current and with the best settings.
#[derive(Debug, Serialize)]
pub(super) struct Checked {
    name: &'static str,
    unit: &'static str,
    /// The median over all runs with the current settings, or `None` if most had nothing to
    /// measure.
    pub(super) now: Option<f64>,
    pub(super) best: Option<f64>,
    #[serde(skip)]
    pub(super) measure: Measure,
}

#[derive(Debug, Serialize)]
pub(super) struct Output {
    /// What to do, in a sentence or two.
    pub(super) verdict: String,
    pub(super) scenarios: Vec<String>,
    pub(super) strategy: &'static str,
    pub(super) mode: Mode,
    pub(super) objective: String,
    pub(super) tried: usize,
    pub(super) seeds: u32,
    /// The settings to change, by key; empty if nothing does better than the current ones.
    pub(super) best: BTreeMap<&'static str, f64>,
    /// The best settings as keys of Apache Pulsar's `broker.conf`. The map is empty unless the
    /// settings also do better in reference mode. The field is `None` if Pulsar has no such
    /// strategy.
    pub(super) broker_conf: Option<BTreeMap<&'static str, String>>,
    /// What the keys in `broker_conf` assume, or why there are none.
    pub(super) pulsar_verdict: Option<String>,
    /// The candidates that no other beats in both deviation and moved traffic, plus the current and
    /// the best one, sorted by deviation.
    pub(super) curve: Vec<Point>,
    pub(super) held_back: HeldBack,
    #[serde(skip)]
    pub(super) details: Details,
}

/// The result of one choice of settings, as a point in the trade-off between balance and moved
/// traffic.
#[derive(Debug, Serialize)]
pub(super) struct Point {
    /// Standard deviation of the scores, in points.
    pub(super) deviation: f64,
    /// The traffic that moved, in percent of all traffic.
    pub(super) moved: f64,
    pub(super) cost: f64,
    /// Whether this point's settings have the lowest cost.
    pub(super) is_best: bool,
    /// Whether this point's settings are the current ones, from the scenario.
    pub(super) is_now: bool,
    pub(super) changes: BTreeMap<&'static str, f64>,
}

impl HeldBack {
    /// Compares the outcomes of the same runs with the current and with the best settings.
    fn new(validation: &Validation, move_price: f64) -> Self {
        let Validation {
            current: now,
            best,
            basis,
        } = validation;
        let costs = |outcomes: &[Outcome]| {
            let costs = outcomes.iter().map(|outcome| outcome.cost(move_price));
            costs.collect::<Vec<_>>()
        };
        let gain = Gain::new(&costs(now), &costs(best));
        let measures = SUMMARY.iter().enumerate().filter_map(|(place, name)| {
            let median = |outcomes: &[Outcome]| {
                let values = outcomes
                    .iter()
                    .map(|outcome| outcome.summary.get(place).copied()?);
                Range::new(values).median
            };
            let measure = Measure::named(name)?;
            Some(Checked {
                name: measure.name,
                unit: measure.unit,
                now: median(now),
                best: median(best),
                measure,
            })
        });
        Self {
            runs: gain.runs,
            better: gain.better,
            gain: gain.mean,
            gain_error: gain.error,
            measures: measures.collect(),
            // One run has no standard error.
            is_sure: gain.runs > 1 && gain.is_significant(),
            is_clear: gain.runs > 1 && gain.is_clear(),
            basis: *basis,
        }
    }
}

impl Output {
    pub(super) fn new(
        scenarios: Vec<String>,
        seeds: u32,
        search: &Search<'_>,
        candidates: &[Candidate],
        checked: &Validation,
        details: Details,
    ) -> Self {
        let changes =
            |candidate: &Candidate| search.changes(&candidate.choice).into_iter().collect();
        let best: BTreeMap<_, _> = candidates.first().map(changes).unwrap_or_default();
        let mut by_deviation: Vec<(usize, &Candidate)> = candidates.iter().enumerate().collect();
        by_deviation.sort_by(|(_, one), (_, other)| {
            let moved = one.moved.total_cmp(&other.moved);
            one.deviation.total_cmp(&other.deviation).then(moved)
        });
        let mut least_moved = f64::INFINITY;
        let mut curve = Vec::new();
        for (place, candidate) in by_deviation {
            let is_now = candidate.choice.iter().all(Option::is_none);
            let is_on_curve = candidate.moved < least_moved;
            least_moved = least_moved.min(candidate.moved);
            if is_on_curve || is_now || place == 0 {
                curve.push(Point {
                    deviation: candidate.deviation,
                    moved: candidate.moved * 100.0,
                    cost: candidate.cost,
                    is_best: place == 0,
                    is_now,
                    changes: changes(candidate),
                });
            }
        }
        let mut output = Self {
            verdict: String::new(),
            scenarios,
            strategy: search.base.strategy().name(),
            mode: search.base.mode(),
            objective: format!(
                "standard deviation of the scores + {} points for all traffic moved once",
                search.move_price
            ),
            tried: candidates.len(),
            seeds,
            broker_conf: as_keys(search.base.strategy(), &BTreeMap::new()),
            pulsar_verdict: None,
            best,
            curve,
            held_back: HeldBack::new(checked, search.move_price),
            details,
        };
        output.verdict = output.describe_verdict();
        output
    }

    /// Sets the verdict for users of Apache Pulsar. Also adds the keys for `broker.conf` if
    /// `checked`, the validation in reference mode, confirms the gain, and the simulation models
    /// the brokers' settings.
    pub(super) fn advise_pulsar(
        &mut self,
        search: &Search<'_>,
        checked: &Validation,
        conf: Option<&BrokerConf>,
    ) {
        let strategy = search.base.strategy();
        let class = pulsar_class(strategy).unwrap_or_default();
        let HeldBack {
            gain,
            is_clear,
            basis,
            ..
        } = HeldBack::new(checked, search.move_price);
        let unmodelled = conf.and_then(|conf| conf.unmodelled().into_iter().next());
        self.pulsar_verdict = Some(if let Some(difference) = unmodelled {
            format!(
                "Do not copy these settings to Apache Pulsar: the simulation differs from your \
                 brokers ({difference})."
            )
        } else if is_clear {
            self.broker_conf = as_keys(strategy, &self.best);
            let others = match conf {
                Some(conf) => format!("as in {}", conf.path().display()),
                None => "as in the scenario, or at the defaults of Pulsar 5.0 (4.x places bundles \
                         differently; pass --broker-conf)"
                    .to_owned(),
            };
            format!(
                "Apache Pulsar's {class} gains {gain:.1} points with these keys in broker.conf, if \
                 the brokers use that shedder and the other settings are {others}. That is an \
                 estimate, because the simulation ranks bundles by their current load, and Pulsar \
                 by averages:"
            )
        } else {
            format!(
                "Do not copy these settings to Apache Pulsar: its {class} decides differently, and \
                 the {} confirm no gain there. Pass --broker-conf to tune for Pulsar.",
                basis.noun()
            )
        });
    }

    /// Whether better settings were found, and gain enough in the validation.
    pub(super) fn advises_change(&self) -> bool {
        !self.best.is_empty() && self.held_back.is_clear
    }

    fn describe_verdict(&self) -> String {
        if self.best.is_empty() {
            return "Keep the current settings: no others do better.".to_owned();
        }
        let settings = settings(&self.best);
        if self.held_back.runs == 0 {
            return format!("The best settings so far are {settings}; nothing confirms them yet.");
        }
        if !self.held_back.is_sure {
            return format!(
                "Keep the current settings: {settings} did better in the search, but the {} do not \
                 confirm it.",
                self.held_back.basis.noun()
            );
        }
        if !self.held_back.is_clear {
            return format!(
                "Keep the current settings: {settings} gains only {:.2} points, too little to \
                 matter.",
                self.held_back.gain
            );
        }
        let figures = |is_wanted: fn(&Point) -> bool| {
            let point = self.curve.iter().find(|point| is_wanted(point));
            point.map_or((0.0, 0.0), |point| (point.deviation, point.moved))
        };
        let (now, moved_now) = figures(|point| point.is_now);
        let (best, moved) = figures(|point| point.is_best);
        format!(
            "Set {settings}: the standard deviation of the scores is then {best:.1} points instead \
             of {now:.1}, and {moved:.0} % of the traffic moves instead of {moved_now:.0} %. {}",
            self.held_back.basis.claim()
        )
    }
}

/// Formats settings as `KEY=VALUE` pairs in one line.
pub(super) fn settings(changes: &BTreeMap<&'static str, f64>) -> String {
    let changes = changes.iter().map(|(key, value)| format!("{key}={value}"));
    changes.collect::<Vec<_>>().join(", ")
}
