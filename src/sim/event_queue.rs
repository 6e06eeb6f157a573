//! Virtual time and the queue of scheduled events.

use crate::clock::{Clock, ManualClock, Tick};
use std::collections::BTreeMap;
use std::time::Duration;

/// A queue of events, ordered by virtual time. Events with the same time run in the order in which
/// they were scheduled, so a run depends on its seed alone.
#[derive(Debug)]
pub(super) struct EventQueue<E> {
    clock: ManualClock,
    events: BTreeMap<(Tick, u64), E>,
    scheduled: u64,
}

impl<E> EventQueue<E> {
    pub(super) fn new(clock: ManualClock) -> Self {
        Self {
            clock,
            events: BTreeMap::new(),
            scheduled: 0,
        }
    }

    /// Returns the current virtual time, without the offset and drift of any broker's clock.
    pub(super) fn now(&self) -> Tick {
        self.clock.now()
    }

    pub(super) fn schedule(&mut self, after: Duration, event: E) {
        self.schedule_at(self.now().after(after), event);
    }

    /// Schedules an event at `at`, or now if that is past.
    pub(super) fn schedule_at(&mut self, at: Tick, event: E) {
        self.scheduled += 1;
        let at = at.max(self.now());
        self.events.insert((at, self.scheduled), event);
    }

    /// Pops the next event if it is due by `until`, and advances the clock to it.
    pub(super) fn next(&mut self, until: Tick) -> Option<E> {
        let (&(at, _), _) = self.events.first_key_value()?;
        if at > until {
            return None;
        }
        self.clock.set(at);
        self.events.pop_first().map(|(_, event)| event)
    }

    /// Cancels the events for which `keep` returns `false`.
    pub(super) fn retain(&mut self, keep: impl Fn(&E) -> bool) {
        self.events.retain(|_, event| keep(event));
    }

    /// Advances the clock to `until`, without processing events.
    pub(super) fn advance_to(&mut self, until: Tick) {
        self.clock.set(until);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_ordered_by_time_then_by_insertion() {
        let mut queue = EventQueue::new(ManualClock::default());
        queue.schedule(Duration::from_secs(2), 'c');
        queue.schedule(Duration::from_secs(1), 'a');
        queue.schedule(Duration::from_secs(1), 'b');
        let until = Tick::ZERO.after(Duration::from_secs(1));
        assert_eq!(queue.next(until), Some('a'));
        assert_eq!(queue.next(until), Some('b'));
        assert_eq!(queue.next(until), None);
        assert_eq!(queue.now(), until);
        queue.schedule_at(Tick::ZERO, 'd');
        assert_eq!(queue.next(until), Some('d'), "the past is now");
    }
}
