//! One process of a write-back service, with its own load. Each bundle has one counter.

use deedbook::balance::ByCount;
use deedbook::clock::{BootClock, Clock};
use deedbook::{AsyncHandler, BrokerId, BundleId, Channel, Fence, HookError, Route, Served};
use deedbook_postgres::tokio_postgres::types::Type;
use deedbook_postgres::{Error, FencedStore, Options};
use parking_lot::Mutex;
use std::pin::pin;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{interval, sleep, timeout};

pub(crate) const CREATE: &str = "create table counters (name text primary key, value bigint)";
const LOAD: &str =
    "select coalesce((select value from counters where name = $1), 0) from pg_sleep(0.1)";
const READ: &str = "select value from counters where name = $1";
const FLUSH: &str = "insert into counters select $1, $2 from pg_sleep(0.1)
    on conflict (name) do update set value = $2";

/// How often each bundle gets a write. A pause is measured from one write to the next.
const WRITE_INTERVAL: Duration = Duration::from_millis(50);

/// How often a process gets a request that uses the store.
const REQUEST_INTERVAL: Duration = Duration::from_millis(33);

/// The default pool serves 20 of these requests a second, and 30 arrive.
const SLOW_REQUEST: &str = "select pg_sleep(0.5)";

const RETRY_PAUSE: Duration = Duration::from_secs(1);

#[derive(Clone, Copy)]
struct Counter {
    value: i64,
    /// The times of this owner's first and last write, in nanoseconds since the host booted.
    written: Option<(u64, u64)>,
    is_closed: bool,
}

impl Counter {
    fn increment(&mut self) -> Result<(), HookError> {
        if self.is_closed {
            return Err("the bundle was released".into());
        }
        self.value += 1;
        Ok(())
    }
}

struct WriteBack(FencedStore);

impl AsyncHandler for WriteBack {
    type Value = Mutex<Counter>;

    // `release` closes the counter, so a late request is no loss.
    const CACHES_WRITES: bool = false;

    async fn acquire(&self, bundle: &BundleId, _: Fence) -> Result<Self::Value, HookError> {
        let connection = self.0.connection().await?;
        let name = bundle.to_string();
        let row = connection
            .query_typed_one(LOAD, &[(&name, Type::TEXT)])
            .await?;
        Ok(Mutex::new(Counter {
            value: row.get(0),
            written: None,
            is_closed: false,
        }))
    }

    async fn release(
        &self,
        served: Served<Self::Value>,
        _: Option<BrokerId>,
    ) -> Result<(), HookError> {
        let name = served.bundle().to_string();
        served.lock().is_closed = true;
        let counter = *served.lock();
        if let Some((first, last)) = counter.written {
            println!("served {name} {first} {last}");
        }
        while let Err(error) = self.flush(&served, counter.value).await {
            if let Some(Error::Fenced { .. }) = error.downcast_ref() {
                return Err(error);
            }
            sleep(RETRY_PAUSE).await;
        }
        Ok(())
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

/// Sends requests to the served bundles in turn, without waiting for their answers.
async fn send_requests(store: FencedStore, channel: Channel<Mutex<Counter>>, is_slow: bool) {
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
                tokio::spawn(record_request(store.clone(), served, is_slow));
                break;
            }
        }
    }
}

async fn record_request(store: FencedStore, served: Served<Mutex<Counter>>, is_slow: bool) {
    let began = BootClock.now().nanos();
    match request(&store, &served, is_slow).await {
        Ok(()) => println!("answered {began} {}", BootClock.now().nanos()),
        Err(_) => println!("refused {began}"),
    }
}

/// Uses the store before it writes to the cache, so a wait for the pool can make it too late.
async fn request(
    store: &FencedStore,
    served: &Served<Mutex<Counter>>,
    is_slow: bool,
) -> Result<(), HookError> {
    if is_slow {
        let transaction = store.begin(served).await?;
        transaction.batch_execute(SLOW_REQUEST).await?;
        transaction.commit().await?;
    } else {
        let name = served.bundle().to_string();
        let connection = store.connection().await?;
        connection.query_typed(READ, &[(&name, Type::TEXT)]).await?;
    }
    served.lock().increment()
}

/// Increments the counter of each bundle that is served here. Returns how many those are.
fn write_all(channel: &Channel<Mutex<Counter>>) -> u64 {
    let mut acknowledged = 0;
    for bundle in channel.owned() {
        if let Route::Here(served) = channel.route_key(bundle.namespace(), bundle.range().lower()) {
            let now = BootClock.now().nanos();
            let mut counter = served.lock();
            if counter.increment().is_ok() {
                let first = counter.written.map_or(now, |(first, _)| first);
                counter.written = Some((first, now));
                acknowledged += 1;
            }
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
    tokio::spawn(send_requests(store, channel.clone(), is_overloaded));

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
    report.into_result()?;
    Ok(())
}
