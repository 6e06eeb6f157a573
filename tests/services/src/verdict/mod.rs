//! Judges the runs of one seed. The package's README lists the rules.

use crate::{Event, Figure, Outcome, Scenario};
use std::fmt;

#[cfg(test)]
mod tests;

/// How often a seed runs before it counts as worse.
const RUNS_MAX: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Finding {
    /// The best new run is clearly worse than the worst old one.
    Worse {
        figure: Figure,
        old: u32,
        new: u32,
    },
    LostCommittedWrites,
    LostFromSafeCache,
    LostWithCleanReport,
    LostWithAmpleTime,
    RefusedWithoutOverload,
    Unfinished,
}

impl Finding {
    /// Returns whether this finding fails the check. Waiting does not, because it is the price of
    /// saving writes and answering requests. Nor does what the library never promised, unless it
    /// got worse.
    pub fn is_failure(&self) -> bool {
        match self {
            Self::Worse { figure, .. } => {
                !matches!(figure, Figure::Unserved | Figure::P99 | Figure::Duration)
            }
            Self::LostCommittedWrites | Self::LostFromSafeCache | Self::LostWithCleanReport => true,
            Self::LostWithAmpleTime | Self::RefusedWithoutOverload | Self::Unfinished => false,
        }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Worse { figure, old, new } => {
                return write!(f, "{} rose from {old} to {new}", figure.name());
            }
            Self::LostCommittedWrites => "lost committed writes",
            Self::LostFromSafeCache => "lost writes although the cache follows both rules",
            Self::LostWithCleanReport => "lost writes with a clean report",
            Self::LostWithAmpleTime => "lost writes although it had time",
            Self::RefusedWithoutOverload => "refused calls without an outage or overload",
            Self::Unfinished => "did not finish",
        })
    }
}

/// All findings for the `new` runs. There may be no `old` ones.
pub fn judge(scenario: &Scenario, old: &[Outcome], new: &[Outcome]) -> Vec<Finding> {
    let mut findings = regressions(scenario, old, new);
    // A fault counts even if it does not recur.
    for fault in new.iter().flat_map(|run| faults(scenario, run)) {
        if !findings.contains(&fault) {
            findings.push(fault);
        }
    }
    findings
}

/// Whether a failing difference between the versions could still be chance.
pub fn needs_another_run(scenario: &Scenario, old: &[Outcome], new: &[Outcome]) -> bool {
    new.len() < RUNS_MAX
        && regressions(scenario, old, new)
            .iter()
            .any(Finding::is_failure)
}

fn regressions(scenario: &Scenario, old: &[Outcome], new: &[Outcome]) -> Vec<Finding> {
    let regression = |figure: Figure| {
        let old = old.iter().map(|run| figure.of(run)).max()?;
        let new = new.iter().map(|run| figure.of(run)).min()?;
        (new > limit(scenario, figure, old)?).then_some(Finding::Worse { figure, old, new })
    };
    Figure::ALL.into_iter().filter_map(regression).collect()
}

/// Returns the highest acceptable value of a figure that was `old` before, or `None` if the figure
/// is not compared in this scenario.
fn limit(scenario: &Scenario, figure: Figure, old: u32) -> Option<u32> {
    use Figure::{Duration, FailedTimerFlushes, Lost, P99, Refused, Unclean, Unfinished, Unserved};

    match figure {
        // An overloaded service is right to refuse requests.
        Refused | FailedTimerFlushes | Unserved if scenario.is_overloaded() => None,
        // How many timers fire during an outage is chance.
        FailedTimerFlushes if scenario.event == Event::Restart => None,
        Lost => Some(old * 2),
        Unclean | Unfinished => Some(old),
        Refused | FailedTimerFlushes => Some(old * 3 / 2 + 5),
        Unserved => Some(old * 3 / 2 + 20),
        P99 => Some(old * 2 + 1_000),
        Duration => Some(old * 3 / 2 + 3_000),
    }
}

/// What is wrong with a run, whatever other versions do.
fn faults(scenario: &Scenario, run: &Outcome) -> impl Iterator<Item = Finding> {
    let is_healthy = scenario.event != Event::Restart;
    let has_report = matches!(scenario.event, Event::Close | Event::Drain) && !run.is_unfinished;
    let loss = match scenario.cache {
        _ if run.lost == 0 => None,
        None => Some(Finding::LostCommittedWrites),
        Some(cache) if cache.closes && cache.retries => Some(Finding::LostFromSafeCache),
        Some(_) if has_report && !run.is_unclean => Some(Finding::LostWithCleanReport),
        Some(_) => (is_healthy && scenario.has_ample_time()).then_some(Finding::LostWithAmpleTime),
    };
    let has_refused = run.refused + run.failed_timer_flushes > 0;
    let refusal = (has_refused && is_healthy && !scenario.is_overloaded())
        .then_some(Finding::RefusedWithoutOverload);
    let unfinished = run.is_unfinished.then_some(Finding::Unfinished);
    [loss, refusal, unfinished].into_iter().flatten()
}
