//! One broker of the benchmarks in this directory: `fleet-broker ADDRESS NAME BUNDLES`.
//!
//! It has default settings, balances by traffic, and is half full with that many bundles. It prints
//! a line for each event, and reads these commands:
//!
//! | command | effect |
//! | --- | --- |
//! | `place COUNT [OWNER...]` | creates that many bundles, and assigns them in key order |
//! | `create NAMESPACE` | creates an empty namespace |
//! | `rates RATE...` | sets the messages per second of all bundles, which from then on cost CPU time |
//! | `stop` | drains and closes the broker |
//!
//! It must also compile with release 0.9.0.

mod work;

use deedbook::clock::{BootClock, Clock};
use deedbook::planner::LoadReport;
use deedbook::{AsyncHandler, BrokerId, BundleId, Channel, Cuts, Fence, HookError, Served};
use deedbook_postgres::FencedStore;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::watch;
use tokio::time::{interval, sleep, timeout};
use work::Worker;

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
    let rates = watch::Sender::new(Vec::new());
    runtime.spawn(serve(channel.clone(), rates.subscribe()));

    for line in std::io::stdin().lines() {
        match Vec::from_iter(line?.split(' ')).as_slice() {
            ["place", count, owners @ ..] => place(&channel, count.parse()?, owners)?,
            ["create", name] => {
                _ = channel
                    .ensure_namespace(&name.parse()?, None)
                    .wait_result()?
            }
            ["rates", all @ ..] => {
                rates.send(all.iter().map(|it| it.parse()).collect::<Result<_, _>>()?)?;
            }
            ["stop"] => return runtime.block_on(stop(&channel)),
            _ => return Err("unknown command".into()),
        }
    }
    Ok(())
}

fn place(channel: &Channel<usize>, count: u32, owners: &[&str]) -> Result<(), HookError> {
    let namespace = "shop/carts".parse()?;
    let cuts = Cuts::bundles(count);
    channel.ensure_namespace(&namespace, cuts).wait_result()?;
    let mut bundles = channel.read(|table| Vec::from_iter(table.rows().map(|row| row.0.clone())));
    bundles.sort();
    for (bundle, owner) in bundles.iter().zip(owners) {
        channel.on(bundle).assign(owner.parse()?).wait_result()?;
    }
    channel.place_namespace(&namespace).wait()?;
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
async fn serve(channel: Channel<usize>, rates: watch::Receiver<Vec<usize>>) {
    let mut last_session = None;
    let mut worker = None;
    let mut seconds = interval(SECOND);
    loop {
        seconds.tick().await;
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
        let rates = rates.borrow();
        let mut messages = 0;
        for served in channel.served() {
            let index = index_of(served.bundle(), rates.len());
            let rate = rates.get(index).copied().unwrap_or(*served);
            served.record_traffic(rate, MESSAGE_BYTES * rate);
            messages += rate;
        }
        if !rates.is_empty() {
            let start = || {
                channel.report(LoadReport::new().limit("cpu", work::CORES));
                Worker::start()
            };
            worker.get_or_insert_with(start).handle(messages);
        }
    }
}

/// The position of a bundle among `count` of equal width.
fn index_of(bundle: &BundleId, count: usize) -> usize {
    (f64::from(bundle.range().lower()) / f64::from(u32::MAX) * count as f64).round() as usize
}

/// Drains and closes the broker, as the tower layer does after its shutdown delay.
async fn stop(channel: &Channel<usize>) -> Result<(), HookError> {
    let began = BootClock.now();
    let deadline = began.after(STOP_TIMEOUT);
    let name = channel.status().broker;
    let drain = channel.on_broker(&name).within(STOP_TIMEOUT).drain();
    if let Ok(Ok(_)) = timeout(STOP_TIMEOUT / 3, drain.result()).await {
        sleep(SECOND).await;
    }
    let report = channel.close(deadline.since(BootClock.now())).await?;
    if report.into_result().is_err() {
        println!("unclean");
    }
    println!("stopped {}", BootClock.now().since(began).as_secs_f64());
    Ok(())
}
