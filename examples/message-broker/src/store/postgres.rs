//! Messages in a PostgreSQL table. `FencedStore` checks the fencing tokens.

use super::Error;
use deedbook::{BundleId, Fence, Served};
use deedbook_postgres::tokio_postgres::types::{ToSql, Type};
use deedbook_postgres::{FencedStore, Options};
use std::time::Duration;
use tokio::time::timeout;

/// The timeout for this store's statements. `FencedStore` sets none for them, and a proxy can keep
/// a dead connection open.
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(10);

/// Creates the table of messages. The advisory lock lets several brokers start at once. Bodies are
/// `bytea` because `text` cannot hold NUL.
const CREATE_TABLE: &str = "
    select pg_advisory_xact_lock(hashtext('topic_messages'));
    create table if not exists topic_messages (
        topic text,
        position bigint,
        idempotency_key text,
        body bytea not null,
        primary key (topic, position),
        unique (topic, idempotency_key)
    )";

/// Appends a message, and returns its position. The update changes nothing, but makes a retry
/// return the position of the first attempt.
const APPEND: &str = "
    insert into topic_messages (topic, position, idempotency_key, body)
    select $1, coalesce(max(position) + 1, 0), $2, $3 from topic_messages where topic = $1
    on conflict (topic, idempotency_key) do update set position = topic_messages.position
    returning position";

const READ: &str = "
    select body from topic_messages where topic = $1 and position >= $2 order by position limit $3";

/// The parameters of a statement, with their types. With explicit types a statement takes one round
/// trip, and works through PgBouncer.
type Parameters<'a> = &'a [(&'a (dyn ToSql + Sync), Type)];

pub(crate) struct PostgresStore(FencedStore);

impl PostgresStore {
    pub(crate) async fn connect(url: &str, options: Options) -> Result<Self, Error> {
        let store = FencedStore::connect(url, options).await?;
        let connection = store.connection().await?;
        connection.batch_execute(CREATE_TABLE).await?;
        Ok(Self(store))
    }

    pub(super) async fn claim(&self, bundle: &BundleId, fence: Fence) -> Result<(), Error> {
        Ok(self.0.claim(bundle, fence).await?)
    }

    pub(super) async fn append<T>(
        &self,
        owner: &Served<T>,
        topic: &str,
        idempotency_key: Option<&str>,
        body: &str,
    ) -> Result<u64, Error> {
        // This fails if a later owner has claimed the bundle, and the broker then gives it up.
        let transaction = self.0.begin(owner).await?;
        let parameters: Parameters<'_> = &[
            (&topic, Type::TEXT),
            (&idempotency_key, Type::TEXT),
            (&body.as_bytes(), Type::BYTEA),
        ];
        let append = transaction.query_typed_one(APPEND, parameters);
        let row = timeout(STATEMENT_TIMEOUT, append).await??;
        transaction.commit().await?;
        let position: i64 = row.try_get("position")?;
        Ok(position.try_into()?)
    }

    pub(super) async fn read(
        &self,
        topic: &str,
        from: u64,
        limit: usize,
    ) -> Result<Vec<String>, Error> {
        let from = i64::try_from(from).unwrap_or(i64::MAX);
        let limit = i64::try_from(limit)?;
        let parameters: Parameters<'_> = &[
            (&topic, Type::TEXT),
            (&from, Type::INT8),
            (&limit, Type::INT8),
        ];
        let connection = self.0.connection().await?;
        let mut bodies = Vec::new();
        for row in timeout(STATEMENT_TIMEOUT, connection.query_typed(READ, parameters)).await?? {
            bodies.push(String::from_utf8(row.try_get("body")?)?);
        }
        Ok(bodies)
    }
}
