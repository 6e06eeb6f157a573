//! The output of a comparison: every measure of every variant, over all seeds.

use super::ideal::{self, IdealRow};
use super::performance::Performance;
use crate::commands::simulate::figures::{headline, over_time, write_plot};
use crate::measures::{MOVED_OFTEN, Range, is_in_summary, label, moved_often, shown};
use crate::text::{Details, Grid, Notes, Plot, one_line, paragraph, time};
use crate::trials::Variant;
use deedbook::sim::measures::{History, MEASURES, Measure};
use serde::Serialize;
use std::fmt;

/// The output of a comparison.
#[derive(Debug, Serialize)]
pub(super) struct Compared {
    /// Which strategy does best, in a sentence or two.
    pub(super) verdict: String,
    /// The best strategy, or `None` if no strategy is clearly the best.
    pub(super) best: Option<String>,
    pub(super) scenario: String,
    pub(super) about: String,
    /// The command that repeats the comparison.
    pub(super) command: String,
    pub(super) seeds: Vec<u64>,
    pub(super) interrupted: bool,
    pub(super) notes: Vec<String>,
    /// The events of the scenario, as they happened with the first seed.
    pub(super) events: Vec<EventOutput>,
    pub(super) variants: Vec<VariantOutput>,
    /// A row for the ideal assignment, followed by a row for each variant that can be compared with
    /// the ideal. The list is empty if no variant can.
    pub(super) ideal: Vec<IdealRow>,
    /// The measures in the output.
    #[serde(skip)]
    pub(super) measures: Vec<Measure>,
    /// Whether to print all measures. A summary has only five, with a row for each strategy.
    #[serde(skip)]
    pub(super) details: Details,
}

/// Something that happened to the cluster.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(super) struct EventOutput {
    /// The round before which the event happened.
    pub(super) round: u32,
    /// The time of the event, in seconds from the start.
    pub(super) at_s: u64,
    pub(super) text: String,
}

#[derive(Debug, Serialize)]
pub(super) struct VariantOutput {
    pub(super) name: String,
    strategy: &'static str,
    mode: String,
    placement: Option<String>,
    /// The number of complete runs.
    runs: usize,
    pub(super) measures: Vec<Figure>,
    #[serde(skip)]
    pub(super) performance: Performance,
}

/// One measure over all seeds.
#[derive(Debug, Serialize)]
pub(super) struct Figure {
    pub(super) name: &'static str,
    pub(super) unit: &'static str,
    #[serde(flatten)]
    pub(super) all: Range,
    /// The range over all seeds for each round, or `None` if the measure makes no sense for a
    /// single round.
    rounds: Option<Vec<Range>>,
}

impl VariantOutput {
    /// Summarises the runs of one variant. `histories` are in order of the seeds.
    pub(super) fn new(
        variant: &Variant,
        measures: &[Measure],
        histories: &[&History],
        move_price: f64,
    ) -> Self {
        let rounds = histories.iter().map(|history| over_time(history, measures));
        let rounds: Vec<_> = rounds.collect();
        let figure = |(index, measure): (usize, &Measure)| {
            let rounds = rounds.iter().filter_map(|run| run.get(index)?.as_deref());
            Figure::new(measure, histories, &rounds.collect::<Vec<_>>())
        };
        Self {
            name: variant.name.clone(),
            strategy: variant.strategy_name(),
            mode: variant.mode().to_string(),
            placement: variant.placement.map(|kind| kind.to_string()),
            runs: histories.len(),
            measures: measures.iter().enumerate().map(figure).collect(),
            performance: Performance::new(histories, move_price),
        }
    }
}

impl Figure {
    /// Summarises one measure over all runs. `rounds` holds the value of each round of each
    /// history.
    fn new(measure: &Measure, histories: &[&History], rounds: &[&[Option<f64>]]) -> Self {
        let longest = rounds.iter().map(|run| run.len()).max().unwrap_or(0);
        // A cluster that settled early has fewer rounds.
        let round =
            |index: usize| Range::new(rounds.iter().filter_map(|run| run.get(index).copied()));
        Self {
            name: measure.name,
            unit: measure.unit,
            all: Range::new(histories.iter().map(|history| measure.of(history))),
            rounds: measure
                .is_of_rounds
                .then(|| (0..longest).map(round).collect()),
        }
    }
}

impl EventOutput {
    /// The events of a run.
    pub(super) fn all(history: &History) -> Vec<Self> {
        let events = history.events.iter().map(|(round, text)| {
            let moment = history.moments.get(round.saturating_sub(1) as usize);
            Self {
                round: *round,
                at_s: moment.map_or(0, |moment| moment.at.as_secs()),
                text: text.clone(),
            }
        });
        events.collect()
    }
}

impl Compared {
    /// Whether a measure is in the summary: those that the user chose, or else the default five.
    pub(super) fn is_shown(&self, measure: &Measure) -> bool {
        self.measures.len() < MEASURES.len() || is_in_summary(measure.name)
    }

    /// Returns whether the moves of any run add up to more than 100 % of the traffic, which is
    /// possible because a bundle counts again each time it moves. The output then explains this in
    /// a note.
    pub(super) fn moved_often(&self) -> bool {
        let figures = self.variants.iter().flat_map(|variant| &variant.measures);
        figures
            .into_iter()
            .any(|figure| moved_often(figure.name, figure.all.greatest))
    }

    fn show_plot(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut plot = Plot::default();
        for variant in &self.variants {
            let spreads = variant.performance.spreads.clone();
            plot.add(&variant.name, spreads, f64::max);
        }
        for event in &self.events {
            let text = &event.text;
            let round = event.round;
            let text = format!("{text} (round {round}, {})", time(event.at_s));
            plot.add_event(round.saturating_sub(1) as usize, text);
        }
        let heading =
            "Spread between the hottest and the coldest broker in each round; the maximum";
        write_plot(f, heading, &plot)
    }

    /// Writes the medians of the main measures, with a row for each strategy.
    fn show_summary(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let headings = Vec::from_iter(self.measures.iter().map(label));
        let mut table = Grid::new(&self.variants).name("strategy", |row| &row.name);
        for (index, (measure, heading)) in self.measures.iter().zip(&headings).enumerate() {
            if self.is_shown(measure) {
                let median = |row: &VariantOutput| row.measures.get(index)?.all.median;
                table = table.number(heading, |row| shown(median(row)));
            }
        }
        write!(f, "{table}")
    }

    /// Writes all measures with their ranges, with a row for each measure.
    fn show_all(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut table =
            Grid::new(self.measures.iter().enumerate()).name("", |(_, measure)| label(measure));
        for variant in &self.variants {
            table = table.number(&variant.name, |(index, _)| {
                match variant.measures.get(index).map(|figure| figure.all.cell()) {
                    Some((median, Some(range))) => format!("{median} {range}"),
                    cell => cell.unwrap_or_default().0,
                }
            });
        }
        write!(f, "{table}")
    }
}

impl fmt::Display for Compared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        paragraph(f, "", &self.verdict)?;
        writeln!(f, "\n{}", headline(&self.scenario, &self.about))?;
        write!(f, "{}", Notes(&self.notes, self.details))?;
        self.show_plot(f)?;
        let seeds = match self.seeds.as_slice() {
            [seed] => format!("with seed {seed}"),
            [first, .., last] => format!("median of seeds {first} to {last}"),
            [] => String::new(),
        };
        if self.details.wanted {
            writeln!(f, "\nMeasures, {seeds} (minimum to maximum)\n")?;
            self.show_all(f)?;
        } else {
            writeln!(f, "\nMeasures, {seeds}\n")?;
            self.show_summary(f)?;
        }
        if self.moved_often() {
            writeln!(f)?;
            paragraph(f, "", MOVED_OFTEN)?;
        }
        ideal::table(&self.ideal).section(f, ideal::ABOUT)?;
        if !self.details.wanted {
            writeln!(
                f,
                "\n--details adds all measures, with their ranges over the seeds."
            )?;
        }
        writeln!(f, "\nrepeat: {}", one_line(&self.command))
    }
}
