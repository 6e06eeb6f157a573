//! The log of a faulty [`Engine`].

use super::engine::Engine;
use super::engine::Fault::*;
use deedbook::clock::Tick;
use deedbook::ids::{Epoch, LogId, Position};
use deedbook::log::{
    Append, AppendRefused, AppendResult, AppendResults, Appended, EventLog, Guard, Limits, Member,
    MemberLog, Payload, ReadError, SnapshotError, SnapshotSink, SnapshotSource, Tail, TailItem,
    TrimError, codec,
};
use deedbook::pending::{self, Pending};
use deedbook::state::Entry;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

const PAGE: usize = 1_024;

impl Engine {
    pub(super) fn connect(&self) -> Self {
        let mut connection = self.clone();
        match self.fault {
            HasIdPerConnection => connection.id = LogId::new(2),
            OpensLogAtEachConnection => drop(self.log.append_member(Member::Opened)),
            _ => {}
        }
        connection
    }

    fn write(&self, Append { entry, guard }: Append) -> AppendResult {
        let write = |entry: &Arc<Entry>, guard| {
            let entry = Arc::clone(entry);
            self.log.append(Append { entry, guard }).wait().unwrap()
        };
        let is_alive = |session| self.real_members().is_alive(session);
        let is_large = || {
            codec::encode(&Payload::Entry(entry.clone())).is_ok_and(|bytes| bytes.len() > 1_000_000)
        };
        let guard = match (self.fault, guard) {
            _ if self.fault.has_separate_members() => Guard::None,
            (IgnoresGuards, _) => Guard::None,
            (AcceptsReplacedSession, Guard::Session(session))
                if self.notes.lock().replaced.contains_key(&session) =>
            {
                Guard::None
            }
            (ChecksGuardBeforeId, Guard::Session(session)) if !is_alive(session) => {
                return Err(AppendRefused::Fenced.into());
            }
            (RefusesLargeEntries, _) if is_large() => {
                return Err(AppendRefused::Busy { max: 0 }.into());
            }
            _ => guard,
        };
        let result = write(&entry, guard);
        if self.fault == WritesRefusedEntry {
            write(&entry, Guard::None)?;
        }
        let Appended {
            mut position,
            mut already,
        } = result?;
        let write_again = || {
            let counter = u64::MAX - entry.counter;
            write(
                &Arc::new(Entry {
                    counter,
                    ..Entry::clone(&entry)
                }),
                guard,
            )
        };
        let mut notes = self.notes.lock();
        match self.fault {
            CountsFromZero => position = position.previous(),
            RestartsPositionsAfterTrim if notes.last_trim.is_some() => position = Position::new(1),
            SkipsPositions => position = Position::new(2 * position.get()),
            AppendsRetryAgain if already => return write_again(),
            ForgetsIdsAtTrim if already && notes.last_trim.is_some() => return write_again(),
            TakesLowerCounterForRetry => {
                let highest = notes.counters.entry(entry.author.session).or_default();
                already |= entry.counter <= *highest;
                *highest = entry.counter.max(*highest);
            }
            _ => {}
        }
        Ok(Appended { position, already })
    }
}

impl EventLog for Engine {
    fn id(&self) -> LogId {
        self.id
    }

    fn limits(&self) -> Limits {
        let mut limits = self.log.limits();
        limits.guards = !self.fault.has_separate_members();
        limits.members_in_order = limits.guards || self.fault == RecordsMembersElsewhere;
        if self.fault == HasTtlBelowMinimum {
            limits.session_ttl_min = Duration::MAX;
        }
        limits
    }

    fn is_on_server(&self) -> bool {
        true
    }

    fn append(&self, append: Append) -> Pending<AppendResult> {
        pending::ready(self.write(append))
    }

    fn append_batch(&self, appends: Vec<Append>) -> Pending<AppendResults> {
        let mut results = Vec::from_iter(appends.into_iter().map(|append| self.write(append)));
        if self.fault == ReversesBatchResults {
            results.reverse();
        }
        pending::ready(results.into_iter().collect())
    }

    fn tail(&self, from: Position) -> Result<Box<dyn Tail>, ReadError> {
        let had_outage = self.notes.lock().had_outage;
        let inner = match (self.fault, self.log.tail(from)) {
            (StartsAfterPosition, _) => self.log.tail(from.next()),
            (LosesEntriesInOutage, _) if had_outage => self.log.tail(self.log.end()),
            (SkipsTrimmedRecords, Err(ReadError::Trimmed { horizon })) => self.log.tail(horizon),
            (RemembersOnlyLastTrim, Err(ReadError::Trimmed { horizon }))
                if Some(from) >= self.notes.lock().last_trim =>
            {
                self.log.tail(horizon)
            }
            (TrimsRecordAtHorizon, tail) => self.log.tail(from.previous()).and(tail),
            (_, tail) => tail,
        }?;
        Ok(Box::new(FaultyTail {
            engine: self.clone(),
            inner,
            next: from,
            reads: 0,
            predates_outage: !had_outage,
        }))
    }

    fn snapshot(&self) -> Result<Option<Box<dyn SnapshotSource>>, SnapshotError> {
        let snapshot = self.notes.lock().snapshot.clone();
        Ok(snapshot.map(|(horizon, blocks)| {
            Box::new(Source {
                engine: self.clone(),
                horizon,
                blocks,
                index: 0,
            }) as _
        }))
    }

    fn prepare_snapshot(&self) -> Option<Position> {
        (self.fault == PreparesBeyondEnd).then(|| self.log.end().next())
    }

    fn put_snapshot(
        &self,
        horizon: Position,
        epoch: Epoch,
    ) -> Result<Box<dyn SnapshotSink>, SnapshotError> {
        if self.real_epoch() != Some(epoch) {
            return Err(SnapshotError::Fenced);
        }
        Ok(Box::new(Sink {
            engine: self.clone(),
            horizon,
            epoch,
            blocks: Vec::new(),
        }))
    }

    fn trim(&self, horizon: Position) -> Result<(), TrimError> {
        let mut notes = self.notes.lock();
        let committed = notes.horizon();
        if horizon > committed && self.fault != TrimsWithoutSnapshot {
            return Err(TrimError::BeyondSnapshot {
                wanted: horizon,
                committed,
            });
        }
        notes.last_trim = Some(horizon);
        // The inner log trims only below a snapshot of its own leader. Without one, it keeps all.
        if !self.fault.has_separate_members() {
            self.log
                .put_snapshot(horizon, self.real_epoch().unwrap())?
                .commit()?;
            self.log.trim(horizon)?;
        }
        Ok(())
    }
}

#[derive(Debug)]
struct FaultyTail {
    engine: Engine,
    inner: Box<dyn Tail>,
    next: Position,
    /// How often `next` was called.
    reads: usize,
    predates_outage: bool,
}

impl Tail for FaultyTail {
    fn poll(&mut self) -> Result<Option<TailItem>, ReadError> {
        if self.engine.fault == DropsRecordsInPoll && self.reads == 1 {
            self.inner.poll()?;
        }
        self.next(Duration::ZERO)
    }

    fn next(&mut self, limit: Duration) -> Result<Option<TailItem>, ReadError> {
        self.reads += 1;
        let caught_up = TailItem::CaughtUp { next: self.next };
        let item = match self.engine.fault {
            CatchesUpAfterEachPage if self.reads.is_multiple_of(PAGE + 1) => Some(caught_up),
            RepeatsCaughtUp => self.inner.poll()?.or(Some(caught_up)),
            CatchesUpBeyondEnd => match self.inner.next(limit)? {
                Some(TailItem::CaughtUp { next }) => Some(TailItem::CaughtUp { next: next.next() }),
                item => item,
            },
            ClosesTailInOutage if self.predates_outage => return Err(ReadError::Closed),
            // This spares the test the suite's timeout.
            FreezesLiveAt => self.inner.poll()?,
            _ => self.inner.next(limit)?,
        };
        self.next = item.as_ref().map_or(self.next, TailItem::next);
        Ok(item)
    }

    fn poll_ready(&mut self, waker: &Waker) -> Poll<Option<TailItem>> {
        match self.engine.fault {
            DropsWaker if self.reads > 0 => self.inner.poll_ready(Waker::noop()),
            _ => self.inner.poll_ready(waker),
        }
    }

    fn live_at(&self) -> Tick {
        match self.engine.fault {
            FreezesLiveAt => Tick::ZERO,
            _ => self.inner.live_at(),
        }
    }
}

#[derive(Debug)]
struct Source {
    engine: Engine,
    horizon: Position,
    blocks: Vec<Vec<u8>>,
    index: usize,
}

impl SnapshotSource for Source {
    fn horizon(&self) -> Position {
        self.horizon
    }

    fn next_block(&mut self) -> Result<Option<Vec<u8>>, SnapshotError> {
        if self.engine.fault == ReadsBlocksOfNewestSnapshot {
            (_, self.blocks) = self.engine.notes.lock().snapshot.clone().unwrap();
        }
        self.index += 1;
        Ok(self.blocks.get(self.index - 1).cloned())
    }
}

#[derive(Debug)]
struct Sink {
    engine: Engine,
    horizon: Position,
    epoch: Epoch,
    blocks: Vec<Vec<u8>>,
}

impl SnapshotSink for Sink {
    fn write_block(&mut self, block: &[u8]) -> Result<(), SnapshotError> {
        self.blocks.push(block.to_vec());
        match (self.engine.fault, &mut self.engine.notes.lock().snapshot) {
            (DropsEmptyBlocks, _) => self.blocks.retain(|block| !block.is_empty()),
            (PublishesBeforeCommit, newest) => *newest = Some((self.horizon, self.blocks.clone())),
            (StoresBlocksByHorizon, Some((horizon, blocks))) if *horizon == self.horizon => {
                blocks[self.blocks.len() - 1] = block.to_vec();
            }
            _ => {}
        }
        Ok(())
    }

    fn commit(self: Box<Self>) -> Result<(), SnapshotError> {
        let engine = &self.engine;
        let mut notes = engine.notes.lock();
        let (wanted, committed, end) = (self.horizon, notes.horizon(), engine.log.end());
        if engine.real_epoch() != Some(self.epoch) && engine.fault != IgnoresEpochAtCommit {
            return Err(SnapshotError::Fenced);
        }
        if wanted <= committed && engine.fault != AcceptsStaleSnapshot {
            return Err(SnapshotError::Stale { wanted, committed });
        }
        if wanted > end && engine.fault != AcceptsHorizonBeyondEnd {
            return Err(SnapshotError::BeyondEnd { wanted, end });
        }
        let mut blocks = Vec::from_iter(self.blocks.into_iter().enumerate());
        if engine.fault == SortsBlocksAsText {
            blocks.sort_by_key(|(index, _)| index.to_string());
        }
        notes.snapshot = Some((wanted, blocks.into_iter().map(|(_, block)| block).collect()));
        Ok(())
    }
}
