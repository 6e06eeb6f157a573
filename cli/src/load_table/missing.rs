//! Fills in the values that an export marks as missing.

use super::resample::SLOW_STEP_MAX;
use super::samples::{Sample, Samples};
use super::some_shards;
use crate::text::count;

/// The maximum number of missing values at the start or end of a series that are treated as a gap
/// in the data. If more are missing, the shard is assumed not to have existed then. A series with a
/// longer gap in its middle uses that length as the limit.
const END_GAP_MAX: usize = 5;

pub(super) fn fill(table: &mut Samples) {
    let mut filled = 0_usize;
    let mut incomplete = Vec::new();
    for series in &mut table.shards {
        if !series.samples.iter().any(is_missing) {
            continue;
        }
        trim(&mut series.samples);
        if is_sporadic(&series.samples) {
            series.samples.retain(|sample| !is_missing(sample));
            continue;
        }
        let first = series.samples.iter().find(|sample| !is_missing(sample));
        let mut previous = first.map_or(0.0, |sample| sample.load);
        let filled_before = filled;
        for sample in &mut series.samples {
            if is_missing(sample) {
                sample.load = previous;
                filled += 1;
            }
            previous = sample.load;
        }
        if filled > filled_before {
            incomplete.push(&series.name);
        }
    }
    if let Some(shards) = some_shards(&incomplete) {
        table.notes.push(format!(
            "kept the previous load for {} of {shards}; write 0 where a shard is idle",
            count(filled, "missing value")
        ));
    }
}

/// Whether a shard is mostly missing, with long pauses. A pivot table shows a periodic job like this,
/// and filling its gaps would invent most of its load.
fn is_sporadic(samples: &[Sample]) -> bool {
    let missing = samples.iter().filter(|sample| is_missing(sample)).count();
    let mut gaps = samples.split(|sample| !is_missing(sample));
    let has_long_pause =
        gaps.any(|gap| matches!(gap, [first, .., last] if last.at - first.at >= SLOW_STEP_MAX));
    missing * 2 > samples.len() && has_long_pause
}

/// Removes the samples from before a shard was created, and after it was deleted.
fn trim(samples: &mut Vec<Sample>) {
    let mut gaps = samples
        .split(|sample| !is_missing(sample))
        .map(<[Sample]>::len);
    let leading = gaps.next().unwrap_or(0);
    let trailing = gaps.next_back().unwrap_or(0);
    let gap_max = gaps.fold(END_GAP_MAX, usize::max);
    if trailing > gap_max {
        samples.truncate(samples.len() - trailing);
    }
    if leading > gap_max {
        samples.drain(..leading);
    }
}

const fn is_missing(sample: &Sample) -> bool {
    sample.load.is_nan()
}
