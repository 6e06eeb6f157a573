//! Plots over time, with a line of text for each series and the events under them.

use super::{WIDTH_MAX, terminal_width};
use std::fmt::{self, Display, Formatter};

/// The greatest width of a plot, in columns.
const COLUMNS_MAX: usize = 60;

/// The least width of a plot, however narrow the terminal is.
const COLUMNS_MIN: usize = 10;

/// The maximum number of events that a plot marks and lists.
const EVENTS_MAX: usize = 12;

const LEVELS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];

/// Values over the rounds of a run.
#[derive(Debug, Default)]
pub(crate) struct Plot {
    rounds: usize,
    /// The highest value in the plot, which is drawn as a bar of full height.
    top: f64,
    lines: Vec<Line>,
    /// The events, each with the index of the round before which it happened.
    events: Vec<(usize, String)>,
}

#[derive(Debug)]
struct Line {
    name: String,
    /// The value in each round, or `None` where there is nothing to show.
    values: Vec<Option<f64>>,
    /// Chooses the value to show if several rounds share a column, such as `f64::max`.
    choose: fn(f64, f64) -> f64,
}

impl Plot {
    /// Adds a series. Of several rounds in one column, `choose` takes the one to show.
    pub(crate) fn add(
        &mut self,
        name: &str,
        values: Vec<Option<f64>>,
        choose: fn(f64, f64) -> f64,
    ) {
        self.rounds = self.rounds.max(values.len());
        self.top = values.iter().flatten().copied().fold(self.top, f64::max);
        self.lines.push(Line {
            name: name.to_owned(),
            values,
            choose,
        });
    }

    /// Names an event that happened before a round, which counts from 0.
    pub(crate) fn add_event(&mut self, round: usize, text: String) {
        self.events.push((round, text));
    }

    /// Returns the value at the top of the plot's scale.
    pub(crate) const fn top(&self) -> f64 {
        self.top
    }

    fn draw(&self, line: &Line, columns: usize) -> String {
        let column = |at: usize| {
            let from = at * self.rounds / columns;
            let to = ((at + 1) * self.rounds / columns).max(from + 1);
            let values = line.values.get(from..to.min(line.values.len()));
            let value = values?.iter().flatten().copied().reduce(line.choose)?;
            let level = value / self.top.max(f64::MIN_POSITIVE) * LEVELS.len() as f64;
            let last = LEVELS.len() - 1;
            LEVELS.get((level as usize).min(last)).copied()
        };
        (0..columns).map(|at| column(at).unwrap_or(' ')).collect()
    }

    /// Returns the line that marks each event with its number, in the column of its round or in the
    /// next free one.
    fn marks(&self, columns: usize) -> String {
        let mut marks = String::new();
        for (number, (round, _)) in (1..=EVENTS_MAX).zip(&self.events) {
            let at = round * columns / self.rounds.max(1);
            let least = if marks.is_empty() { 0 } else { marks.len() + 1 };
            marks = format!("{marks:at$}", at = at.max(least));
            marks.push_str(&number.to_string());
        }
        marks
    }
}

impl Display for Plot {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        const EVENTS: &str = "events";
        let names = self.lines.iter().map(|line| line.name.chars().count());
        let indent = names.max().unwrap_or(0).max(EVENTS.len());
        let room = terminal_width()
            .unwrap_or(WIDTH_MAX)
            .saturating_sub(indent + 4);
        let columns = room.clamp(COLUMNS_MIN, COLUMNS_MAX);
        for line in &self.lines {
            let drawn = self.draw(line, columns);
            writeln!(f, "  {:indent$}  {}", line.name, drawn.trim_end())?;
        }
        if self.events.is_empty() {
            return Ok(());
        }
        writeln!(f, "  {EVENTS:indent$}  {}\n", self.marks(columns))?;
        for (number, (_, text)) in (1..=EVENTS_MAX).zip(&self.events) {
            writeln!(f, "  {number:>2}  {text}")?;
        }
        match self.events.len().saturating_sub(EVENTS_MAX) {
            0 => Ok(()),
            rest => writeln!(f, "  ... and {rest} more events"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn column_height_follows_its_value() {
        let mut plot = Plot::default();
        plot.add("load", [0.0, 40.0, 79.0, 80.0].map(Some).to_vec(), f64::max);
        plot.add("late", vec![None, None, Some(20.0)], f64::max);
        let lines = Vec::from_iter(plot.lines.iter().map(|line| plot.draw(line, 4)));
        assert_eq!(lines, ["▁▅██", "  ▃ "]);
        // Few rounds are drawn wider.
        assert_eq!(plot.draw(&plot.lines[0], 8), "▁▁▅▅████");
    }

    #[test]
    fn rounds_that_share_a_column_show_the_chosen_one() {
        let values = [10.0, 80.0, 10.0, 10.0].map(Some).to_vec();
        let mut plot = Plot::default();
        plot.add("hottest", values.clone(), f64::max);
        plot.add("coldest", values, f64::min);
        let lines = Vec::from_iter(plot.lines.iter().map(|line| plot.draw(line, 2)));
        assert_eq!(lines, ["█▂", "▂▂"]);
    }

    #[test]
    fn events_are_numbered_where_they_happened() {
        let mut plot = Plot::default();
        plot.add("load", vec![Some(1.0); 100], f64::max);
        for round in [0, 50, 51, 99] {
            plot.add_event(round, format!("event of round {round}"));
        }
        assert_eq!(plot.marks(10), "1    2 3 4");
        let text = plot.to_string();
        assert!(text.contains("\n   3  event of round 51\n"), "{text}");
    }

    #[test]
    fn idle_brokers_can_be_drawn() {
        let mut plot = Plot::default();
        plot.add("idle", vec![Some(0.0); 2], f64::max);
        assert_eq!(plot.draw(&plot.lines[0], 2), "▁▁");
        assert_eq!(Plot::default().to_string(), "");
    }
}
