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
use deedbook::testing::conformance;
use std::collections::VecDeque;
use std::io::ErrorKind;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

const PAGE: usize = 1_024;

/// The session of the entries that only take up a position. Tails hide them.
const FILLER: u64 = 1 << 40;

impl Engine {
    pub(super) fn connect(&self) -> Self {
        let mut connection = self.clone();
        connection.is_other = true;
        connection.first_snapshot = self.notes.lock().snapshot.clone();
        match self.fault {
            HasIdPerConnection => connection.id = LogId::new(2),
            OpensLogAtEachConnection => drop(self.log.append_member(Member::Opened)),
            _ => {}
        }
        connection
    }

    fn skip_position(&self) {
        let entry = conformance::entry(FILLER, self.log.end().get());
        drop(self.log.append(Append {
            entry,
            guard: Guard::None,
        }));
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
        if self.fault.has_gaps() {
            self.skip_position();
        }
        if self.fault == DropsEntryWithLowerCounter {
            let mut notes = self.notes.lock();
            let highest = notes.counters.entry(entry.author.session).or_default();
            // This engine remembers only the ids of a window below the highest counter.
            if entry.counter + 1_000 < *highest {
                return Ok(Appended {
                    position: self.log.end().previous(),
                    already: true,
                });
            }
            *highest = entry.counter.max(*highest);
        }
        let result = write(&entry, guard);
        if let (UsesUpPositionForRetry, Ok(Appended { already: true, .. }))
        | (UsesUpPositionForRefusal, Err(_)) = (self.fault, &result)
        {
            self.skip_position();
        }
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
            RestartsPositionsOfEmptyLog if notes.restarted_after_trim => {
                position = Position::new(1)
            }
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
        limits.contiguous = !self.fault.has_gaps();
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
            (KnowsOnlyOwnTrims, Err(ReadError::Trimmed { horizon })) if self.is_other => {
                self.log.tail(horizon)
            }
            (ForgetsTrimAtRestart, Err(ReadError::Trimmed { horizon })) if had_outage => {
                self.log.tail(horizon)
            }
            (TrimsUpToFirstRecord, Ok(mut tail)) if self.notes.lock().last_trim == Some(from) => {
                match tail.poll()? {
                    Some(item) if is_filler(&item) => Err(ReadError::Trimmed {
                        horizon: item.next(),
                    }),
                    _ => self.log.tail(from),
                }
            }
            (TrimsRecordAtHorizon, tail) => self.log.tail(from.previous()).and(tail),
            (_, tail) => tail,
        }?;
        Ok(Box::new(FaultyTail {
            engine: self.clone(),
            inner,
            next: from,
            page: VecDeque::new(),
            reads: 0,
            predates_outage: !had_outage,
        }))
    }

    fn snapshot(&self) -> Result<Option<Box<dyn SnapshotSource>>, SnapshotError> {
        let snapshot = match self.fault {
            KeepsSnapshotInConnection if self.is_other => None,
            CachesSnapshotAtConnect if self.is_other => self.first_snapshot.clone(),
            _ => self.notes.lock().snapshot.clone(),
        };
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
        if notes.last_trim.replace(horizon) == Some(horizon) {
            return Ok(());
        }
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
    page: VecDeque<TailItem>,
    /// How often `next` was called.
    reads: usize,
    predates_outage: bool,
}

fn is_filler(item: &TailItem) -> bool {
    matches!(item, TailItem::Payload { payload: Payload::Entry(entry), .. } if entry.author.session.get() == FILLER)
}

impl FaultyTail {
    /// Reads as a range query does, which returns the records that are left.
    fn next_of_page(&mut self) -> Result<Option<TailItem>, ReadError> {
        let Engine { log, fault, .. } = &self.engine;
        if self.page.is_empty() {
            let mut query = match log.tail(self.next) {
                Err(ReadError::Trimmed { horizon })
                    if *fault == ChecksTrimOnlyAtOpening || horizon == log.end() =>
                {
                    log.tail(horizon)
                }
                query => query,
            }?;
            self.page
                .extend(std::iter::from_fn(|| query.poll().unwrap()).take(PAGE));
        }
        Ok(self.page.pop_front())
    }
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
            ChecksTrimOnlyAtOpening | NoticesTrimOnlyByLaterRecord => self.next_of_page()?,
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
        if item.as_ref().is_some_and(is_filler) {
            return self.next(limit);
        }
        self.next = item.as_ref().map_or(self.next, TailItem::next);
        Ok(item)
    }

    fn poll_ready(&mut self, waker: &Waker) -> Poll<Option<TailItem>> {
        match self.engine.fault {
            HasGaps => Poll::Ready(None),
            WakesOnlyForOwnAppends if self.engine.is_other && self.reads > 0 => {
                self.inner.poll_ready(Waker::noop())
            }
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
        if engine.fault == DeletesBlocksAfterLostCommit {
            notes.snapshot = Some((wanted, Vec::new()));
            return Err(SnapshotError::Unavailable {
                path: "test://store".into(),
                kind: ErrorKind::TimedOut,
            });
        }
        Ok(())
    }
}
