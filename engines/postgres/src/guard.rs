//! Begins *guarded* transactions, whose first statement checks the owner's fencing token.
//!
//! On a direct connection the guard is a prepared statement, which saves the server a quarter of
//! its cost. Everywhere else it is a call of the function `guard`.

use crate::connection::Connection;
use crate::error::{Error, code};
use crate::sql;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

/// Begins a transaction and checks the owner's fencing token, in one round trip once the connection
/// has been used.
pub(crate) async fn begin(
    connection: &mut Connection,
    schema: &str,
    arguments: &str,
) -> Result<(), Error> {
    let mut begin = "begin";
    let mark = connection.open.backend.mark();
    // A pooler that passes for a direct connection may give the session to another cluster.
    let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(schema);
    let name = format!("deedbook_guard_{hash:x}");
    if is_prepared(connection, schema, &name).await? {
        let execute = format!("begin;{mark} execute {name}({arguments})");
        match connection.send(&execute).await {
            // The application has deallocated it, or an earlier schema was restored.
            Err(error) if matches!(error.code(), Some(code::NO_STATEMENT | code::NO_FUNCTION)) => {
                *connection.open.has_guard.lock() = Some(false);
                begin = "rollback; begin";
            }
            answer => return answer.map(drop),
        }
    }
    // In this form the server prepares no column and sends no row.
    let call = format!("{begin};{mark} select where {schema}.guard({arguments}) is null");
    connection.send(&call).await.map(drop)
}

/// Returns whether the fencing check is a prepared statement on this connection, and tries to
/// prepare it on first use. It is not prepared behind a pooler, or on a standby, which could not
/// plan it.
async fn is_prepared(connection: &mut Connection, schema: &str, name: &str) -> Result<bool, Error> {
    if let Some(has_guard) = *connection.open.has_guard.lock() {
        return Ok(has_guard);
    }
    let direct = sql::if_direct(&connection.open.canceller.host);
    let prepare =
        format!("select {schema}.prepare_guard('{name}') {direct} and not pg_is_in_recovery()");
    let has_guard = match connection.send(&prepare).await {
        // Schemas before version 3 lack the function, and a role may lack the right to use it.
        Err(error) if matches!(error.code(), Some(code::NO_FUNCTION | code::DENIED)) => false,
        rows => !rows?.is_empty(),
    };
    *connection.open.has_guard.lock() = Some(has_guard);
    Ok(has_guard)
}
