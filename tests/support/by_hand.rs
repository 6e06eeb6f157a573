//! One broker without a cluster around it: the test is its log, and its registry and its hooks
//! answer at once. No time passes.
#![allow(dead_code, reason = "not every test uses every one")]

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
pub(crate) struct ByHand {
    pub(crate) protocol: Protocol,
    /// What it was answered so far.
    pub(crate) answers: Vec<(Ticket, Answer)>,
    members: Members,
    /// Where the next record of a member would stand.
    next: Position,
    /// Whether the record of its session is part of the initial replay.
    replays_own_record: bool,
}

impl ByHand {
    /// With other members beside it.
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
        own.carry_out(first);
        own.step(Input::Tail(TailItem::CaughtUp { next }));
        assert!(own.protocol.is_ready(NOW));
        own
    }

    /// Asks it, and gives back what it wants to have appended.
    pub(crate) fn ask(&mut self, ticket: u64, request: Request) -> Vec<Arc<Entry>> {
        self.step(Input::Ask {
            ticket: Ticket(ticket),
            request,
            deadline: None,
        })
    }

    /// Lets it read entries, and whatever it appends on reading them.
    pub(crate) fn read(&mut self, entries: Vec<Arc<Entry>>) {
        let mut unread = VecDeque::from(entries);
        while let Some(entry) = unread.pop_front() {
            unread.extend(self.read_one(entry));
        }
    }

    /// Lets it read one entry, and gives back what it wants to have appended.
    pub(crate) fn read_one(&mut self, entry: Arc<Entry>) -> Vec<Arc<Entry>> {
        self.step(Input::Tail(TailItem::Payload {
            position: self.protocol.table().next(),
            payload: Payload::Entry(entry),
        }))
    }

    /// Lets it read on from a snapshot.
    pub(crate) fn jump(&mut self, table: Table) {
        self.step(Input::Jumped(Box::new(table)));
    }

    /// Tells it what became of an append.
    pub(crate) fn appended(&mut self, entry: &Entry, result: AppendResult) {
        let id = entry.id();
        self.step(Input::Appended { id, result });
    }

    /// Lets another broker join, of which this one hears nothing.
    pub(crate) fn joins_unseen(&mut self, name: &str) {
        self.join(&BrokerId::new(name).unwrap());
    }

    /// Ends its session; it begins another one.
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
        self.carry_out(effects)
    }

    fn carry_out(&mut self, effects: Vec<Effect>) -> Vec<Arc<Entry>> {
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
