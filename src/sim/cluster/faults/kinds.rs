//! The random faults, and why the cluster must survive them.
//!
//! | fault | why it is survivable |
//! | --- | --- |
//! | a broker crashes and starts again | the log records what it owned; its old session counts as another holder, and the lease limits what it could still have served |
//! | a broker dies and stays down for a long time | the leader gives its bundles to others once its lease has expired on every clock |
//! | a broker is paused, perhaps for longer than its session | its lease ends by its own clock before another broker takes over, and storage refuses its late writes |
//! | a broker is paused and another process takes its name | the new registration ends the old session; the new process waits as long as the leader would |
//! | appends or their answers get lost, or the log refuses them | an append has an id, so it is sent again until its outcome is known; a refused one is tried again as long as it is needed |
//! | the tail is late | a late reader acts late; its entries are validated against the version that it saw |
//! | the tail repeats entries, at once or much later | a position below the next one to read is already applied, and is skipped |
//! | one broker or all lose the log, while sessions are renewed | membership depends only on the session; appends wait, and a broker acts only on entries that it has read |
//! | the registry is unreachable, perhaps for longer than a session | without renewal a broker stops serving; an expired session never comes back, although its broker still reaches the log |
//! | the registry answers late, so that calls wait for each other | a lease counts from the sending of its request; each call waits once, and a registration is not repeated before its answer |
//! | all brokers lose the log and the registry, and one reconnects late | they stop serving; the leader then waits for the late owner, which flushes and reclaims its bundles |
//! | a session ends early, and its broker notices late | no broker takes over before the lease would have ended by the slowest clock |
//! | the leader's session ends while its appends still arrive: two brokers believe that they lead | entries of the older epoch are rejected once the newer one has written |
//! | a clock jumps by more than clocks may drift apart | guarantees that depend on clocks are suspended until all earlier leases have expired; those that depend on the log and on fences always hold |
//! | hooks are slow, fail, or take longer than allowed | waiters are served in log order; an overdue hook loses its bundle, and a preparation that fails changes nothing |
//! | hooks never end, until the process is killed | as above: the bundles that wait for a hook go to others |
//! | the application's hooks fail, panic, hang, retry or take long, on a broker or for some keys, temporarily or permanently | the bundle goes to another broker, with backoff; `release` ends before the next `acquire` unless it is overdue |
//! | the application's storage is unreachable | as above, on all brokers at once; they keep trying until it is back |
//! | the application's health check fails or hangs | the broker hands its bundles over while it renews its lease, and registers again when the check passes |
//! | load reports are late, repeat old values, are missing, or claim the bundles of others with impossible loads | a plan only proposes: its moves are requests like any others, with the version that it saw |
//!
//! The faults of the log's disk are described in `disk`.

use crate::sim::rng::{Rng, Span};
use std::time::Duration;

/// A kind of fault that a simulated cluster can inject at random.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum FaultKind {
    /// A broker crashes, and starts again after a while.
    Crash,
    /// A broker dies and returns after others had time to take over. The last broker does not die.
    Death,
    /// A broker is paused, possibly for longer than its session.
    Pause,
    /// A broker is paused, and another process starts with its name.
    Replace,
    /// Appends and their answers get lost, or are refused.
    LostAppends,
    /// Log entries reach a broker late.
    SlowTail,
    /// Log entries reach a broker more than once.
    RepeatedTail,
    /// One broker cannot reach the log.
    CutLog,
    /// No broker can reach the log.
    LogOutage,
    /// One broker cannot reach the registry, perhaps for longer than a session.
    CutRegistry,
    /// The registry ends a broker's session before its lease expires, without notifying the broker.
    EndedSession,
    /// The leader's session ends, but the leader notices late and keeps appending, so two brokers
    /// may act as the leader.
    TwoLeaders,
    /// A broker's clock jumps forward by more than the allowed drift.
    ClockJump,
    /// A broker's hooks get a random duration and failure rate, which may also be the normal ones.
    BadHooks,
    /// Hooks never end, until their process is killed.
    StuckHooks,
    /// A broker's load reports are delayed, so the leader sees outdated load.
    LateReports,
    /// A broker keeps reporting an old load as if it were current.
    StaleReports,
    /// A broker's load reports are lost, so the leader does not know its load.
    LostReports,
    /// A broker reports the bundles of others, and impossible loads.
    WrongReports,
    /// The process that hosts the log and all brokers is killed. Requires a log [on a
    /// disk](crate::sim::Builder::on_disk).
    KilledHost,
    /// The host of the log and all brokers loses power, and a random part of the unsynced data is
    /// lost. Requires a log [on a disk](crate::sim::Builder::on_disk).
    PowerCut,
    /// A sync of the log fails, and the process that hosts the log and all brokers restarts soon
    /// afterwards. Requires a log [on a disk](crate::sim::Builder::on_disk).
    FailedSync,
    /// The log's disk is full for a while. Requires a log [on a
    /// disk](crate::sim::Builder::on_disk).
    FullDisk,
    /// The application's storage is [unreachable](crate::sim::SimulatedCluster::cut_storage).
    StorageOutage,
    /// Hooks [fail](crate::sim::HookFault::fails) on one broker, for some keys, or for some keys on
    /// one broker. One in four of these faults is permanent.
    FailingHooks,
    /// Hooks [panic](crate::sim::HookFault::panics) on one broker, for some keys, or for some keys
    /// on one broker. One in four of these faults is permanent.
    PanickingHooks,
    /// Hooks [hang](crate::sim::HookFault::hangs) on one broker, for some keys, or for some keys on
    /// one broker. One in four of these faults is permanent.
    HangingHooks,
    /// Hooks [retry](crate::sim::HookFault::retries) without progress on one broker, for some keys,
    /// or for some keys on one broker. One in four of these faults is permanent.
    RetryingHooks,
    /// Hooks are [delayed](crate::sim::HookFault::takes) by up to four times their timeout on one
    /// broker, for some keys, or for some keys on one broker. One in four of these faults is
    /// permanent.
    SlowHooks,
    /// A broker's health check fails. This fault occurs only in [chaos runs](crate::sim::Chaos),
    /// because other simulated brokers have no health check.
    FailingHealthCheck,
    /// A broker's health check does not return. This fault occurs only in [chaos
    /// runs](crate::sim::Chaos), because other simulated brokers have no health check.
    HangingHealthCheck,
    /// No broker can reach the log or the registry, and one reconnects after the others.
    EngineOutage,
    /// One broker's calls to the registry are slow, and some outlast a session.
    SlowRegistry,
}

impl FaultKind {
    /// The basic kinds of fault, which despite the name are not all of them. [`all`](Self::all)
    /// adds further faults of the application, the outage of the whole engine, and the slow
    /// registry.
    pub const ALL: [Self; 23] = [
        Self::Crash,
        Self::Death,
        Self::Pause,
        Self::Replace,
        Self::LostAppends,
        Self::SlowTail,
        Self::RepeatedTail,
        Self::CutLog,
        Self::LogOutage,
        Self::CutRegistry,
        Self::EndedSession,
        Self::TwoLeaders,
        Self::ClockJump,
        Self::BadHooks,
        Self::StuckHooks,
        Self::LateReports,
        Self::StaleReports,
        Self::LostReports,
        Self::WrongReports,
        Self::KilledHost,
        Self::PowerCut,
        Self::FailedSync,
        Self::FullDisk,
    ];

    /// Returns every kind of fault.
    pub fn all() -> impl Iterator<Item = Self> {
        Self::ALL.into_iter().chain([
            Self::StorageOutage,
            Self::FailingHooks,
            Self::PanickingHooks,
            Self::HangingHooks,
            Self::RetryingHooks,
            Self::SlowHooks,
            Self::FailingHealthCheck,
            Self::HangingHealthCheck,
            Self::EngineOutage,
            Self::SlowRegistry,
        ])
    }

    /// Returns whether this kind of fault affects the log's disk, or the machine with that disk.
    #[must_use]
    pub const fn is_of_disk(self) -> bool {
        matches!(
            self,
            Self::KilledHost | Self::PowerCut | Self::FailedSync | Self::FullDisk
        )
    }

    pub(in crate::sim) const fn is_of_health_check(self) -> bool {
        matches!(self, Self::FailingHealthCheck | Self::HangingHealthCheck)
    }

    /// Returns the fault's name on the command line, such as `lost-appends`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Crash => "crash",
            Self::Death => "death",
            Self::Pause => "pause",
            Self::Replace => "replace",
            Self::LostAppends => "lost-appends",
            Self::SlowTail => "slow-tail",
            Self::RepeatedTail => "repeated-tail",
            Self::CutLog => "cut-log",
            Self::LogOutage => "log-outage",
            Self::CutRegistry => "cut-registry",
            Self::EndedSession => "ended-session",
            Self::TwoLeaders => "two-leaders",
            Self::ClockJump => "clock-jump",
            Self::BadHooks => "bad-hooks",
            Self::StuckHooks => "stuck-hooks",
            Self::LateReports => "late-reports",
            Self::StaleReports => "stale-reports",
            Self::LostReports => "lost-reports",
            Self::WrongReports => "wrong-reports",
            Self::KilledHost => "killed-host",
            Self::PowerCut => "power-cut",
            Self::FailedSync => "failed-sync",
            Self::FullDisk => "full-disk",
            Self::StorageOutage => "storage-outage",
            Self::FailingHooks => "failing-hooks",
            Self::PanickingHooks => "panicking-hooks",
            Self::HangingHooks => "hanging-hooks",
            Self::RetryingHooks => "retrying-hooks",
            Self::SlowHooks => "slow-hooks",
            Self::FailingHealthCheck => "failing-health-check",
            Self::HangingHealthCheck => "hanging-health-check",
            Self::EngineOutage => "engine-outage",
            Self::SlowRegistry => "slow-registry",
        }
    }
}

/// The faults to inject at random.
#[derive(Clone, Debug)]
pub struct Faults {
    /// The kinds of fault from which each injected fault is chosen at random.
    pub kinds: Vec<FaultKind>,
    /// The interval between faults. Faults may overlap.
    pub every: Span,
    /// The range from which a fault's duration is drawn. Some kinds last a multiple of that
    /// duration, or ignore it.
    pub last: Span,
}

impl Default for Faults {
    /// Enables all kinds of fault, with intervals of 0.5 to 20 seconds and durations of 0.1 to 30
    /// seconds.
    fn default() -> Self {
        Self {
            kinds: FaultKind::all().collect(),
            every: Span::millis(500, 20_000),
            last: Span::millis(100, 30_000),
        }
    }
}

impl Faults {
    /// Draws the kind and the duration of a fault, or returns `None` if no kind is enabled.
    pub(in crate::sim) fn draw(&self, rng: &mut Rng) -> Option<(FaultKind, Duration)> {
        let kind = rng.pick(&self.kinds).copied()?;
        Some((kind, rng.between(self.last)))
    }
}
