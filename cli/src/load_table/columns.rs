//! Decides which columns hold the time, the shards and the load.
//!
//! A column of names, or of numbers that tell the rows of one time apart, holds the shards. Without
//! one, each column of numbers is a shard. Headings choose among several columns that fit, unless the
//! load looks like a setting or a backlog: `rate_limit`, `messages_ready`, or a `cpu` that hardly changes.

use super::contradictions::{better_shard, better_time};
use super::header::{EXPECTED, Header, SINGLE_SERIES, is_single_series};
use super::headings::{Match, RATE_WORDS, Role, has_word, words};
use super::loads::UNFORMATTED;
use super::preview::{Column, Kind, Preview};
use super::times::is_unix_time;
use super::{at_line, quoted};
use crate::text::count;

const ADVICE: &str = "name the columns with --columns TIME,SHARD,LOAD, or with --columns TIME if \
                      each shard has its own";

/// The maximum number of columns that a message lists.
const LISTED_MAX: usize = 6;

/// A column is suspected to hold a setting rather than a load if another candidate changes this
/// many times as often.
const SETTING_CHANGE_RATIO: usize = 10;

/// Words that mark a heading as a limit rather than a load, as in `rate_limit`.
const LIMIT_WORDS: &[&str] = &["limit", "limited", "quota", "capacity"];

/// Words that mark a heading as a backlog rather than a load, as in `messages_ready`.
const BACKLOG_WORDS: &[&str] = &[
    "backlog",
    "lag",
    "pending",
    "ready",
    "unacked",
    "unacknowledged",
];

/// The columns of a load table that hold its times, shard names and loads.
#[derive(Debug)]
pub(super) struct Columns {
    pub(super) time: usize,
    /// The column of dates, if `time` holds only times of day.
    pub(super) date: Option<usize>,
    pub(super) layout: Layout,
}

#[derive(Debug)]
pub(super) enum Layout {
    /// A row for each sample. Several columns may form the shard's name.
    Long { shard: Vec<usize>, load: usize },
    /// A row for each time, and a column for each shard.
    Wide { shards: Vec<usize> },
}

impl Columns {
    /// Infers the columns from the start of a table, unless the user has `named` them.
    pub(super) fn find(head: &[u8], header: &Header, named: Option<&str>) -> Result<Self, String> {
        let preview = Preview::new(head, header);
        let mut table = Table { header, preview };
        table.resolve_unknown_units();
        let columns = match named {
            Some(names) => table.named(names),
            None if header.headings.is_empty() && is_single_series(head) => {
                Err(SINGLE_SERIES.to_owned())
            }
            None if header.headings.is_empty() => table.without_header(),
            None => table.inferred(),
        };
        columns.map_err(|reason| at_line(header.line, reason))
    }

    /// Returns the heading of the load column, or an empty string if each shard has its own column.
    pub(super) fn load_heading<'a>(&self, header: &'a Header) -> &'a str {
        match self.layout {
            Layout::Long { load, .. } => header.heading(load),
            Layout::Wide { .. } => "",
        }
    }

    /// Returns a note for the user that says which columns are read, and which are ignored.
    pub(super) fn describe(&self, header: &Header) -> String {
        let mut used = Vec::from_iter(self.date.into_iter().chain([self.time]));
        let mut note = format!("read the time from {}", listed(header, &used));
        match &self.layout {
            Layout::Long { shard, load } => {
                note += &format!(", the shard from {}", listed(header, shard));
                note += &format!(" and the load from {}", header.label(*load));
                used.extend(shard.iter().chain([load]));
            }
            Layout::Wide { shards } => {
                note += &format!(", and a shard from each of {}", listed(header, shards));
                used.extend(shards);
            }
        }
        used.sort_unstable();
        let unused = (0..header.width).filter(|column| used.binary_search(column).is_err());
        let unused = Vec::from_iter(unused.filter(|column| !header.heading(*column).is_empty()));
        if !unused.is_empty() {
            note += &format!("; ignored {} (see --columns)", listed(header, &unused));
        }
        note
    }
}

/// The header and preview of a load table, from which its columns are chosen before all rows are
/// read.
struct Table<'a> {
    header: &'a Header,
    preview: Preview,
}

impl Table<'_> {
    /// Treats columns of cells such as `250m` as numbers if their heading names a load, or if the
    /// table has no other load column. Otherwise they are read as names, or ignored.
    fn resolve_unknown_units(&mut self) {
        let Ok(time) = self.time() else { return };
        let has_load = self.beside(time).into_iter().any(|column| {
            let is_shard = self.is_named(column, Role::Shard) && column.recurs();
            column.kind == Kind::Number && !is_shard && !column.is_idle()
        });
        let columns = self.preview.columns.iter_mut();
        for column in columns.filter(|column| column.has_unknown_unit) {
            let heading = self.header.heading(column.index);
            if Role::Load.matches(heading) >= Match::Synonym || !has_load {
                column.kind = Kind::Number;
            }
        }
    }

    fn named(&self, names: &str) -> Result<Columns, String> {
        match *Vec::from_iter(names.split(',')) {
            [time] => {
                let time = self.column(time)?;
                Ok(self.columns(time, self.wide(time)?))
            }
            [time, shard, load] => {
                let time = self.column(time)?;
                let load = self.column(load)?.index;
                let shard: Vec<usize> = match self.column(shard) {
                    Ok(column) => vec![column.index],
                    Err(_) => {
                        let parts = shard.split('+').map(|name| Ok(self.column(name)?.index));
                        parts.collect::<Result<_, String>>()?
                    }
                };
                if time.index == load || shard.contains(&time.index) || shard.contains(&load) {
                    return Err("--columns names a column twice".to_owned());
                }
                Ok(self.columns(time, Layout::Long { shard, load }))
            }
            _ => Err(format!("expected one or three columns; {ADVICE}")),
        }
    }

    /// Looks a column up by its heading, or else by its number from 1.
    fn column(&self, name: &str) -> Result<&Column, String> {
        let name = name.trim();
        let by_number = || {
            self.preview
                .columns
                .get(name.parse::<usize>().ok()?.checked_sub(1)?)
        };
        match *self.select(|column| self.heading(column).eq_ignore_ascii_case(name)) {
            [column] => Ok(column),
            [] => by_number().ok_or_else(|| {
                let all = listed(self.header, &Vec::from_iter(0..self.header.width));
                format!("there is no column {}; the table has {all}", quoted(name))
            }),
            _ => Err(format!(
                "several columns are named {}; use their numbers",
                quoted(name)
            )),
        }
    }

    /// Chooses the columns of a table without a header. Only a time, a name and a load are
    /// accepted, because three numbers could also be a time and two loads.
    fn without_header(&self) -> Result<Columns, String> {
        match self.preview.columns.as_slice() {
            [_, shard, _] if shard.kind == Kind::Text || Kind::of(shard.first()) == Kind::Text => {
                self.named("1,2,3")
            }
            _ => Err(format!(
                "{EXPECTED}; or give the columns' numbers, as in --columns 1,2,3"
            )),
        }
    }

    fn inferred(&self) -> Result<Columns, String> {
        let time = self.time()?;
        let shard = self.shard(time)?;
        self.check_cells(time, shard)?;
        let layout = match shard {
            Some(shard) => Layout::Long {
                shard: vec![shard.index],
                load: self.load(time, shard)?.index,
            },
            None => self.wide(time)?,
        };
        Ok(self.columns(time, layout))
    }

    fn check_cells(&self, time: &Column, shard: Option<&Column>) -> Result<(), String> {
        let question = |chosen: &Column, better: &Column, role: Role| {
            format!(
                "the headings suggest {} as the {}, but the cells of {} fit better; {ADVICE}",
                self.header.label(chosen.index),
                role.name(),
                self.header.label(better.index)
            )
        };
        if let Some(better) = better_time(&self.preview, time, shard) {
            return Err(question(time, better, Role::Time));
        }
        if let Some(shard) = shard
            && self.matches(shard, Role::Shard) < Match::Synonym
            && let Some(better) = better_shard(&self.preview, &self.moment(time), shard)
        {
            return Err(question(shard, better, Role::Shard));
        }
        Ok(())
    }

    /// Returns the `time` column, preceded by the date column if the table has a separate one.
    fn moment<'c>(&'c self, time: &'c Column) -> Vec<&'c Column> {
        self.date(time).into_iter().chain([time]).collect()
    }

    fn columns(&self, time: &Column, layout: Layout) -> Columns {
        Columns {
            time: time.index,
            date: self.date(time).map(|date| date.index),
            layout,
        }
    }

    fn time(&self) -> Result<&Column, String> {
        let dates = self.select(|column| column.kind == Kind::Date);
        let is_any_named = |role| !self.select(|column| self.is_named(column, role)).is_empty();
        let names_shard_and_load = is_any_named(Role::Shard) && is_any_named(Role::Load);
        let has_named_date = dates.iter().any(|date| self.is_named(date, Role::Time));
        let is_timestamp = |column: &Column| {
            let is_shared = names_shard_and_load
                && column.kind == Kind::Number
                && column.recurs()
                && !has_named_date;
            self.is_named(column, Role::Time) && (is_shared || is_unix_time(column.first()))
        };
        // Unless it completes a date, `00:01:00` is a duration.
        let needs_time_of_day = !dates.is_empty()
            && dates.iter().all(|date| !date.first().contains(':'))
            && !self.preview.columns.iter().any(is_timestamp);
        let instants = self.select(|column| {
            let is_unix = is_unix_time(column.first()) && !self.has_other_role(column);
            column.kind == Kind::Date || is_unix
        });
        let first_instant = instants.first().map_or(usize::MAX, |column| column.index);
        let mut candidates = self.select(|column| match self.matches(column, Role::Time) {
            Match::Exact | Match::Synonym => true,
            // After a column of times, `time-service` is a shard.
            Match::FirstWord if column.index <= first_instant => true,
            Match::FirstWord if names_shard_and_load && is_timestamp(column) => column.varies(),
            _ if column.kind == Kind::TimeOfDay => needs_time_of_day && column.varies(),
            _ => column.kind == Kind::Date,
        });
        prefer(&mut candidates, |column| {
            self.matches(column, Role::Time) == Match::Exact
        });
        prefer(&mut candidates, |column| column.kind == Kind::TimeOfDay);
        prefer(&mut candidates, |column| self.is_named(column, Role::Time));
        prefer(&mut candidates, |column| column.kind == Kind::Date);
        prefer(&mut candidates, Column::varies);
        if candidates.is_empty() {
            // The time is a plain number, and exports put it before the load.
            candidates = self.select(|column| {
                let is_row_number = self.is_index(column)
                    && column.distinct.get(1).is_some_and(|second| second == "1");
                column.kind != Kind::Missing && !is_row_number && !self.has_other_role(column)
            });
            prefer(&mut candidates, |column| {
                self.is_index(column) || is_unix_time(column.first())
            });
            prefer(&mut candidates, |column| {
                column.kind == Kind::TimeOfDay && column.varies()
            });
            candidates.truncate(1);
        }
        self.only(&candidates, Role::Time)
    }

    fn has_other_role(&self, column: &Column) -> bool {
        self.is_named(column, Role::Shard) || self.is_named(column, Role::Load)
    }

    fn date(&self, time: &Column) -> Option<&Column> {
        let mut dates = self.select(|column| column.kind == Kind::Date);
        prefer(&mut dates, |column| self.is_named(column, Role::Time));
        dates.pop().filter(|_| time.kind == Kind::TimeOfDay)
    }

    /// Returns the column that names the shards, or `None` if each shard has its own.
    fn shard(&self, time: &Column) -> Result<Option<&Column>, String> {
        let rows = self.preview.rows;
        let moment = self.moment(time);
        let times_repeat = self.preview.combinations(&moment) * 3 <= rows * 2;
        let is_key = |column: &Column| {
            self.preview
                .is_key(&[moment.as_slice(), &[column]].concat())
        };
        let others = self.beside(time);
        let numbers = others
            .iter()
            .filter(|column| column.kind == Kind::Number)
            .count();

        // Numbered shards look like a load, unless the headings assign that role to another column.
        let is_beside_load = |column: &Column| {
            let is_only_choice = others.len() == 2 && numbers == 2;
            // A shard may be called `messages`, but hardly `value`.
            let names_load = |other: &&Column| {
                let is_plain = self.matches(other, Role::Load) == Match::Exact
                    || words(self.heading(other)) == ["value"];
                let is_likely = is_only_choice && (times_repeat || column.cycles());
                is_plain || (is_likely && self.is_named(other, Role::Load))
            };
            (is_only_choice || self.is_named(column, Role::Shard))
                && !self.is_named(column, Role::Load)
                && others.iter().any(names_load)
        };

        let mut candidates = others.clone();
        candidates.retain(|column| {
            let is_id = words(self.heading(column))
                .last()
                .is_some_and(|word| word == "id");
            match self.matches(column, Role::Shard) {
                Match::Exact => true,
                Match::Synonym if column.kind == Kind::Date => true,
                _ if column.kind != Kind::Number => column.kind == Kind::Text,
                Match::Synonym => times_repeat || column.recurs(),
                Match::FirstWord if times_repeat => true,
                _ if is_beside_load(column) => times_repeat || column.recurs(),
                _ if numbers < 2 || !column.recurs() => false,
                _ => is_id || (times_repeat && is_key(column)),
            }
        });
        let is_measurement = |column: &&Column| {
            column.has_unknown_unit && !column.recurs() && !self.is_named(column, Role::Shard)
        };
        if let Some(first) = candidates.first()
            && !times_repeat
            && candidates.iter().all(is_measurement)
        {
            return Err(format!(
                "{} and another column have different units; remove one of them, or {UNFORMATTED}",
                self.header.label(first.index)
            ));
        }
        let is_convincing =
            |column: &&Column| column.varies() || self.is_named(column, Role::Shard);
        if !times_repeat && numbers >= 2 && !candidates.iter().any(is_convincing) {
            // Times are also unique if each shard is sampled at its own instant, or if the preview
            // has only one shard.
            let cycling = Vec::from_iter(others.into_iter().filter(|column| column.cycles()));
            let doubtful = cycling.first().filter(|_| cycling.len() == 1);
            let constant = candidates.first().filter(|_| !self.preview.is_complete);
            return match constant.or(doubtful) {
                Some(column) => Err(format!(
                    "{} could name the shards, or each column of numbers could be one; {ADVICE}",
                    self.header.label(column.index)
                )),
                None => Ok(None),
            };
        }
        if candidates.is_empty() {
            return Ok(None);
        }
        prefer(&mut candidates, |column| {
            self.matches(column, Role::Shard) == Match::Exact
        });
        prefer(&mut candidates, |column| self.is_named(column, Role::Shard));
        if let [only] = *candidates {
            return Ok(Some(only));
        }
        prefer(&mut candidates, |column| !self.is_named(column, Role::Load));
        candidates.retain(|column| is_key(column));
        if candidates.is_empty() {
            let reason = "no single column identifies the shard; join several, as in --columns \
                          time,topic+partition,load";
            return Err(reason.to_owned());
        }
        prefer(&mut candidates, Column::varies);
        prefer(&mut candidates, Column::recurs);
        prefer(&mut candidates, |column| column.kind == Kind::Text);
        // Loads can differ at each time by chance, but they have more values than there are shards.
        let fewest = candidates.iter().map(|column| column.distinct.len()).min();
        prefer(&mut candidates, |column| {
            column.kind == Kind::Number && Some(column.distinct.len()) == fewest
        });
        self.only(&candidates, Role::Shard).map(Some)
    }

    fn load(&self, time: &Column, shard: &Column) -> Result<&Column, String> {
        let mut candidates = self.beside(time);
        candidates.retain(|column| column.index != shard.index);
        prefer(&mut candidates, |column| {
            self.matches(column, Role::Load) == Match::Exact
        });
        let with_unit = candidates.iter().copied().find(|column| {
            column.kind == Kind::Text
                && column.has_unknown_unit
                && self.is_named(column, Role::Load)
                // `load_time` is a duration.
                && !has_word(self.heading(column), &["time"])
        });
        prefer(&mut candidates, |column| {
            column.kind == Kind::Number || self.matches(column, Role::Load) == Match::Synonym
        });
        // `restarts` must not win over `cpu_usage` only because that is in millicores.
        if let (Some(rival), [column]) = (with_unit, candidates.as_slice())
            && self.matches(column, Role::Load) == Match::None
            && !has_word(self.heading(column), RATE_WORDS)
        {
            return self.only(&[rival, column], Role::Load);
        }

        let mut named = candidates.clone();
        named.retain(|column| self.is_named(column, Role::Load));
        if let [column] = *named {
            // A heading can mislead: `rate_limit` is no rate, and `cpu` may be a number of cores.
            let heading = self.heading(column);
            let has_rival = candidates
                .iter()
                .any(|other| other.index != column.index && other.varies());
            let is_misleading =
                has_word(heading, LIMIT_WORDS) || (has_rival && has_word(heading, BACKLOG_WORDS));
            let changes_max = column.changes_within(shard) * SETTING_CHANGE_RATIO;
            let is_setting = candidates
                .iter()
                .any(|other| other.changes_within(shard) > changes_max);
            if !is_misleading && !is_setting {
                return Ok(column);
            }
        }
        self.only(&candidates, Role::Load)
    }

    fn wide(&self, time: &Column) -> Result<Layout, String> {
        let mut shards = self.beside(time);
        if matches!(*shards, [only] if only.kind == Kind::Number) {
            return Err(SINGLE_SERIES.to_owned());
        }
        shards.retain(|column| matches!(column.kind, Kind::Number | Kind::Missing));
        if shards.len() < 2 {
            return Err(format!("found fewer than two columns of load; {ADVICE}"));
        }
        if let Some(column) = shards.iter().find(|column| self.heading(column).is_empty()) {
            let column = self.header.label(column.index);
            return Err(format!("{column} has no heading to name its shard"));
        }
        let mut names = Vec::from_iter(shards.iter().map(|column| self.heading(column)));
        names.sort_unstable();
        if let Some([name, ..]) = names.chunk_by(PartialEq::eq).find(|same| same.len() > 1) {
            return Err(format!(
                "several columns are named {}; the row above the data must name each shard",
                quoted(name)
            ));
        }
        let shards = shards.iter().map(|column| column.index).collect();
        Ok(Layout::Wide { shards })
    }

    /// Returns the candidates for the shard and load columns: all except blank columns, times and
    /// row numbers.
    fn beside(&self, time: &Column) -> Vec<&Column> {
        let date = self.date(time).unwrap_or(time);
        self.select(|column| {
            let is_blank = column.kind == Kind::Missing && self.heading(column).is_empty();
            let is_time = column.index == time.index || column.index == date.index;
            !is_blank && !is_time && !self.is_index(column) && !self.labels_rows(column)
        })
    }

    /// Returns whether a column only holds row numbers or a second, Unix timestamp. This is never
    /// assumed in a table of three columns, which needs them all.
    fn labels_rows(&self, column: &Column) -> bool {
        let heading = self.heading(column).to_lowercase();
        let is_row_number = column.index == 0
            && matches!(heading.as_str(), "id" | "index" | "row" | "#")
            && column.distinct.len() == self.preview.rows;
        let is_called_time = self.matches(column, Role::Time) >= Match::Synonym
            || has_word(&heading, &["epoch", "unix", "timestamp"]);
        let is_time = is_called_time && is_unix_time(column.first());
        self.header.width > 3 && column.kind == Kind::Number && (is_row_number || is_time)
    }

    /// Returns whether a column is the index of a data frame, which pandas and R write first and
    /// without a heading.
    fn is_index(&self, column: &Column) -> bool {
        column.index == 0
            && column.kind == Kind::Number
            && matches!(self.heading(column), "" | "Unnamed: 0")
    }

    fn only<'c>(&self, candidates: &[&'c Column], role: Role) -> Result<&'c Column, String> {
        let role = role.name();
        match candidates {
            [] => Err(format!("no column looks like the {role}; {ADVICE}")),
            [column] => Ok(column),
            [first, second, ..] => Err(format!(
                "both {} and {} could be the {role}; {ADVICE}",
                self.header.label(first.index),
                self.header.label(second.index)
            )),
        }
    }

    fn select(&self, test: impl Fn(&Column) -> bool) -> Vec<&Column> {
        self.preview
            .columns
            .iter()
            .filter(|column| test(column))
            .collect()
    }

    fn heading(&self, column: &Column) -> &str {
        self.header.heading(column.index)
    }

    fn matches(&self, column: &Column, role: Role) -> Match {
        role.matches(self.heading(column))
    }

    fn is_named(&self, column: &Column, role: Role) -> bool {
        self.matches(column, role) >= Match::FirstWord
    }
}

/// Keeps the candidates that pass a test, or all of them if none does.
fn prefer(candidates: &mut Vec<&Column>, test: impl Fn(&Column) -> bool) {
    if candidates.iter().any(|column| test(column)) {
        candidates.retain(|column| test(column));
    }
}

/// Lists the labels of up to [`LISTED_MAX`] columns, for a message.
fn listed(header: &Header, columns: &[usize]) -> String {
    let labels = columns
        .iter()
        .take(LISTED_MAX)
        .map(|column| header.label(*column));
    let labels = Vec::from_iter(labels).join(", ");
    match columns.len().saturating_sub(LISTED_MAX) {
        0 => labels,
        rest => format!("{labels} and {}", count(rest, "more column")),
    }
}
