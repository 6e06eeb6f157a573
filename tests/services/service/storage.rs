//! The service's statements. Their work is a sleep on the server, given in seconds, which holds a
//! connection but needs no CPU time.

use crate::Result;
use crate::own_pool::{OwnPool, connect};
use crate::shard::Shard;
use deedbook::{HookError, Served};
use deedbook_postgres::{Error, FencedStore};

/// The SQLSTATE with which `deedbook.guard` rejects a stale owner.
const FENCED: &str = "DB001";

pub(crate) enum Storage {
    Store(Box<FencedStore>),
    OwnPool(OwnPool),
}

impl Storage {
    pub(crate) async fn read(&self, work: f64) -> Result {
        match self {
            Self::Store(store) => Ok(store
                .connection()
                .await?
                .batch_execute(&sleep(work))
                .await?),
            Self::OwnPool(pool) => pool.get().await?.execute(&sleep(work)).await,
        }
    }

    /// Commits writes in a guarded transaction, and returns them. It calls `writes` only once it has
    /// a connection, so a flush includes what was cached while it waited.
    pub(crate) async fn save(
        &self,
        shard: &Served<Shard>,
        work: f64,
        writes: impl FnOnce() -> Result<Vec<i64>>,
    ) -> Result<Vec<i64>> {
        match self {
            Self::Store(store) => {
                let transaction = store.begin(shard).await?;
                let writes = writes()?;
                transaction.batch_execute(&insert(&writes, work)).await?;
                transaction.commit().await?;
                Ok(writes)
            }
            Self::OwnPool(pool) => {
                let connection = pool.get().await?;
                let writes = writes()?;
                let statements = format!("{}; {}", guard(shard), insert(&writes, work));
                let saved = connection.execute(&statements).await;
                if saved.as_ref().is_err_and(is_fenced) {
                    shard.fence_rejected();
                }
                saved.map(|()| writes)
            }
        }
    }
}

pub(crate) fn is_fenced(error: &HookError) -> bool {
    let state = error.downcast_ref().and_then(tokio_postgres::Error::code);
    state.is_some_and(|state| state.code() == FENCED)
        || matches!(error.downcast_ref(), Some(Error::Fenced { .. }))
}

pub(crate) async fn create_table(url: &str) -> Result {
    let create = "create table writes (id bigint primary key)";
    Ok(connect(url).await?.batch_execute(create).await?)
}

pub(crate) async fn stored_writes(url: &str) -> Result<Vec<i64>> {
    let rows = connect(url)
        .await?
        .query("select id from writes", &[])
        .await?;
    Ok(rows.iter().map(|row| row.get(0)).collect())
}

fn guard(shard: &Served<Shard>) -> String {
    let namespace = shard.bundle().namespace().as_str();
    let first = shard.bundle().range().lower();
    let last = shard.bundle().range().last();
    let fence = i64::from(shard.fence());
    format!("select deedbook.guard('{namespace}', {first}, {last}, {fence})")
}

fn insert(writes: &[i64], work: f64) -> String {
    let rows = format!("select unnest(array{writes:?}::bigint[])");
    format!(
        "insert into writes {rows} on conflict do nothing; {}",
        sleep(work)
    )
}

fn sleep(seconds: f64) -> String {
    format!("select pg_sleep({seconds:.4})")
}
