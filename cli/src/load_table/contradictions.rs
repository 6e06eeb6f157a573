//! Checks the columns that headings have suggested against the cells.
//!
//! A column that fits better is never taken silently; the user is asked.

use super::preview::{Column, Kind, Preview};
use super::times::is_unix_time;

/// Looks for a more plausible time column than `time`, whose plain numbers could be durations.
/// Returns a column of dates or Unix times whose order disagrees with those numbers.
pub(super) fn better_time<'a>(
    preview: &'a Preview,
    time: &Column,
    shard: Option<&Column>,
) -> Option<&'a Column> {
    if time.kind != Kind::Number || is_unix_time(time.first()) {
        return None;
    }
    preview.columns.iter().find(|other| {
        let is_instant = other.kind == Kind::Date || is_unix_time(other.first());
        let key = Vec::from_iter(shard.into_iter().chain([*other]));
        if !is_instant || !preview.is_key(&key) {
            return false;
        }
        let instants = other.values();
        let is_regular = recurs_more(other, time) || instants.is_sorted();
        is_regular && disagree(instants, time.values())
    })
}

/// Looks for a more plausible shard column than `shard`, which could be a measurement. Returns a
/// column that has far fewer distinct values, and that identifies each row together with the time
/// columns in `moment`.
pub(super) fn better_shard<'a>(
    preview: &'a Preview,
    moment: &[&Column],
    shard: &Column,
) -> Option<&'a Column> {
    // If each row has its own time, any column tells them apart.
    if preview.combinations(moment) * 2 > preview.rows {
        return None;
    }
    preview.columns.iter().find(|other| {
        // A table of the ten busiest shards has more names than ranks, but its names recur.
        let is_likelier = match other.kind {
            Kind::Text => shard.kind == Kind::Number || !shard.recurs(),
            _ => other.cycles() && !shard.recurs(),
        };
        is_likelier && recurs_more(other, shard) && preview.is_key(&[moment, &[*other]].concat())
    })
}

const fn recurs_more(column: &Column, than: &Column) -> bool {
    column.distinct.len() * 2 <= than.distinct.len()
}

/// Returns whether `numbers` often decrease when the rows are sorted by `instants`. That does not
/// happen if both columns are forms of the same time.
fn disagree(instants: Vec<f64>, numbers: Vec<f64>) -> bool {
    let mut rows = Vec::from_iter(instants.into_iter().zip(numbers));
    rows.sort_by(|a, b| a.0.total_cmp(&b.0));
    rows.dedup_by_key(|(instant, _)| instant.to_bits());
    let steps = rows.iter().zip(rows.iter().skip(1));
    let falls = steps.filter(|(earlier, later)| later.1 < earlier.1).count();
    falls * 5 > rows.len()
}
