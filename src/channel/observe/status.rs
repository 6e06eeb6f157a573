//! The state of a broker in one value.

use crate::channel::handle::Channel;
use crate::channel::hooks::failed_hooks::FailedHook;
use crate::channel::load::balancing::Balancing;
use crate::channel::load::splitting::Splitting;
use crate::ids::{BrokerId, Epoch, Position, SessionToken};
use crate::log::Members;
use crate::planner::Avoided;
use crate::protocol::{Counters, OverdueHook, UnservedBundle, Wait};
use crate::state::State;
use crate::table;
use std::collections::BTreeMap;
use std::time::Duration;

/// The state of a broker in one value.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Status {
    /// Its name.
    pub broker: BrokerId,
    /// Its living session.
    pub session: Option<SessionToken>,
    /// Whether it takes commands: its session is certain and it has read the log to its end.
    pub ready: bool,
    /// How long the session has lived, as this process knows it.
    pub session_age: Option<Duration>,
    /// The leader, as far as this broker knows.
    pub leader: Option<BrokerId>,
    /// Dead sessions whose bundles this broker, as leader, does not take yet.
    pub waits: Vec<Wait>,
    /// The epoch, if it leads.
    pub epoch: Option<Epoch>,
    /// The next position that the table waits for.
    pub next: Position,
    /// How many positions were read and are not in the table yet.
    pub unapplied: u64,
    /// How long ago it last reached the end of the log; none before the first time.
    pub lag: Option<Duration>,
    /// How many bundles it holds.
    pub held: usize,
    /// The bundles whose keys are not served although they have an owner or a destination, the
    /// longest unserved first: those that this broker is opening or releasing, and those that
    /// brokers have failed to open.
    pub unserved: Vec<UnservedBundle>,
    /// How many bundles of the whole cluster are in flight, by state.
    pub in_flight: BTreeMap<State, usize>,
    /// The state of balancing by this broker; none if it has no balancer. While a round is planned,
    /// this is the state before it.
    pub balancing: Option<Balancing>,
    /// The brokers that get no bundles because their hooks fail or hang, with the reasons.
    pub avoided: BTreeMap<BrokerId, Avoided>,
    /// The state of splitting by this broker of its own bundles; none if it has no splitter.
    pub splitting: Option<Splitting>,
    /// The hooks that failed, with the reasons, the oldest first; the last 100 are kept.
    pub failed_hooks: Vec<FailedHook>,
    /// The hooks that have shown no sign of life for too long, and still run.
    pub overdue_hooks: Vec<OverdueHook>,
    /// For how many bundles the hook `prepare` runs.
    pub preparing: usize,
    /// The version of the rules that the log follows.
    pub rules_version: u32,
    /// What it has counted since it started.
    pub counters: Counters,
    /// Why the log can't be read any further, if so.
    pub read_error: Option<table::Error>,
    /// Why entries can't be applied any more, if so.
    pub apply_error: Option<table::Error>,
    /// Whether a step of the protocol has panicked: nothing is certain from then on.
    pub poisoned: bool,
}

impl Status {
    pub(crate) fn of<T>(channel: &Channel<T>) -> Self {
        let core = channel.core();
        let ready = channel.is_ready();
        let balancing = channel.balancing();
        let now = core.clock.now();
        let protocol = core.protocol.read();
        let next = protocol.table().next();
        let leader = protocol.members().and_then(Members::leader_holder);
        Self {
            broker: protocol.broker().clone(),
            session: protocol.session().map(|holder| holder.session),
            ready,
            epoch: protocol.epoch(),
            next,
            unapplied: core.progress.next().get().saturating_sub(next.get()),
            lag: core.progress.at_end().map(|at| now.since(at)),
            balancing,
            avoided: protocol.avoided(now),
            splitting: channel.splitting(),
            held: protocol.held().count(),
            unserved: protocol.unserved(now),
            in_flight: protocol.in_flight(),
            failed_hooks: core.failed_hooks.list(now),
            overdue_hooks: protocol.overdue_hooks(now),
            preparing: protocol.preparing(),
            rules_version: protocol.table().facts().rules_version,
            counters: protocol.counters().clone(),
            waits: protocol.waits(),
            session_age: protocol.session_since().map(|since| now.since(since)),
            leader: leader.map(|(_, holder)| holder.broker),
            read_error: core.progress.error(),
            apply_error: protocol.stopped().cloned(),
            poisoned: core.is_poisoned(),
        }
    }
}
