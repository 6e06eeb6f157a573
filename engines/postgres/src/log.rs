//! The log: rows of `records`, appended in batches.

use crate::error::Error;
use crate::link::{Batch, Database, Lane, Link};
use crate::options::SESSION_TTL_MIN;
use crate::snapshot::{Sink, Source};
use crate::sql::{self, Row};
use crate::tail::PostgresTail;
use deedbook::clock::{BootClock, Clock};
use deedbook::ids::{Epoch, LogId, Position};
use deedbook::log::{
    Append, AppendRefused, AppendResult, Appended, ENTRY_BYTES_MAX, EventLog, Guard, Limits,
    Payload, ReadError, SnapshotError, SnapshotSink, SnapshotSource, Tail, TrimError, sealed,
};
use deedbook::pending::{self, Completer, Pending};
use std::sync::Arc;
use tokio::sync::mpsc;

/// The maximum number of queued appends. Further ones are refused as busy.
const PENDING_MAX: usize = 10_000;

/// The maximum number of entries in a batch. The response to a batch must fit into the server's
/// send buffer, or a paused client could keep the log locked.
const BATCH_MAX: usize = 128;

/// A batch of appends takes no more entries once its SQL has this many bytes.
const BATCH_BYTES: usize = 1 << 20;

type Queued = (Append, Completer<AppendResult>);

/// The log of a cluster on PostgreSQL.
#[derive(Clone, Debug)]
pub(crate) struct PostgresLog {
    pub(crate) link: Link,
    queue: mpsc::Sender<Queued>,
}

impl PostgresLog {
    pub(crate) fn new(link: Link) -> Self {
        let (queue, queued) = mpsc::channel(PENDING_MAX);
        let writer = write_batches(Arc::clone(&link.database), queued);
        link.thread.handle.spawn(writer);
        Self { link, queue }
    }
}

/// Writes queued appends to the log, one batch at a time. The appends that arrive meanwhile form
/// the next batch.
async fn write_batches(database: Arc<Database>, mut queued: mpsc::Receiver<Queued>) {
    while let Some(first) = queued.recv().await {
        let mut values = Vec::new();
        let mut waiting = Vec::new();
        let mut bytes = 0;
        let mut next = Some(first);
        while let Some((append, completer)) = next.take() {
            match value_of(&append) {
                Ok(value) => {
                    bytes += value.len();
                    values.push(value);
                    waiting.push((append.entry, completer));
                }
                Err(refusal) => completer.complete(Err(refusal.into())),
            }
            if waiting.len() < BATCH_MAX && bytes < BATCH_BYTES {
                next = queued.try_recv().ok();
            }
        }
        let values = values.join(", ");
        let schema = database.schema();
        let function = format!("append(array[{values}]::{schema}.entry[])");
        let sent_at = BootClock.now();
        let answer = database.call(Lane::Write, &function).await;
        let mut entries = Vec::new();
        let mut results = Vec::new();
        for (index, (entry, completer)) in waiting.into_iter().enumerate() {
            let result = match &answer {
                Ok(rows) => result_of(&database, rows.get(index)),
                Err(error) => Err(error.clone().into()),
            };
            let added = result.as_ref().ok().filter(|appended| !appended.already);
            entries.extend(added.map(|appended| (appended.position, entry)));
            results.push((completer, result));
        }
        if !entries.is_empty() {
            *database.last_batch.lock() = Batch {
                entries,
                sent_at,
                duration: BootClock.now().since(sent_at),
            };
        }
        for (completer, result) in results {
            completer.complete(result);
        }
    }
}

/// Encodes an append as a value of the SQL type `entry`.
fn value_of(append: &Append) -> Result<String, AppendRefused> {
    let payload = Payload::Entry(Arc::clone(&append.entry));
    let body = sealed::seal(&payload).map_err(AppendRefused::not_encoded)?;
    let (session, epoch) = match append.guard {
        Guard::None => (None, None),
        Guard::Session(session) => (Some(session.get()), None),
        Guard::Epoch(epoch) => (None, Some(epoch.get())),
    };
    let id = append.entry.id();
    Ok(format!(
        "('{}', '{}', {}, {}, {})",
        id.session.get().cast_signed(),
        id.counter.cast_signed(),
        sql::optional(session),
        sql::optional(epoch),
        sql::bytes(&body)
    ))
}

fn result_of(database: &Database, row: Option<&Row>) -> AppendResult {
    let row = row.ok_or_else(|| database.unexpected())?;
    let position = Position::new(row.number(0).ok_or(AppendRefused::Fenced)?);
    database.note_written(position);
    let already = row.is_true(1);
    Ok(Appended { position, already })
}

impl EventLog for PostgresLog {
    fn id(&self) -> LogId {
        self.link.database.log
    }

    fn limits(&self) -> Limits {
        Limits {
            entry_bytes_max: ENTRY_BYTES_MAX,
            session_ttl_min: SESSION_TTL_MIN,
            contiguous: false,
            guards: true,
            members_in_order: true,
        }
    }

    fn is_on_server(&self) -> bool {
        true
    }

    fn append(&self, append: Append) -> Pending<AppendResult> {
        let (completer, pending) = pending::channel();
        match self.queue.try_send((append, completer)) {
            Ok(()) => pending,
            Err(_) => pending::ready(Err(AppendRefused::Busy { max: PENDING_MAX }.into())),
        }
    }

    fn tail(&self, from: Position) -> Result<Box<dyn Tail>, ReadError> {
        Ok(Box::new(PostgresTail::open(self.link.clone(), from)?))
    }

    fn snapshot(&self) -> Result<Option<Box<dyn SnapshotSource>>, SnapshotError> {
        let source = Source::newest(self.link.clone())?;
        Ok(source.map(|source| Box::new(source) as _))
    }

    fn put_snapshot(
        &self,
        horizon: Position,
        epoch: Epoch,
    ) -> Result<Box<dyn SnapshotSink>, SnapshotError> {
        Ok(Box::new(Sink::begin(self.link.clone(), horizon, epoch)?))
    }

    fn trim(&self, horizon: Position) -> Result<(), TrimError> {
        let unavailable = |error: Error| {
            let (path, kind) = error.parts();
            TrimError::Unavailable { path, kind }
        };
        let function = format!("trim({})", sql::number(horizon.get()));
        loop {
            let row = self.link.call(&function).map_err(unavailable)?;
            let committed = Position::new(row.number(0).unwrap_or(0));
            if horizon > committed {
                let wanted = horizon;
                return Err(TrimError::BeyondSnapshot { wanted, committed });
            }
            if !row.is_true(1) {
                return Ok(());
            }
        }
    }
}
