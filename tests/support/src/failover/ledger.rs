//! Fenced writes: each owner appends the numbers 1, 2, 3 and so on to its bundles. It caches the
//! last number, and the table has no unique key, so a write of a stale owner shows as a duplicate.

use super::fixture::BUNDLES;
use crate::cluster::Journal;
use crate::postgres::{Postgres, options};
use crate::{sleep, until};
use deedbook::channel::Builder;
use deedbook::{AsyncHandler, BundleId, Channel, Fence, HookError, Served};
use deedbook_postgres::FencedStore;
use deedbook_postgres::tokio_postgres::Client;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::time::Duration;
use std::{env, thread};
use tokio::runtime::Runtime;

const WRITE_INTERVAL: Duration = Duration::from_millis(20);

/// The test's side of the ledger.
pub struct Ledger<'a> {
    server: &'a Postgres,
    url: String,
    /// A line `BUNDLE|NUMBER|FENCE` for each acknowledged write.
    acknowledged: Journal,
}

impl<'a> Ledger<'a> {
    pub fn create(server: &'a Postgres) -> Self {
        server.script(
            "create table ledger (bundle bigint, number bigint, fence bigint);
             create index on ledger (bundle, number)",
        );
        Self {
            server,
            url: server.url(),
            acknowledged: Journal(server.path("acknowledged")),
        }
    }

    /// The variables that make a broker write to this ledger.
    pub fn environment(&self) -> [(&str, &str); 2] {
        let journal = self.acknowledged.0.to_str().unwrap();
        [("LEDGER_URL", &self.url), ("LEDGER_JOURNAL", journal)]
    }

    /// Waits until each bundle has another acknowledged write.
    pub fn await_writes(&self) {
        let start = self.acknowledged.end();
        until("each bundle is written to", || {
            let writes = self.acknowledged.lines_from(start);
            let bundles = writes.iter().map(|write| write.split('|').next());
            BTreeSet::from_iter(bundles).len() == BUNDLES as usize
        });
    }

    /// Checks that no write was lost or repeated. Returns how many were acknowledged.
    pub fn check(&self) -> usize {
        let acknowledged = self.acknowledged.lines();
        let stored = self.server.admin("select * from ledger");
        let stored = BTreeSet::from_iter(stored.lines());
        for write in &acknowledged {
            assert!(stored.contains(write.as_str()), "{write} was lost");
        }
        let out_of_order = self.server.admin(
            "select * from (
                 select *, row_number() over writes as expected, lag(fence) over writes as previous
                 from ledger window writes as (partition by bundle order by number)
             ) numbered where number <> expected or fence < previous limit 10",
        );
        assert_eq!(out_of_order, "");
        acknowledged.len()
    }
}

/// The last number of a bundle. `None` after a failed commit, which may have happened.
type Cache = Mutex<Option<i64>>;

/// The broker's side of the ledger.
pub(super) struct Writer {
    runtime: Runtime,
    store: FencedStore,
    acknowledged: Journal,
}

impl Writer {
    pub(super) fn from_environment() -> Option<Self> {
        let url = env::var("LEDGER_URL").ok()?;
        let runtime = Runtime::new().unwrap();
        let store = runtime.block_on(FencedStore::connect(&url, options().connections(2)));
        Some(Self {
            runtime,
            store: store.unwrap(),
            acknowledged: Journal(env::var("LEDGER_JOURNAL").unwrap().into()),
        })
    }

    pub(super) fn start(self, builder: Builder) -> Channel<Cache> {
        let hooks = Hooks(self.store.clone());
        let builder = builder.async_handler(hooks, self.runtime.handle().clone());
        let channel = builder.start().unwrap();
        let broker = channel.clone();
        thread::spawn(move || {
            loop {
                let served = broker.served();
                // A pause of the process usually begins here, so that it wakes up as a stale owner.
                sleep(WRITE_INTERVAL);
                for bundle in served {
                    let _ = self.runtime.block_on(self.append(&bundle));
                }
            }
        });
        channel
    }

    async fn append(&self, served: &Served<Cache>) -> Result<(), HookError> {
        let transaction = self.store.begin(served).await?;
        let cached = served.lock().take();
        let number = 1 + match cached {
            Some(last) => last,
            None => last_number(&transaction, served.bundle()).await?,
        };
        let bundle = served.bundle().range().lower();
        let fence = served.fence();
        let insert = format!("insert into ledger values ({bundle}, {number}, {fence})");
        transaction.batch_execute(&insert).await?;
        transaction.commit().await?;
        *served.lock() = Some(number);
        self.acknowledged
            .append(&format!("{bundle}|{number}|{fence}"));
        Ok(())
    }
}

struct Hooks(FencedStore);

impl AsyncHandler for Hooks {
    type Value = Cache;

    async fn acquire(&self, bundle: &BundleId, fence: Fence) -> Result<Cache, HookError> {
        self.0.claim(bundle, fence).await?;
        let connection = self.0.connection().await?;
        Ok(Mutex::new(Some(last_number(&connection, bundle).await?)))
    }
}

async fn last_number(client: &Client, bundle: &BundleId) -> Result<i64, HookError> {
    let bundle = bundle.range().lower();
    let query = format!("select coalesce(max(number), 0) from ledger where bundle = {bundle}");
    Ok(client.query_one(&query, &[]).await?.get(0))
}
