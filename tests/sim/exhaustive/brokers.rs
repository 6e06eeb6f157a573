//! The states of single brokers, and the steps between them.
//!
//! A `Protocol` cannot be cloned or compared. So a state is identified by its `Debug` text, and
//! rebuilt by replaying the inputs that first led to it. Each step is computed once.

use super::scope::{Operation, Scope, name};
use deedbook::clock::Tick;
use deedbook::ids::{Cuts, Epoch, KeyRange, Position, SessionToken};
use deedbook::log::{AppendError, AppendRefused, Guard, Members, Payload, TailItem};
use deedbook::protocol::{
    Action, AtRandom, Config, Effect, Hook, HookId, HookResult, Input, Merge, Mine, Preparation,
    Protocol, RegistryAnswer, Request, Ticket,
};
use deedbook::registry;
use std::collections::HashMap;
use std::fmt::Debug;
use std::hash::{BuildHasher, RandomState};
use std::rc::Rc;
use std::time::Duration;

/// The timeout of `close`.
const CLOSE_LIMIT: Duration = Duration::from_secs(8);

/// The index of a value in an [`Interned`].
pub(super) type Id = usize;

/// Values that are identified by a text, so that a state of the cluster holds only numbers.
pub(super) struct Interned<T> {
    values: Vec<T>,
    ids: HashMap<u64, Id>,
    hasher: RandomState,
}

impl<T> Interned<T> {
    pub(super) fn new() -> Self {
        Self {
            values: Vec::new(),
            ids: HashMap::new(),
            hasher: RandomState::new(),
        }
    }

    pub(super) fn get(&self, id: Id) -> &T {
        &self.values[id]
    }

    fn add_as(&mut self, text: &[&str], make: impl FnOnce() -> T) -> Id {
        *self
            .ids
            .entry(self.hasher.hash_one(text))
            .or_insert_with(|| {
                self.values.push(make());
                self.values.len() - 1
            })
    }
}

impl<T: Debug> Interned<T> {
    pub(super) fn add(&mut self, value: T) -> Id {
        self.add_as(&[&format!("{value:?}")], || value)
    }
}

/// What happens to a broker.
#[derive(Clone, Copy, Debug, Hash, PartialEq, Eq)]
pub(super) enum Event {
    Read(Position, Id),
    CaughtUp(Position),
    Registered(SessionToken),
    Renewed(SessionToken, bool),
    Members(u64, Id),
    Campaigned(SessionToken, Option<Epoch>),
    /// The guard of this entry did not hold.
    Fenced(Id),
    HookDone(HookId, bool),
    Ask(Ticket, Operation),
    Wake,
}

/// A call to the registry.
#[derive(Clone, Copy, Debug, Hash)]
pub(super) enum Call {
    Register,
    Members(u64),
    Campaign(SessionToken),
    Drain(SessionToken),
    Resign(Epoch),
    Leave(SessionToken),
}

/// A hook that has not ended.
#[derive(Clone, Copy, Debug, Hash)]
pub(super) struct RunningHook {
    pub(super) id: HookId,
    pub(super) kind: &'static str,
    pub(super) keys: KeyRange,
    pub(super) hangs: bool,
}

/// What a broker does.
#[derive(Clone, Copy, Debug)]
pub(super) enum Output {
    Append(Id),
    Call(Call),
    Renew(SessionToken),
    Hook(RunningHook),
    CancelPreparation(KeyRange),
    Answer(Ticket),
    Closed,
}

/// One state of one broker.
pub(super) struct BrokerState {
    broker: usize,
    origin: Origin,
    pub(super) serves: Vec<KeyRange>,
    /// The keys whose hook is overdue.
    pub(super) overdue: Vec<KeyRange>,
    pub(super) wakes_at: Option<Tick>,
}

/// How a state was first reached.
#[derive(Clone, Copy)]
enum Origin {
    Started(Tick),
    Step(Id, Tick, Event),
}

/// The state after an event, and what the broker does.
type Step = (Id, Rc<[Output]>);

/// All states of brokers that an exploration has met.
pub(super) struct Brokers {
    pub(super) scope: Scope,
    pub(super) version: u32,
    pub(super) states: Interned<BrokerState>,
    pub(super) payloads: Interned<(Payload, Guard)>,
    pub(super) member_lists: Interned<Members>,
    steps: HashMap<(Id, Tick, Event), Step>,
}

impl Brokers {
    pub(super) fn new(scope: Scope, version: u32) -> Self {
        Self {
            scope,
            version,
            states: Interned::new(),
            payloads: Interned::new(),
            member_lists: Interned::new(),
            steps: HashMap::new(),
        }
    }

    /// The state of a new process, which is about to register.
    pub(super) fn start(&mut self, broker: usize, now: Tick) -> Id {
        let protocol = self.new_protocol(broker, now);
        self.intern(&protocol, broker, now, Origin::Started(now))
    }

    pub(super) fn step(&mut self, state: Id, now: Tick, event: Event) -> Step {
        if let Some(known) = self.steps.get(&(state, now, event)) {
            return known.clone();
        }
        let mut protocol = self.rebuild(state);
        protocol.take_preparations();
        let effects = self.feed(&mut protocol, now, event);
        let preparations = protocol.take_preparations().into_iter();
        let effects = effects.into_iter().filter_map(|effect| self.output(effect));
        let outputs = preparations
            .map(preparation_output)
            .chain(effects)
            .collect();
        let broker = self.states.get(state).broker;
        let next = self.intern(&protocol, broker, now, Origin::Step(state, now, event));
        let step = self.steps.entry((state, now, event));
        step.or_insert((next, outputs)).clone()
    }

    fn rebuild(&self, state: Id) -> Protocol {
        let state = self.states.get(state);
        match state.origin {
            Origin::Started(now) => self.new_protocol(state.broker, now),
            Origin::Step(before, now, event) => {
                let mut protocol = self.rebuild(before);
                self.feed(&mut protocol, now, event);
                protocol
            }
        }
    }

    /// Creates a broker's protocol with short timeouts, because each heartbeat before a timeout
    /// multiplies the states.
    fn new_protocol(&self, broker: usize, now: Tick) -> Protocol {
        let mut config = Config::default();
        config.expiry_margin = Duration::ZERO;
        config.hook_limit = Duration::from_secs(2);
        config.prepare_limit = Duration::from_secs(3);
        config.in_flight_limit = Duration::from_secs(3);
        config.command_limit = Duration::from_secs(12);
        config.monitor_interval = Duration::from_secs(10);
        let placement = Box::new(AtRandom::default());
        let (mut protocol, _) = Protocol::start(name(broker), config, placement, now);
        protocol.announce_rules(self.version);
        if self.scope.is_supervised {
            protocol.replace_predecessor();
        }
        protocol
    }

    fn intern(&mut self, protocol: &Protocol, broker: usize, now: Tick, origin: Origin) -> Id {
        // Counters differ between paths to the same state, and decide nothing.
        let text = format!("{protocol:?}");
        let counters = format!("{:?}", protocol.counters());
        let (before, after) = text.rsplit_once(&counters).unwrap();
        self.states.add_as(&[before, after], || {
            let bundles = protocol.table().rows().map(|(bundle, _)| bundle);
            let served =
                bundles.filter(|bundle| matches!(protocol.is_mine(now, bundle), Mine::Yes { .. }));
            let overdue = protocol.overdue_hooks(now).into_iter();
            BrokerState {
                broker,
                origin,
                serves: served.map(|bundle| bundle.range()).collect(),
                overdue: overdue.map(|hook| hook.bundle.range()).collect(),
                wakes_at: protocol.next_wake(),
            }
        })
    }

    fn feed(&self, protocol: &mut Protocol, now: Tick, event: Event) -> Vec<Effect> {
        let input = match event {
            Event::Read(position, id) => Input::Tail(TailItem::Payload {
                position,
                payload: self.payloads.get(id).0.clone(),
            }),
            Event::CaughtUp(next) => Input::Tail(TailItem::CaughtUp { next }),
            Event::Registered(session) => Input::Registry(RegistryAnswer::Registered {
                sent_at: now,
                result: Ok(session),
            }),
            Event::Renewed(session, is_alive) => Input::Registry(RegistryAnswer::Renewed {
                sent_at: now,
                session,
                result: is_alive
                    .then_some(())
                    .ok_or(registry::Error::SessionLost { session }),
            }),
            Event::Members(request, id) => Input::Registry(RegistryAnswer::Members {
                request,
                result: Ok(self.member_lists.get(id).clone()),
            }),
            Event::Campaigned(session, epoch) => Input::Registry(RegistryAnswer::Campaigned {
                session,
                result: Ok(epoch),
            }),
            Event::Fenced(id) => {
                let (Payload::Entry(entry), _) = self.payloads.get(id) else {
                    panic!("brokers append only entries");
                };
                Input::Appended {
                    id: entry.id(),
                    result: Err(AppendError::Refused(AppendRefused::Fenced)),
                }
            }
            Event::HookDone(id, is_ok) => Input::HookDone {
                id,
                result: if is_ok {
                    HookResult::Done
                } else {
                    HookResult::Failed
                },
            },
            Event::Ask(ticket, operation) => return self.ask(protocol, now, ticket, operation),
            Event::Wake => Input::Wake,
        };
        protocol.step(now, input)
    }

    fn ask(
        &self,
        protocol: &mut Protocol,
        now: Tick,
        ticket: Ticket,
        operation: Operation,
    ) -> Vec<Effect> {
        let bundles = self.scope.bundles();
        let change = |index: usize, action| Request::Bundle {
            bundle: bundles[index].clone(),
            expected: None,
            action,
        };
        let transfer = |broker| {
            change(
                bundles.len() - 1,
                Action::Transfer {
                    destination: name(broker),
                },
            )
        };
        let request = match operation {
            Operation::Create => Request::CreateNamespace {
                namespace: bundles[0].namespace().clone(),
                cuts: self.scope.cuts(),
                expected: None,
            },
            Operation::Assign(index) => change(
                index,
                Action::Assign {
                    destination: Some(name(0)),
                },
            ),
            Operation::Transfer => transfer(1),
            Operation::Cancel => transfer(0),
            Operation::Split => change(
                0,
                Action::Split {
                    cuts: Cuts::even(bundles[0].range(), 2).unwrap(),
                },
            ),
            Operation::Drain => Request::Drain {
                broker: name(0),
                expected: None,
            },
            Operation::Merge => {
                let merge = Merge {
                    bundle: bundles[0].clone(),
                    expected: None,
                    neighbour: bundles[1].clone(),
                };
                return protocol.merge(now, ticket, merge, None);
            }
            Operation::Undrain => return protocol.end_drain(now),
            Operation::Close => {
                let deadline = now.after(CLOSE_LIMIT);
                return protocol.step(now, Input::Close { deadline });
            }
        };
        let deadline = None;
        protocol.step(
            now,
            Input::Ask {
                ticket,
                request,
                deadline,
            },
        )
    }

    fn output(&mut self, effect: Effect) -> Option<Output> {
        Some(match effect {
            Effect::Append { entry, guard } => {
                Output::Append(self.payloads.add((Payload::Entry(entry), guard)))
            }
            Effect::Register => Output::Call(Call::Register),
            Effect::Renew(session) => Output::Renew(session),
            Effect::ListMembers { request } => Output::Call(Call::Members(request)),
            Effect::Campaign(session) => Output::Call(Call::Campaign(session)),
            Effect::Drain(session) => Output::Call(Call::Drain(session)),
            Effect::Resign(epoch) => Output::Call(Call::Resign(epoch)),
            Effect::Leave(session) => Output::Call(Call::Leave(session)),
            Effect::RunHook { id, hook } => {
                hook_output(id, hook.kind(), Hook::bundle(&hook).range())
            }
            Effect::Answer { ticket, .. } => Output::Answer(ticket),
            Effect::Closed(_) => Output::Closed,
            Effect::Applied(_) | Effect::Jumped { .. } => return None,
        })
    }
}

fn preparation_output(preparation: Preparation) -> Output {
    match preparation {
        Preparation::Begin { id, bundle, .. } => hook_output(id, "prepare", bundle.range()),
        Preparation::Cancel { bundle } => Output::CancelPreparation(bundle.range()),
        other => panic!("the exploration does not model {other:?}"),
    }
}

const fn hook_output(id: HookId, kind: &'static str, keys: KeyRange) -> Output {
    Output::Hook(RunningHook {
        id,
        kind,
        keys,
        hangs: false,
    })
}
