//! The settings that `tune` can change, and the values that it tries.

use deedbook::planner::Strategy;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::Rng;

/// A setting, by its key, with the values to try.
#[derive(Clone, Copy, Debug)]
pub(super) struct Parameter {
    pub(super) key: &'static str,
    pub(super) values: &'static [f64],
}

const WEIGHTS: &[f64] = &[0.0, 0.5, 1.0];
const LOW: &[f64] = &[5.0, 8.0, 10.0, 12.0, 15.0, 20.0, 25.0, 30.0];
const HIGH: &[f64] = &[20.0, 25.0, 30.0, 40.0, 50.0, 60.0];
const LOW_HITS: &[f64] = &[1.0, 2.0, 3.0, 4.0, 6.0, 8.0, 12.0];
const HIGH_HITS: &[f64] = &[1.0, 2.0, 3.0, 4.0];

const fn parameter(key: &'static str, values: &'static [f64]) -> Parameter {
    Parameter { key, values }
}

const AVG: &[Parameter] = &[
    parameter("low_threshold_points", LOW),
    parameter("high_threshold_points", HIGH),
    parameter("low_hits", LOW_HITS),
    parameter("high_hits", HIGH_HITS),
    parameter("unload_ratio_max", &[0.25, 0.35, 0.5, 0.65, 0.8]),
    parameter("weights.bandwidth_in", WEIGHTS),
    parameter("weights.bandwidth_out", WEIGHTS),
];

const GLOBAL: &[Parameter] = &[
    parameter("avg.low_threshold_points", LOW),
    parameter("avg.high_threshold_points", HIGH),
    parameter("avg.low_hits", LOW_HITS),
    parameter("avg.high_hits", HIGH_HITS),
    parameter("tolerance_points", &[1.0, 2.0, 3.0, 5.0, 8.0, 12.0]),
];

const THRESHOLD: &[Parameter] = &[
    parameter("threshold_points", &[3.0, 5.0, 8.0, 10.0, 15.0, 20.0, 30.0]),
    parameter("history_ratio", &[0.0, 0.3, 0.5, 0.7, 0.8, 0.9, 0.95]),
    parameter("weights.bandwidth_in", WEIGHTS),
    parameter("weights.bandwidth_out", WEIGHTS),
];

const OVERLOAD: &[Parameter] = &[parameter(
    "limit_points",
    &[50.0, 55.0, 60.0, 65.0, 70.0, 75.0, 80.0, 85.0, 90.0, 95.0],
)];

const UNIFORM: &[Parameter] = &[
    parameter(
        "messages_percent",
        &[10.0, 20.0, 30.0, 50.0, 75.0, 100.0, 200.0],
    ),
    parameter("bytes_factor", &[1.2, 1.5, 2.0, 3.0, 4.0, 6.0]),
    parameter("unload_ratio_max", &[0.1, 0.2, 0.3, 0.4, 0.5]),
];

const TRANSFER: &[Parameter] = &[
    parameter("deviation_target", &[0.02, 0.05, 0.1, 0.15, 0.2, 0.25, 0.3]),
    parameter("rounds_exceeded", &[0.0, 1.0, 2.0, 3.0, 5.0, 8.0]),
    parameter("brokers_max", &[1.0, 2.0, 3.0, 5.0, 8.0]),
];

const PAYBACK: &[Parameter] = &[
    parameter("trigger_points", LOW),
    parameter("tolerance_points", &[1.0, 2.0, 3.0, 5.0, 8.0]),
    parameter("history_ratio", &[0.0, 0.5, 0.7, 0.8, 0.9, 0.95]),
    parameter("burst_rounds", &[0.0, 1.0, 2.0, 4.0, 8.0]),
    parameter("restart_rounds", &[0.0, 1.0, 2.0, 4.0, 8.0]),
];

const GREEDY: &[Parameter] = &[
    parameter("upper_band", &[1.05, 1.1, 1.15, 1.25, 1.5]),
    parameter("lower_band", &[0.7, 0.8, 0.9, 0.95, 1.0]),
    parameter("moves_ratio_max", &[0.005, 0.01, 0.02, 0.05, 0.1]),
];

/// The settings of a strategy that can be tuned.
pub(super) const fn parameters(strategy: Strategy) -> &'static [Parameter] {
    match strategy {
        Strategy::Avg => AVG,
        Strategy::Global => GLOBAL,
        Strategy::Threshold => THRESHOLD,
        Strategy::Overload => OVERLOAD,
        Strategy::Uniform => UNIFORM,
        Strategy::Transfer => TRANSFER,
        Strategy::Payback => PAYBACK,
        Strategy::Greedy => GREEDY,
        _ => &[],
    }
}

/// The index of a value for each parameter. `None` keeps the current value.
pub(super) type Choice = Vec<Option<usize>>;

/// Chooses a random value for each parameter.
pub(super) fn any(parameters: &[Parameter], rng: &mut ChaCha8Rng) -> Choice {
    parameters
        .iter()
        .map(|parameter| Some(below(rng, parameter.values.len())))
        .collect()
}

/// Returns a copy of `choice` in which one or two random parameters have moved to a neighbouring
/// value. A parameter without a chosen value gets a random one.
pub(super) fn near(choice: &Choice, parameters: &[Parameter], rng: &mut ChaCha8Rng) -> Choice {
    let mut near = choice.clone();
    for _ in 0..=below(rng, 2) {
        let place = below(rng, parameters.len());
        let (Some(value), Some(parameter)) = (near.get_mut(place), parameters.get(place)) else {
            continue;
        };
        let last = parameter.values.len() - 1;
        *value = Some(match *value {
            None => below(rng, parameter.values.len()),
            Some(index) if below(rng, 2) == 0 => index.saturating_sub(1),
            Some(index) => (index + 1).min(last),
        });
    }
    near
}

fn below(rng: &mut ChaCha8Rng, bound: usize) -> usize {
    let drawn = rng.next_u64().checked_rem(bound as u64).unwrap_or(0);
    usize::try_from(drawn).unwrap_or(0)
}
