//! A broker whose health check keeps failing hands its bundles over, as a closing one does. It then
//! ends its session, and registers again when the check passes. A drain that begins while it is
//! already leaving ends with that session.

use super::Machine;
use super::load::LOAD_WAIT_MAX;
use crate::protocol::io::event::Checkup;
use crate::protocol::requests::drain;

/// The number of consecutive failed health checks after which a broker leaves. It equals the number
/// of heartbeats per lease, so that a fault much shorter than a lease moves no bundles.
const FAILED_CHECKS_MAX: u32 = 3;

impl Machine {
    pub(super) fn on_checkup(&mut self, checkup: Checkup) {
        self.failed_checks = match checkup {
            Checkup::Passed => 0,
            Checkup::Failed | Checkup::TimedOut => self.failed_checks.saturating_add(1),
        };
        let view = &mut self.view;
        // A closing broker is already handing its bundles over, under its caller's deadline.
        let Some(session) = view.session.token().filter(|_| !view.leaving.is_closing()) else {
            return;
        };
        let patience = match checkup {
            // A process that cannot finish its check is unlikely to finish a `release`.
            Checkup::TimedOut => view.config.session_ttl.min(view.config.hook_limit),
            Checkup::Passed | Checkup::Failed => view.config.hook_limit,
        };
        let now = view.now;

        if let Some(since) = view.leaving.unhealthy_since {
            // Without progress, the broker's releases hang or retry in a loop, or its entries do
            // not reach the log. In the last case, bundles are still served, and their releases
            // need time.
            if now.since(since.max(self.bundles.release_activity_at)) >= patience {
                let has_served = self.bundles.serves_any();
                self.step_aside_until(if has_served { now.after(patience) } else { now });
            }
        } else if self.failed_checks >= FAILED_CHECKS_MAX {
            view.leaving.unhealthy_since = Some(now);
            drain::mark(view, &mut self.appends, &mut self.output, session);
            self.deadlines
                .add_departure(view, &mut self.output, &view.me, now.after(patience));
            self.resign();
            self.await_load(LOAD_WAIT_MAX);
            self.touch_own();
        }
    }

    /// Ends the session of an unhealthy broker that has handed everything over.
    pub(super) fn leave_if_handed_over(&mut self) {
        let view = &self.view;
        if view.leaving.is_unhealthy()
            && !view.leaving.is_closing()
            && view
                .holder()
                .is_some_and(|own| view.table.held_by(own).next().is_none())
            && !self.bundles.may_flush()
        {
            self.end_session();
            self.reconcile();
        }
    }
}
