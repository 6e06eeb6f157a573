//! The protocol for external drivers: [`Input`] and [`Effect`], adapted to the state machine.
//!
//! Both enums are exhaustive and cannot grow. Newer events have a method each instead.

use crate::clock::{Tick, UnixTime};
use crate::ids::{BrokerId, BundleId, EntryId, Epoch, Position, SessionToken};
use crate::log::{AppendResult, Guard, TailItem};
use crate::planner::{ClusterLoad, Constraints, Placement};
use crate::protocol::{
    Answer, Ask, Behavior, CloseReport, Command, Config, Event, Hook, HookId, HookResult, Merge,
    Preparation, Protocol, RegistryAnswer, RegistryCall, Request, Startup, Ticket,
};
use crate::registry::Registration;
use crate::state::{Entry, RULES_VERSION};
use crate::table::{Applied, RowChange, Table};
use std::sync::Arc;

/// An input of the protocol.
#[derive(Debug)]
pub enum Input {
    /// An item was read from the log.
    Tail(TailItem),
    /// The reader fell behind the retained part of the log, and continues from a snapshot with this
    /// table.
    Jumped(Box<Table>),
    /// The log cannot be read any further.
    ReadFailed,
    /// An append was answered.
    Appended {
        /// The ID of the entry that was appended.
        id: EntryId,
        /// The log's answer to the append.
        result: AppendResult,
    },
    /// The registry answered.
    Registry(RegistryAnswer),
    /// A client sent a request.
    Ask {
        /// Identifies the request, and is returned with its answer.
        ticket: Ticket,
        /// The client's command or lookup.
        request: Request,
        /// The deadline of the request; `None` uses the configured timeout.
        deadline: Option<Tick>,
    },
    /// A hook ended.
    HookDone {
        /// Identifies the call of the hook, as given in [`Effect::RunHook`].
        id: HookId,
        /// The outcome of the hook.
        result: HookResult,
    },
    /// The load that all brokers report, for placement.
    Load(Box<ClusterLoad>),
    /// Replaces the placement constraints.
    Constrain(Box<Constraints>),
    /// The broker hands over what it owns and closes, by the deadline.
    Close {
        /// The deadline for closing, even if bundles remain.
        deadline: Tick,
    },
    /// Time has passed, so the protocol checks its timers.
    Wake,
}

/// What the driver of the protocol does next.
#[derive(Debug)]
pub enum Effect {
    /// Append this entry; answer with [`Input::Appended`].
    Append {
        /// The entry to append.
        entry: Arc<Entry>,
        /// The condition that the log checks before it accepts the entry.
        guard: Guard,
    },
    /// Begin a session; answer with [`RegistryAnswer::Registered`].
    Register,
    /// Keep the session alive; answer with [`RegistryAnswer::Renewed`].
    Renew(SessionToken),
    /// List the members; answer with [`RegistryAnswer::Members`].
    ListMembers {
        /// Identifies the request, and must be returned with its answer.
        request: u64,
    },
    /// Run for leader; answer with [`RegistryAnswer::Campaigned`].
    Campaign(SessionToken),
    /// Mark this session as leaving, for all members.
    Drain(SessionToken),
    /// Resign as leader.
    Resign(Epoch),
    /// End the session.
    Leave(SessionToken),
    /// Run a hook; answer with [`Input::HookDone`] when it has ended.
    RunHook {
        /// Identifies this call of the hook.
        id: HookId,
        /// The hook to run, with its arguments.
        hook: Hook,
    },
    /// Answer a request.
    Answer {
        /// The ticket that came with the request in [`Input::Ask`].
        ticket: Ticket,
        /// The answer to send to the client.
        answer: Answer,
    },
    /// An entry was accepted or rejected. Pass these to listeners, in log order.
    Applied(Applied),
    /// The table jumped to a snapshot.
    Jumped {
        /// The next position to read.
        horizon: Position,
        /// The net change of each bundle.
        changes: Vec<RowChange>,
    },
    /// The broker has closed.
    Closed(CloseReport),
}

impl From<Input> for Event {
    fn from(input: Input) -> Self {
        match input {
            Input::Tail(item) => Self::Tail(item),
            Input::Jumped(table) => Self::Jumped(table),
            Input::ReadFailed => Self::ReadFailed,
            Input::Appended { id, result } => Self::Appended { id, result },
            Input::Registry(answer) => Self::Registry(Box::new(answer)),
            Input::Ask {
                ticket,
                request,
                deadline,
            } => Self::Ask {
                ticket,
                request: Ask::Request(request),
                deadline,
            },
            Input::HookDone { id, result } => Self::HookDone {
                id,
                end: result.into_end(),
            },
            Input::Load(load) => Self::Load(load),
            Input::Constrain(constraints) => Self::Constrain(constraints),
            Input::Close { deadline } => Self::Close { deadline },
            Input::Wake => Self::Wake,
        }
    }
}

/// # Driving the protocol
///
/// A [`Channel`](crate::Channel) drives the protocol for you. These methods are for programs that
/// bring their own threads and I/O.
impl Protocol {
    /// Creates a broker that has read nothing yet, and returns its first effects.
    #[must_use]
    pub fn start(
        me: BrokerId,
        config: Config,
        placement: Box<dyn Placement>,
        now: Tick,
    ) -> (Self, Vec<Effect>) {
        let startup = Startup {
            behavior: Behavior::LEGACY,
            may_lose_answers: true,
            ..Startup::default()
        };
        let mut protocol = Self::new(me, config, startup, placement, now);
        let effects = protocol.run(now, [Event::Flush]);
        (protocol, effects)
    }

    /// Sets the protocol version that the broker announces, at most [`RULES_VERSION`]. Default: 1.
    /// Call it before the first step. From version 2 on, the driver must run what
    /// [`take_preparations`](Self::take_preparations) returns.
    ///
    /// Without this call, a bundle that no broker can take becomes free, and a drained broker stays
    /// empty.
    #[doc(alias = "set_protocol_version")]
    pub fn announce_rules(&mut self, version: u32) {
        self.machine.startup_mut().behavior = Behavior::CURRENT;
        self.machine.startup_mut().rules = version.clamp(1, RULES_VERSION);
    }

    /// Declares that every earlier process with this broker's name has exited, so that the broker
    /// takes over their bundles without waiting. Call it before the first step.
    pub const fn replace_predecessor(&mut self) {
        self.machine.startup_mut().replaces_predecessor = true;
    }

    /// Sets the wall-clock time at `now`, which entries carry for operators
    /// ([`Entry::written_at`]).
    #[doc(alias = "set_wall_clock")]
    pub const fn tell_time(&mut self, now: Tick, time: UnixTime) {
        self.machine.set_time_of_day(now, time);
    }

    /// Handles one input at `now`, and returns the effects to run, in order.
    pub fn step(&mut self, now: Tick, input: Input) -> Vec<Effect> {
        self.run(now, [input.into(), Event::Flush])
    }

    /// Handles a request to merge, like [`Input::Ask`].
    pub fn merge(
        &mut self,
        now: Tick,
        ticket: Ticket,
        merge: Merge,
        deadline: Option<Tick>,
    ) -> Vec<Effect> {
        let request = Ask::Merge(merge);
        self.run(
            now,
            [
                Event::Ask {
                    ticket,
                    request,
                    deadline,
                },
                Event::Flush,
            ],
        )
    }

    /// Ends a drain of this broker. Does nothing if the broker is not drained, or is closing.
    pub fn end_drain(&mut self, now: Tick) -> Vec<Effect> {
        self.run(now, [Event::EndDrain, Event::Flush])
    }

    /// Records a heartbeat of a hook, which restarts its [timeout](Config::hook_limit).
    pub fn hook_progressed(&mut self, now: Tick, id: HookId) {
        self.run(now, [Event::HookProgress(id)]);
    }

    /// Returns and clears the `Preparation` callbacks that the last step has requested. Run them in
    /// order, before the hooks of that step.
    pub fn take_preparations(&mut self) -> Vec<Preparation> {
        std::mem::take(&mut self.preparations)
    }

    /// What the driver passes to the registry for [`Effect::Register`].
    #[must_use]
    pub const fn registration(&self) -> Registration {
        self.machine.startup().registration()
    }

    /// Like [`served_at`](Self::served_at), at the time of the last step.
    #[deprecated(note = "use `served_at`, which checks the lease against the clock")]
    #[doc(hidden)]
    #[must_use]
    pub fn served_now(&self, bundle: &BundleId) -> Option<Answer> {
        self.served_at(bundle, || self.machine.now())
    }

    fn run<const N: usize>(&mut self, now: Tick, events: [Event; N]) -> Vec<Effect> {
        let mut effects = Vec::new();
        for event in events {
            let commands = self.machine.step(now, event);
            effects
                .extend(commands.filter_map(|command| effect_of(command, &mut self.preparations)));
        }
        effects
    }
}

fn effect_of(command: Command, preparations: &mut Vec<Preparation>) -> Option<Effect> {
    Some(match command {
        Command::Append { entry, guard } => Effect::Append { entry, guard },
        Command::Registry(call) => match call {
            RegistryCall::Register(_) => Effect::Register,
            RegistryCall::Renew(session) => Effect::Renew(session),
            RegistryCall::Members(request) => Effect::ListMembers { request },
            RegistryCall::Campaign(session) => Effect::Campaign(session),
            RegistryCall::Drain(session) => Effect::Drain(session),
            RegistryCall::Resign(epoch) => Effect::Resign(epoch),
            RegistryCall::Leave(session) => Effect::Leave(session),
        },
        Command::RunHook { id, hook } => Effect::RunHook { id, hook },
        Command::Prepare(preparation) => {
            preparations.push(preparation);
            return None;
        }
        Command::StopServing(_) | Command::CancelSplit(_) => return None,
        Command::Answer { ticket, answer } => Effect::Answer { ticket, answer },
        Command::Applied(applied) => Effect::Applied(applied),
        Command::Jumped { horizon, changes } => Effect::Jumped { horizon, changes },
        Command::Closed(report) => Effect::Closed(report),
    })
}
