//! A broker process that keeps incrementing one total for each bundle that it serves.
//!
//! Each line that it adds to the journal has an event, the broker's name, and any details.

use crate::cluster::{Engine, own_journal, report_ready};
use crate::{TIMEOUT, required_env, sleep};
use deedbook::balance::ByCount;
use deedbook::protocol::Config;
use deedbook::{
    AsyncHandler, BrokerId, BundleId, Channel, Cluster, Fence, HookError, Route, Served,
};
use deedbook_postgres::{Error, FencedStore, Options};
use std::collections::BTreeSet;
use std::fmt::Display;
use std::process::Command;
use std::sync::atomic::{AtomicI64, Ordering::SeqCst};
use std::time::Duration;
use std::{env, io, thread};
use tokio::runtime::Runtime;

pub(super) const NAMESPACE: &str = "shop/totals";
pub(super) const BUNDLES: u32 = 12;

const WRITE_INTERVAL: Duration = Duration::from_millis(200);

/// How long brokers serve without a confirmed lease. No outage of the tests lasts as long.
const SERVE_IN_DOUBT: Duration = Duration::from_secs(300);

const CREATE: &str = "create table if not exists totals (key bigint primary key, total bigint)";
const LOAD: &str = "select total from totals where key = $1";
const SAVE: &str = "insert into totals values ($1, $2) on conflict (key) do update set total = $2";

/// What the service does with a write.
pub enum Writes {
    /// The service caches the write, and flushes it into the engine's database in `release`.
    Cached,
    /// The service stores the write at this address before it acknowledges it, and sets
    /// `serve_in_doubt`.
    StoredIn(String),
}

impl Writes {
    pub(super) fn pass_to(&self, command: &mut Command) {
        match self {
            Self::Cached => command.env_remove("DATA_URL"),
            Self::StoredIn(url) => command.env("DATA_URL", url),
        };
    }
}

#[derive(Clone)]
struct Totals {
    store: FencedStore,
    is_cached: bool,
}

impl AsyncHandler for Totals {
    type Value = AtomicI64;

    async fn acquire(&self, bundle: &BundleId, fence: Fence) -> Result<AtomicI64, HookError> {
        let key = key_of(bundle);
        record("acquire", key);
        self.store.claim(bundle, fence).await?;
        let row = self
            .store
            .connection()
            .await?
            .query_opt(LOAD, &[&key])
            .await?;
        Ok(AtomicI64::new(row.map_or(0, |row| row.get(0))))
    }

    async fn release(
        &self,
        served: Served<AtomicI64>,
        _: Option<BrokerId>,
    ) -> Result<(), HookError> {
        if self.is_cached {
            self.save(&served, served.load(SeqCst)).await?;
        }
        Ok(())
    }
}

impl Totals {
    async fn save(&self, served: &Served<AtomicI64>, total: i64) -> Result<(), HookError> {
        let key = key_of(served.bundle());
        let begun = self.store.begin(served).await;
        if let Err(Error::Fenced { .. }) = begun {
            record("fenced", key);
        }
        let transaction = begun?;
        transaction.execute(SAVE, &[&key, &total]).await?;
        Ok(transaction.commit().await?)
    }

    async fn increment(&self, served: &Served<AtomicI64>) {
        let total = served.load(SeqCst) + 1;
        if self.is_cached || self.save(served, total).await.is_ok() {
            served.store(total, SeqCst);
            record("write", format!("{} {total}", key_of(served.bundle())));
        }
    }

    /// Increments the total of each served bundle, and records which bundles are no longer served.
    /// `bundles` carries the served ones from one call to the next.
    async fn increment_all(&self, channel: &Channel<AtomicI64>, bundles: &mut BTreeSet<BundleId>) {
        bundles.extend(channel.served().iter().map(|it| it.bundle().clone()));
        for bundle in bundles.clone() {
            if let Route::Here(served) =
                channel.route_key(bundle.namespace(), bundle.range().lower())
            {
                self.increment(&served).await;
            } else {
                record("unserved", key_of(&bundle));
                bundles.remove(&bundle);
            }
        }
    }
}

/// Serves until standard input is closed. `connect` gets the engine's address and the session TTL.
pub fn run<E: Engine>(connect: impl FnOnce(&str, Duration) -> Cluster) {
    let runtime = Runtime::new().unwrap();
    let address = required_env(E::ADDRESS_VARIABLE);
    let data_url = env::var("DATA_URL").ok();
    let store = runtime.block_on(async {
        let url = data_url.as_ref().unwrap_or(&address);
        let options = Options::default().startup_timeout(TIMEOUT);
        let store = FencedStore::connect(url, options).await.unwrap();
        store
            .connection()
            .await
            .unwrap()
            .batch_execute(CREATE)
            .await
            .unwrap();
        store
    });
    let totals = Totals {
        store,
        is_cached: data_url.is_none(),
    };

    let mut config = Config::default();
    if !totals.is_cached {
        config.serve_in_doubt = SERVE_IN_DOUBT;
    }
    let ttl = Duration::from_secs(required_env("SESSION_SECONDS").parse().unwrap());
    let channel = Channel::join(
        connect(&address, ttl),
        required_env("BROKER").parse().unwrap(),
    )
    .config(config)
    .async_handler(totals.clone(), runtime.handle().clone())
    .balance(ByCount::default())
    .start()
    .unwrap();
    assert!(channel.wait_ready(TIMEOUT));
    report_ready();

    let input = thread::spawn(|| io::read_to_string(io::stdin()));
    let mut bundles = BTreeSet::new();
    let mut is_ready = true;
    let mut last_problems = Vec::new();
    while !input.is_finished() {
        if channel.is_ready() != is_ready {
            is_ready = !is_ready;
            record(if is_ready { "confirmed" } else { "in-doubt" }, "");
        }
        let problems = channel.status().problems;
        if problems != last_problems {
            eprintln!("problems of {}: {problems:?}", required_env("BROKER"));
            last_problems = problems;
        }
        runtime.block_on(totals.increment_all(&channel, &mut bundles));
        sleep(WRITE_INTERVAL);
    }
    // The test compares the database with the journal, which is stricter than the report.
    channel.close(TIMEOUT).wait().unwrap();
}

fn key_of(bundle: &BundleId) -> i64 {
    bundle.range().lower().into()
}

fn record(event: &str, details: impl Display) {
    own_journal().append(&format!("{event} {} {details}", required_env("BROKER")));
}
