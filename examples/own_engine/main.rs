//! An engine on a store of its own, as `src/log/ENGINES.md` describes it.
//!
//! `cargo run --example own_engine` takes its brokers through a transfer, a compaction and a
//! takeover. `cargo test --example own_engine` runs the conformance suite on it.

mod loads;
mod log;
mod registry;
mod store;

use deedbook::balance::remote_loads::RemoteLoads;
use deedbook::channel::Follower;
use deedbook::clock::{BootClock, Clock};
use deedbook::compactor::Policy;
use deedbook::log::{EventLog, ReadError};
use deedbook::{BrokerId, Channel, Cluster, Cuts, Namespace, Position};
use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;
use store::{Connection, Store};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const SESSION_TTL: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const TIMEOUT: Duration = Duration::from_secs(120);

#[allow(dead_code, reason = "a test includes this file")]
fn main() -> Result<()> {
    run(&mut io::stdout())
}

pub(crate) fn run(out: &mut impl Write) -> Result<()> {
    let store = Store::new(Arc::new(BootClock), SESSION_TTL);

    // The first broker becomes the leader, and gets all bundles.
    let connection = store.connect();
    let red = start_broker(connection.clone(), "red")?;
    wait_until(&red, || red.status().leader.is_some())?;
    let namespace = Namespace::new("acme/orders")?;
    red.ensure_namespace(&namespace, Cuts::bundles(4))
        .wait_result()?;
    red.place_namespace(&namespace).wait()?;
    writeln!(out, "assign    red serves {}", red.served().len())?;

    // Once the leader has trimmed the log, a new broker can only start from the snapshot.
    let is_trimmed = || {
        matches!(
            connection.tail(Position::ZERO),
            Err(ReadError::Trimmed { .. })
        )
    };
    wait_until(&red, is_trimmed)?;
    let blue = start_broker(store.connect(), "blue")?;
    let rows = blue.read(|table| table.rows().count());
    writeln!(
        out,
        "compact   blue starts from a snapshot, and finds {rows} bundles"
    )?;

    let describe = || {
        format!(
            "red serves {}, blue {}",
            red.served().len(),
            blue.served().len()
        )
    };
    // The `deedbook` command cannot reach this store. An operator's tool reads the table with a
    // follower, and gives commands as a guest.
    let follower = Follower::open(&cluster(store.connect()))?;
    follower.ready().wait()?;
    let bundle = follower.read(|table| table.rows().next().map(|(bundle, _)| bundle.clone()));
    let bundle = bundle.ok_or("the table has no bundle")?;
    let operator = Channel::guest(cluster(store.connect()), "operator".parse()?)
        .witness_dir(None)
        .start()?;
    operator.ready().wait()?;
    operator
        .transfer(&bundle, &BrokerId::new("blue")?)
        .wait_result()?;
    wait_until(&blue, || !blue.served().is_empty())?;
    writeln!(out, "transfer  {}", describe())?;

    // The leader loses its network. When its lease has expired, the other broker takes over.
    connection.cut();
    wait_until(&blue, || blue.served().len() == rows)?;
    writeln!(out, "takeover  {}", describe())?;
    Ok(())
}

fn cluster(connection: Arc<Connection>) -> Cluster {
    let loads = RemoteLoads::new(Connection::clone(&connection), Arc::new(BootClock));
    Cluster::on(connection.clone(), connection, Arc::new(BootClock)).loads_in(Arc::new(loads))
}

fn start_broker(connection: Arc<Connection>, name: &str) -> Result<Channel> {
    // By default, a log as short as this one would not be compacted.
    let mut policy = Policy::default();
    policy.entries_max = 10;
    policy.interval_min = POLL_INTERVAL;

    let broker = Channel::join(cluster(connection), name.parse()?)
        .compaction(policy)
        // These brokers share a process, so none can witness the exit of another.
        .witness_dir(None)
        .start()?;
    broker.ready().wait()?;
    Ok(broker)
}

fn wait_until(broker: &Channel, condition: impl Fn() -> bool) -> Result<()> {
    let changes = broker.subscribe();
    let deadline = BootClock.now().after(TIMEOUT);
    while !condition() {
        if BootClock.now() > deadline {
            return Err("timed out waiting for the cluster".into());
        }
        changes.next_for(POLL_INTERVAL)?;
    }
    Ok(())
}

#[cfg(test)]
mod conformance;
#[cfg(test)]
mod tests;
