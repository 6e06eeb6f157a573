//! What a step leaves behind: commands, timers and counters.

use super::answer::Answer;
use super::counters::Counters;
use super::event::{Command, RegistryCall};
use super::hook::HookId;
use super::io::Ticket;
use super::timers::{Timer, Timers};
use crate::clock::Tick;
use std::vec::Drain;

/// Where all parts write what is to be done, now or later.
#[derive(Debug, Default)]
pub(super) struct Output {
    commands: Vec<Command>,
    hook_count: u64,
    pub(super) timers: Timers,
    pub(super) counters: Counters,
}

impl Output {
    pub(super) fn push(&mut self, command: Command) {
        self.commands.push(command);
    }

    pub(super) fn call(&mut self, call: RegistryCall) {
        self.push(Command::Registry(call));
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
        self.push(Command::Answer { ticket, answer });
    }

    pub(super) fn answer_look_up(&mut self, ticket: Ticket, answer: Answer) {
        self.counters.count_look_up(&answer);
        self.push(Command::Answer { ticket, answer });
    }

    /// Takes the commands, in order.
    pub(super) fn drain(&mut self) -> Drain<'_, Command> {
        self.commands.drain(..)
    }
}
