//! The output of a step: commands, timers and counters.

use crate::clock::Tick;
use crate::protocol::io::Ticket;
use crate::protocol::io::answer::Answer;
use crate::protocol::io::counters::Counters;
use crate::protocol::io::event::{Command, RegistryCall};
use crate::protocol::io::hook::HookId;
use crate::protocol::io::timers::{Timer, Timers};
use std::vec::Drain;

/// Collects the commands and timers of all parts.
#[derive(Debug, Default)]
pub(crate) struct Output {
    commands: Vec<Command>,
    hook_count: u64,
    pub(crate) timers: Timers,
    pub(crate) counters: Counters,
}

impl Output {
    pub(crate) fn push(&mut self, command: Command) {
        self.commands.push(command);
    }

    pub(crate) fn call(&mut self, call: RegistryCall) {
        self.push(Command::Registry(call));
    }

    /// Allocates the ID of the next hook run.
    pub(crate) const fn next_hook(&mut self) -> HookId {
        self.hook_count += 1;
        HookId(self.hook_count)
    }

    pub(crate) fn set(&mut self, at: Tick, timer: Timer) {
        self.timers.set(at, timer);
    }

    pub(crate) fn answer_command(&mut self, ticket: Ticket, answer: Answer) {
        self.counters.count_command(&answer);
        self.push(Command::Answer { ticket, answer });
    }

    pub(crate) fn answer_lookup(&mut self, ticket: Ticket, answer: Answer) {
        self.counters.count_lookup(&answer);
        self.push(Command::Answer { ticket, answer });
    }

    /// Moves the collected commands into `buffer`, and discards what the buffer held before.
    pub(crate) fn move_commands(&mut self, buffer: &mut Vec<Command>) {
        buffer.clear();
        std::mem::swap(&mut self.commands, buffer);
    }

    /// Takes the commands, in order.
    pub(crate) fn drain(&mut self) -> Drain<'_, Command> {
        self.commands.drain(..)
    }
}
