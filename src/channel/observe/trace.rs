//! Events of a channel for the crate `tracing` (feature `tracing`). Without the feature none is
//! emitted.
//!
//! The names are stable; docs/metrics.md lists them with their fields. The channel's own
//! threads emit them. Changes of the session, leadership and readiness are emitted under the
//! protocol's lock, and the others outside it.

use crate::channel::hooks::failed_hooks::FailedHooks;
use crate::compactor;
use crate::ids::{BrokerId, BundleId, Epoch, SessionToken};
use crate::protocol::{Answer, Command, Event, Preparation, Protocol, RegistryAnswer};
use crate::registry;
use crate::state::Row;
use crate::table::{Error, RowChange};

/// Emits an event: its level, its name, and its fields, formatted with `Display`.
#[cfg(feature = "tracing")]
macro_rules! emit {
    ($level:ident, $name:literal $(, $field:ident = $value:expr)* $(,)?) => {
        tracing::event!(
            name: $name,
            target: "deedbook",
            tracing::Level::$level
            $(, $field = %$value)*
        )
    };
}

/// Uses the values, so that the compiler does not warn that they are unused.
#[cfg(not(feature = "tracing"))]
macro_rules! emit {
    ($level:ident, $name:literal $(, $field:ident = $value:expr)* $(,)?) => {{
        $(let _ = &$value;)*
    }};
}

/// Whether events are emitted.
pub(crate) const IS_ENABLED: bool = cfg!(feature = "tracing");

/// The lasting state of a broker after one step of the protocol.
#[derive(Debug, Default, PartialEq, Eq)]
struct BrokerState {
    session: Option<SessionToken>,
    leads: Option<Epoch>,
    acts: Option<Epoch>,
    ready: bool,
    stopped: Option<Error>,
}

/// Emits an event when the lasting state of a broker changes.
#[derive(Debug)]
pub(crate) struct StateTrace {
    broker: BrokerId,
    last: BrokerState,
}

impl StateTrace {
    pub(crate) fn new(broker: BrokerId) -> Self {
        let last = BrokerState::default();
        Self { broker, last }
    }

    /// Emits an event for each part that has changed since the last call.
    pub(crate) fn update(&mut self, protocol: &Protocol, ready: bool) {
        let now = BrokerState {
            session: protocol.session().map(|holder| holder.session),
            leads: protocol.epoch(),
            acts: protocol.acting_epoch(),
            ready,
            stopped: protocol.stopped().cloned(),
        };
        if now == self.last {
            return;
        }
        let broker = &self.broker;
        let before = std::mem::replace(&mut self.last, now);
        let now = &self.last;
        if before.session != now.session {
            if let Some(session) = before.session {
                emit!(
                    WARN,
                    "deedbook.session.ended",
                    broker = broker,
                    session = session
                );
            }
            if let Some(session) = now.session {
                emit!(
                    INFO,
                    "deedbook.session.began",
                    broker = broker,
                    session = session
                );
            }
        }
        if before.leads != now.leads {
            if let Some(epoch) = before.leads {
                emit!(INFO, "deedbook.lead.ended", broker = broker, epoch = epoch);
            }
            if let Some(epoch) = now.leads {
                emit!(INFO, "deedbook.lead.began", broker = broker, epoch = epoch);
            }
        }
        if let Some(epoch) = now.acts.filter(|_| before.acts != now.acts) {
            emit!(INFO, "deedbook.lead.acts", broker = broker, epoch = epoch);
        }
        if before.ready != now.ready {
            emit!(
                INFO,
                "deedbook.broker.ready",
                broker = broker,
                ready = now.ready
            );
        }
        if let Some(error) = now.stopped.as_ref().filter(|_| before.stopped.is_none()) {
            emit!(
                ERROR,
                "deedbook.table.stopped",
                broker = broker,
                error = error
            );
        }
    }
}

/// Traces an input event whose outcome no command shows.
pub(crate) fn on_event(event: &Event, failed_hooks: &FailedHooks) {
    match event {
        Event::Appended {
            id,
            result: Err(error),
        } => emit!(WARN, "deedbook.append.failed", entry = id, error = error),
        Event::Registry(answer) => on_registry_answer(answer),
        Event::HookDone { id, end } => match end {
            Ok(()) => emit!(DEBUG, "deedbook.hook.done", hook = id.0),
            Err(_) => {
                if let Some(failure) = failed_hooks.find(*id) {
                    emit!(
                        WARN,
                        "deedbook.hook.failed",
                        hook = id.0,
                        kind = failure.kind,
                        bundle = failure.bundle,
                        reason = failure.reason,
                    );
                }
            }
        },
        _ => {}
    }
}

fn on_registry_answer(answer: &RegistryAnswer) {
    let (asked, error): (_, &registry::Error) = match answer {
        RegistryAnswer::Registered {
            result: Err(error), ..
        } => ("register", error),
        RegistryAnswer::Renewed {
            result: Err(error), ..
        } => ("renew", error),
        RegistryAnswer::Members {
            result: Err(error), ..
        } => ("members", error),
        RegistryAnswer::Campaigned {
            result: Err(error), ..
        } => ("campaign", error),
        _ => return,
    };
    emit!(
        WARN,
        "deedbook.registry.failed",
        asked = asked,
        error = error
    );
}

/// Traces a command of the protocol.
pub(crate) fn on_command(command: &Command) {
    match command {
        Command::Applied(applied) => match &applied.outcome {
            Ok(changes) => {
                for RowChange {
                    bundle,
                    before,
                    after,
                } in changes
                {
                    emit!(
                        DEBUG,
                        "deedbook.bundle.changed",
                        bundle = bundle,
                        position = applied.position,
                        before = Row::state_of(before.as_ref()),
                        after = Row::state_of(after.as_ref()),
                    );
                }
            }
            Err(rejection) => emit!(
                DEBUG,
                "deedbook.entry.rejected",
                position = applied.position,
                reason = rejection,
            ),
        },
        Command::Jumped { horizon, changes } => emit!(
            INFO,
            "deedbook.table.jumped",
            horizon = horizon,
            changes = changes.len(),
        ),
        Command::RunHook { id, hook } => emit!(
            DEBUG,
            "deedbook.hook.began",
            hook = id.0,
            kind = hook.kind(),
            bundle = hook.bundle(),
        ),
        Command::Prepare(Preparation::Begin { id, bundle, .. }) => emit!(
            DEBUG,
            "deedbook.hook.began",
            hook = id.0,
            kind = "prepare",
            bundle = bundle,
        ),
        Command::Answer { ticket, answer } => emit!(
            TRACE,
            "deedbook.question.answered",
            ticket = ticket.0,
            outcome = answer.outcome(),
        ),
        Command::Closed(report) => {
            emit!(INFO, "deedbook.broker.closed", left = report.left.len());
        }
        _ => {}
    }
}

/// A broker starts without a cluster that others could join.
pub(crate) fn standalone(broker: &BrokerId) {
    emit!(WARN, "deedbook.broker.alone", broker = broker);
}

/// The status lists a new problem.
pub(crate) fn problem(broker: &BrokerId, text: &str) {
    emit!(
        WARN,
        "deedbook.broker.problem",
        broker = broker,
        text = text
    );
}

/// Reading the log has failed permanently.
pub(crate) fn read_failed(error: &Error) {
    emit!(ERROR, "deedbook.log.unreadable", error = error);
}

/// A step of the protocol has panicked.
pub(crate) fn panicked(broker: &BrokerId) {
    emit!(ERROR, "deedbook.core.panicked", broker = broker);
}

/// An attempt to compact has ended.
pub(crate) fn compacted(result: &Result<compactor::Report, compactor::Error>) {
    match result {
        Ok(report) => emit!(
            INFO,
            "deedbook.compaction.done",
            horizon = report.horizon_after,
            rows = report.rows_after,
        ),
        Err(error) => emit!(WARN, "deedbook.compaction.failed", error = error),
    }
}

/// A round of balancing was planned.
pub(crate) fn planned(epoch: Epoch, moves: usize) {
    emit!(
        INFO,
        "deedbook.balance.planned",
        epoch = epoch,
        moves = moves
    );
}

/// A move of the balancer has ended.
pub(crate) fn moved(bundle: &BundleId, answer: &Answer) {
    emit!(
        INFO,
        "deedbook.balance.moved",
        bundle = bundle,
        outcome = answer.outcome(),
    );
}

/// A split that this broker began by itself has ended.
pub(crate) fn split(bundle: &BundleId, answer: &Answer) {
    emit!(
        INFO,
        "deedbook.split.ended",
        bundle = bundle,
        outcome = answer.outcome(),
    );
}

/// The embedder's placement has panicked.
pub(crate) fn placement_panicked(reason: &str) {
    emit!(ERROR, "deedbook.placement.panicked", reason = reason);
}

/// The strategy has panicked or timed out.
pub(crate) fn strategy_failed(broker: &BrokerId, reason: &str) {
    emit!(
        ERROR,
        "deedbook.balance.panicked",
        broker = broker,
        reason = reason
    );
}
