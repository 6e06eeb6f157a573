//! From docs/fencing.md: a broker counts visits in memory, and flushes them when it is drained.
//! Set `DATABASE_URL` to a database that your role owns.

use deedbook::{AsyncHandler, BrokerId, BundleId, Channel, Fence, HookError};
use deedbook::{Namespace, Route, Served, Topic};
use deedbook_postgres::{FencedStore, Options};
use std::{collections::HashMap, env, time::Duration};
use tokio::{runtime::Handle, sync::Mutex};

const TIMEOUT: Duration = Duration::from_secs(30);
const FLUSH_RETRIES: u32 = 2;

/// The lock lets several processes start at once.
const CREATE: &str = "select pg_advisory_xact_lock(1);
    create table if not exists visits (page text primary key, count bigint)";
const LOAD: &str = "select page, count from visits";
const SAVE: &str = "insert into visits values ($1, $2) on conflict (page) do update set count = $2";

/// The total of each page of a bundle. Unlike an increment, it can safely be saved twice.
type Visits = Mutex<HashMap<Topic, i64>>;

/// After a crash or failover of the database, this is rejected and the cached visits are lost,
/// unless you have run `select deedbook.declare_lossless()` once. Do that only if commits are
/// durable and you never fail over to an asynchronous standby. From then on, run
/// `select deedbook.declare_loss()` after restoring a backup, before any broker connects.
async fn flush(store: &FencedStore, visits: &Served<Visits>) -> Result<(), HookError> {
    let transaction = store.begin(visits).await?;
    let totals = visits.lock().await;
    for (page, total) in totals.iter() {
        transaction.execute(SAVE, &[&page.name(), total]).await?;
    }
    Ok(transaction.commit().await?)
}

struct Hooks {
    store: FencedStore,
}

impl AsyncHandler for Hooks {
    type Value = Visits;

    async fn acquire(&self, bundle: &BundleId, _: Fence) -> Result<Visits, HookError> {
        // The bundle is already claimed. A large table would store each key, and select the range.
        let mut totals = HashMap::new();
        for row in self.store.connection().await?.query(LOAD, &[]).await? {
            let page = Topic::in_namespace(bundle.namespace(), row.get(0))?;
            if bundle.range().contains(page.key()) {
                totals.insert(page, row.get(1));
            }
        }
        Ok(Mutex::new(totals))
    }

    async fn release(&self, visits: Served<Visits>, _: Option<BrokerId>) -> Result<(), HookError> {
        // `begin` waits for an absent server, but a connection can still break after that.
        for _ in 0..FLUSH_RETRIES {
            if flush(&self.store, &visits).await.is_ok() {
                return Ok(());
            }
        }
        flush(&self.store, &visits).await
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
    match red.route_within(&home, TIMEOUT).await {
        Route::Here(visits) => *visits.lock().await.entry(home).or_default() += 1,
        _ => return Err("red does not serve the page".into()),
    }

    // The drain completes when red has flushed its bundles and blue serves them.
    let blue = start("blue", &pages).await?;
    blue.drain(&"red".parse()?).result().await?;

    // A flush that failed, also during the drain, is an error here.
    red.close(TIMEOUT).await?.into_result()?;
    blue.close(TIMEOUT).await?.into_result()?;
    Ok(())
}
