//! From docs/fencing.md: a broker counts visits in memory, and flushes them when it closes.
//! Set `DATABASE_URL` to a database that your role owns.

use axum::http::StatusCode;
use deedbook::{AsyncHandler, BrokerId, BundleId, Channel, Fence, HookError};
use deedbook::{Namespace, Route, Served, Topic};
use deedbook_postgres::{Error, FencedStore, Options};
use parking_lot::Mutex;
use std::{collections::HashMap, env, time::Duration};
use tokio::{runtime::Handle, time::sleep};

const TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Creates the table. The advisory lock lets several processes start at once.
const CREATE: &str = "select pg_advisory_xact_lock(1);
    create table if not exists visits (page text primary key, count bigint)";
const LOAD: &str = "select page, count from visits";
const SAVE: &str = "insert into visits values ($1, $2) on conflict (page) do update set count = $2";

struct Cache {
    /// The total of each page of a bundle. Unlike an increment, it can safely be saved twice.
    totals: HashMap<Topic, i64>,
    is_closed: bool,
}

struct Visits {
    /// The cache is never locked across an `.await`, so no request waits for a query.
    cache: Mutex<Cache>,
    /// A flush holds this lock until its commit, so that it cannot overwrite a later flush.
    flushing: tokio::sync::Mutex<()>,
}

/// Counts a visit, and returns the status for an HTTP response.
fn visit(visits: &Visits, page: &Topic) -> StatusCode {
    let mut cache = visits.cache.lock();
    if cache.is_closed {
        // Nothing has changed, so the client can repeat the request. It then reaches the next owner.
        return StatusCode::SERVICE_UNAVAILABLE;
    }
    *cache.totals.entry(page.clone()).or_default() += 1;
    StatusCode::OK
}

async fn flush(store: &FencedStore, visits: &Served<Visits>) -> Result<(), HookError> {
    let transaction = store.begin(visits).await?;
    let _flushing = visits.flushing.lock().await;
    let totals = visits.cache.lock().totals.clone();
    for (page, total) in &totals {
        transaction.execute(SAVE, &[&page.name(), total]).await?;
    }
    Ok(transaction.commit().await?)
}

struct Hooks {
    store: FencedStore,
}

impl AsyncHandler for Hooks {
    type Value = Visits;

    // No write is cached once `release` has closed the cache, so a late request is no loss.
    const CACHES_WRITES: bool = false;

    async fn acquire(&self, bundle: &BundleId, _: Fence) -> Result<Visits, HookError> {
        // The bundle is already claimed. A large table would store each key, and select the range.
        let mut totals = HashMap::new();
        for row in self.store.connection().await?.query(LOAD, &[]).await? {
            let page = Topic::in_namespace(bundle.namespace(), row.get(0))?;
            if bundle.range().contains(page.key()) {
                totals.insert(page, row.get(1));
            }
        }
        let is_closed = false;
        Ok(Visits {
            cache: Mutex::new(Cache { totals, is_closed }),
            flushing: tokio::sync::Mutex::new(()),
        })
    }

    async fn release(&self, visits: Served<Visits>, _: Option<BrokerId>) -> Result<(), HookError> {
        // Rule 1: close the cache before the flush.
        visits.cache.lock().is_closed = true;

        // Rule 2: repeat the flush until it succeeds or is fenced.
        while let Err(error) = flush(&self.store, &visits).await {
            if let Some(Error::Fenced { .. }) = error.downcast_ref() {
                return Err(error);
            }
            eprintln!("cannot flush {}: {error:?}", visits.bundle());
            sleep(RETRY_PAUSE).await;
        }
        Ok(())
    }
}

async fn start(name: &str, pages: &Namespace) -> Result<Channel<Visits>, HookError> {
    let database = env::var("DATABASE_URL").map_err(|_| "set DATABASE_URL")?;
    let store = FencedStore::connect(&database, Options::default()).await?;
    store.connection().await?.batch_execute(CREATE).await?;

    let builder = store.broker(name.parse()?).await?;
    let channel = builder
        .async_handler(Hooks { store }, Handle::current())
        .serves([pages.clone()])
        .start()?;
    channel.ready().await?;
    channel.ensure_namespace(pages, None).result().await?;
    Ok(channel)
}

#[tokio::main]
pub(crate) async fn main() -> Result<(), HookError> {
    let pages = Namespace::new("shop/pages")?;
    let home = Topic::in_namespace(&pages, "home")?;

    let red = start("red", &pages).await?;
    let Route::Here(visits) = red.route_within(&home, TIMEOUT).await else {
        return Err("red does not serve the page".into());
    };
    println!("in time: {}", visit(&visits, &home));

    // Red flushes its bundles and hands them to blue. An unsaved cache is an error here.
    let blue = start("blue", &pages).await?;
    red.close(TIMEOUT).await?.into_result()?;

    // Like a slow request, this one was routed before the handover.
    println!("too late: {}", visit(&visits, &home));

    blue.close(TIMEOUT).await?.into_result()?;
    Ok(())
}
