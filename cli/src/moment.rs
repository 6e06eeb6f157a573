//! Parses and formats times of day.

use deedbook::clock::UnixTime;
use jiff::civil::{DateTime, Time};
use jiff::tz::TimeZone;
use jiff::{Timestamp, ZonedDateTime};
use serde::{Serialize, Serializer};
use std::str::FromStr;
use std::time::Duration;

/// A point in time that the user has typed, either as a time or as a duration before now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Moment(pub(crate) UnixTime);

/// A time in the time zone of this machine.
fn local(time: UnixTime) -> Option<ZonedDateTime> {
    let seconds = i64::try_from(time.seconds()).ok()?;
    let timestamp = Timestamp::from_second(seconds).ok()?;
    Some(timestamp.to_zoned_datetime(TimeZone::system()))
}

/// Formats a time for people, in the local time zone: `14:03:12`, with the date unless it is today.
pub(crate) fn clock(time: UnixTime) -> String {
    let Some(then) = local(time) else {
        return stamp(time);
    };
    let is_today = local(UnixTime::now()).is_some_and(|now| now.date() == then.date());
    let form = if is_today { "%T" } else { "%F %T" };
    then.strftime(form).to_string()
}

/// Formats a time for programs: `2026-12-24T14:03:12Z`.
pub(crate) fn stamp(time: UnixTime) -> String {
    let seconds = i64::try_from(time.seconds()).unwrap_or(i64::MAX);
    Timestamp::from_second(seconds)
        .map_or_else(|_| time.seconds().to_string(), |time| time.to_string())
}

/// Serializes an optional time in the format of [`stamp`].
pub(crate) fn as_stamp<S: Serializer>(time: &Option<UnixTime>, to: S) -> Result<S::Ok, S::Error> {
    time.map(stamp).serialize(to)
}

/// Formats a duration in its two largest units, as in `2m 5s`.
pub(crate) fn length(time: Duration) -> String {
    let text = humantime::format_duration(Duration::from_secs(time.as_secs())).to_string();
    let parts: Vec<&str> = text.split(' ').take(2).collect();
    parts.join(" ")
}

impl Moment {
    /// Parses a time, or a duration before `now`. A time without a date means its most recent
    /// occurrence.
    fn read(text: &str, now: UnixTime) -> Option<UnixTime> {
        let text = text.trim();
        if let Ok(ago) = humantime::parse_duration(text) {
            return now.seconds().checked_sub(ago.as_secs()).map(UnixTime::new);
        }
        if let Ok(stamp) = text.parse::<Timestamp>() {
            return from(stamp);
        }
        // Try a date with a time first, because parsing only a time would ignore the date.
        if let Ok(local) = text.parse::<DateTime>() {
            return from(
                local
                    .to_zoned_datetime(TimeZone::system())
                    .ok()?
                    .timestamp(),
            );
        }
        let time: Time = text.parse().ok()?;
        let today = local(now)?.date();
        let on = |date: jiff::civil::Date| {
            from(
                date.to_datetime(time)
                    .to_zoned_datetime(TimeZone::system())
                    .ok()?
                    .timestamp(),
            )
        };
        on(today)
            .filter(|time| *time <= now)
            .or_else(|| on(today.yesterday().ok()?))
    }
}

fn from(stamp: Timestamp) -> Option<UnixTime> {
    u64::try_from(stamp.as_second()).ok().map(UnixTime::new)
}

impl FromStr for Moment {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let time = Self::read(text, UnixTime::now());
        time.map(Self).ok_or(
            "expected a time such as 14:05, \"2026-12-24 14:05:30\", or 10m for ten minutes ago",
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2026-12-24 14:00:00 UTC.
    const NOW: UnixTime = UnixTime::new(1_798_120_800);

    #[test]
    fn time_is_parsed_in_common_formats() {
        let ago = |text| Moment::read(text, NOW).map(|time| NOW.since(time).as_secs());
        assert_eq!(ago("10m"), Some(600));
        assert_eq!(ago("2026-12-24T13:00:00Z"), Some(3600));
        assert_eq!(ago("2026-12-24T14:00:00+02:00"), Some(7200));
        assert_eq!(ago("noon"), None);
        // In any time zone, a time without a date is the last one before now.
        for text in ["14:05", "14:05:30", "00:00", "23:59"] {
            assert!(ago(text).unwrap() < 25 * 3600, "{text}");
        }
        assert!(ago("2025-06-01 14:05").unwrap() > 500 * 86_400);
        let minute = ago("2026-12-24 12:05").unwrap();
        assert_eq!(minute - ago("2026-12-24 12:05:30").unwrap(), 30);
    }

    #[test]
    fn times_are_short() {
        assert_eq!(stamp(NOW), "2026-12-24T14:00:00Z");
        assert_eq!(length(Duration::from_millis(125_700)), "2m 5s");
        assert_eq!(length(Duration::from_secs(90_061)), "1day 1h");
    }
}
