//! A broker that cannot hand its bundles over gives up its session: it stops serving, runs `release`
//! while it still renews its lease, and then leaves. In any other order, the next owner could fence
//! storage before this broker has flushed.
//!
//! | cause | time for the releases | it registers again |
//! | --- | --- | --- |
//! | `close` has no time left for handovers | most of `close_reserve` | never |
//! | it is unhealthy, and its handovers have stalled | see [`health`](super::health) | when the check passes |
//! | it alone cannot use the log | `hook_limit` | when it has read something |
//! | the log is unreadable, or too new | `hook_limit` | never |
//! | a split hangs under protocol version 1 | `hook_limit` | at once |
//! | the drain of an empty broker ends | - | at once |

use super::Machine;
use crate::clock::Tick;
use crate::protocol::io::event::RegistryCall;
use crate::protocol::io::timers::Timer;

impl Machine {
    /// Stops serving, and ends the session when all bundles are released, or after `hook_limit`.
    pub(super) fn step_aside(&mut self) {
        self.step_aside_until(self.view.now.after(self.view.config.hook_limit));
    }

    /// Stops serving, and leaves when all bundles are released or the deadline has passed.
    pub(super) fn step_aside_until(&mut self, deadline: Tick) {
        let leaving = &mut self.view.leaving;
        let has_left = self.view.session.token().is_none() && !leaving.is_closing();
        if has_left
            || leaving
                .releases_until
                .is_some_and(|earlier| earlier <= deadline)
        {
            return;
        }
        leaving.releases_until = Some(deadline);
        self.output.set(deadline, Timer::Leave);
        // Takeovers from other brokers must not wait for these releases.
        self.resign();
        self.touch_own();
    }

    /// Ends the session of a broker that has stopped serving, or finishes its `close`, once its
    /// releases have ended or timed out.
    pub(super) fn leave_if_released(&mut self) {
        let Some(deadline) = self.view.leaving.releases_until else {
            return;
        };
        let is_late = self.view.now >= deadline;
        if self.view.leaving.is_closing() {
            // Nothing runs after `close`, so it also waits to release what is still being acquired.
            if is_late || self.bundles.is_idle() {
                self.close();
            }
        } else if is_late || !self.bundles.may_flush() {
            self.bundles.abandon_all(&self.view);
            self.end_session();
            self.reconcile();
        }
    }

    pub(super) fn resign(&mut self) {
        if let Some(leadership) = self.leadership.take() {
            self.output.call(RegistryCall::Resign(leadership.epoch));
        }
    }
}
