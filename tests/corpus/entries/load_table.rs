//! Fuzzes the reader of tables of time, shard and load.

/// A table that is accepted can be scaled and simulated.
pub(crate) fn check(data: &[u8]) {
    let Ok(rounds) = deedbook_cli::readers::load_table(data) else {
        return;
    };
    let shards = rounds.first().map_or(0, Vec::len);
    assert!(rounds.iter().all(|round| round.len() == shards));
    let loads = || rounds.iter().flatten();
    assert!(loads().all(|load| load.is_finite() && *load >= 0.0));
    assert!(loads().any(|load| *load > 0.0));
}
