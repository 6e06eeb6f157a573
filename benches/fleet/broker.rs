//! One broker of `benches/fleet/run`: `fleet-broker ADDRESS NAME BUNDLES`.
//!
//! It has default settings, balances by traffic, and is half full with that many bundles. It reads
//! the commands `place COUNT` and `stop`, and prints a line for each event. It must also compile
//! with release 0.9.0.

use deedbook::clock::{BootClock, Clock};
use deedbook::planner::LoadReport;
use deedbook::{AsyncHandler, BrokerId, BundleId, Channel, Cuts, Fence, HookError, Served};
use deedbook_postgres::FencedStore;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};
use tokio::time::{sleep, timeout};

const SECOND: Duration = Duration::from_secs(1);
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// The messages per second of an average bundle.
const MEAN_RATE: usize = 10;
const MESSAGE_BYTES: usize = 100;

struct Hooks;

impl AsyncHandler for Hooks {
    /// The bundle's messages per second.
    type Value = usize;

    async fn acquire(&self, bundle: &BundleId, _: Fence) -> Result<usize, HookError> {
        println!("acquire {bundle}");
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(bundle.to_string());
        Ok(MEAN_RATE - 4 + (hash % 9) as usize)
    }

    async fn release(&self, served: Served<usize>, _: Option<BrokerId>) -> Result<(), HookError> {
        println!("release {}", served.bundle());
        Ok(())
    }
}

fn main() -> Result<(), HookError> {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let [address, name, bundles] = arguments.as_slice() else {
        return Err("usage: fleet-broker ADDRESS NAME BUNDLES".into());
    };
    let limit = 2 * MEAN_RATE * bundles.parse::<usize>()?;
    let runtime = Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()?;
    let channel = start(&runtime, address, name.parse()?)?;
    channel.report(LoadReport::new().limit("load", limit as f64));
    channel.ready().wait()?;
    println!("ready");
    runtime.spawn(serve(channel.clone()));

    for line in std::io::stdin().lines() {
        let line = line?;
        if line == "stop" {
            return runtime.block_on(stop(&channel));
        }
        let count = line.strip_prefix("place ").ok_or("unknown command")?;
        let namespace = "shop/carts".parse()?;
        let cuts = Cuts::bundles(count.parse()?);
        channel.ensure_namespace(&namespace, cuts).wait_result()?;
        channel.place_namespace(&namespace).wait()?;
    }
    Ok(())
}

fn start(runtime: &Runtime, address: &str, name: BrokerId) -> Result<Channel<usize>, HookError> {
    let patience = 60 * SECOND;
    let builder = if let Ok(address) = address.parse::<deedbook_etcd::Address>() {
        let options = deedbook_etcd::Options::default().wait_for_servers(patience);
        Channel::join(address.connect(options)?, name)
    } else {
        let options = deedbook_postgres::Options::default().startup_timeout(patience);
        let store = runtime.block_on(FencedStore::connect(address, options))?;
        runtime.block_on(store.broker(name))?
    };
    let builder = builder.async_handler(Hooks, runtime.handle().clone());
    // On separate hosts, no broker sees the witness of another.
    Ok(builder.witness_dir(None).balance_by_traffic().start()?)
}

/// Records traffic, and reports the broker's state, once a second.
async fn serve(channel: Channel<usize>) {
    let mut last_session = None;
    loop {
        let status = channel.status();
        // Only the next session tells a lost one from a closed one.
        if let Some(session) = status.session
            && last_session
                .replace(session)
                .is_some_and(|last| last != session)
        {
            println!("lost-session");
        }
        if status.leader == Some(status.broker) {
            println!("leading");
        }
        for served in channel.served() {
            served.record_traffic(*served, MESSAGE_BYTES * *served);
        }
        sleep(SECOND).await;
    }
}

/// The steps of the tower layer's shutdown, after its delay.
async fn stop(channel: &Channel<usize>) -> Result<(), HookError> {
    let deadline = BootClock.now().after(STOP_TIMEOUT);
    let name = channel.status().broker;
    let drain = channel.on_broker(&name).within(STOP_TIMEOUT).drain();
    if let Ok(Ok(_)) = timeout(STOP_TIMEOUT / 3, drain.result()).await {
        sleep(SECOND).await;
    }
    let report = channel.close(deadline.since(BootClock.now())).await?;
    if report.into_result().is_err() {
        println!("unclean");
    }
    Ok(())
}
