//! The log: appends, tails and snapshots.

use super::store::{Connection, Data, Record, Snapshot};
use deedbook::clock::Tick;
use deedbook::ids::{Epoch, LogId, Position};
use deedbook::log::{
    Append, AppendRefused, AppendResult, Appended, ENTRY_BYTES_MAX, EventLog, Guard, Limits,
    Payload, ReadError, SnapshotError, SnapshotSink, SnapshotSource, Tail, TailItem, TrimError,
    codec,
};
use deedbook::pending::{self, Pending};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

impl EventLog for Connection {
    fn id(&self) -> LogId {
        self.store.id
    }

    fn limits(&self) -> Limits {
        Limits {
            entry_bytes_max: ENTRY_BYTES_MAX,
            session_ttl_min: Duration::ZERO,
            contiguous: true,
            guards: true,
            members_in_order: true,
        }
    }

    fn is_on_server(&self) -> bool {
        true
    }

    fn append(&self, append: Append) -> Pending<AppendResult> {
        // This must not wait for I/O. A real engine returns the receiver of `pending::channel`, and
        // completes it when the store has answered.
        pending::ready(self.write_entry(append))
    }

    fn tail(&self, from: Position) -> Result<Box<dyn Tail>, ReadError> {
        let next = from.max(Position::new(1));
        check_retained(&*self.transaction()?, next)?;
        Ok(Box::new(Reader {
            connection: self.clone(),
            next,
            is_caught_up: false,
            live_at: self.store.clock.now(),
        }))
    }

    fn snapshot(&self) -> Result<Option<Box<dyn SnapshotSource>>, SnapshotError> {
        // The reader gets a copy, so a newer snapshot cannot change its blocks.
        let snapshot = self.transaction()?.snapshot.clone();
        Ok(snapshot.map(|snapshot| Box::new(snapshot) as _))
    }

    fn put_snapshot(
        &self,
        horizon: Position,
        epoch: Epoch,
    ) -> Result<Box<dyn SnapshotSink>, SnapshotError> {
        let blocks = VecDeque::new();
        Ok(Box::new(Upload {
            connection: self.clone(),
            epoch,
            snapshot: Snapshot { horizon, blocks },
        }))
    }

    fn trim(&self, horizon: Position) -> Result<(), TrimError> {
        let mut data = self.transaction()?;
        let committed = data.horizon();
        if horizon > committed {
            return Err(TrimError::BeyondSnapshot {
                wanted: horizon,
                committed,
            });
        }
        data.records.retain(|position, _| *position >= horizon);
        data.positions.retain(|_, position| *position >= horizon);
        data.trimmed_below = data.trimmed_below.max(horizon);
        Ok(())
    }
}

impl Connection {
    fn write_entry(&self, Append { entry, guard }: Append) -> AppendResult {
        let id = entry.id();
        let record = codec::encode(&Payload::Entry(entry)).map_err(AppendRefused::not_encoded)?;
        let mut data = self.transaction()?;
        // A retry learns its position even if its session has ended since.
        if let Some(&position) = data.positions.get(&id) {
            return Ok(Appended {
                position,
                already: true,
            });
        }
        let is_allowed = match guard {
            Guard::None => true,
            Guard::Session(session) => data.members.is_alive(session),
            Guard::Epoch(epoch) => data.is_current(epoch),
        };
        if !is_allowed {
            return Err(AppendRefused::Fenced.into());
        }
        let position = data.push(Record::Entry(record));
        data.positions.insert(id, position);
        Ok(Appended {
            position,
            already: false,
        })
    }
}

fn check_retained(data: &Data, position: Position) -> Result<(), ReadError> {
    let horizon = data.trimmed_below;
    if position < horizon {
        return Err(ReadError::Trimmed { horizon });
    }
    // The store may have evicted this record, or lost the end of the log in a failover. A broker that
    // read on would disagree with the others about who owns what.
    let later = data.records.range(position..).next();
    let found = later.map_or(data.last.next(), |(found, _)| *found);
    if found != position {
        return Err(ReadError::Gap {
            expected: position,
            found,
        });
    }
    Ok(())
}

#[derive(Debug)]
struct Reader {
    connection: Connection,
    next: Position,
    /// Whether the last item was `CaughtUp`.
    is_caught_up: bool,
    live_at: Tick,
}

impl Tail for Reader {
    fn poll(&mut self) -> Result<Option<TailItem>, ReadError> {
        self.next(Duration::ZERO)
    }

    fn next(&mut self, limit: Duration) -> Result<Option<TailItem>, ReadError> {
        let mut data = self.connection.transaction()?;
        self.live_at = self.connection.store.clock.now();
        if self.is_caught_up {
            let grew = Arc::clone(&data.grew);
            grew.wait_while_for(&mut data, |data| data.last < self.next, limit);
        }
        // A trim can overtake a reader at any time.
        check_retained(&data, self.next)?;
        match data.records.range(self.next..).next() {
            Some((&position, record)) => {
                let payload = match record {
                    Record::Entry(bytes) => codec::decode(bytes)
                        .map_err(|source| ReadError::Codec { position, source })?,
                    Record::Member(member) => Payload::Member(member.clone()),
                };
                self.next = position.next();
                self.is_caught_up = false;
                Ok(Some(TailItem::Payload { position, payload }))
            }
            None if self.is_caught_up => Ok(None),
            None => {
                self.is_caught_up = true;
                Ok(Some(TailItem::CaughtUp { next: self.next }))
            }
        }
    }

    fn live_at(&self) -> Tick {
        self.live_at
    }
}

impl SnapshotSource for Snapshot {
    fn horizon(&self) -> Position {
        self.horizon
    }

    fn next_block(&mut self) -> Result<Option<Vec<u8>>, SnapshotError> {
        Ok(self.blocks.pop_front())
    }
}

/// A snapshot that is being written. Readers see it only after its commit.
#[derive(Debug)]
struct Upload {
    connection: Connection,
    epoch: Epoch,
    snapshot: Snapshot,
}

impl SnapshotSink for Upload {
    fn write_block(&mut self, block: &[u8]) -> Result<(), SnapshotError> {
        self.snapshot.blocks.push_back(block.to_vec());
        Ok(())
    }

    fn commit(self: Box<Self>) -> Result<(), SnapshotError> {
        let mut data = self.connection.transaction()?;
        let wanted = self.snapshot.horizon;
        let committed = data.horizon();
        let end = data.last.next();
        if !data.is_current(self.epoch) {
            return Err(SnapshotError::Fenced);
        }
        if wanted <= committed {
            return Err(SnapshotError::Stale { wanted, committed });
        }
        if wanted > end {
            return Err(SnapshotError::BeyondEnd { wanted, end });
        }
        // The store owns the blocks from here on. The writer must not delete them after an error,
        // because only the answer may have been lost.
        data.snapshot = Some(self.snapshot);
        Ok(())
    }
}
