//! One process of a write-back service, with its own load. Each bundle has one counter.

use deedbook::balance::ByCount;
use deedbook::clock::{BootClock, Clock};
use deedbook::{AsyncHandler, BrokerId, BundleId, Channel, Fence, HookError, Route, Served};
use deedbook_postgres::tokio_postgres::types::Type;
use deedbook_postgres::{FencedStore, Options};
use parking_lot::Mutex;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{interval, timeout};

pub(crate) const CREATE: &str = "create table counters (name text primary key, value bigint)";
const LOAD: &str =
    "select coalesce((select value from counters where name = $1), 0) from pg_sleep(0.1)";
const FLUSH: &str = "insert into counters select $1, $2 from pg_sleep(0.1)
    on conflict (name) do update set value = $2";

/// How often each bundle gets a write. A pause is measured from one write to the next.
const WRITE_INTERVAL: Duration = Duration::from_millis(50);

/// The default pool serves 20 of these requests a second, and 30 arrive.
const SLOW_REQUEST: &str = "select pg_sleep(0.5)";
const REQUEST_INTERVAL: Duration = Duration::from_millis(33);

static REFUSED_REQUESTS: AtomicU64 = AtomicU64::new(0);

#[derive(Clone, Copy)]
struct Counter {
    value: i64,
    /// The times of this owner's first and last write, in nanoseconds since the host booted.
    written: Option<(u64, u64)>,
}

struct WriteBack(FencedStore);

impl AsyncHandler for WriteBack {
    type Value = Mutex<Counter>;

    async fn acquire(&self, bundle: &BundleId, _: Fence) -> Result<Self::Value, HookError> {
        let connection = self.0.connection().await?;
        let name = bundle.to_string();
        let row = connection
            .query_typed_one(LOAD, &[(&name, Type::TEXT)])
            .await?;
        Ok(Mutex::new(Counter {
            value: row.get(0),
            written: None,
        }))
    }

    async fn release(
        &self,
        served: Served<Self::Value>,
        _: Option<BrokerId>,
    ) -> Result<(), HookError> {
        let name = served.bundle().to_string();
        let counter = *served.lock();
        if let Some((first, last)) = counter.written {
            println!("served {name} {first} {last}");
        }
        // A restart breaks the transactions that are open. The next `begin` waits for the server.
        match self.flush(&served, counter.value).await {
            Ok(()) => Ok(()),
            Err(_) => self.flush(&served, counter.value).await,
        }
    }
}

impl WriteBack {
    async fn flush(&self, served: &Served<Mutex<Counter>>, value: i64) -> Result<(), HookError> {
        let name = served.bundle().to_string();
        let transaction = self.0.begin(served).await?;
        transaction
            .execute_typed(FLUSH, &[(&name, Type::TEXT), (&value, Type::INT8)])
            .await?;
        Ok(transaction.commit().await?)
    }
}

/// Sends slow requests to the served bundles in turn, without waiting for their answers.
async fn overload(store: FencedStore, channel: Channel<Mutex<Counter>>) {
    let mut arrivals = interval(REQUEST_INTERVAL);
    let mut bundles = Vec::new();
    loop {
        arrivals.tick().await;
        if bundles.is_empty() {
            bundles.extend(channel.owned());
        }
        while let Some(bundle) = bundles.pop() {
            if let Route::Here(served) =
                channel.route_key(bundle.namespace(), bundle.range().lower())
            {
                tokio::spawn(slow_request(store.clone(), served));
                break;
            }
        }
    }
}

async fn slow_request(store: FencedStore, served: Served<Mutex<Counter>>) -> Result<(), HookError> {
    let begun = store.begin(&served).await;
    let transaction = begun.inspect_err(|_| _ = REFUSED_REQUESTS.fetch_add(1, Relaxed))?;
    transaction.batch_execute(SLOW_REQUEST).await?;
    Ok(transaction.commit().await?)
}

/// Increments the counter of each bundle that is served here. Returns how many those are.
fn write_all(channel: &Channel<Mutex<Counter>>) -> u64 {
    let mut acknowledged = 0;
    for bundle in channel.owned() {
        if let Route::Here(served) = channel.route_key(bundle.namespace(), bundle.range().lower()) {
            let now = BootClock.now().nanos();
            let mut counter = served.lock();
            let first = counter.written.map_or(now, |(first, _)| first);
            counter.written = Some((first, now));
            counter.value += 1;
            acknowledged += 1;
        }
    }
    acknowledged
}

#[tokio::main]
pub(crate) async fn run(url: &str, name: &str, is_overloaded: bool) -> Result<(), HookError> {
    let mut terminated = signal(SignalKind::terminate())?;
    let store = FencedStore::connect(url, Options::default()).await?;
    let builder = store.broker(name.parse()?).await?;
    let builder = builder.async_handler(WriteBack(store.clone()), Handle::current());
    let channel = builder.balance(ByCount::default()).start()?;
    channel.ready().await?;
    println!("ready");
    if is_overloaded {
        tokio::spawn(overload(store, channel.clone()));
    }

    let mut closed = pin!(async {
        terminated.recv().await;
        channel.close(Duration::from_secs(30)).await
    });
    let mut acknowledged = 0;
    let report = loop {
        match timeout(WRITE_INTERVAL, &mut closed).await {
            Ok(report) => break report?,
            Err(_) => acknowledged += write_all(&channel),
        }
    };
    println!("acknowledged {acknowledged}");
    if is_overloaded {
        eprintln!("{name} refused {} requests", REFUSED_REQUESTS.load(Relaxed));
    }
    report.into_result()?;
    Ok(())
}
