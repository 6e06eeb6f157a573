//! The log. An entry is a key that is written once, and the revision that created it is its
//! position.

use crate::fault::Fault;
use crate::keys::{Keys, position_in};
use crate::link::{Link, kv};
use crate::options::SESSION_TTL_MIN;
use crate::place::Place;
use crate::record::{Terms, Written, write};
use crate::snapshot::{Pointer, Publication, Sink, Source};
use crate::tail::EtcdTail;
use deedbook::clock::BootClock;
use deedbook::ids::{Epoch, LogId, Position};
use deedbook::log::sealed::seal;
use deedbook::log::{
    Append, AppendError, AppendRefused, AppendResult, Appended, ENTRY_BYTES_MAX, EventLog, Guard,
    Limits, Payload, ReadError, SnapshotError, SnapshotSink, SnapshotSource, Tail, TrimError,
};
use deedbook::pending::{self, Pending};
use deedbook::state::Entry;
use etcd_client::{Compare, CompareOp, GetOptions, Txn, TxnOp};
use std::sync::Arc;
use tokio::sync::Semaphore;

/// The most appends in progress.
const PENDING_MAX: usize = 10_000;

/// The most keys to remove in one transaction. More would slow down servers of version 3.4
/// permanently, and by default etcd accepts no more.
const REMOVED_MAX: usize = 128;

/// The log of a cluster on etcd.
#[derive(Clone, Debug)]
pub(crate) struct EtcdLog {
    link: Arc<Link>,
    keys: Keys,
    id: LogId,
    /// Holds a permit for each append that may be in progress.
    room: Arc<Semaphore>,
}

impl EtcdLog {
    pub(crate) fn new(link: Arc<Link>, keys: Keys, id: LogId) -> Self {
        let room = Arc::new(Semaphore::new(PENDING_MAX));
        Self {
            link,
            keys,
            id,
            room,
        }
    }

    /// The conditions for accepting an entry.
    fn terms(&self, entry: &Entry, guard: Guard) -> Terms {
        let author = &entry.author;
        let session = |token: u64| {
            let key = self.keys.of("alive", &author.broker);
            Compare::mod_revision(key, CompareOp::Equal, self.keys.revision(token))
        };
        let when = match guard {
            Guard::None => Vec::new(),
            Guard::Session(token) => vec![session(token.get())],
            Guard::Epoch(epoch) => vec![session(author.session.get()), self.keys.leads(epoch)],
        };
        let with = Vec::new();
        Terms { when, with }
    }

    async fn take(self, append: Append) -> AppendResult {
        let payload = Payload::Entry(append.entry.clone());
        let value = seal(&payload).map_err(AppendRefused::not_encoded)?;
        let key = self.keys.entry(append.entry.id());
        let terms = self.terms(&append.entry, append.guard);
        let written = write(&self.link, &self.keys, &key, value, terms).await;
        let (position, already) =
            match written.map_err(|fault| fault.append(self.link.address()))? {
                Written::Now(position) => (position, false),
                Written::Before(position) => (position, true),
                Written::Refused => return Err(AppendRefused::Fenced.into()),
            };
        Ok(Appended { position, already })
    }

    async fn remove_below(self, horizon: Position) -> Result<(), TrimFailure> {
        let pointer = Pointer::find(&self.link, &self.keys).await?;
        let committed = pointer.map_or(Position::ZERO, |pointer| pointer.horizon);
        if horizon > committed {
            return Err(TrimFailure::Beyond(committed));
        }
        // Write the floor before removing anything: a reader that finds it higher knows that
        // entries may be missing.
        let floor = self.keys.at("floor");
        let found = self.link.get(&floor, &GetOptions::new()).await?;
        if found
            .kvs()
            .first()
            .and_then(position_in)
            .is_none_or(|floor| floor < horizon)
        {
            let put = TxnOp::put(floor, horizon.to_string(), None);
            self.link.txn(&Txn::new().and_then([put])).await?;
        }
        let below = GetOptions::new().with_prefix().with_keys_only();
        let below = below.with_max_create_revision(self.keys.revision(horizon.previous().get()));
        let mut found = self.link.list(&self.keys.log(""), &below).await?;
        let at = found
            .header()
            .map_or(0, etcd_client::ResponseHeader::revision);
        for keys in found.take_kvs().chunks(REMOVED_MAX) {
            let removals: Vec<_> = keys
                .iter()
                .map(|kv| TxnOp::delete(kv.key(), None))
                .collect();
            self.link.txn(&Txn::new().and_then(removals)).await?;
        }
        if self.link.options().compacts_etcd {
            let compacted = self
                .link
                .ask(|client| async move { kv(client).compact(at, None).await });
            // It is no problem if another client has compacted further.
            if let Err(fault) = compacted.await
                && fault != Fault::Compacted
            {
                return Err(fault.into());
            }
        }
        Ok(())
    }
}

/// Why trimming failed.
#[derive(Clone, Copy, Debug)]
enum TrimFailure {
    Fault(Fault),
    /// The snapshot only covers what lies below this position.
    Beyond(Position),
}

impl From<Fault> for TrimFailure {
    fn from(fault: Fault) -> Self {
        Self::Fault(fault)
    }
}

impl EventLog for EtcdLog {
    fn id(&self) -> LogId {
        self.id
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

    fn append(&self, append: Append) -> Pending<AppendResult> {
        let Ok(permit) = Arc::clone(&self.room).try_acquire_owned() else {
            let busy = AppendRefused::Busy { max: PENDING_MAX };
            return pending::ready(Err(AppendError::Refused(busy)));
        };
        let taken = self.clone().take(append);
        self.link.run(async move {
            let result = taken.await;
            drop(permit);
            result
        })
    }

    fn tail(&self, from: Position) -> Result<Box<dyn Tail>, ReadError> {
        let place = Place::new(Arc::clone(&self.link), self.keys.clone(), self.id, from);
        let clock = Arc::new(BootClock);
        Ok(Box::new(EtcdTail::open(place, clock)?))
    }

    fn snapshot(&self) -> Result<Option<Box<dyn SnapshotSource>>, SnapshotError> {
        let (link, keys) = (Arc::clone(&self.link), self.keys.clone());
        let found = self
            .link
            .run(async move { Pointer::find(&link, &keys).await })
            .wait();
        let found = found.unwrap_or(Err(Fault::NoAnswer));
        let pointer = found.map_err(|fault| fault.snapshot(self.link.address()))?;
        Ok(pointer.map(|pointer| {
            let source = Source::new(Arc::clone(&self.link), &self.keys, &pointer);
            Box::new(source) as Box<dyn SnapshotSource>
        }))
    }

    fn put_snapshot(
        &self,
        horizon: Position,
        epoch: Epoch,
    ) -> Result<Box<dyn SnapshotSink>, SnapshotError> {
        let publication =
            Publication::new(Arc::clone(&self.link), self.keys.clone(), horizon, epoch);
        Ok(Box::new(Sink::begin(publication)?))
    }

    fn trim(&self, horizon: Position) -> Result<(), TrimError> {
        let trimmed = self.link.run(self.clone().remove_below(horizon)).wait();
        let trimmed = trimmed.unwrap_or(Err(TrimFailure::Fault(Fault::NoAnswer)));
        trimmed.map_err(|failure| match failure {
            TrimFailure::Fault(fault) => fault.trim(self.link.address()),
            TrimFailure::Beyond(committed) => TrimError::BeyondSnapshot {
                wanted: horizon,
                committed,
            },
        })
    }
}
