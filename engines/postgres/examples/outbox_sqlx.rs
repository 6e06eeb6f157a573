//! The example `outbox` on a pool of sqlx, which needs timeouts of its own. Without them, one
//! connection that dies silently stops its partition, and the server keeps its rows locked.
//!
//! Start any number: `DATABASE_URL=postgres://localhost/shop WORKER=worker-1 outbox_sqlx`.

use deedbook::{HookError, Served, balance::ByCount};
use deedbook_postgres::{FencedStore, Options};
use sqlx::postgres::{PgConnectOptions, PgPoolOptions};
use sqlx::{Connection, PgConnection, PgPool, query, raw_sql};
use std::{env, error::Error, io, time::Duration};
use tokio::{runtime::Handle, signal::unix, time::timeout};

const CREATE: &str = "select pg_advisory_xact_lock(1);
    create table if not exists outbox (id bigserial primary key, part bigint not null, body text,
        queued_at timestamptz default clock_timestamp());
    create table if not exists delivered (like outbox, fence bigint,
        delivered_at timestamptz default clock_timestamp())";
/// Checks the fencing token of a partition, which has the whole key range of its namespace.
const GUARD: &str = "select deedbook.guard($1, 0, 4294967295, $2)";
const DELIVER: &str = "with batch as (select id from outbox where part = $1 order by id limit 100),
    sent as (delete from outbox where id in (table batch) returning *)
    insert into delivered select *, $2 from sent order by id";

/// The settings that make the server end the statement and transaction of a dead connection. Behind
/// a pooler, set the first two with `ALTER ROLE` instead, and the others as docs/postgres.md
/// describes.
const SERVER_SETTINGS: [(&str, &str); 5] = [
    ("statement_timeout", "10s"),
    ("idle_in_transaction_session_timeout", "10s"),
    ("tcp_keepalives_idle", "10"),
    ("tcp_keepalives_interval", "5"),
    ("tcp_keepalives_count", "4"),
];
/// The timeout for delivering a batch. sqlx sends no keepalive probes, so nothing else ends the
/// wait on a dead connection.
const BATCH_TIMEOUT: Duration = Duration::from_secs(10);
const PING_TIMEOUT: Duration = Duration::from_secs(2);

/// Creates a pool that pings its connections with a timeout. The pings of sqlx have none, so a dead
/// connection would keep its place in the pool.
pub(crate) async fn connect(url: &str) -> sqlx::Result<PgPool> {
    PgPoolOptions::new()
        .test_before_acquire(false)
        .before_acquire(|connection, _| Box::pin(ping(connection)))
        .after_release(|connection, _| Box::pin(ping(connection)))
        .connect_with(url.parse::<PgConnectOptions>()?.options(SERVER_SETTINGS))
        .await
}

async fn ping(connection: &mut PgConnection) -> sqlx::Result<bool> {
    let answer = timeout(PING_TIMEOUT, connection.ping()).await;
    answer.map_err(io::Error::from)?.map(|()| true)
}

async fn deliver_batch(pool: &PgPool, index: u32, served: &Served) -> sqlx::Result<u64> {
    let fence = i64::from(served.fence());
    let mut transaction = pool.begin().await?;
    let guard = query(GUARD).bind(served.bundle().namespace().as_str());
    guard.bind(fence).execute(&mut *transaction).await?; // fails if this owner is stale
    let batch = query(DELIVER).bind(i64::from(index)).bind(fence);
    let count = batch.execute(&mut *transaction).await?.rows_affected();
    transaction.commit().await?;
    Ok(count)
}

/// Delivers the events of one partition. When the partition moves away, it finishes its batch.
async fn deliver(pool: PgPool, index: u32, served: Served) -> Result<(), HookError> {
    while served.lost().get().is_none() {
        // An error restarts the task. It caches nothing, so an unanswered commit needs no `settle`.
        let count = timeout(BATCH_TIMEOUT, deliver_batch(&pool, index, &served)).await??;
        if count == 0 {
            // Waits for new events, but does not keep a move waiting.
            let _ = timeout(Duration::from_millis(500), served.lost()).await;
        }
    }
    Ok(())
}

#[tokio::main]
pub(crate) async fn main() -> Result<(), Box<dyn Error>> {
    let url = env::var("DATABASE_URL")?;
    let name = env::var("WORKER")?;
    let partitions = env::var("PARTITIONS").map_or(Ok(32), |count| count.parse())?;
    let ttl = env::var("SESSION_SECONDS").map_or(Ok(10), |seconds| seconds.parse())?;
    let options = Options::default().session_ttl(Duration::from_secs(ttl));
    let mut terminated = unix::signal(unix::SignalKind::terminate())?;
    let pool = connect(&url).await?;
    raw_sql(CREATE).execute(&pool).await?;

    let store = FencedStore::connect(&url, options).await?; // claims each partition's fence
    let builder = store.broker(name.parse()?).await?;
    let task = move |index, served| deliver(pool.clone(), index, served);
    let builder = builder.run("shop/outbox", partitions, Handle::current(), task);
    let worker = builder.balance(ByCount::default()).start()?;
    terminated.recv().await;
    // This hands the partitions over first.
    worker.close(Duration::from_secs(10)).await?.into_result()?;
    Ok(())
}
