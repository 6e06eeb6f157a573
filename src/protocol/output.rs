//! What a step leaves behind: effects, timers and counts.

use super::answer::Answer;
use super::counters::Counters;
use super::hook::{HookId, Preparation};
use super::io::{Effect, Ticket};
use super::timers::{Timer, Timers};
use crate::clock::Tick;

/// Where all parts write what is to be done, now or later.
#[derive(Debug, Default)]
pub(super) struct Output {
    effects: Vec<Effect>,
    pub(super) preparations: Vec<Preparation>,
    hook_count: u64,
    pub(super) timers: Timers,
    pub(super) counters: Counters,
}

impl Output {
    /// Asks for an effect, after those before it.
    pub(super) fn push(&mut self, effect: Effect) {
        self.effects.push(effect);
    }

    /// Whether nothing is to be done at once.
    pub(super) const fn is_empty(&self) -> bool {
        self.effects.is_empty() && self.preparations.is_empty()
    }

    /// Names the next run of a hook.
    pub(super) const fn next_hook(&mut self) -> HookId {
        self.hook_count += 1;
        HookId(self.hook_count)
    }

    /// Sets a timer.
    pub(super) fn set(&mut self, at: Tick, timer: Timer) {
        self.timers.set(at, timer);
    }

    pub(super) fn answer_command(&mut self, ticket: Ticket, answer: Answer) {
        self.counters.count_command(&answer);
        self.push(Effect::Answer { ticket, answer });
    }

    pub(super) fn answer_look_up(&mut self, ticket: Ticket, answer: Answer) {
        self.counters.count_look_up(&answer);
        self.push(Effect::Answer { ticket, answer });
    }

    /// Takes an emptied list back, to use its memory again.
    pub(super) fn reuse(&mut self, empty: Vec<Effect>) {
        if self.effects.capacity() == 0 {
            self.effects = empty;
        }
    }

    /// Takes out the effects, in order.
    pub(super) fn take_effects(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.effects)
    }
}
