//! Steps the protocol and starts its effects, on one thread at a time.

use super::balancing::BalancerHandle;
use super::compaction::{Compaction, LogState};
use super::core::Core;
use super::effects::Effects;
use super::handler::HookCall;
use super::queue::Event;
use super::trace::{self, StateTrace};
use crate::clock::{Tick, UnixTime};
use crate::ids::{Epoch, Position};
use crate::log::{Append, Payload, TailItem};
use crate::pending::Completer;
use crate::protocol::{CloseReport, Effect, Input, Protocol};
use crate::state::Entry;
use crate::sync::Mutex;
use std::ops::ControlFlow;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::{mem, vec};

/// Steps the protocol and starts its effects, on whichever thread has the right to drive.
#[derive(Debug)]
pub(super) struct Driver {
    pub(super) core: Arc<Core>,
    /// Guards what only the driving thread uses; none once the broker has ended, so that no thread
    /// that is held up keeps the log. The driving thread holds it for its whole batch, and locks
    /// everything else inside.
    stepper: Mutex<Option<Stepper>>,
}

/// What only the driving thread uses.
#[derive(Debug)]
struct Stepper {
    effects: Effects,
    compaction: Compaction,
    /// The balancer, if this broker has one.
    balancer: Option<Arc<BalancerHandle>>,
    trace: StateTrace,
    /// The epoch in which this broker acted as leader after the last step.
    acting_epoch: Option<Epoch>,
    /// Callers that wait until this broker may get bundles again.
    drain_ends: Vec<Completer<()>>,
    /// The emptied list of the last effects.
    spare: Vec<Effect>,
    end: End,
}

/// How a broker ended: with a report if it has closed, without one if it was stopped.
type End = Option<CloseReport>;

impl Driver {
    /// Starts the `first` effects of the protocol.
    pub(super) fn new(
        core: Arc<Core>,
        effects: Effects,
        compaction: Compaction,
        balancer: Option<Arc<BalancerHandle>>,
        first: Vec<Effect>,
    ) -> Self {
        let mut stepper = Stepper {
            effects,
            compaction,
            balancer,
            trace: StateTrace::new(core.broker.clone()),
            acting_epoch: None,
            drain_ends: Vec::new(),
            spare: Vec::new(),
            end: None,
        };
        let _ = stepper.start(&core, first);
        // After the first step the next timer is known.
        core.queue.push(Event::Input(Input::Wake));
        Self {
            core,
            stepper: Mutex::new(Some(stepper)),
        }
    }

    /// Handles a batch of the queue. A panic poisons the broker.
    pub(super) fn drive(&self, batch: Vec<Event>) {
        let mut stepper = self.stepper.lock();
        let Some(stepper) = stepper.as_mut() else {
            return;
        };
        let outcome = catch_unwind(AssertUnwindSafe(|| stepper.run_batch(&self.core, batch)));
        self.core.queue.push_hooks(&mut stepper.effects.hooks);
        match outcome {
            Ok(ControlFlow::Continue(next_timer)) => return self.core.queue.end_batch(next_timer),
            Ok(ControlFlow::Break(end)) => stepper.end = end,
            Err(_) => {
                self.core.poison();
                trace::panicked(&self.core.broker);
            }
        }
        // No thread drives after this one. The standby thread does the rest.
        self.core.queue.close();
    }

    /// Ends the broker, or the parts of one that could not start: answers all who wait, and closes
    /// the queues of its threads. One that has closed waits for its last calls of the registry.
    pub(super) fn end(&self, wait_for_registry: impl FnOnce()) {
        self.core.queue.close();
        let Some(mut stepper) = self.stepper.lock().take() else {
            return;
        };
        stepper.effects.registry_calls = None;
        if stepper.end.is_some() {
            wait_for_registry();
        }
        self.core.end(&stepper.end.take().unwrap_or_default());
        if let Some(balancer) = &stepper.balancer {
            balancer.stop();
        }
    }
}

impl Stepper {
    /// Handles the events, unless the broker ends. Says when the next timer is due.
    fn run_batch(&mut self, core: &Arc<Core>, batch: Vec<Event>) -> ControlFlow<End, Option<Tick>> {
        let mut batch = batch.into_iter();
        while let Some(event) = self.end_hooks(core, &mut batch)? {
            match event {
                Event::Input(input) => self.step(core, input)?,
                Event::ReadFailed(error) => {
                    trace::read_failed(&error);
                    core.progress.fail(error);
                    self.step(core, Input::ReadFailed)?;
                }
                Event::EndDrain(completer) => {
                    let now = core.clock.now();
                    self.drain_ends.push(completer);
                    self.step_by(core, now, |protocol| protocol.end_drain(now))?;
                    self.step(core, Input::Wake)?;
                }
                Event::Merge(ticket, merge, deadline) => {
                    let now = core.clock.now();
                    self.step_by(core, now, |protocol| {
                        protocol.merge(now, ticket, merge, deadline)
                    })?;
                }
                Event::Progress(id) => core.protocol.write().hook_progressed(core.clock.now(), id),
                Event::Stop => return ControlFlow::Break(None),
            }
        }
        // What the steps have gathered shares entries.
        let effects = core.protocol.write().send();
        self.start(core, effects)?;
        ControlFlow::Continue(self.check_compaction(core))
    }

    /// Handles the ends of hooks that come next, and takes out the event after them. They come by
    /// the thousand and seldom have effects, so they share the lock and a look at the clock.
    fn end_hooks(
        &mut self,
        core: &Arc<Core>,
        batch: &mut vec::IntoIter<Event>,
    ) -> ControlFlow<End, Option<Event>> {
        let mut count = 0;
        while let Some(Event::Input(end @ Input::HookDone { .. })) = batch.as_slice().get(count) {
            trace::of_input(end, &core.failed_hooks);
            count += 1;
        }
        let mut ends = batch.by_ref().take(count);
        while ends.len() > 0 {
            let now = core.clock.now();
            let inputs = ends.by_ref().filter_map(Event::into_input);
            self.step_by(core, now, |protocol| protocol.step_gathering(now, inputs))?;
        }
        ControlFlow::Continue(batch.next())
    }

    /// Steps the protocol with one input.
    fn step(&mut self, core: &Arc<Core>, input: Input) -> ControlFlow<End> {
        trace::of_input(&input, &core.failed_hooks);
        if let Input::Tail(TailItem::Payload {
            payload: Payload::Entry(entry),
            ..
        }) = &input
        {
            self.compaction.note(entry);
        }
        let is_from_registry = matches!(input, Input::Registry(_));
        let entry = self
            .balancer
            .as_ref()
            .and_then(|balancer| Some((Arc::clone(balancer), entry_of(&input)?)));
        let now = core.clock.now();
        // The registry answers every few seconds, and before the first entry.
        let time = is_from_registry.then(UnixTime::now);
        self.step_by(core, now, |protocol| {
            if let Some(time) = time {
                protocol.tell_time(now, time);
            }
            let effects = protocol.step_gathering(now, [input]);
            if is_from_registry {
                core.outages.watch(now, protocol);
            }
            if let Some((balancer, (position, entry))) = entry {
                balancer.note_entry(now, protocol, position, &entry);
            }
            effects
        })
    }

    /// Takes a step, starts its effects, and notifies those who wait for what has changed.
    fn step_by(
        &mut self,
        core: &Arc<Core>,
        now: Tick,
        step: impl FnOnce(&mut Protocol) -> Vec<Effect>,
    ) -> ControlFlow<End> {
        let mut protocol = core.protocol.write();
        protocol.reuse(mem::take(&mut self.spare));
        let before = protocol.table().next();
        let effects = step(&mut protocol);
        let preparations = protocol.take_preparations();
        let is_ready = protocol.is_ready(now);
        let acting_epoch = protocol.acting_epoch();
        let next = protocol.table().next();
        drop(protocol);
        if next != before {
            core.replies.answer_applied(next);
        }
        for preparation in preparations {
            trace::of_preparation(&preparation);
            self.effects.hooks.push(HookCall::Preparation(preparation));
        }
        self.start(core, effects)?;
        if trace::EMITS {
            self.trace.update(&core.protocol.read(), is_ready);
        }
        // The clock may have moved on since the step began.
        if is_ready && core.replies.awaits_ready() && core.is_ready() {
            core.replies.answer_ready();
        }
        if !self.drain_ends.is_empty() && core.protocol.read().is_destination(&core.broker) {
            for completer in self.drain_ends.drain(..) {
                completer.complete(());
            }
        }
        if acting_epoch != mem::replace(&mut self.acting_epoch, acting_epoch)
            && let Some(balancer) = &self.balancer
        {
            balancer.wake();
        }
        ControlFlow::Continue(())
    }

    /// Starts the effects in order, until the broker closes.
    fn start(&mut self, core: &Arc<Core>, mut effects: Vec<Effect>) -> ControlFlow<End> {
        for effect in effects.drain(..) {
            trace::of_effect(&effect);
            match effect {
                Effect::Append { entry, guard } => {
                    self.effects.append(core, Append { entry, guard })
                }
                Effect::RunHook { id, hook } => self.effects.hooks.push(HookCall::Hook(id, hook)),
                Effect::Answer { ticket, answer } => core.replies.answer(ticket, answer),
                Effect::Applied(applied) => {
                    core.listeners.notify(applied.outcome.iter().flatten());
                }
                Effect::Jumped { changes, .. } => core.listeners.notify(&changes),
                Effect::Closed(report) => return ControlFlow::Break(Some(report)),
                registry_call => self.effects.call_registry(registry_call),
            }
        }
        if effects.capacity() > 0 {
            self.spare = effects;
        }
        ControlFlow::Continue(())
    }

    /// Compacts the log if it is time, once for each batch. Says when the next timer is due.
    fn check_compaction(&mut self, core: &Core) -> Option<Tick> {
        let protocol = core.protocol.read();
        let table = protocol.table();
        let state = LogState {
            epoch: protocol.epoch(),
            next: table.next(),
            rows: u64::try_from(table.row_count()).unwrap_or(u64::MAX),
        };
        let next_timer = protocol.next_wake();
        drop(protocol);
        self.compaction.check(core.clock.now(), state);
        next_timer
    }
}

/// The entry of an input, if it has one.
fn entry_of(input: &Input) -> Option<(Position, Arc<Entry>)> {
    match input {
        Input::Tail(TailItem::Payload {
            position,
            payload: Payload::Entry(entry),
        }) => Some((*position, Arc::clone(entry))),
        _ => None,
    }
}
