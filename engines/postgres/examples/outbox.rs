//! An outbox worker: each event of a table is delivered exactly once, by any number of processes.
//!
//! Start any number: `DATABASE_URL=postgres://localhost/shop WORKER=worker-1 outbox`. Then
//! `insert into outbox (part, body) values (7, 'hello')` appears in the table `delivered`. To add
//! partitions, roll out a higher `PARTITIONS`, and let producers use them afterwards.

use deedbook::{HookError, Served, balance::ByCount};
use deedbook_postgres::{FencedStore, Options, tokio_postgres::types::Type};
use std::{env, error::Error, time::Duration};
use tokio::{runtime::Handle, signal::unix, time::sleep};

const CREATE: &str = "select pg_advisory_xact_lock(1);
    create table if not exists outbox (id bigserial primary key, part bigint not null, body text);
    create table if not exists delivered (id bigint not null, body text)";
const NEXT: &str = "select id, body from outbox where part = $1 order by id limit 100";
const DELIVER: &str = "with sent as (delete from outbox where id = $1)
    insert into delivered values ($1, $2)";

/// Delivers the events of one partition in order. It is dropped when the partition moves away.
async fn deliver(store: FencedStore, index: u32, served: Served) -> Result<(), HookError> {
    let part = i64::from(index);
    loop {
        let transaction = store.begin(&served).await?; // fails if this owner is stale
        let events = transaction
            .query_typed(NEXT, &[(&part, Type::INT8)])
            .await?;
        for event in &events {
            let (id, body): (i64, Option<&str>) = (event.get(0), event.get(1));
            let row = [(&id as _, Type::INT8), (&body as _, Type::TEXT)];
            transaction.execute_typed(DELIVER, &row).await?;
        }
        transaction.commit().await?;
        if events.is_empty() {
            sleep(Duration::from_millis(500)).await;
        }
    }
}

#[tokio::main]
pub(crate) async fn main() -> Result<(), Box<dyn Error>> {
    let (url, name) = (env::var("DATABASE_URL")?, env::var("WORKER")?);
    let partitions = env::var("PARTITIONS").map_or(Ok(32), |count| count.parse())?;
    let ttl = env::var("SESSION_SECONDS").map_or(Ok(10), |seconds| seconds.parse())?;
    let mut terminated = unix::signal(unix::SignalKind::terminate())?;
    let options = Options::default().session_ttl(Duration::from_secs(ttl));
    let store = FencedStore::connect(&url, options).await?;
    store.connection().await?.batch_execute(CREATE).await?;

    let builder = store.join::<()>(name.parse()?).await?.serves([]);
    let task = move |index, served| deliver(store.clone(), index, served);
    let builder = builder.run("shop/outbox", partitions, Handle::current(), task);
    let worker = builder.balance(ByCount::default()).start()?;
    terminated.recv().await;
    worker.close(Duration::from_secs(10)).await?; // hands its partitions over first
    Ok(())
}
