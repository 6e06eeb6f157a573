//! An engine in memory that makes one chosen mistake.

use deedbook::clock::{ManualClock, Tick};
use deedbook::ids::{BrokerId, Epoch, LogId, Position, SessionToken};
use deedbook::log::{Members, MemoryLog, SessionEnd};
use deedbook::registry::{LogRegistry, Registry};
use deedbook::testing::conformance::Subject;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, Barrier};
use std::thread::{self, ThreadId};
use std::time::Duration;

/// The session TTL. The suite allows for the real time that passes during a check, and with such a
/// long TTL that allowance cannot hide a fault.
pub(super) const TTL: Duration = Duration::from_secs(86_400);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    Correct,
    /// The engine is correct, but has no guards, membership records, versions, metadata, ends of
    /// sessions or `expire`.
    LacksOptionalParts,
    /// The engine is correct, and skips a position before each entry.
    HasGaps,
    /// A restart ends all sessions. That is correct, because takeovers still wait for their leases.
    EndsSessionsAtRestart,
    CountsFromZero,
    RestartsPositionsAfterTrim,
    SkipsPositions,
    AppendsRetryAgain,
    ForgetsIdsAtTrim,
    TakesLowerCounterForRetry,
    ReversesBatchResults,
    IgnoresGuards,
    AcceptsReplacedSession,
    ChecksGuardBeforeId,
    WritesRefusedEntry,
    RefusesLargeEntries,
    StartsAfterPosition,
    DropsRecordsInPoll,
    RepeatsCaughtUp,
    CatchesUpAfterEachPage,
    CatchesUpBeyondEnd,
    FreezesLiveAt,
    DropsWaker,
    DropsEmptyBlocks,
    SortsBlocksAsText,
    PublishesBeforeCommit,
    ReadsBlocksOfNewestSnapshot,
    StoresBlocksByHorizon,
    IgnoresEpochAtCommit,
    AcceptsStaleSnapshot,
    AcceptsHorizonBeyondEnd,
    PreparesBeyondEnd,
    TrimsWithoutSnapshot,
    TrimsRecordAtHorizon,
    ForgetsMembersAtTrim,
    SkipsTrimmedRecords,
    RemembersOnlyLastTrim,
    ReusesTokens,
    KeepsEarlierSession,
    ClosesByName,
    HasTtlBelowMinimum,
    /// Leases last this percentage of the TTL.
    ShortensLease(u32),
    IgnoresRenewals,
    NeverExpires,
    AddsRenewalToDeadline,
    RenewsEndedSession,
    ListsReplacedAs(SessionEnd),
    ShortensReplacedLease,
    ListsLeaveAsClosed,
    ListsExpiryAsClosed,
    ListsCloseAsExpired,
    IgnoresClose,
    LeavesInsteadOfExpiring,
    IgnoresDrain,
    ListsNewestVersion,
    TruncatesMetadata,
    DropsAnnouncementsAtRenewal,
    ExpiresSessionReplacedWithMetadata,
    DeposesLeader,
    ElectsWithoutTransaction,
    OmitsLeader,
    ReusesEpochs,
    ResignsAnyEpoch,
    KeepsExpiredLeader,
    RecordsMembersElsewhere,
    ListsEndOfLogAsNewest,
    ListsForeignRevision,
    HasIdPerConnection,
    OpensLogAtEachConnection,
    LosesEntriesInOutage,
    ClosesTailInOutage,
    UsesUpPositionForRetry,
    UsesUpPositionForRefusal,
    DropsEntryWithLowerCounter,
    WakesOnlyForOwnAppends,
    KeepsSnapshotInConnection,
    CachesSnapshotAtConnect,
    DeletesBlocksAfterLostCommit,
    KnowsOnlyOwnTrims,
    ChecksTrimOnlyAtOpening,
    NoticesTrimOnlyByLaterRecord,
    TrimsUpToFirstRecord,
    NeverExpiresDrainingSession,
    ExpiresSessionsAtRestart,
    ForgetsRenewalsAtRestart,
    ForgetsTimersAtRestart,
    ForgetsSnapshotAtRestart,
    ForgetsTrimAtRestart,
    RestartsPositionsOfEmptyLog,
}

impl Fault {
    pub(super) fn has_gaps(self) -> bool {
        matches!(self, Self::HasGaps | Self::TrimsUpToFirstRecord)
    }

    /// Whether the registry writes its records to another log.
    pub(super) fn has_separate_members(self) -> bool {
        matches!(
            self,
            Self::LacksOptionalParts | Self::RecordsMembersElsewhere | Self::ListsForeignRevision
        )
    }
}

/// A correct log and registry, behind the implementations of their traits that add the fault.
#[derive(Clone, Debug)]
pub(super) struct Engine {
    pub(super) fault: Fault,
    pub(super) id: LogId,
    /// Whether this is the connection of another process than the one that writes.
    pub(super) is_other: bool,
    /// The snapshot at the time when this connection was opened.
    pub(super) first_snapshot: Option<Snapshot>,
    pub(super) ttl: Duration,
    pub(super) clock: ManualClock,
    pub(super) log: MemoryLog,
    pub(super) registry: Arc<LogRegistry>,
    pub(super) notes: Arc<Mutex<Notes>>,
    /// The thread that runs the test. Calls from other threads are concurrent, and can meet at
    /// `race`.
    pub(super) test_thread: ThreadId,
    pub(super) race: Arc<Barrier>,
}

/// A horizon and its blocks.
type Snapshot = (Position, Vec<Vec<u8>>);

/// What the faults need to remember.
#[derive(Debug, Default)]
pub(super) struct Notes {
    pub(super) snapshot: Option<Snapshot>,
    pub(super) last_trim: Option<Position>,
    pub(super) had_outage: bool,
    pub(super) restarted_after_trim: bool,
    /// The sessions that were alive at the last restart.
    pub(super) restarted: Vec<SessionToken>,
    pub(super) registered_at: BTreeMap<SessionToken, Tick>,
    /// The highest counter of each session.
    pub(super) counters: BTreeMap<SessionToken, u64>,
    pub(super) brokers: BTreeMap<SessionToken, BrokerId>,
    /// When each replaced session ended.
    pub(super) replaced: BTreeMap<SessionToken, Tick>,
    /// When each renewed session would expire if every renewal added a TTL.
    pub(super) deadlines: BTreeMap<SessionToken, Tick>,
    pub(super) first_epoch: Option<Epoch>,
    /// Whether a session was elected, and has not resigned.
    pub(super) has_leader: bool,
}

impl Notes {
    pub(super) fn horizon(&self) -> Position {
        self.snapshot
            .as_ref()
            .map_or(Position::ZERO, |(horizon, _)| *horizon)
    }
}

impl Engine {
    pub(super) fn new(fault: Fault, ttl: Duration) -> Self {
        let id = LogId::new(1);
        let clock = ManualClock::default();
        let new_log = || MemoryLog::new(id, Arc::new(clock.clone()));
        let log = new_log();
        let members = if fault.has_separate_members() {
            new_log()
        } else {
            log.clone()
        };
        let lease = match fault {
            Fault::ShortensLease(percent) => ttl * percent / 100,
            Fault::NeverExpires => ttl * 1_000,
            _ => ttl,
        };
        let registry = LogRegistry::new(Arc::new(members), Arc::new(clock.clone()), lease);
        Self {
            fault,
            id,
            is_other: false,
            first_snapshot: None,
            ttl,
            clock,
            log,
            registry: Arc::new(registry),
            notes: Arc::default(),
            test_thread: thread::current().id(),
            race: Arc::new(Barrier::new(2)),
        }
    }

    pub(super) fn restart(&self, downtime: Duration) {
        self.clock.advance(downtime);
        let mut notes = self.notes.lock();
        notes.had_outage = true;
        notes.restarted_after_trim = notes.last_trim.is_some();
        notes.restarted = self.real_members().sessions().keys().copied().collect();
        if self.fault == Fault::ForgetsSnapshotAtRestart {
            notes.snapshot = None;
        }
        for session in &notes.restarted {
            match self.fault {
                Fault::EndsSessionsAtRestart => self.registry.leave(*session).unwrap(),
                Fault::ExpiresSessionsAtRestart => self.registry.expire(*session).unwrap(),
                _ => {}
            }
        }
    }

    pub(super) fn real_members(&self) -> Members {
        self.registry.members().unwrap()
    }

    pub(super) fn real_epoch(&self) -> Option<Epoch> {
        self.real_members().leader().map(|leader| leader.epoch)
    }
}

pub(super) fn subject(fault: Fault) -> Subject {
    let engine = Arc::new(Engine::new(fault, TTL));
    let (clock, stopped) = (engine.clock.clone(), engine.clone());
    Subject::new(engine.clone(), engine.clone(), move |time| {
        clock.advance(time)
    })
    .with_connections(move || Arc::new(engine.connect()))
    .with_outages(move |time| stopped.restart(time))
}
