//! A scenario whose load comes from a table of time, shard and load.

use super::recording::{Recording, Sampling};
use crate::load_table::LoadTable;
use crate::text::count;
use deedbook::sim::load::{Shape, SyntheticBroker, SyntheticCluster, SyntheticNamespace};
use deedbook::sim::scenario::Scenario;
use humantime::format_duration;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use std::collections::BTreeSet;
use std::time::Duration;

/// The average CPU usage to which a table's load is scaled by default, in percent.
pub(super) const CPU_PERCENT: f64 = 50.0;

/// The messages per second that stand for one busy core. Strategies ignore differences of few
/// messages or bytes. A table's load has no unit, so it becomes traffic that is well above those
/// minimums.
const MESSAGES_PER_CORE: f64 = 25_000.0;
const BYTES_PER_MESSAGE: f64 = 1_000.0;

/// Builds a scenario from a load table. Assigns the shards to the brokers round-robin, and scales
/// their load so that the average CPU usage is `cpu_percent`.
pub(super) fn traced(
    table: LoadTable,
    interval: Duration,
    brokers: &[SyntheticBroker],
    cpu_percent: f64,
) -> Result<Recording, String> {
    let brokers = match brokers {
        [] => vec![default_brokers(table.shards.len())],
        described => described.to_vec(),
    };
    let running = brokers.iter().filter(|broker| !broker.absent);
    let cores: f64 = running
        .map(|broker| f64::from(broker.count) * f64::from(broker.cores))
        .sum();
    let total: f64 = table.rounds.iter().flatten().copied().map(f64::from).sum();
    let mean_load = total / table.rounds.len() as f64;
    let messages_per_unit = cores * MESSAGES_PER_CORE * cpu_percent / 100.0 / mean_load;

    let namespaces = namespace_names(&table.shards).map(|name| SyntheticNamespace {
        name,
        count: 1,
        bundles: 1,
        topics: 1,
        messages_per_second: messages_per_unit,
        bytes_per_message: BYTES_PER_MESSAGE,
        messages_per_core: MESSAGES_PER_CORE,
        tail: None,
        load: Shape::default(),
        on: BTreeSet::new(),
        absent: false,
    });
    let namespaces = namespaces.collect();
    let scenario = Scenario::synthetic(&SyntheticCluster {
        brokers,
        namespaces,
    });
    let mut scenario = scenario.map_err(|error| error.to_string())?;

    let mut notes = vec![format!(
        "{} with a sample every {}, dealt to {} and scaled to {cpu_percent} % of their CPU",
        count(table.shards.len(), "shard"),
        format_duration(table.step),
        count(scenario.owners.len(), "broker"),
    )];
    notes.extend(table.notes);
    let sampling = Sampling {
        length: interval.saturating_mul(table.rounds.len() as u32),
        step: table.step,
    };
    scenario.load.set_trace(interval, table.rounds);
    Ok(Recording {
        scenario,
        notes,
        moments: Vec::new(),
        sampling: Some(sampling),
    })
}

/// Shuffles the shards among the brokers, using the scenario's seed. A load table does not record
/// owners, and any single assignment can favour one strategy. Seed 1 changes nothing.
pub(super) fn shuffle_owners(scenario: &mut Scenario) {
    if scenario.seed == 1 {
        return;
    }
    let mut rng = ChaCha8Rng::seed_from_u64(scenario.seed);
    let bundles = scenario.owners.values().flatten();
    let mut drawn = Vec::from_iter(bundles.map(|bundle| (rng.next_u64(), bundle.clone())));
    drawn.sort_unstable();
    let mut bundles = drawn.into_iter().map(|(_, bundle)| bundle);
    for owned in scenario.owners.values_mut() {
        *owned = bundles.by_ref().take(owned.len()).collect();
    }
}

/// Returns the default brokers for a load table: one for every four shards, but at least 2 and at
/// most 10.
fn default_brokers(shards: usize) -> SyntheticBroker {
    SyntheticBroker {
        name: "broker-{n}".to_owned(),
        count: (shards / 4).clamp(2, 10) as u32,
        cores: 8,
        network_gigabits: None,
        foreign: None,
        absent: false,
    }
}

/// Returns a distinct namespace name for each shard, so that moves, constraints and events can
/// refer to the shard.
fn namespace_names(shards: &[String]) -> impl Iterator<Item = String> {
    let mut used = BTreeSet::new();
    shards.iter().enumerate().map(move |(index, shard)| {
        let is_allowed = |c: char| c.is_alphanumeric() || "-_.:=".contains(c);
        let mut name = format!("shard/{}", shard.replace(|c| !is_allowed(c), "_"));
        // This leaves room for the suffix within the limit of a name.
        while name.len() > 200 {
            name.pop();
        }
        if used.insert(name.clone()) {
            name
        } else {
            format!("{name}~{index}")
        }
    })
}
