//! Turns samples at any times into the average load of each round. Times are in milliseconds.

use super::samples::{Sample, Samples, Series};
use super::{LoadTable, some_shards};
use crate::text::count;
use humantime::format_duration;
use std::time::Duration;

/// The maximum number of rounds in a table: a year of minutes.
const ROUNDS_MAX: u64 = 366 * 24 * 60;

/// The maximum number of loads, which is rounds times shards. Each takes four bytes of memory.
const LOADS_MAX: u64 = 50_000_000;

/// The longest sampling interval of a shard, in milliseconds. A shard that appears regularly, but
/// less often, is taken for a periodic job.
pub(super) const SLOW_STEP_MAX: u64 = 15 * 60 * 1000;

pub(super) fn to_rounds(samples: Samples, interval: Duration) -> Result<LoadTable, String> {
    let Samples {
        shards,
        times,
        is_continuous,
        mut notes,
        ..
    } = samples;
    let interval = u64::from(
        u32::try_from(interval.as_millis())
            .unwrap_or(u32::MAX)
            .max(1),
    );
    let step = usual_step(&shards).unwrap_or(interval);
    let last = *times.last().ok_or("it has no row with a load")?;
    let end = last + step;
    check_length(end, interval, shards.len())?;

    // An incomplete last round would look like a drop in load.
    let mut rounds = vec![vec![0.0; shards.len()]; (end / interval) as usize];
    let mut slow_shards = Vec::new();
    let mut shards_with_gaps = Vec::new();
    for (column, Series { name, samples }) in shards.iter().enumerate() {
        let own_step = slower_step(samples, step, end);
        if own_step.is_some() {
            slow_shards.push(name);
        }
        let step = own_step.unwrap_or(step);
        let gap_max = if is_continuous {
            u64::MAX
        } else {
            gap_max(step)
        };
        let mut covered = 0;
        for (index, sample) in samples.iter().enumerate() {
            // A shard whose first sample is within the first step is not missing before it.
            let from = if index == 0 && sample.at < step {
                0
            } else {
                sample.at
            };
            let until = match samples.get(index + 1) {
                Some(next) if next.at - sample.at <= gap_max => next.at,
                // Exports omit idle shards. But where all shards are missing, the monitoring was
                // down, so the load lasts until any shard is sampled again.
                _ => {
                    let later = times.partition_point(|time| *time < sample.at + step);
                    times.get(later).copied().unwrap_or(end)
                }
            };
            covered += until - from;
            for round in from / interval..until.div_ceil(interval) {
                let overlap = until.min((round + 1) * interval) - from.max(round * interval);
                let row = rounds.get_mut(round as usize);
                if let Some(load) = row.and_then(|row| row.get_mut(column)) {
                    *load += sample.load as f32 * (overlap as f32 / interval as f32);
                }
            }
        }
        if end - covered >= step {
            shards_with_gaps.push(name);
        }
    }

    if !rounds.iter().flatten().any(|load| *load > 0.0) {
        return Err("all loads are 0, so there is nothing to balance".to_owned());
    }
    if let Some(shards) = some_shards(&shards_with_gaps) {
        notes.push(format!(
            "times without a sample count as no load, for {shards}"
        ));
    }
    if let Some(shards) = some_shards(&slow_shards) {
        notes.push(format!(
            "the samples of {shards} are further apart, so each holds until the next"
        ));
    }
    notes.extend(describe_outages(&times, step));
    Ok(LoadTable {
        shards: shards.into_iter().map(|series| series.name).collect(),
        rounds,
        step: Duration::from_millis(step),
        notes,
    })
}

/// Returns the longest time between two samples that is not a gap. Samples are not taken at exact
/// instants, so one that is half a step late is not missing.
const fn gap_max(step: u64) -> u64 {
    step + step / 2
}

/// Returns the sampling interval in milliseconds of a shard that is sampled throughout the table,
/// but less often than is usual. Returns `None` for any other shard.
fn slower_step(samples: &[Sample], usual: u64, end: u64) -> Option<u64> {
    let [first, second, .., last] = samples else {
        return None;
    };
    let step = second.at - first.at;
    let is_slower = step > gap_max(usual) && step <= SLOW_STEP_MAX + usual / 2;
    let spans_table = first.at < step && end - last.at <= gap_max(step);
    let mut pairs = samples.iter().zip(samples.iter().skip(1));
    let is_regular =
        |(earlier, later): (&Sample, &Sample)| (later.at - earlier.at).abs_diff(step) <= usual / 2;
    (is_slower && spans_table && pairs.all(is_regular)).then_some(step)
}

/// A note on the periods in which no shard has a sample.
fn describe_outages(times: &[u64], step: u64) -> Option<String> {
    let pairs = times.iter().zip(times.iter().skip(1));
    let outages = pairs.filter(|(from, until)| *until - *from > gap_max(step));
    let (from, until) = outages.clone().max_by_key(|(from, until)| *until - *from)?;
    Some(format!(
        "all shards keep their load through {} without samples; the longest lasts {}, and begins \
         {} after the start",
        count(outages.count(), "gap"),
        format_duration(Duration::from_millis(until - from - step)),
        format_duration(Duration::from_millis(from + step)),
    ))
}

/// Returns the usual time between two samples of a shard, in milliseconds. This is a low quantile,
/// because omitted rows make many gaps longer, while an extra sample makes only a few shorter.
fn usual_step(shards: &[Series]) -> Option<u64> {
    let mut gaps = Vec::new();
    for Series { samples, .. } in shards {
        let pairs = samples.iter().zip(samples.iter().skip(1));
        gaps.extend(pairs.map(|(earlier, later)| later.at - earlier.at));
    }
    let decile = gaps.len() / 10;
    (!gaps.is_empty()).then(|| *gaps.select_nth_unstable(decile).1)
}

fn check_length(end: u64, interval: u64, shards: usize) -> Result<(), String> {
    let length = format_duration(Duration::from_millis(end));
    let rounds = end / interval;
    if rounds == 0 {
        return Err(format!(
            "it covers {length}, less than one round; numbers are read as seconds unless the \
             heading says otherwise, such as \"time (minutes)\" or \"time (days)\""
        ));
    }
    let rounds_max = ROUNDS_MAX.min(LOADS_MAX / shards.max(1) as u64);
    if rounds > rounds_max {
        return Err(format!(
            "it covers {length}, or {rounds} rounds, and the limit for {} is {rounds_max}; check \
             its first and last time, or raise `interval` under [rounds] in a scenario",
            count(shards, "shard")
        ));
    }
    Ok(())
}
