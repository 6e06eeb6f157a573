//! The column of times: numbers, or dates with or without a time zone.

use super::notation::{Evidence, NUMBER_AMBIGUITY, Notation, Readings, number};
use super::{at_line, quoted};
use humantime::format_duration;
use jiff::Timestamp;
use jiff::civil::{Date, DateTime, Time};
use jiff::tz::Offset;
use std::collections::HashMap;
use std::time::Duration;

/// The maximum number of different times in a table.
const TIMES_MAX: usize = 2_000_000;

/// The maximum length of a cell that is read as a time, in bytes.
const TIME_BYTES_MAX: usize = 80;

/// The seconds since 1970 that are taken for a Unix time: the years 2001 to 2128.
const UNIX_TIMES: std::ops::Range<f64> = 1e9..5e9;

/// The years 2009 to 2064 in a spreadsheet, which stores a date as a number of days.
const DAY_NUMBERS: std::ops::Range<f64> = 40_000.0..60_000.0;

const DAY_MILLISECONDS: u64 = 86_400_000;

const YEAR_FIRST: &[&str] = &["%Y-%m-%d", "%Y/%m/%d", "%Y.%m.%d"];
const MONTH_FIRST: &[&str] = &["%m/%d/%Y", "%m-%d-%Y"];
const DAY_FIRST: &[&str] = &["%d/%m/%Y", "%d-%m-%Y", "%d.%m.%Y"];
const NAMED_MONTH: &[&str] = &["%d-%b-%Y", "%d %b %Y", "%d %B %Y", "%b %d, %Y", "%B %d, %Y"];
const TIMES_OF_DAY: &[&str] = &["%H:%M:%S%.f", "%H:%M", "%I:%M:%S%.f %p", "%I:%M %p"];

/// The form in which a time is written. Times of different kinds cannot be put in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Number,
    LocalDate,
    ZonedDate,
}

/// The different times of a table. Each is parsed once, although every shard repeats it.
#[derive(Debug, Default)]
pub(super) struct Times {
    /// The factor that converts numeric times to seconds, if the heading names their unit.
    unit: Option<f64>,
    indexes: HashMap<String, u32>,
    /// The value of each distinct time in both notations, in seconds.
    readings: Vec<Readings>,
    /// For each time, whether some shard has a load at it.
    is_loaded: Vec<bool>,
    /// The text of the time that was added last. Comparing with it saves a lookup if the rows are
    /// sorted by time.
    latest: String,
    kind: Option<Kind>,
    evidence: Evidence,
    first_line: Option<u32>,
}

/// The times of a table, once their notation is known.
pub(super) struct Timeline {
    /// The offset of each distinct time from the first load, in milliseconds. `None` for a time
    /// before the first load or after the last.
    pub(super) offsets: Vec<Option<u64>>,
    /// A note on the first and the last time.
    pub(super) period: String,
}

impl Times {
    /// Creates an empty set of times for a column with this heading. Numbers are seconds, unless
    /// the heading names another unit.
    pub(super) fn new(heading_words: &[String]) -> Self {
        let unit = heading_words.iter().find_map(|word| match word.as_str() {
            "ms" | "millis" | "milliseconds" => Some(0.001),
            "s" | "sec" | "seconds" => Some(1.0),
            "min" | "minute" | "minutes" => Some(60.0),
            "h" | "hour" | "hours" => Some(3_600.0),
            "day" | "days" => Some(86_400.0),
            _ => None,
        });
        Self {
            unit,
            ..Self::default()
        }
    }

    /// Returns the index that this time will have in the result of [`finish`](Self::finish).
    pub(super) fn add(&mut self, text: &str, line: u32) -> Result<u32, String> {
        if text == self.latest && !self.readings.is_empty() {
            return Ok(self.readings.len() as u32 - 1);
        }
        if let Some(index) = self.indexes.get(text) {
            return Ok(*index);
        }
        let Some((kind, readings)) = self.parse(text) else {
            return Err(format!(
                "{} is not a time; write seconds, or a date such as 2026-01-31 14:05",
                quoted(text)
            ));
        };
        if *self.kind.get_or_insert(kind) != kind {
            return Err(format!(
                "{} cannot be compared with the earlier times; write all as numbers, all as dates \
                 with a time zone, or all without one",
                quoted(text)
            ));
        }
        self.first_line.get_or_insert(line);
        self.evidence.add(readings, text, line)?;
        if self.readings.len() == TIMES_MAX {
            return Err(format!(
                "there are more than {TIMES_MAX} different times; round them"
            ));
        }
        let index = self.readings.len() as u32;
        self.readings.push(readings);
        self.indexes.insert(text.to_owned(), index);
        self.is_loaded.push(false);
        text.clone_into(&mut self.latest);
        Ok(index)
    }

    pub(super) fn mark_loaded(&mut self, index: u32) {
        if let Some(is_loaded) = self.is_loaded.get_mut(index as usize) {
            *is_loaded = true;
        }
    }

    fn parse(&self, text: &str) -> Option<(Kind, Readings)> {
        if text.len() > TIME_BYTES_MAX {
            return None;
        }
        let Some(Readings { american, european }) = number(text) else {
            return date(text);
        };
        let seconds = |value: f64| {
            let stated =
                Some(value * self.unit.unwrap_or(1.0)).filter(|time| time.abs() < UNIX_TIMES.end);
            stated.or_else(|| unix_seconds(value))
        };
        let readings = Readings::new(american.and_then(seconds), european.and_then(seconds))?;
        Some((Kind::Number, readings))
    }

    pub(super) fn finish(self) -> Result<Timeline, String> {
        let explanation = match self.kind {
            Some(Kind::Number) => NUMBER_AMBIGUITY,
            _ => "either the day or the month may come first; write dates as 2026-01-31",
        };
        let notation = self
            .evidence
            .notation(|| self.implied_notation(), explanation)?;

        let is_day_number = |time: &Readings| DAY_NUMBERS.contains(&time.get(notation));
        if let Some(line) = self.first_line
            && self.kind == Some(Kind::Number)
            && self.unit.is_none()
        {
            if self.readings.iter().all(is_day_number) {
                let reason = "the times may be seconds, or a spreadsheet's day numbers; format them \
                              as dates, or name the column \"time (seconds)\" or \"time (days)\"";
                return Err(at_line(line, reason));
            }
            if self.indexes.keys().all(|text| is_compact_date(text)) {
                let reason = "the times may be seconds, or dates without separators; write them as \
                              2026-01-31 14:00, or name the column \"time (seconds)\"";
                return Err(at_line(line, reason));
            }
        }
        self.timeline(notation)
            .ok_or_else(|| "it has no row with a load".to_owned())
    }

    fn implied_notation(&self) -> Option<Notation> {
        let american = self.offsets(Notation::American);
        let european = self.offsets(Notation::European);
        // Within one day, it does not matter which day that is.
        if american == european {
            return Some(Notation::American);
        }
        if self.kind == Some(Kind::Number) {
            return None;
        }
        // In the wrong notation, a month passes at midnight.
        match (skips_a_day(american), skips_a_day(european)) {
            (false, true) => Some(Notation::American),
            (true, false) => Some(Notation::European),
            _ => None,
        }
    }

    /// Converts the times to offsets from the first load, or returns `None` if there is no load.
    fn timeline(&self, notation: Notation) -> Option<Timeline> {
        let seconds = self.readings.iter().map(|time| time.get(notation));
        let loaded = seconds.clone().zip(&self.is_loaded);
        let loaded = loaded.filter_map(|(time, is_loaded)| is_loaded.then_some(time));
        let first = loaded.clone().reduce(f64::min)?;
        let last = loaded.reduce(f64::max)?;
        let offset = |time: f64| ((time - first) * 1000.0).round() as u64;
        let offsets = seconds.map(|time| (first..=last).contains(&time).then(|| offset(time)));
        Some(Timeline {
            offsets: offsets.collect(),
            period: format!(
                "the samples span {}, from {} to {}",
                format_duration(Duration::from_millis(offset(last))),
                self.display(first),
                self.display(last)
            ),
        })
    }

    fn display(&self, seconds: f64) -> String {
        let is_date = self.kind != Some(Kind::Number) || UNIX_TIMES.contains(&seconds);
        let zone = if self.kind == Some(Kind::LocalDate) {
            ""
        } else {
            " UTC"
        };
        match Timestamp::from_second(seconds as i64) {
            Ok(time) if is_date => format!("{}{zone}", time.strftime("%Y-%m-%d %H:%M:%S")),
            _ => format!("second {seconds}"),
        }
    }

    /// The times in milliseconds since the earliest one.
    fn offsets(&self, notation: Notation) -> Vec<u64> {
        let seconds = self.readings.iter().map(|time| time.get(notation));
        let first = seconds.clone().fold(f64::INFINITY, f64::min);
        let offsets = seconds.map(|time| ((time - first) * 1000.0).round() as u64);
        offsets.collect()
    }
}

fn skips_a_day(mut offsets: Vec<u64>) -> bool {
    offsets.sort_unstable();
    let mut pairs = offsets.iter().zip(offsets.iter().skip(1));
    pairs.any(|(earlier, later)| later - earlier >= DAY_MILLISECONDS)
}

/// Converts a Unix time in seconds, milliseconds, microseconds or nanoseconds to seconds. Its size
/// shows the unit. Returns `None` for other numbers, such as 202601311405, which do not count time
/// evenly.
fn unix_seconds(value: f64) -> Option<f64> {
    let scaled = [1.0, 1e3, 1e6, 1e9].map(|per_second| value / per_second);
    scaled.into_iter().find(|time| UNIX_TIMES.contains(time))
}

pub(super) fn is_unix_time(text: &str) -> bool {
    text.parse().ok().and_then(unix_seconds).is_some()
}

pub(super) fn is_time_of_day(text: &str) -> bool {
    matches!(text.find(':'), Some(1 | 2)) && split_time_of_day(text).is_some()
}

/// Whether a number looks like `20260131`, or with the hour like `2026013114`.
fn is_compact_date(text: &str) -> bool {
    let Some((day, hour)) = text.split_at_checked(8) else {
        return false;
    };
    let is_hour = hour.len() == 2 && hour.parse::<u8>().is_ok_and(|hour| hour < 24);
    day.starts_with("20") && day.parse::<Date>().is_ok() && (hour.is_empty() || is_hour)
}

/// Reads a date, with or without a time of day, as seconds since 1970.
pub(super) fn date(text: &str) -> Option<(Kind, Readings)> {
    // Trying all formats is slow, and most names of shards have fewer digits than any date.
    if text.len() > TIME_BYTES_MAX || text.bytes().filter(u8::is_ascii_digit).count() < 3 {
        return None;
    }
    let seconds = |time: Timestamp| time.as_duration().as_secs_f64();
    let zoned = text.parse::<Timestamp>();
    let zoned = zoned.or_else(|_| Timestamp::strptime("%Y-%m-%d %H:%M:%S%.f %z", text));
    let zoned = zoned.or_else(|_| {
        // JavaScript appends the name of the time zone.
        let text = text.split_once(" (").map_or(text, |(time, _)| time);
        Timestamp::strptime("%a %b %d %Y %H:%M:%S GMT%z", text)
    });
    if let Ok(time) = zoned {
        let time = Some(seconds(time));
        return Some((Kind::ZonedDate, Readings::new(time, time)?));
    }
    let (kind, text) = match text.strip_suffix(" UTC") {
        Some(text) => (Kind::ZonedDate, text),
        None => (Kind::LocalDate, text),
    };

    let (day, time) = split_time_of_day(text)?;
    let read = |formats: &[&str]| {
        let mut days = formats.iter().map(|format| Date::strptime(format, day));
        let local = DateTime::from_parts(days.find_map(Result::ok)?, time);
        Offset::UTC.to_timestamp(local).ok().map(seconds)
    };
    let starts_with_year = day.bytes().take_while(u8::is_ascii_digit).count() == 4;
    let readings = match read(if starts_with_year {
        YEAR_FIRST
    } else {
        NAMED_MONTH
    }) {
        Some(time) => Readings::new(Some(time), Some(time)),
        None => Readings::new(read(MONTH_FIRST), read(DAY_FIRST)),
    };
    Some((kind, readings?))
}

/// Returns the text before the time of day, and that time: midnight if there is none.
fn split_time_of_day(text: &str) -> Option<(&str, Time)> {
    let Some((until_hour, _)) = text.split_once(':') else {
        return Some((text, Time::midnight()));
    };
    let day = until_hour.trim_end_matches(|c: char| c.is_ascii_digit());
    // Recent locales put a narrow no-break space before AM and PM.
    let time = text.strip_prefix(day)?.replace(char::is_whitespace, " ");
    let mut times = TIMES_OF_DAY
        .iter()
        .map(|format| Time::strptime(format, &time));
    let day = day.trim_end().trim_end_matches(['T', ',', '@']).trim_end();
    Some((day, times.find_map(Result::ok)?))
}
