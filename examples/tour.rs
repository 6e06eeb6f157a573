//! The whole job in one process: assign, balance, transfer, split, compact, rebuild and compare.

use deedbook::balance::{ByCount, Switch};
use deedbook::compactor::{Attempt, Config, End};
use deedbook::table::Reader;
use deedbook::{BrokerId, Channel, Cluster, Cuts, KeyRange};
use std::error::Error;
use std::io::{self, Write};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(60);

fn start(cluster: &Cluster, name: &str) -> Result<Channel, Box<dyn Error>> {
    let builder = Channel::join(cluster.clone(), name.parse()?);
    let broker = builder.balance(ByCount::default()).start()?;
    broker.ready().wait()?;
    Ok(broker)
}

/// How many bundles each owner has, according to one broker's table.
fn counts(broker: &Channel) -> String {
    broker.read(|table| {
        let count = |holder| table.held_by(holder).count();
        let owners = table
            .holders()
            .map(|holder| format!("{} owns {}", holder.broker, count(holder)));
        owners.collect::<Vec<_>>().join(", ")
    })
}

pub(crate) fn run(out: &mut impl Write) -> Result<(), Box<dyn Error>> {
    let directory = tempfile::tempdir()?;
    let cluster = Cluster::file(directory.path())?;
    let (a, namespace) = (start(&cluster, "a")?, "acme/orders".parse()?);
    a.ensure_namespace(&namespace, Cuts::even(KeyRange::FULL, 12))
        .wait_result()?;
    a.place_namespace(&namespace).wait()?;
    writeln!(out, "assign    {}", counts(&a))?;

    let changes = a.subscribe();
    let _others = [start(&cluster, "b")?, start(&cluster, "c")?];
    let is_idle = || a.read(|table| table.in_flight().count() + table.offers().count() == 0);
    while counts(&a).matches("owns 4").count() < 3 || !is_idle() {
        changes
            .next_for(TIMEOUT)?
            .ok_or("the balancer did nothing")?;
    }
    a.switch_balancing(Switch::Off);
    writeln!(out, "balance   {}", counts(&a))?;

    let bundle = a
        .served()
        .first()
        .ok_or("a serves nothing")?
        .bundle()
        .clone();
    a.transfer(&bundle, &BrokerId::new("b")?).wait_result()?;
    writeln!(out, "transfer  {}", counts(&a))?;

    let halves = Cuts::even(bundle.range(), 2).ok_or("the bundle is too small")?;
    a.split(&bundle, halves).wait_result()?;
    writeln!(out, "split     {}", counts(&a))?;

    // The leader also does this by itself, once the log has grown.
    let epoch = a.status().epoch.ok_or("a does not lead")?;
    let report = Attempt::new(
        cluster.log().clone(),
        epoch,
        End::CaughtUp,
        Config::default(),
    )
    .run()?;
    writeln!(
        out,
        "compact   the log becomes a snapshot of {} rows",
        report.rows_after
    )?;

    let mut reader = Reader::new(cluster.log().clone());
    while reader.poll()?.is_some() {}
    let is_equal = reader.table().digest() == a.read(|table| table.digest());
    writeln!(
        out,
        "rebuild   the table from the snapshot equals the live one: {is_equal}"
    )?;
    Ok(())
}

#[allow(dead_code, reason = "a test includes this file")]
fn main() -> Result<(), Box<dyn Error>> {
    run(&mut io::stdout())
}
