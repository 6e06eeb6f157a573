//! An invariant that does not hold.

use crate::clock::Tick;
use crate::compactor;
use crate::ids::{BrokerId, BundleId, Epoch, Fence, Holder, Namespace, Position};
use crate::log::file::OpenError;
use crate::log::{ReadError, SnapshotError};
use crate::protocol::{Hook, Ticket};
use crate::sim::cluster::api::outcome::Outcome;
use crate::state::Row;
use crate::table::{self, Digest};
use std::time::Duration;

/// A violated invariant. I1 to I13 refer to ARCHITECTURE.md.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Violation {
    /// A reader's table differs from that of the whole log.
    #[error("I1 one fold: up to {next} {broker} has {found}, and the whole log gives {expected}")]
    TwoFolds {
        /// The reader.
        broker: BrokerId,
        /// The next position that it reads.
        next: Position,
        /// The digest of its table.
        found: Digest,
        /// The digest of the whole log's table.
        expected: Digest,
    },
    /// A snapshot differs from the table of the entries below it.
    #[error("I1 one fold: the snapshot of {horizon} has {found}, and the whole log {expected}")]
    WrongSnapshot {
        /// The snapshot's horizon.
        horizon: Position,
        /// The snapshot's digest.
        found: Digest,
        /// The digest of the whole log's table.
        expected: Digest,
    },
    /// Two changes of one version were both accepted.
    #[error(
        "I2 first valid wins: {bundle} of version {version} was changed twice, the second time at \
         {position}"
    )]
    ChangedTwice {
        /// The bundle.
        bundle: BundleId,
        /// The version that both changed.
        version: Position,
        /// The position of the second change.
        position: Position,
    },
    /// A reader accepted an entry that others reject, or the other way round.
    #[error(
        "I2 first valid wins: {broker} disagrees with the others about the entry at {position}"
    )]
    JudgedOtherwise {
        /// The reader.
        broker: BrokerId,
        /// The position of the entry.
        position: Position,
    },
    /// Two brokers claim to own the same keys.
    #[error(
        "I3 one owner: {first} claims {bundle} (fence {fence}), {second} for {other} (fence \
         {other_fence})"
    )]
    TwoOwners {
        /// One broker.
        first: BrokerId,
        /// The bundle that the first broker claims.
        bundle: BundleId,
        /// The first broker's fencing token.
        fence: Fence,
        /// The other broker.
        second: BrokerId,
        /// The bundle that the second broker claims.
        other: BundleId,
        /// The second broker's fencing token.
        other_fence: Fence,
    },
    /// A closed broker claims to own a bundle.
    #[error("I3 one owner: {broker} has closed, and claims {bundle}")]
    ClosedOwner {
        /// The broker.
        broker: BrokerId,
        /// The bundle.
        bundle: BundleId,
    },
    /// An owner's fencing token is not higher than that of the previous owner.
    #[error(
        "I4 fences grow: {holder} got {bundle} with fence {fence}, after {before} had {earlier}"
    )]
    FenceNotAbove {
        /// The new owner.
        holder: Holder,
        /// The bundle.
        bundle: BundleId,
        /// The new owner's fencing token.
        fence: Fence,
        /// The owner before.
        before: Holder,
        /// The fencing token of that owner.
        earlier: Fence,
    },
    /// Storage rejected the current owner.
    #[error(
        "I4 fences grow: storage refused {broker}, the owner of {bundle} (fence {fence}), for {highest}"
    )]
    OwnerRefused {
        /// The owner.
        broker: BrokerId,
        /// The bundle.
        bundle: BundleId,
        /// The rejected owner's fencing token.
        fence: Fence,
        /// The highest fencing token that storage has seen.
        highest: Fence,
    },
    /// A client read a value that no order of the writes explains.
    #[error("reads: {namespace} {key:#010x}: a client read {value}, {why}")]
    Unexplained {
        /// The namespace.
        namespace: Namespace,
        /// The key.
        key: u32,
        /// The number of the write that was read; zero for the value before the first write.
        value: u64,
        /// Why the value is impossible.
        why: &'static str,
    },
    /// The bundles of a namespace leave a gap or overlap.
    #[error("I5 whole: at {position}: {error}")]
    NotWhole {
        /// The position of the entry that did it.
        position: Position,
        /// The gap or the overlap.
        error: table::Error,
    },
    /// A request has exceeded its deadline.
    #[error("I6 every request ends: ticket {} at {broker} had to complete by {due:?}", .ticket.0)]
    StillWaiting {
        /// The request.
        ticket: Ticket,
        /// The broker that was asked.
        broker: BrokerId,
        /// The request's deadline.
        due: Tick,
    },
    /// A request was answered twice, or was never made.
    #[error("I6 every request ends: {broker} answered ticket {} again", .ticket.0)]
    AnsweredAgain {
        /// The request.
        ticket: Ticket,
        /// The broker that answered.
        broker: BrokerId,
    },
    /// The reported result of a command is wrong.
    #[error(
        "outcomes: {broker} answered ticket {} with {answer}, and {what}", .ticket.0
    )]
    WrongOutcome {
        /// The command.
        ticket: Ticket,
        /// The broker that answered.
        broker: BrokerId,
        /// The reported [outcome](crate::protocol::Answer::outcome).
        answer: &'static str,
        /// What actually happened.
        what: &'static str,
    },
    /// A lookup in a quiescent cluster found no owner.
    #[error("I6 every request ends: {broker} was asked for {bundle} and said {answer:?}")]
    NotServed {
        /// The broker that was asked.
        broker: BrokerId,
        /// The bundle.
        bundle: BundleId,
        /// How the lookup ended.
        answer: Option<Outcome>,
    },
    /// A hook ran at the wrong moment.
    #[error("I7 replay is live: {broker} ran {hook:?}: {wrong}")]
    WrongHook {
        /// The broker.
        broker: BrokerId,
        /// The hook.
        hook: Hook,
        /// Why the moment is wrong.
        wrong: &'static str,
    },
    /// A broker acquired keys before their previous holder had released them.
    #[error("order of hooks: {broker} acquires {bundle} before {holder} has released {held}")]
    AcquiredBeforeRelease {
        /// The broker that acquires.
        broker: BrokerId,
        /// The bundle that it acquires.
        bundle: BundleId,
        /// The previous holder, which may be the same broker.
        holder: BrokerId,
        /// The bundle in which it holds some of the keys.
        held: BundleId,
    },
    /// A broker closed without calling `release`.
    #[error("order of hooks: {broker} has closed without calling release for {bundle}")]
    ClosedWithoutRelease {
        /// The broker.
        broker: BrokerId,
        /// The bundle.
        bundle: BundleId,
    },
    /// A counter of the simulated application has lost or repeated an increment.
    #[error("data: increment {increment} of {namespace} {key:#010x} was {wrong}")]
    WrongCount {
        /// The namespace.
        namespace: Namespace,
        /// The key.
        key: u32,
        /// The number of the increment, as in the trace.
        increment: u64,
        /// What happened to it.
        wrong: &'static str,
    },
    /// Cached writes were lost, although no broker failed and there was enough time.
    #[error(
        "I13 no lost writes: {broker} lost writes of {bundle} in a planned stop or move, or a shared outage"
    )]
    LostInPlannedStop {
        /// The broker that had acknowledged them.
        broker: BrokerId,
        /// The bundle.
        bundle: BundleId,
    },
    /// The balancer kept moving served bundles while no broker could open them.
    #[error(
        "the balancer left {unserved} bundles unserved, but only {allowed} moves may be in flight"
    )]
    OutageSpread {
        /// How many bundles were served before the outage, and are not now.
        unserved: usize,
        /// The limit on moves in flight.
        allowed: usize,
    },
    /// A broker lost cached writes, and did not report it.
    #[error("I13 no silent loss: {broker} lost writes of {bundle}, which is not in {report}")]
    UnreportedLoss {
        /// The broker that had acknowledged them.
        broker: BrokerId,
        /// The bundle.
        bundle: BundleId,
        /// Where the bundle should be listed.
        report: &'static str,
    },
    /// A bundle was not served for too long, although a healthy broker could serve it.
    #[error(
        "availability: {bundle} is unserved for {waited:?} despite a healthy broker; the bound is \
         {allowed:?}"
    )]
    Unavailable {
        /// The bundle.
        bundle: BundleId,
        /// How long the bundle has not been served.
        waited: Duration,
        /// The bound.
        allowed: Duration,
    },
    /// A healthy broker stopped serving a bundle without a cause.
    #[error("availability: {broker} is healthy, and stopped serving {bundle} without a cause")]
    Interrupted {
        /// The broker.
        broker: BrokerId,
        /// The bundle.
        bundle: BundleId,
    },
    /// A bundle that kills its process kept other bundles from being served.
    #[error(
        "availability: {bundle} kills its process, and the other bundles were served only \
         {percent} % of the time"
    )]
    CrashLoop {
        /// The bundle.
        bundle: BundleId,
        /// How much of the time the others were served.
        percent: u64,
    },
    /// A broker that cannot read its log still accepts commands, or still leads.
    #[error("availability: {broker} has not read the log for {waited:?}, and is ready or leads")]
    ReadyWithoutLog {
        /// The broker.
        broker: BrokerId,
        /// For how long it could have known that it is behind.
        waited: Duration,
    },
    /// The end of a drain ended a healthy session.
    #[error("availability: {broker} lost its session when its drain ended")]
    SessionReplaced {
        /// The broker.
        broker: BrokerId,
    },
    /// Brokers retry a bundle too often.
    #[error("backoff: {count} {what} for {bundle} within {within:?}, without a command")]
    TooManyRetries {
        /// The bundle.
        bundle: BundleId,
        /// What was counted.
        what: &'static str,
        /// How many there were.
        count: u32,
        /// In what time.
        within: Duration,
    },
    /// A broker did not retry an assignment that failed because of its session.
    #[error("{bundle} is still free, although a client asked {broker} for it")]
    LeftFree {
        /// The broker.
        broker: BrokerId,
        /// The bundle.
        bundle: BundleId,
    },
    /// A preparation did not end in exactly one acquire or cancel.
    #[error("I7: at {broker} the preparation of {bundle} {wrong}")]
    WrongPreparation {
        /// The broker.
        broker: BrokerId,
        /// The bundle.
        bundle: BundleId,
        /// What is wrong.
        wrong: &'static str,
    },
    /// The bundles that the hooks have acquired differ from those in the table.
    #[error(
        "I7 replay is live: {broker} at rest has acquired {acquired:?} of {bundle}, its row says {row:?}"
    )]
    HookMissing {
        /// The broker.
        broker: BrokerId,
        /// The bundle.
        bundle: BundleId,
        /// The fence with which a hook acquired it, unless a hook has released it.
        acquired: Option<Fence>,
        /// The fence of its row, if the row names this session.
        row: Option<Fence>,
    },
    /// An entry of a former leader was accepted.
    #[error(
        "I2 first valid wins: at {position} an entry of epoch {epoch} was accepted after \
        epoch {newest}"
    )]
    FormerLeader {
        /// The position of the entry.
        position: Position,
        /// The leader epoch of the accepted entry.
        epoch: Epoch,
        /// The newest epoch before the accepted entry.
        newest: Epoch,
    },
    /// The log has lost an acknowledged entry.
    #[error("I8 acknowledged is durable: the log went up to {known}, after a restart to {end}")]
    Forgotten {
        /// The end of the log before the restart.
        known: Position,
        /// The end of the log after it.
        end: Position,
    },
    /// The log refused the initial entries of an older release.
    #[error("the log could not be initialised")]
    NotFounded,
    /// The log could not be opened again.
    #[error("I8 acknowledged is durable: the log could not be opened again: {0}")]
    NotOpened(#[from] OpenError),
    /// The horizon moved back, or an entry above it is gone.
    #[error("I10 horizon: {found} after {before}, and the log begins at {first}")]
    Horizon {
        /// The horizon before.
        before: Position,
        /// The horizon now.
        found: Position,
        /// The first position that can be read.
        first: Position,
    },
    /// A bundle has had no live owner for too long.
    #[error("I11 orphans heal: {bundle} has been {row:?} for {waited:?}; the limit is {allowed:?}")]
    OrphanLeft {
        /// The bundle.
        bundle: BundleId,
        /// The bundle's row in the ownership table.
        row: Row,
        /// How long the bundle has had no live owner.
        waited: Duration,
        /// The limit.
        allowed: Duration,
    },
    /// A bundle did not settle in time after the faults had ended.
    #[doc(alias = "NotQuiescent")]
    #[error("liveness: {bundle} is still {row:?}")]
    NotAtRest {
        /// The bundle.
        bundle: BundleId,
        /// The bundle's row in the ownership table.
        row: Row,
    },
    /// A namespace is still being deleted after the faults have ended.
    #[error("liveness: {0} is still being deleted")]
    NotDeleted(Namespace),
    /// There is no leader after the faults have ended.
    #[error("liveness: brokers are alive, but there is no leader")]
    NobodyLeads,
    /// A broker sends too many requests to the registry.
    #[error("{broker} made {count} requests to the registry in {window:?}, the limit is {max}")]
    Flood {
        /// The broker.
        broker: BrokerId,
        /// How many requests the broker made within `window`.
        count: u64,
        /// How many requests a broker may make within `window`.
        max: u64,
        /// The period over which the requests were counted.
        window: Duration,
    },
    /// A compaction failed without a fault that explains it.
    #[error("compaction: {0}")]
    Compaction(#[from] compactor::Error),
    /// The log could not be read.
    #[error("the log could not be read: {0}")]
    Unreadable(#[from] ReadError),
    /// A snapshot could not be read.
    #[error("a snapshot could not be read: {0}")]
    SnapshotUnreadable(#[from] SnapshotError),
    /// A table could not be built, or could not take an entry.
    #[error("{0}")]
    Table(#[from] table::Error),
    /// A livelock: brokers keep causing events while no time passes.
    #[doc(alias = "Livelock")]
    #[error("{events} events at one moment: the brokers are in a livelock")]
    TimeStandsStill {
        /// How many events.
        events: u64,
    },
    /// A broker repeats a registration that may still succeed.
    #[error("{0} registered again before it had an answer, which can end its own new session")]
    RegisteredTwice(BrokerId),
}
