//! A sharded counter service with a cache. Its data and its ownership live in one PostgreSQL.
//!
//! Start any number: `DATABASE_URL=postgres://localhost/shop BROKER=127.0.0.1:8081 counter`.
//! Then `curl -L -X POST 127.0.0.1:8081/apples` increments a counter and prints its value.

use axum::response::{IntoResponse, Redirect, Response};
use axum::{Router, http::StatusCode, http::Uri, routing::post};
use deedbook::{Channel, Cuts, HookError, Namespace, Route, Served};
use deedbook::{balance::ByCount, ids::key_of};
use deedbook_postgres::{FencedStore, Options, tokio_postgres::types::Type};
use std::{collections::HashMap, env, error::Error, time::Duration};
use tokio::net::{TcpSocket, lookup_host};
use tokio::{signal::unix, sync::Mutex, time::timeout};

const CREATE: &str = "select pg_advisory_xact_lock(1);
    create table if not exists counters (name text primary key, value bigint not null)";
const READ: &str = "select value from counters where name = $1";
const WRITE: &str = "insert into counters values ($1, $2)
    on conflict (name) do update set value = $2";
/// The timeout for this service's statements. `FencedStore` sets none for them, so one dead
/// connection could keep a cache locked.
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(10);

/// The counters of one bundle. It is dropped when the bundle moves away.
type Cache = Mutex<HashMap<String, i64>>;

async fn increment(
    store: FencedStore,
    bundle: &Served<Cache>,
    name: &str,
) -> Result<i64, HookError> {
    let mut cache = bundle.lock().await;
    let transaction = store.begin(bundle).await?; // fails if this owner is stale
    // The value leaves the cache until the commit succeeds, because a commit that returns an error
    // may still have taken effect.
    let value: i64 = 1 + match cache.remove(name) {
        Some(value) => value,
        None => {
            let key = [(&name as _, Type::TEXT)];
            let row = timeout(STATEMENT_TIMEOUT, transaction.query_typed_opt(READ, &key)).await??;
            row.map_or(0, |row| row.get(0))
        }
    };
    let row = [(&name as _, Type::TEXT), (&value as _, Type::INT8)];
    timeout(STATEMENT_TIMEOUT, transaction.execute_typed(WRITE, &row)).await??;
    transaction.commit().await?;
    cache.insert(name.to_owned(), value);
    Ok(value)
}

async fn serve(store: FencedStore, broker: Channel<Cache>, names: Namespace, uri: Uri) -> Response {
    let name = uri.path();
    let wait = Duration::from_secs(2);
    match broker.route_key_within(&names, key_of(name), wait).await {
        Route::Here(bundle) => match increment(store, &bundle, name).await {
            Ok(value) => format!("{value}\n").into_response(),
            Err(error) => (StatusCode::BAD_GATEWAY, error.to_string()).into_response(),
        },
        Route::Elsewhere { broker } => {
            Redirect::temporary(&format!("http://{broker}{name}")).into_response()
        }
        Route::NotYet { .. } => StatusCode::SERVICE_UNAVAILABLE.into_response(),
    }
}

#[tokio::main]
pub(crate) async fn main() -> Result<(), Box<dyn Error>> {
    let url = env::var("DATABASE_URL")?;
    let address = env::var("BROKER")?;
    let ttl = env::var("SESSION_SECONDS").map_or(Ok(10), |seconds| seconds.parse())?;
    let mut terminated = unix::signal(unix::SignalKind::terminate())?;
    // Bind before joining, so that a second copy fails without taking the name of the first.
    let local = lookup_host(&address).await?.next().ok_or("no address")?;
    let socket = if local.is_ipv4() {
        TcpSocket::new_v4()
    } else {
        TcpSocket::new_v6()
    }?;
    socket.set_reuseaddr(true)?;
    socket.set_nodelay(true)?; // Connections inherit it. Without it, a small write can wait 40 ms.
    socket.bind(local)?;

    let options = Options::default().session_ttl(Duration::from_secs(ttl));
    let store = FencedStore::connect(&url, options).await?;
    let names = Namespace::new("shop/counters")?;
    let builder = store.join(address.parse()?).await?.serves([names.clone()]);
    let broker = builder.balance(ByCount::default()).start()?;
    broker.ready().await?;
    let cuts = Cuts::bundles(16);
    broker.ensure_namespace(&names, cuts).result().await?;

    store.connection().await?.batch_execute(CREATE).await?;
    let serving = broker.clone();
    let service = Router::new().fallback(post(|uri| serve(store, serving, names, uri)));
    let server = axum::serve(socket.listen(1024)?, service);
    let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    let server = server.with_graceful_shutdown(async { _ = stopped.await });
    let server = tokio::spawn(server.into_future());

    // The server keeps running during `close`, and redirects clients to the next owners.
    terminated.recv().await;
    let report = broker.close(Duration::from_secs(10)).await;
    drop(stop);
    server.await??;
    Ok(report?.into_result()?)
}
