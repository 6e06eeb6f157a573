//! What only the command `deedbook` needs.

use crate::cluster::PostgresCluster;
use crate::error::Error;
use crate::link::Lane;
use crate::registry::PostgresRegistry;
use crate::sql;
use deedbook::ids::Position;
use deedbook::log::{AppendError, AppendRefused, Member, MemberLog, exclusive};
use deedbook::registry::{self, Registration, Registry};
use std::sync::Arc;

impl PostgresCluster {
    /// Returns the log for a process that writes the membership records itself, and makes its
    /// positions start above `after`. Returns `None` if the log has already been used.
    #[doc(hidden)]
    pub fn embedded_log(&self, after: Position) -> Result<Option<Arc<dyn MemberLog>>, Error> {
        let function = format!("begin_after({})", sql::number(after.get()));
        let is_unused = self.log.link.call(&function)?.is_true(0);
        let registry = Arc::clone(&self.registry);
        let write = move |member| write_member(&registry, member);
        Ok(is_unused.then(|| exclusive::member_log(self.log(), write)))
    }

    /// Waits one TTL if any session is overdue by the server's clock, so that the next listing of
    /// the members can expire it. A session expires only after a process has watched it for a TTL,
    /// and there might be no live broker to do that.
    #[doc(hidden)]
    pub fn wait_for_overdue_sessions(&self) -> Result<(), Error> {
        if let Some(ttl) = self.registry.list()?.overdue {
            self.log.link.pause(ttl.mul_f64(1.02));
        }
        Ok(())
    }

    /// Returns whether the cluster is recovering from a database crash, failover or restore, or
    /// will start to when a broker connects.
    #[doc(hidden)]
    pub fn is_recovering(&self) -> Result<bool, Error> {
        let schema = self.log.link.database.schema();
        // A logical replica has no evidence of continuity either, but it has current heartbeats.
        let query = format!(
            "select case when recovering or pg_is_in_recovery() then recovering \
             else {schema}.interruption(h, 0) = 'loss' \
             and not exists (select from {schema}.members where not overdue) end \
             from {schema}.head h"
        );
        Ok(self.log.link.one(Lane::Quick, query)?.is_true(0))
    }
}

/// Returns the other schemas of the database that hold a cluster, in order. The catalog shows them
/// to any role.
pub fn other_schemas(cluster: &PostgresCluster) -> Result<Vec<String>, Error> {
    let link = &cluster.log.link;
    let own = sql::text(link.database.schema());
    let query = format!(
        "select nspname from pg_class join pg_namespace n on n.oid = relnamespace \
         where relname in ('head', 'ended_sessions', 'fences') and n.oid <> to_regnamespace({own}) \
         group by nspname having count(*) = 3 order by nspname"
    );
    let rows = link.run(Lane::Quick, query)?;
    let names = rows.iter().filter_map(|row| row.text(0));
    Ok(names.map(str::to_owned).collect())
}

/// Why a server refuses the writes of brokers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadOnly {
    /// The server is a standby that does not stream from a primary.
    Standby,
    /// The server's commits wait for a synchronous standby, and none is connected.
    NoSynchronousStandby,
    /// `default_transaction_read_only` is on for the server or the database.
    Setting,
}

/// Returns why brokers cannot write, or `None` if the catalog views that this role can read show no
/// reason.
///
/// Conditions that might affect only this connection are ignored: a standby of a healthy primary, a
/// read-only role, and a read-only default that some role overrides.
pub fn read_only(cluster: &PostgresCluster) -> Result<Option<ReadOnly>, Error> {
    // `sync_state` is null for a role that may not see it. `pg_settings` has a database's setting
    // as it was when this connection was opened.
    let query = "select pg_is_in_recovery() and not exists (select from pg_stat_wal_receiver), \
         not pg_is_in_recovery() and current_setting('synchronous_standby_names') <> '' \
             and not exists ( \
                 select from pg_stat_replication where sync_state is distinct from 'async'), \
         bool_and(split_part(entry, '=', 2)::boolean) is not false \
             and (bool_or(setrole = 0) or not pg_is_in_recovery() and exists ( \
                 select from pg_settings where name = 'default_transaction_read_only' \
                 and setting = 'on' and source in ('configuration file', 'command line'))) \
         from pg_db_role_setting, unnest(setconfig) entry \
         where split_part(entry, '=', 1) = 'default_transaction_read_only' \
         and setdatabase in (0, (select oid from pg_database where datname = current_database()))";
    match cluster.log.link.one(Lane::Quick, query.to_owned()) {
        Ok(row) if row.is_true(0) => Ok(Some(ReadOnly::Standby)),
        Ok(row) if row.is_true(1) => Ok(Some(ReadOnly::NoSynchronousStandby)),
        Ok(row) => Ok(row.is_true(2).then_some(ReadOnly::Setting)),
        // A hardened server may withhold these views.
        Err(Error::Refused { .. }) => Ok(None),
        Err(error) => Err(error),
    }
}

fn write_member(registry: &PostgresRegistry, member: Member) -> Result<Position, AppendError> {
    let position = match member {
        Member::Opened => return Err(AppendRefused::ReadOnly.into()),
        Member::Joined { broker } => Some(registry.join(&broker, Registration::default(), "")?),
        Member::Draining { session } => registry.mark_draining(session)?,
        Member::Left { session } => registry.end(session, "null")?,
        Member::Resigned { epoch } => registry.step_down(epoch)?,
        Member::Elected { session } => match registry.campaign(session) {
            Err(registry::Error::Unavailable(error)) => return Err(error),
            epoch => epoch.ok().flatten().map(|epoch| Position::new(epoch.get())),
        },
    };
    Ok(position.ok_or(AppendRefused::Fenced)?)
}
