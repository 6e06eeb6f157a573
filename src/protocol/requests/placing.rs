//! The command `place` without an expected version, for which any owner will do.
//!
//! Brokers that start together all place the same bundles, and the log accepts only the first
//! assignment of each. The other brokers then wait for that assignment, as if it were their own.

use crate::ids::{BrokerId, BundleId};
use crate::protocol::appends::Resolution;
use crate::protocol::appends::lane::OperationId;
use crate::protocol::io::answer::{Answer, Refused};
use crate::protocol::io::{Action, Ticket};
use crate::protocol::requests::Requests;
use crate::protocol::requests::goal::Goal;
use crate::state::Record;
use crate::table::Destination;

impl Requests<'_> {
    /// Assigns a bundle unless it has a broker, and answers `ticket` when the bundle is served.
    pub(super) fn place(&mut self, ticket: Ticket, bundle: &BundleId) -> Result<(), Refused> {
        let id = self.change_bundle(bundle, None, Action::Assign { destination: None })?;
        self.wait_for_any_owner(id, ticket);
        Ok(())
    }

    /// Continues a `place` whose entry was stale, or was skipped by a jump to a snapshot. The
    /// request keeps its deadline.
    pub(super) fn continue_place(
        &mut self,
        ticket: Ticket,
        bundle: &BundleId,
        resolution: &Resolution,
    ) {
        // A new `place` would probe the owner. A probe changes the bundle's version, so the
        // winner's next command could conflict with it. A broker that has just read the winning
        // assignment knows as much as the winner, and needs no probe.
        if let (Resolution::Rejected(_), Some(broker)) = (resolution, self.chosen_broker(bundle)) {
            let id = self.operations.follow(bundle, Goal::OwnedBy(broker));
            return self.wait_for_any_owner(id, ticket);
        }
        let accepted = self.check_accepts_commands();
        if let Err(refused) = accepted.and_then(|()| self.place(ticket, bundle)) {
            self.output.answer_command(ticket, Answer::Refused(refused));
        }
    }

    /// Returns the broker that owns a bundle, or that the bundle is being assigned to.
    fn chosen_broker(&self, bundle: &BundleId) -> Option<BrokerId> {
        match &self.view.table.get(bundle)?.record {
            Record::Owned { owner } => Some(owner.broker.clone()),
            Record::Assigning { destination } => {
                Destination::from_name(destination).broker().cloned()
            }
            _ => None,
        }
    }

    fn wait_for_any_owner(&mut self, id: OperationId, ticket: Ticket) {
        self.operations.join_as_place(id, ticket);
        self.operations.check(self.view, self.output, id);
    }
}
