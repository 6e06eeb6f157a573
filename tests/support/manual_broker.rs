//! One broker without a cluster: the test acts as its log, and its registry and hooks answer
//! immediately. No time passes.
#![allow(dead_code, reason = "not every test program uses every helper")]

use deedbook::clock::Tick;
use deedbook::ids::{BrokerId, Position, SessionToken};
use deedbook::log::{AppendResult, Member, Members, Payload, TailItem};
use deedbook::planner::Placement;
use deedbook::protocol::{
    Answer, Config, Effect, HookResult, Input, Protocol, RegistryAnswer, Request, Ticket,
};
use deedbook::registry::Error;
use deedbook::state::Entry;
use deedbook::table::Table;
use std::collections::VecDeque;
use std::sync::Arc;

const NOW: Tick = Tick::ZERO;

/// The broker `a`, which is ready.
pub(crate) struct ManualBroker {
    pub(crate) protocol: Protocol,
    /// The answers that it has given so far.
    pub(crate) answers: Vec<(Ticket, Answer)>,
    members: Members,
    /// The position of the next membership record.
    next: Position,
    /// Whether the record of its session is part of the initial replay.
    replays_own_record: bool,
}

impl ManualBroker {
    /// A broker in a cluster with these other members.
    pub(crate) fn new(placement: Box<dyn Placement>, others: &[&str]) -> Self {
        Self::start(placement, others, false)
    }

    /// It has registered before its initial replay ends. So it gets a table first and the record of
    /// its session afterwards, as from `Feed::gathered`.
    pub(crate) fn after_replay(placement: Box<dyn Placement>) -> Self {
        Self::start(placement, &[], true)
    }

    fn start(placement: Box<dyn Placement>, others: &[&str], replays_own_record: bool) -> Self {
        let broker = BrokerId::new("a").unwrap();
        let (protocol, first) = Protocol::start(broker, Config::default(), placement, NOW);
        let mut own = Self {
            protocol,
            answers: Vec::new(),
            members: Members::default(),
            next: Position::new(1),
            replays_own_record,
        };
        for name in others {
            own.join(&BrokerId::new(*name).unwrap());
        }
        let next = own.protocol.table().next();
        own.run_effects(first);
        own.step(Input::Tail(TailItem::CaughtUp { next }));
        assert!(own.protocol.is_ready(NOW));
        own
    }

    /// Sends a request, and returns the entries that the broker appends.
    pub(crate) fn ask(&mut self, ticket: u64, request: Request) -> Vec<Arc<Entry>> {
        self.step(Input::Ask {
            ticket: Ticket(ticket),
            request,
            deadline: None,
        })
    }

    /// Delivers entries, and then those that the broker appends in response.
    pub(crate) fn read(&mut self, entries: Vec<Arc<Entry>>) {
        let mut unread = VecDeque::from(entries);
        while let Some(entry) = unread.pop_front() {
            unread.extend(self.read_one(entry));
        }
    }

    /// Delivers one entry, and returns the entries that the broker appends.
    pub(crate) fn read_one(&mut self, entry: Arc<Entry>) -> Vec<Arc<Entry>> {
        self.step(Input::Tail(TailItem::Payload {
            position: self.protocol.table().next(),
            payload: Payload::Entry(entry),
        }))
    }

    /// Delivers the table of a snapshot.
    pub(crate) fn jump(&mut self, table: Table) {
        self.step(Input::Jumped(Box::new(table)));
    }

    /// Delivers the result of an append.
    pub(crate) fn appended(&mut self, entry: &Entry, result: AppendResult) {
        let id = entry.id();
        self.step(Input::Appended { id, result });
    }

    /// Adds a member without notifying the broker.
    pub(crate) fn joins_unseen(&mut self, name: &str) {
        self.join(&BrokerId::new(name).unwrap());
    }

    /// Ends the broker's session, so that it begins another.
    pub(crate) fn lose_session(&mut self) -> Vec<Arc<Entry>> {
        let session = self.protocol.session().unwrap().session;
        self.write(&Member::Left { session });
        self.step(Input::Registry(RegistryAnswer::Renewed {
            sent_at: NOW,
            session,
            result: Err(Error::SessionLost { session }),
        }))
    }

    fn step(&mut self, input: Input) -> Vec<Arc<Entry>> {
        let effects = self.protocol.step(NOW, input);
        self.run_effects(effects)
    }

    fn run_effects(&mut self, effects: Vec<Effect>) -> Vec<Arc<Entry>> {
        let mut effects = VecDeque::from(effects);
        let mut entries = Vec::new();
        while let Some(effect) = effects.pop_front() {
            let input = match effect {
                Effect::Append { entry, .. } => {
                    entries.push(entry);
                    continue;
                }
                Effect::Answer { ticket, answer } => {
                    self.answers.push((ticket, answer));
                    continue;
                }
                Effect::Register => {
                    let broker = self.protocol.broker().clone();
                    let session = self.join(&broker);
                    let registered = Input::Registry(RegistryAnswer::Registered {
                        sent_at: NOW,
                        result: Ok(session),
                    });
                    effects.extend(self.protocol.step(NOW, registered));
                    if self.replays_own_record {
                        let mut table = Table::default();
                        table.skip(Position::new(session.get()));
                        effects.extend(self.protocol.step(NOW, Input::Jumped(Box::new(table))));
                    }
                    Input::Tail(TailItem::Payload {
                        position: Position::new(session.get()),
                        payload: Payload::Member(Member::Joined { broker }),
                    })
                }
                Effect::ListMembers { request } => Input::Registry(RegistryAnswer::Members {
                    request,
                    result: Ok(self.members.clone()),
                }),
                Effect::RunHook { id, .. } => Input::HookDone {
                    id,
                    result: HookResult::Done,
                },
                _ => continue,
            };
            effects.extend(self.protocol.step(NOW, input));
        }
        entries
    }

    fn join(&mut self, broker: &BrokerId) -> SessionToken {
        let broker = broker.clone();
        SessionToken::at(self.write(&Member::Joined { broker }))
    }

    fn write(&mut self, member: &Member) -> Position {
        let position = self.next.max(self.protocol.table().next());
        self.members.apply(position, member);
        self.next = position.next();
        position
    }
}
