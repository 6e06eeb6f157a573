//! The end of a drain of this broker.

use super::Machine;

impl Machine {
    /// Ends a drain of this broker, if there is one.
    pub(super) fn undo_drain(&mut self) {
        let session = self.view.session.token();
        if self.view.leaving.end_drain(session) {
            self.view.session.is_outdated = session.is_some();
            self.touch_own();
            self.membership().register();
        }
    }
}
