//! One state of a whole cluster, and the actions that lead from it to others.
//!
//! Every append, read, registry call and hook is an action of its own. Time passes only when no
//! other action is left, so leases are always renewed in time; chaos runs cover pauses.

mod services;

use super::brokers::{Brokers, Call, Event, Id, Output, RunningHook};
use super::scope::{Faults, Operation, name};
use deedbook::clock::Tick;
use deedbook::ids::{KeyRange, Position, SessionToken};
use deedbook::log::{Members, Payload, SessionEnd};
use deedbook::protocol::Ticket;
use std::time::Duration;

/// By when all keys must be served. The longest configured recovery takes about half of this.
const RECOVERY_LIMIT: Duration = Duration::from_secs(60);

/// A broken invariant.
pub(super) type Violation = &'static str;

/// One step of the cluster. The first number is the index of the broker, and a second number is the
/// index of a running hook.
#[derive(Clone, Copy, Debug)]
pub(super) enum Action {
    Read(usize),
    Append(usize),
    Call(usize),
    /// A hook succeeds.
    EndHook(usize, usize),
    FailHook(usize, usize),
    HangHook(usize, usize),
    /// Drops an overdue hook, as a channel does with an async one.
    DropHook(usize, usize),
    Ask(usize, Operation),
    Crash(usize),
    /// The session of a dead process expires.
    Expire(usize),
    Restart(usize),
    /// Time passes until the next timer.
    Wait,
}

/// A process, and its messages in flight.
#[derive(Clone, Default, Hash)]
struct Process {
    /// The state of the broker, or `None` once it has crashed or closed.
    state: Option<Id>,
    /// How many payloads of the log the process has read.
    read: usize,
    appends: Vec<Id>,
    calls: Vec<Call>,
    hooks: Vec<RunningHook>,
    /// The keys that the process holds, from the call of `acquire` to the end of `release`.
    open: Vec<KeyRange>,
    unanswered: Vec<Ticket>,
    is_closing: bool,
}

/// A state of the cluster.
#[derive(Clone, Hash)]
pub(super) struct World {
    now: Tick,
    /// How many payloads precede `log`. Dropping those that nobody will read joins many states.
    trimmed: usize,
    log: Vec<Id>,
    members: Id,
    processes: Vec<Process>,
    operations: Vec<(usize, Operation)>,
    faults: Faults,
}

impl World {
    /// A quiet cluster in which broker 0 serves all bundles.
    pub(super) fn new(brokers: &mut Brokers) -> Result<Self, Violation> {
        let scope = brokers.scope.clone();
        let mut world = Self {
            now: Tick::ZERO,
            trimmed: 0,
            log: Vec::new(),
            members: brokers.member_lists.add(Members::default()),
            processes: vec![Process::default(); scope.brokers],
            operations: Vec::new(),
            // A pending crash keeps the log for the restart.
            faults: scope.faults,
        };
        world.operations = scope.operations.clone();
        for broker in 0..scope.brokers {
            world.start(brokers, broker)?;
        }
        let assignments = (0..scope.bundles().len()).map(Operation::Assign);
        for operation in [Operation::Create].into_iter().chain(assignments) {
            world.settle(brokers)?;
            world.ask(brokers, 0, operation)?;
        }
        world.settle(brokers)?;
        assert!(world.unfinished(brokers).is_none(), "the setup is complete");
        Ok(world)
    }

    fn settle(&mut self, brokers: &mut Brokers) -> Result<(), Violation> {
        while let Some(action) = self.work(brokers).first() {
            self.apply(brokers, *action)?;
        }
        Ok(())
    }

    /// Returns all actions that can happen next.
    pub(super) fn actions(&self, brokers: &Brokers) -> Vec<Action> {
        let mut actions = self.work(brokers);
        if actions.is_empty() && self.unfinished(brokers).is_some() {
            actions.push(Action::Wait);
        }
        let operations = self.operations.iter();
        actions.extend(operations.map(|&(broker, operation)| Action::Ask(broker, operation)));
        for (broker, process) in self.running() {
            for (index, _) in process
                .hooks
                .iter()
                .enumerate()
                .filter(|(_, hook)| !hook.hangs)
            {
                actions
                    .extend((self.faults.failures > 0).then_some(Action::FailHook(broker, index)));
                actions.extend((self.faults.hangs > 0).then_some(Action::HangHook(broker, index)));
            }
            actions.extend((self.faults.crashes > 0).then_some(Action::Crash(broker)));
        }
        actions
    }

    /// The actions that happen sooner or later, unlike commands and faults.
    fn work(&self, brokers: &Brokers) -> Vec<Action> {
        let mut actions = Vec::new();
        for (broker, process) in self.processes.iter().enumerate() {
            actions.extend(process.calls.first().map(|_| Action::Call(broker)));
            actions.extend(process.appends.first().map(|_| Action::Append(broker)));
            if let Some(state) = process.state {
                actions.extend((process.read < self.length()).then_some(Action::Read(broker)));
                for (index, hook) in process.hooks.iter().enumerate() {
                    if !hook.hangs {
                        actions.push(Action::EndHook(broker, index));
                    } else if brokers.states.get(state).overdue.contains(&hook.keys) {
                        actions.push(Action::DropHook(broker, index));
                    }
                }
            } else if process.calls.is_empty() && process.appends.is_empty() {
                actions.extend(
                    self.session_of(brokers, broker)
                        .map(|_| Action::Expire(broker)),
                );
                actions.extend(brokers.scope.restarts.then_some(Action::Restart(broker)));
            }
        }
        actions
    }

    /// Describes work that the cluster has not finished, such as unserved keys. Returns `None` if
    /// there is none, or if no broker is running.
    fn unfinished(&self, brokers: &Brokers) -> Option<Violation> {
        let served: u64 = self.served(brokers).map(KeyRange::width).sum();
        self.running().find_map(|(_, process)| match process {
            _ if served < KeyRange::FULL.width() => Some("keys stay unserved"),
            Process {
                is_closing: true, ..
            } => Some("a broker never closes"),
            _ if !process.unanswered.is_empty() => Some("a command is never answered"),
            _ if !process.hooks.is_empty() => Some("a hung hook is never dropped"),
            _ => None,
        })
    }

    /// Describes an action that can happen next.
    pub(super) fn describe(&self, brokers: &Brokers, action: Action) -> String {
        let payload = |id| match &brokers.payloads.get(id).0 {
            Payload::Entry(entry) => {
                let changes = entry.changes().iter();
                let changes = changes.map(|change| format!("{} {:?}", change.bundle, change.next));
                changes.collect::<Vec<_>>().join("; ")
            }
            Payload::Member(member) => format!("{member:?}"),
        };
        let hook = |broker: usize, index: usize, what: &str| {
            let RunningHook { kind, keys, .. } = self.processes[broker].hooks[index];
            format!("b{broker}: {kind} of {keys} {what}")
        };
        match action {
            Action::Read(broker) => format!("b{broker} reads {}", self.processes[broker].read + 1),
            Action::Append(broker) => {
                let entry = payload(self.processes[broker].appends[0]);
                format!("b{broker} appends {}: {entry}", self.length() + 1)
            }
            Action::Call(broker) => {
                format!("b{broker} calls {:?}", self.processes[broker].calls[0])
            }
            Action::EndHook(broker, index) => hook(broker, index, "ends"),
            Action::FailHook(broker, index) => hook(broker, index, "fails"),
            Action::HangHook(broker, index) => hook(broker, index, "hangs"),
            Action::DropHook(broker, index) => hook(broker, index, "is dropped"),
            Action::Ask(broker, operation) => format!("b{broker} is asked: {operation:?}"),
            Action::Crash(broker) => format!("b{broker} crashes"),
            Action::Expire(broker) => format!("the session of b{broker} expires"),
            Action::Restart(broker) => format!("b{broker} restarts"),
            Action::Wait => "time passes".to_owned(),
        }
    }

    /// Carries out an action, and checks the invariants.
    pub(super) fn apply(&mut self, brokers: &mut Brokers, action: Action) -> Result<(), Violation> {
        match action {
            Action::Read(broker) => self.read(brokers, broker)?,
            Action::Append(broker) => self.append(brokers, broker)?,
            Action::Call(broker) => self.call(brokers, broker)?,
            Action::EndHook(broker, index) => self.end_hook(brokers, broker, index, true)?,
            Action::DropHook(broker, index) => self.end_hook(brokers, broker, index, false)?,
            Action::FailHook(broker, index) => {
                self.faults.failures -= 1;
                self.end_hook(brokers, broker, index, false)?;
            }
            Action::HangHook(broker, index) => {
                self.faults.hangs -= 1;
                self.processes[broker].hooks[index].hangs = true;
            }
            Action::Ask(broker, operation) => {
                self.operations
                    .retain(|other| *other != (broker, operation));
                self.ask(brokers, broker, operation)?;
            }
            Action::Crash(broker) => {
                self.faults.crashes -= 1;
                self.processes[broker] = Process::default();
            }
            Action::Expire(broker) => {
                let session = self.session_of(brokers, broker).unwrap();
                self.leave(brokers, session, SessionEnd::Expired);
            }
            Action::Restart(broker) => self.start(brokers, broker)?,
            Action::Wait => self.wait(brokers)?,
        }
        self.trim(brokers);
        let served: Vec<KeyRange> = self.served(brokers).collect();
        let is_shared = |index: usize| {
            served[..index]
                .iter()
                .any(|keys| keys.overlaps(served[index]))
        };
        if (0..served.len()).any(is_shared) {
            return Err("two brokers serve the same keys");
        }
        Ok(())
    }

    /// Starts a process, which reads the whole log at once.
    fn start(&mut self, brokers: &mut Brokers, broker: usize) -> Result<(), Violation> {
        self.processes[broker] = Process {
            state: Some(brokers.start(broker, self.now)),
            calls: vec![Call::Register],
            ..Process::default()
        };
        while self.processes[broker].read < self.length() {
            self.read(brokers, broker)?;
        }
        self.deliver(brokers, broker, Event::CaughtUp(self.next_position()))
    }

    fn ask(
        &mut self,
        brokers: &mut Brokers,
        broker: usize,
        operation: Operation,
    ) -> Result<(), Violation> {
        let all = &brokers.scope.operations;
        let ticket = match operation {
            Operation::Create => 100,
            Operation::Assign(index) => 101 + index,
            _ => all
                .iter()
                .position(|other| *other == (broker, operation))
                .unwrap(),
        };
        let ticket = Ticket(ticket as u64);
        let process = &mut self.processes[broker];
        match operation {
            _ if process.state.is_none() => {}
            Operation::Undrain => {}
            Operation::Close => process.is_closing = true,
            _ => process.unanswered.push(ticket),
        }
        self.deliver(brokers, broker, Event::Ask(ticket, operation))
    }

    fn read(&mut self, brokers: &mut Brokers, broker: usize) -> Result<(), Violation> {
        let read = &mut self.processes[broker].read;
        let payload = self.log[*read - self.trimmed];
        *read += 1;
        let position = Position::new(*read as u64);
        self.deliver(brokers, broker, Event::Read(position, payload))
    }

    fn end_hook(
        &mut self,
        brokers: &mut Brokers,
        broker: usize,
        index: usize,
        is_ok: bool,
    ) -> Result<(), Violation> {
        let process = &mut self.processes[broker];
        let hook = process.hooks.remove(index);
        if hook.kind == "release" || hook.kind == "acquire" && !is_ok {
            process.open.retain(|keys| *keys != hook.keys);
        }
        self.deliver(brokers, broker, Event::HookDone(hook.id, is_ok))
    }

    /// Advances time to the next timer, and wakes the brokers that have one then.
    fn wait(&mut self, brokers: &mut Brokers) -> Result<(), Violation> {
        let timers = self.running().filter_map(|(broker, process)| {
            Some((brokers.states.get(process.state?).wakes_at?, broker))
        });
        let timers: Vec<(Tick, usize)> = timers.collect();
        let next = timers.iter().map(|(at, _)| *at).min();
        let Some(next) = next.filter(|next| next.since(Tick::ZERO) <= RECOVERY_LIMIT) else {
            return self.unfinished(brokers).map_or(Ok(()), Err);
        };
        self.now = self.now.max(next);
        for (_, broker) in timers.into_iter().filter(|(at, _)| *at == next) {
            self.deliver(brokers, broker, Event::Wake)?;
            // A periodic member list changes nothing, and its order would only multiply the states.
            while matches!(self.processes[broker].calls[..], [Call::Members(_)]) {
                self.call(brokers, broker)?;
            }
        }
        Ok(())
    }

    fn deliver(
        &mut self,
        brokers: &mut Brokers,
        broker: usize,
        event: Event,
    ) -> Result<(), Violation> {
        let Some(state) = self.processes[broker].state else {
            return Ok(());
        };
        let (state, outputs) = brokers.step(state, self.now, event);
        self.processes[broker].state = Some(state);
        let mut renewed = None;
        for output in outputs.iter() {
            let process = &mut self.processes[broker];
            match *output {
                Output::Append(entry) => process.appends.push(entry),
                Output::Call(call) => process.calls.push(call),
                Output::Renew(session) => renewed = Some(session),
                Output::Hook(hook) => self.begin_hook(brokers, broker, hook)?,
                Output::CancelPreparation(keys) => {
                    process
                        .hooks
                        .retain(|hook| (hook.kind, hook.keys) != ("prepare", keys));
                }
                Output::Answer(ticket) => {
                    let index = process.unanswered.iter().position(|other| *other == ticket);
                    process
                        .unanswered
                        .remove(index.ok_or("a command is answered twice")?);
                }
                Output::Closed => process.close()?,
            }
        }
        renewed.map_or(Ok(()), |session| {
            let is_alive = brokers.member_lists.get(self.members).is_alive(session);
            self.deliver(brokers, broker, Event::Renewed(session, is_alive))
        })
    }

    fn begin_hook(
        &mut self,
        brokers: &Brokers,
        broker: usize,
        hook: RunningHook,
    ) -> Result<(), Violation> {
        let is_held = self.running().any(|(_, process)| {
            let overdue = &brokers.states.get(process.state.unwrap()).overdue;
            let mut held = process.open.iter().filter(|keys| !overdue.contains(keys));
            held.any(|keys| keys.overlaps(hook.keys))
        });
        let process = &mut self.processes[broker];
        match hook.kind {
            _ if process.hooks.iter().any(|other| other.keys == hook.keys) => {
                return Err("two hooks of one bundle run at once");
            }
            "acquire" if is_held => return Err("keys are acquired before their release has ended"),
            "acquire" => {
                process.open.push(hook.keys);
                process.open.sort();
            }
            "release" | "split" if !process.open.contains(&hook.keys) => {
                return Err("a hook is called for a bundle that was not acquired");
            }
            _ => {}
        }
        process.hooks.push(hook);
        Ok(())
    }

    /// Drops the payloads that all brokers have read, unless one may restart and read them again.
    fn trim(&mut self, brokers: &Brokers) {
        let may_restart = self.faults.crashes > 0
            || self
                .operations
                .iter()
                .any(|(_, operation)| *operation == Operation::Close)
            || self
                .processes
                .iter()
                .any(|process| process.is_closing || process.state.is_none());
        if !(brokers.scope.restarts && may_restart) {
            let read = self.running().map(|(_, process)| process.read).min();
            let read = read.unwrap_or(self.length());
            self.log.drain(..read - self.trimmed);
            self.trimmed = read;
        }
    }

    fn running(&self) -> impl Iterator<Item = (usize, &Process)> {
        let processes = self.processes.iter().enumerate();
        processes.filter(|(_, process)| process.state.is_some())
    }

    fn served(&self, brokers: &Brokers) -> impl Iterator<Item = KeyRange> {
        let states = self.processes.iter().filter_map(|process| process.state);
        states.flat_map(|state| brokers.states.get(state).serves.iter().copied())
    }

    fn session_of(&self, brokers: &Brokers, broker: usize) -> Option<SessionToken> {
        brokers
            .member_lists
            .get(self.members)
            .session_of(&name(broker))
    }

    const fn length(&self) -> usize {
        self.trimmed + self.log.len()
    }

    const fn next_position(&self) -> Position {
        Position::new(self.length() as u64 + 1)
    }
}

impl Process {
    /// Ends the process. What it has sent still arrives.
    fn close(&mut self) -> Result<(), Violation> {
        let has_hook = |keys: &KeyRange| self.hooks.iter().any(|hook| hook.keys == *keys);
        if !self.open.iter().all(has_hook) {
            return Err("a broker closes without calling release");
        }
        if !self.unanswered.is_empty() {
            return Err("a broker closes without answering a command");
        }
        *self = Self {
            appends: std::mem::take(&mut self.appends),
            calls: std::mem::take(&mut self.calls),
            ..Self::default()
        };
        Ok(())
    }
}
