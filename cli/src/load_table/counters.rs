//! Recognises running totals, and converts them to rates.
//!
//! Counters that were shortened for display are refused if their last digit is worth more than their
//! average increase per sample. Tables that are read as rates are not checked for that.

use super::headings::{RATE_WORDS, has_word};
use super::loads::UNFORMATTED;
use super::samples::{Samples, Series};
use super::some_shards;
use crate::text::count;
use clap::ValueEnum;

/// The minimum ratio of rises to falls for a series to look like a counter. A counter falls only
/// when it is reset, while a rate falls about as often as it rises.
const RISES_PER_RESET_MIN: usize = 10;

/// A series that rises this many times, and hardly falls, is taken for a counter. A measured rate
/// would fluctuate.
const LONG_RISE: usize = 200;

/// A fall to below this share of the previous value looks like the restart of a counter.
const RESTART_SHARE: f64 = 0.1;

/// The user is warned of rounded counters if their last digit is worth more than this fraction of
/// their increase per sample.
const NOTABLE_ROUNDING: f64 = 0.1;

const COUNTER_WORDS: &[&str] = &["total", "counter", "cumulative", "offset"];

/// Whether the values of a load table are rates or cumulative counters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Values {
    Rates,
    Counters,
}

/// How often a series rises and falls.
#[derive(Clone, Copy, Default)]
struct Trend {
    rises: usize,
    falls: usize,
    restarts: bool,
    /// The sum of the rises.
    increase: f64,
}

impl Values {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Rates => "rates",
            Self::Counters => "counters",
        }
    }
}

impl Trend {
    fn of(series: &Series) -> Self {
        let mut trend = Self::default();
        let mut previous = f64::NAN;
        for sample in &series.samples {
            if !sample.load.is_nan() {
                trend.rises += usize::from(sample.load > previous);
                trend.falls += usize::from(sample.load < previous);
                trend.restarts |= sample.load < previous * RESTART_SHARE;
                trend.increase += (sample.load - previous).max(0.0);
                previous = sample.load;
            }
        }
        trend
    }

    fn sum(trends: &[Self]) -> Self {
        Self {
            rises: trends.iter().map(|trend| trend.rises).sum(),
            falls: trends.iter().map(|trend| trend.falls).sum(),
            restarts: trends.iter().any(|trend| trend.restarts),
            increase: trends.iter().map(|trend| trend.increase).sum(),
        }
    }

    fn is_counter(&self) -> bool {
        self.rises >= self.falls.max(1) * RISES_PER_RESET_MIN
    }

    /// Returns whether the series falls often enough to be a rate. A series that hardly changes is
    /// neither a rate nor a counter.
    const fn is_rate(&self) -> bool {
        self.falls >= 3 && self.falls * 2 > self.rises
    }
}

/// Converts the table's values to rates if they are counters, according to `stated` or else to
/// clear evidence in the data. If that is unclear, leaves them unchanged and adds a note.
pub(super) fn convert(
    samples: &mut Samples,
    stated: Option<Values>,
    load_heading: &str,
) -> Result<(), String> {
    let trends = Vec::from_iter(samples.shards.iter().map(Trend::of));
    let values = stated.unwrap_or_else(|| infer(samples, &trends, load_heading));
    if values == Values::Rates {
        return Ok(());
    }
    let increase = Trend::sum(&trends).increase;
    if samples.rounding > increase {
        return Err(format!(
            "the values look like counters, but are rounded to so few digits that their \
             differences would be zeros and bursts; export rates, or {UNFORMATTED}; --values rates \
             reads them as they are"
        ));
    }
    if samples.rounding > increase * NOTABLE_ROUNDING {
        samples.notes.push(format!(
            "the counters are rounded, which adds noise to their rates; {UNFORMATTED}"
        ));
    }
    let resets: usize = samples.shards.iter_mut().map(differentiate).sum();
    samples.is_continuous = true;
    samples.notes.push(format!(
        "read the values as counters with {}, and converted them to rates; --values rates reads \
         them as they are",
        count(resets, "reset")
    ));
    Ok(())
}

fn infer(samples: &mut Samples, trends: &[Trend], load_heading: &str) -> Values {
    let overall = Trend::sum(trends);
    let keeps_rising = overall.is_counter()
        && trends.iter().any(Trend::is_counter)
        && !trends.iter().any(Trend::is_rate);
    // The name of the metric is in the heading, or in the name of every series.
    let is_called = |words: &[&str]| {
        let mut shards = samples.shards.iter();
        has_word(load_heading, words) || shards.all(|series| has_word(&series.name, words))
    };
    let is_called_rate =
        samples.has_rate_unit || load_heading.contains(['%', '/']) || is_called(RATE_WORDS);
    let is_called_counter = is_called(COUNTER_WORDS);
    // A growing load keeps rising too, so a conversion needs a second sign.
    let is_confirmed = is_called_counter
        || overall.restarts
        || trends.iter().any(|trend| trend.rises >= LONG_RISE);
    // This also covers short tables, and counters that are reset often.
    let mostly_rises = overall.rises >= overall.falls * 3;
    // Rounding can hide most or all rises of a counter. Only its name then distinguishes it from a
    // steady load, which can also fall to zero.
    let may_hide_rises = mostly_rises && samples.rounding > overall.increase;
    let is_counter = (keeps_rising && is_confirmed) || (may_hide_rises && is_called_counter);
    if is_counter && !is_called_rate {
        return Values::Counters;
    }

    let rises_min = if may_hide_rises && !is_called_rate {
        1
    } else {
        3
    };
    let mut suspects = Vec::new();
    for (series, trend) in samples.shards.iter().zip(trends) {
        if trend.is_counter() || (mostly_rises && trend.rises >= rises_min && !trend.is_rate()) {
            suspects.push(&series.name);
        }
    }
    if let Some(shards) = some_shards(&suspects) {
        samples.notes.push(format!(
            "the values of {shards} keep rising like counters, but were read as rates; --values \
             counters converts all shards"
        ));
    }
    Values::Rates
}

/// Replaces each value with the rate until the next one. Returns the number of resets.
fn differentiate(series: &mut Series) -> usize {
    series.samples.retain(|sample| !sample.load.is_nan());
    let pairs = series.samples.iter().zip(series.samples.iter().skip(1));
    let rates = pairs.map(|(earlier, later)| {
        let seconds = (later.at - earlier.at) as f64 / 1000.0;
        // A sum of counters does not restart at zero, so the increase across a reset is unknown.
        (later.load >= earlier.load).then(|| (later.load - earlier.load) / seconds)
    });
    let rates = Vec::from_iter(rates);

    let mut rate = rates.iter().find_map(|rate| *rate).unwrap_or(0.0);
    for (index, sample) in series.samples.iter_mut().enumerate() {
        rate = rates.get(index).copied().flatten().unwrap_or(rate);
        sample.load = rate;
    }
    rates.iter().filter(|rate| rate.is_none()).count()
}
