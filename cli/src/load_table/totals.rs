//! Finds a series that is the total of the others. Read as a shard, it would have half of all load.

use super::headings::words;
use super::{LoadTable, quoted};

/// The fraction by which a shard's load may differ from the sum of all other loads, and still count
/// as their total. It allows for the rounding of formatted values.
const TOLERANCE: f64 = 0.02;

/// The approximate number of rounds that are sampled to find a total.
const ROUNDS_COMPARED: usize = 100;

/// Removes a shard that is named like a total and whose load is the sum of all others. If only one
/// of these conditions holds, keeps the shard and adds a note.
pub(super) fn check(table: &mut LoadTable) {
    let summing = summing_shard(table);
    let named = || table.shards.iter().position(|name| is_called_total(name));
    let Some(index) = summing.or_else(named) else {
        return;
    };
    let name = table.shards.get(index).map_or("", String::as_str);
    let shard = quoted(name);
    let note = if summing.is_none() {
        format!("{shard} was read as a shard; remove it if it is a total")
    } else if is_called_total(name) {
        table.shards.remove(index);
        for round in &mut table.rounds {
            round.remove(index);
        }
        format!("ignored {shard}, which is the total of the other shards")
    } else {
        format!(
            "{shard} has as much load as all other shards together; remove it if it is their total"
        )
    };
    table.notes.push(note);
}

/// Returns the index of the shard whose load is the sum of the others in over three quarters of the
/// sampled rounds. Missing values can spoil the rest.
fn summing_shard(table: &LoadTable) -> Option<usize> {
    if table.shards.len() < 3 {
        return None;
    }
    let mut hits = vec![0; table.shards.len()];
    let mut compared = 0;
    for round in table
        .rounds
        .iter()
        .step_by(table.rounds.len() / ROUNDS_COMPARED + 1)
    {
        let half = round.iter().copied().map(f64::from).sum::<f64>() / 2.0;
        compared += usize::from(half > 0.0);
        for (hits, load) in hits.iter_mut().zip(round) {
            *hits += usize::from((f64::from(*load) - half).abs() < half * TOLERANCE / 2.0);
        }
    }
    hits.iter().position(|hits| hits * 4 > compared * 3)
}

pub(super) fn is_called_total(name: &str) -> bool {
    let name = words(name).join(" ");
    matches!(
        name.as_str(),
        "total" | "totals" | "grand total" | "sum" | "all"
    )
}
