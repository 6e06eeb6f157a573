//! Fuzzes the parser of scenario files, and the first rounds of a simulation.

use deedbook::planner::Settings;
use deedbook::sim::FastRun;
use deedbook::sim::scenario::Scenario;

/// The most rounds of a scenario that are run.
const ROUNDS_MAX: u32 = 3;
const BROKERS_MAX: usize = 16;
const BUNDLES_MAX: usize = 256;

/// Parses `data` as a scenario, and runs its first rounds if it is small.
pub fn check(data: &[u8], parse: fn(&str) -> Result<(Scenario, Settings), String>) {
    let Ok(toml) = std::str::from_utf8(data) else {
        return;
    };
    let (mut scenario, shedder) = match parse(toml) {
        Ok(read) => read,
        Err(reason) => {
            assert!(!reason.is_empty() && !reason.contains('\n'), "{reason:?}");
            return;
        }
    };
    let bundles = scenario.owners.values().flatten().chain(&scenario.later);
    let is_small = scenario.load.brokers().count() <= BROKERS_MAX
        && bundles.count() <= BUNDLES_MAX
        && scenario.events.len() <= BUNDLES_MAX;
    if !is_small {
        return;
    }
    scenario.rounds.max = scenario.rounds.max.min(ROUNDS_MAX);
    let Ok(mut run) = FastRun::start(scenario, shedder) else {
        return;
    };
    while let Ok(true) = run.next_round() {}
    assert!(run.finish().moments.len() <= ROUNDS_MAX as usize);
}
