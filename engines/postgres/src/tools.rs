//! What only the command `deedbook` needs.

use crate::cluster::PostgresCluster;
use crate::error::Error;
use crate::sql;
use deedbook::ids::{Epoch, LogId, Position};
use deedbook::log::{
    Append, AppendRefused, AppendResult, Appended, EventLog, Limits, Member, MemberLog, ReadError,
    SnapshotError, SnapshotSink, SnapshotSource, Tail, TrimError,
};
use deedbook::pending::{self, Pending};
use deedbook::registry::{self, Registration, Registry};
use std::sync::Arc;

impl PostgresCluster {
    /// An unused log for a process that writes the membership records itself, with positions
    /// above `after`. None if the log has been used.
    #[doc(hidden)]
    pub fn embedded_log(&self, after: Position) -> Result<Option<Arc<dyn MemberLog>>, Error> {
        let function = format!("begin_after({})", sql::number(after.get()));
        let is_unused = self.log.link.call(&function)?.is_true(0);
        Ok(is_unused.then(|| Arc::new(EmbeddedLog(self.clone())) as _))
    }

    /// Waits one TTL if sessions look dead, so that the next list of members can end them. Only an
    /// observer ends a session, and a cluster without a live broker has none.
    #[doc(hidden)]
    pub fn wait_for_overdue_sessions(&self) -> Result<(), Error> {
        let (listing, _) = self.registry.list("")?;
        if let Some(ttl) = listing.overdue {
            let (_never, wait) = pending::channel::<()>();
            let _ = wait.wait_for(ttl.mul_f64(1.02));
        }
        Ok(())
    }
}

/// A log whose appends are complete when they return.
#[derive(Debug)]
struct EmbeddedLog(PostgresCluster);

impl EventLog for EmbeddedLog {
    fn id(&self) -> LogId {
        self.0.log.id()
    }

    fn limits(&self) -> Limits {
        self.0.log.limits()
    }

    fn append(&self, append: Append) -> Pending<AppendResult> {
        let answer = self.0.log.append(append);
        let _ = answer.wait();
        answer
    }

    fn tail(&self, from: Position) -> Result<Box<dyn Tail>, ReadError> {
        self.0.log.tail(from)
    }

    fn snapshot(&self) -> Result<Option<Box<dyn SnapshotSource>>, SnapshotError> {
        self.0.log.snapshot()
    }

    fn put_snapshot(
        &self,
        horizon: Position,
        epoch: Epoch,
    ) -> Result<Box<dyn SnapshotSink>, SnapshotError> {
        self.0.log.put_snapshot(horizon, epoch)
    }

    fn trim(&self, horizon: Position) -> Result<(), TrimError> {
        self.0.log.trim(horizon)
    }
}

impl EmbeddedLog {
    fn write(&self, member: Member) -> AppendResult {
        let registry = &self.0.registry;
        let position = match member {
            Member::Opened => return Err(AppendRefused::ReadOnly.into()),
            Member::Joined { broker } => Some(registry.join(&broker, Registration::default())?),
            Member::Draining { session } => registry.mark_draining(session)?,
            Member::Left { session } => registry.end(session, "null")?,
            Member::Resigned { epoch } => registry.step_down(epoch)?,
            Member::Elected { session } => match registry.campaign(session) {
                Err(registry::Error::Unavailable(error)) => return Err(error),
                epoch => epoch.ok().flatten().map(|epoch| Position::new(epoch.get())),
            },
        };
        Ok(Appended {
            position: position.ok_or(AppendRefused::Fenced)?,
            already: false,
        })
    }
}

impl MemberLog for EmbeddedLog {
    fn append_member(&self, member: Member) -> Pending<AppendResult> {
        pending::ready(self.write(member))
    }
}
