//! An outbox worker: any number of processes deliver each event of a table exactly once,
//! and those of a partition in order.
//!
//! Start any number: `DATABASE_URL=postgres://localhost/shop WORKER=worker-1 outbox`. Then
//! `insert into outbox (part, body) values (7, 'hello')` appears in the table `delivered`. To add
//! partitions, roll out a higher `PARTITIONS`, and let producers use them afterwards.

use deedbook::{HookError, Served, balance::ByCount};
use deedbook_postgres::{FencedStore, Options, tokio_postgres::types::Type};
use std::{env, error::Error, time::Duration};
use tokio::{runtime::Handle, signal::unix, time::timeout};

const CREATE: &str = "select pg_advisory_xact_lock(1);
    create table if not exists outbox (id bigserial primary key, part bigint not null, body text,
        queued_at timestamptz default clock_timestamp());
    create table if not exists delivered (like outbox, fence bigint,
        delivered_at timestamptz default clock_timestamp())";
const DELIVER: &str = "with batch as (select id from outbox where part = $1 order by id limit 100),
    sent as (delete from outbox where id in (table batch) returning *)
    insert into delivered select *, $2 from sent order by id";
/// The timeout for delivering a batch. `FencedStore` sets none for your statements, and a proxy can
/// keep a dead connection open.
const BATCH_TIMEOUT: Duration = Duration::from_secs(10);

/// Delivers the events of one partition. When the partition moves away, it finishes its batch.
async fn deliver(store: FencedStore, index: u32, served: Served) -> Result<(), HookError> {
    let (part, fence) = (i64::from(index), i64::from(served.fence()));
    while served.lost().get().is_none() {
        let transaction = store.begin(&served).await?; // fails if this owner is stale
        let arguments = [(&part as _, Type::INT8), (&fence as _, Type::INT8)];
        let batch = transaction.execute_typed(DELIVER, &arguments);
        let count = timeout(BATCH_TIMEOUT, batch).await??; // An error restarts the task.
        transaction.commit().await?;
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

    let store = FencedStore::connect(&url, options).await?; // claims each partition's fence
    store.connection().await?.batch_execute(CREATE).await?;
    let builder = store.broker(name.parse()?).await?;
    let task = move |index, served| deliver(store.clone(), index, served);
    let builder = builder.run("shop/outbox", partitions, Handle::current(), task);
    let worker = builder.balance(ByCount::default()).start()?;
    terminated.recv().await;
    // This hands the partitions over first.
    worker.close(Duration::from_secs(10)).await?.into_result()?;
    Ok(())
}
