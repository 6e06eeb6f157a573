//! The whole job in one process: assign, balance uneven load with `AvgShedder`, transfer, split,
//! compact, rebuild and compare.

use deedbook::balance::{Balancer, LeaderBalancer, Schedule, Switch};
use deedbook::compactor::{Attempt, Config, End};
use deedbook::planner::avg::AvgShedder;
use deedbook::table::Reader;
use deedbook::{BrokerId, BundleId, Channel, Cluster, Cuts, KeyRange};
use std::error::Error;
use std::io::{self, Write};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(60);

/// How many of 40 connections belong to a bundle. The low keys are the most popular.
fn connections(bundle: &BundleId) -> f64 {
    let keys = (0..40).map(|client| client * client * (u32::MAX / 1600));
    keys.filter(|key| bundle.range().contains(*key)).count() as f64
}

/// Starts a broker that balances by connections, in rounds of 200 ms instead of a minute.
fn start(cluster: &Cluster, name: &str) -> Result<Channel, Box<dyn Error>> {
    let mut schedule = Schedule::default();
    schedule.interval = Duration::from_millis(200);
    let balancer = Balancer::new(Box::<AvgShedder>::default(), Default::default());
    let broker = Channel::join(cluster.clone(), name.parse()?)
        .balance(LeaderBalancer::new(balancer, schedule))
        .balance_by(|served| connections(served.bundle()))
        .start()?;
    broker.switch_balancing(Switch::Off);
    broker.ready().wait()?;
    Ok(broker)
}

/// The connections of each broker, according to one broker's table.
fn loads(broker: &Channel) -> [f64; 3] {
    broker.read(|table| {
        ["a", "b", "c"].map(|name| {
            let holders = table
                .holders()
                .filter(|holder| holder.broker.as_str() == name);
            let bundles = holders.flat_map(|holder| table.held_by(holder));
            bundles.fold(0.0, |sum, (bundle, _)| sum + connections(bundle))
        })
    })
}

fn describe(broker: &Channel) -> String {
    let ([a, b, c], bundles) = (
        loads(broker),
        broker.read(|table| {
            table
                .rows()
                .filter(|(_, row)| row.record.holder().is_some())
                .count()
        }),
    );
    format!("a has {a} connections, b {b}, c {c}; {bundles} bundles")
}

pub(crate) fn run(out: &mut impl Write) -> Result<(), Box<dyn Error>> {
    let directory = tempfile::tempdir()?;
    let cluster = Cluster::file(directory.path())?;
    let (a, namespace) = (start(&cluster, "a")?, "acme/orders".parse()?);
    a.ensure_namespace(&namespace, Cuts::even(KeyRange::FULL, 12))
        .wait_result()?;
    a.place_namespace(&namespace).wait()?;
    writeln!(out, "assign    {}", describe(&a))?;

    let changes = a.subscribe();
    let _others = [start(&cluster, "b")?, start(&cluster, "c")?];
    // Balancing begins when the reports of all three brokers are in.
    while a
        .plan_balancing()
        .wait()?
        .brokers
        .values()
        .map(|broker| broker.bundles)
        .ne([12, 0, 0])
    {
        changes.next_for(Duration::from_millis(10))?;
    }
    a.switch_balancing(Switch::On);
    let is_idle = || a.read(|table| table.in_flight().count() + table.offers().count() == 0);
    while loads(&a).iter().any(|load| *load < 12.0) || !is_idle() {
        changes
            .next_for(TIMEOUT)?
            .ok_or("the balancer did nothing")?;
    }
    a.switch_balancing(Switch::Off);
    writeln!(out, "balance   {}", describe(&a))?;

    let bundle = a
        .served()
        .first()
        .ok_or("a serves nothing")?
        .bundle()
        .clone();
    a.transfer(&bundle, &BrokerId::new("b")?).wait_result()?;
    writeln!(out, "transfer  {}", describe(&a))?;

    let halves = Cuts::even(bundle.range(), 2).ok_or("the bundle is too small")?;
    a.split(&bundle, halves).wait_result()?;
    writeln!(out, "split     {}", describe(&a))?;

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
