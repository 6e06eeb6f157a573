//! Finds, creates and prints the schema.

use crate::address::Address;
use crate::error::Error;
use crate::options::Options;
use crate::pool::Pool;
use crate::sql::Row;
use deedbook::ids::LogId;
use std::sync::Arc;

/// The version in the table `head`. Version 1 has the same tables, but no procedure `guarded`.
const VERSION: u64 = 2;

/// Tables and functions, written for the default schema.
const OBJECTS: &str = concat!(
    include_str!("../sql/log.sql"),
    include_str!("../sql/fences.sql")
);

impl Address {
    /// The SQL that creates the schema of this address, for a migration tool. Run it in one
    /// transaction. Without it, the first broker creates the schema.
    #[must_use]
    pub fn schema_sql(&self) -> String {
        let schema = &self.schema;
        // CREATE SCHEMA IF NOT EXISTS would need the privilege even if the schema exists.
        format!(
            "do $$ begin if to_regnamespace('{schema}') is null then create schema {schema}; \
             end if; end $$;\n{}",
            OBJECTS.replace("deedbook.", &format!("{schema}."))
        )
    }
}

/// The id of the schema's log, and its version. Creates the schema if it is missing and that is
/// allowed.
pub(crate) async fn open(pool: &Arc<Pool>, options: &Options) -> Result<(LogId, u64), Error> {
    if let Some(found) = find(pool).await? {
        return Ok(found);
    }
    let address = pool.address.to_string();
    if !options.may_create {
        return Err(Error::NoLog { address });
    }
    // Of brokers that start together, one creates the schema and the others find it afterwards.
    let (schema, sql) = (&pool.address.schema, pool.address.schema_sql());
    let create = format!("select pg_advisory_xact_lock(hashtextextended('{schema}', 0)); {sql}");
    let created = pool.run(&create).await;
    let found = find(pool).await?;
    found.ok_or_else(|| created.err().unwrap_or(Error::NoLog { address }))
}

async fn find(pool: &Arc<Pool>) -> Result<Option<(LogId, u64)>, Error> {
    let schema = &pool.address.schema;
    let query = format!("select version, replace(log::text, '-', '') from {schema}.head");
    let rows = match pool.run(&query).await {
        Err(error) if error.has_code("42P01") => return Ok(None),
        rows => rows?,
    };
    let parse = |head: &Row| Some((log_id(head.text(1)?)?, head.number(0)?));
    match rows.first().and_then(parse) {
        Some((_, version)) if version > VERSION => {
            let address = pool.address.to_string();
            Err(Error::NewerFormat { address, version })
        }
        found => Ok(found),
    }
}

/// Parses a UUID without hyphens.
pub(crate) fn log_id(hex: &str) -> Option<LogId> {
    u128::from_str_radix(hex, 16).ok().map(LogId::new)
}
