//! From docs/fencing.md: a broker counts visits in memory, and flushes them when it is drained.
//! Set `DATABASE_URL` to a database that your role owns.

use deedbook::{AsyncHandler, BrokerId, BundleId, Channel, Fence, HookError};
use deedbook::{Namespace, Route, Served, Topic};
use deedbook_postgres::{FencedStore, Options};
use std::{collections::HashMap, env, time::Duration};
use tokio::{runtime::Handle, sync::Mutex};

const TIMEOUT: Duration = Duration::from_secs(30);

const CREATE: &str = "create table if not exists visits (page text primary key, count bigint)";
const ADD: &str = "insert into visits values ($1, $2)
    on conflict (page) do update set count = visits.count + $2";

/// The visits of each page that have not been stored yet.
type Visits = Mutex<HashMap<Topic, i64>>;

struct Hooks {
    store: FencedStore,
}

impl AsyncHandler for Hooks {
    type Value = Visits;

    async fn acquire(&self, _: &BundleId, _: Fence) -> Result<Visits, HookError> {
        // The bundle is already claimed, so this is the place to load its data.
        Ok(Visits::default())
    }

    async fn release(&self, visits: Served<Visits>, _: Option<BrokerId>) -> Result<(), HookError> {
        let transaction = self.store.begin(&visits).await?;
        for (page, count) in visits.lock().await.iter() {
            transaction.execute(ADD, &[&page.name(), count]).await?;
        }
        transaction.commit().await?;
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
