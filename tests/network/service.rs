//! An HTTP service with default settings, which keeps a set of numbers for each key. It stores each
//! write before it answers, or with `CACHES` set, follows the two rules of docs/fencing.md.

use axum::extract::{Path, State};
use axum::routing::post;
use axum::{Extension, Router, http::StatusCode};
use deedbook::clock::{BootClock, Clock};
use deedbook::{AsyncHandler, BrokerId, BundleId, Channel, Cuts, Fence, HookError};
use deedbook::{Namespace, Served};
use deedbook_postgres::{Error, FencedStore, Options, Transaction, tokio_postgres::types::Type};
use deedbook_tower::{RoutingLayer, Shutdown, topic_from_path};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::env;
use std::time::Duration;
use tokio::{net::TcpListener, runtime::Handle, time::sleep};

const BUNDLES: u32 = 12;

/// The statement that locks a bundle's row. All transactions of a bundle need this row, so one that
/// is abandoned blocks the others.
const LOCK: &str = "insert into bundles values ($1) on conflict (name) do update set name = $1";
const SAVE: &str = "insert into writes select unnest($1) on conflict do nothing";

/// How long a transaction holds its row. Most faults then hit one.
const WORK: Duration = Duration::from_millis(200);

const FLUSH_INTERVAL: Duration = Duration::from_millis(500);
const RETRY_PAUSE: Duration = Duration::from_secs(1);
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Default)]
struct Cache {
    unsaved: Vec<i64>,
    is_closed: bool,
}

#[derive(Default)]
struct Shard {
    cache: Mutex<Cache>,
    /// The lock that a flush holds until its commit.
    flushing: tokio::sync::Mutex<()>,
}

#[derive(Clone)]
struct App {
    name: BrokerId,
    store: FencedStore,
    caches: bool,
}

impl App {
    async fn write(&self, shard: &Served<Shard>, number: i64) -> Result<(), HookError> {
        if !self.caches {
            return save(self.store.begin(shard).await?, shard.bundle(), &[number]).await;
        }
        let mut cache = shard.cache.lock();
        if cache.is_closed {
            return Err("the cache is closed".into());
        }
        cache.unsaved.push(number);
        Ok(())
    }

    async fn flush(&self, shard: &Served<Shard>) -> Result<(), HookError> {
        let transaction = self.store.begin(shard).await?;
        let _flushing = shard.flushing.lock().await;
        let began = BootClock.now().nanos();
        let numbers = shard.cache.lock().unsaved.clone();
        save(transaction, shard.bundle(), &numbers).await?;
        shard.cache.lock().unsaved.drain(..numbers.len());
        println!("FLUSHED {} {} {began}", shard.bundle(), shard.fence());
        Ok(())
    }

    async fn flush_on_a_timer(self, channel: Channel<Shard>) {
        loop {
            sleep(FLUSH_INTERVAL).await;
            for shard in channel.served() {
                if let Err(error) = self.flush(&shard).await {
                    tracing::warn!("cannot flush {}: {error}", shard.bundle());
                }
            }
        }
    }
}

async fn save(
    transaction: Transaction,
    bundle: &BundleId,
    numbers: &[i64],
) -> Result<(), HookError> {
    let name = bundle.to_string();
    transaction
        .execute_typed(LOCK, &[(&name, Type::TEXT)])
        .await?;
    sleep(WORK).await;
    transaction
        .execute_typed(SAVE, &[(&numbers, Type::INT8_ARRAY)])
        .await?;
    Ok(transaction.commit().await?)
}

impl AsyncHandler for App {
    type Value = Shard;

    const CACHES_WRITES: bool = false;

    async fn acquire(&self, _: &BundleId, _: Fence) -> Result<Shard, HookError> {
        Ok(Shard::default())
    }

    async fn release(&self, shard: Served<Shard>, _: Option<BrokerId>) -> Result<(), HookError> {
        shard.cache.lock().is_closed = true;
        while self.caches
            && let Err(error) = self.flush(&shard).await
        {
            if let Some(Error::Fenced { .. }) = error.downcast_ref() {
                return Err(error);
            }
            sleep(RETRY_PAUSE).await;
        }
        Ok(())
    }
}

/// Answers with the broker, bundle and fence that have taken the write, and a time just after that.
async fn write(
    State(app): State<App>,
    Extension(shard): Extension<Served<Shard>>,
    Path((_key, number)): Path<(String, i64)>,
) -> (StatusCode, String) {
    shard.record_traffic(1, size_of_val(&number));
    match app.write(&shard, number).await {
        Ok(()) => {
            let (bundle, fence, now) = (shard.bundle(), shard.fence(), BootClock.now().nanos());
            (
                StatusCode::OK,
                format!("{} {bundle} {fence} {now}", app.name),
            )
        }
        Err(error) => (StatusCode::SERVICE_UNAVAILABLE, error.to_string()),
    }
}

/// Prints times between which each ownership certainly lasted. All test hosts share this clock.
async fn print_ownerships(channel: Channel<Shard>) {
    let sample = || {
        let shards = channel.served().into_iter();
        BTreeSet::from_iter(shards.map(|shard| (shard.bundle().clone(), shard.fence())))
    };
    loop {
        let before = sample();
        let from = BootClock.now().nanos();
        sleep(SAMPLE_INTERVAL).await;
        let to = BootClock.now().nanos();
        for (bundle, _) in sample().intersection(&before) {
            println!("SERVED {bundle} {from} {to}");
        }
    }
}

#[tokio::main]
async fn main() -> Result<(), HookError> {
    tracing_subscriber::fmt().with_ansi(false).init();
    let address = env::var("ADDRESS")?;
    let listener = TcpListener::bind(&address).await?;
    let app = App {
        name: env::var("NAME")?.parse()?,
        store: FencedStore::connect(&env::var("DATABASE_URL")?, Options::default()).await?,
        caches: env::var_os("CACHES").is_some(),
    };
    let builder = app.store.broker(app.name.clone()).await?.address(address);
    let builder = builder.async_handler(app.clone(), Handle::current());
    let channel = builder.balance_by_traffic().start()?;
    channel.ready().await?;
    let namespace = Namespace::new("check/sets")?;
    let cuts = Cuts::bundles(BUNDLES);
    channel.ensure_namespace(&namespace, cuts).result().await?;
    tokio::spawn(print_ownerships(channel.clone()));
    if app.caches {
        tokio::spawn(app.clone().flush_on_a_timer(channel.clone()));
    }

    let routing = RoutingLayer::new(channel, topic_from_path(namespace, "/sets"));
    let router = Router::new()
        .route("/sets/{key}/{number}", post(write).with_state(app))
        .layer(routing.clone());
    let server = axum::serve(listener, router).with_graceful_shutdown(routing.stopped());
    let server = tokio::spawn(server.into_future());
    let signal = Shutdown::on_signal()?;
    println!("LISTENING");
    let report = routing.shutdown(server, signal.await).await?;
    for bundle in &report.left {
        println!("LEFT {bundle}");
    }
    Ok(report.into_result()?)
}
