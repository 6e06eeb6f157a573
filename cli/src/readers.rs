//! The command's readers as functions over bytes, for the fuzz targets. Not a stable API.

use crate::Error;
use crate::broker_conf::BrokerConf;
use crate::commands::import::count_events;
use crate::load::{as_text, reports_in};
use crate::load_table::{self, TableFlags};
use deedbook::planner::{ClusterLoad, Constraints, Mode, Settings};
use std::path::Path;
use std::time::Duration;

/// Reads a file of load reports, load topics or metrics, as `plan` does.
///
/// # Errors
///
/// The input is not valid load, is incomplete, or exceeds a limit.
pub fn load(bytes: &[u8]) -> Result<ClusterLoad, Error> {
    let mut reports = reports_in(Path::new("input"), bytes)?;
    Ok(reports.take_cluster(None, &[])?.0)
}

/// Reads a table of time, shard and load, as `simulate` does. Returns the load of each shard in
/// each minute.
///
/// # Errors
///
/// Why the table is invalid or ambiguous.
pub fn load_table(bytes: &[u8]) -> Result<Vec<Vec<f32>>, String> {
    let input = load_table::open(bytes).map_err(|error| error.to_string())?;
    let table = load_table::parse(input, &TableFlags::default(), Duration::from_secs(60))?;
    Ok(table.rounds)
}

/// Reads everything that `--broker-conf` takes from a file. Warnings go to `warnings`.
///
/// # Errors
///
/// The file cannot be parsed, or has an invalid or unsupported setting.
pub fn broker_conf(bytes: &[u8], warnings: &mut Vec<u8>) -> Result<Settings, Error> {
    let path = Path::new("input");
    let conf = BrokerConf::parse(path, &as_text(path, bytes)?)?;
    conf.splits()?;
    conf.constrain(Constraints::default())?;
    conf.leader()?;
    conf.interval()?;
    conf.cool_down()?;
    let settings = conf.settings(conf.strategy()?, Mode::Reference)?;
    conf.warn(warnings);
    Ok(settings)
}

/// Replays a file of ownership events, as `import pulsar` does. Returns how many events were
/// read, accepted and dropped.
///
/// # Errors
///
/// The file cannot be unpacked, or exceeds a limit.
pub fn events(bytes: &[u8]) -> std::io::Result<[u64; 3]> {
    count_events(bytes)
}
