//! The command `place` without an expected version, for which any owner will do.
//!
//! Brokers that start together all place the same bundles, and the log accepts only the first
//! assignment of each. The other brokers then wait for that assignment, as if it were their own.
//!
//! A broker whose entry lost does not probe an owner that a current member list shows as alive. So
//! if it reads the log late, its `place` can succeed although the owner has crashed since, and only
//! its lease is left. While the list is outdated, such as just after a broker has joined, it does
//! probe a winner that already owns the bundle. Protocol version 1 has no probes.
//!
//! A `place` is superseded if a jump to a snapshot hides whether the log accepted its entry, because
//! a second assignment could undo an unload. The exception is a `place` that first had to wait for an
//! unload. It [steers](super::steering) the bundle, so it can undo a second unload after such a jump.

use crate::ids::{BrokerId, BundleId};
use crate::protocol::appends::lane::OperationId;
use crate::protocol::io::answer::Refused;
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

    /// Continues a `place` whose entry was rejected as stale. The request keeps its deadline.
    /// Returns `false` if it cannot continue, and must fail.
    pub(super) fn continue_place(&mut self, ticket: Ticket, bundle: &BundleId) -> bool {
        let record = self.view.table.get(bundle).map(|row| &row.record);
        if let Some(winner) = record.and_then(|record| self.live_winner(record)) {
            // A new `place` would probe the owner. A probe changes the bundle's version, so the
            // winner's next command could conflict with it.
            let id = self.operations.follow(bundle, Goal::OwnedBy(winner));
            self.wait_for_any_owner(id, ticket);
            return true;
        }
        self.check_accepts_commands().is_ok() && self.place(ticket, bundle).is_ok()
    }

    /// Returns the broker that a bundle with this record is being assigned to, or its owner if a
    /// current member list shows that owner's session.
    fn live_winner(&self, record: &Record) -> Option<BrokerId> {
        let members = &self.view.members;
        match record {
            Record::Assigning { destination } => {
                Destination::from_name(destination).broker().cloned()
            }
            Record::Owned { owner } if members.is_current() => {
                let is_alive = members.list()?.is_alive(owner.session);
                is_alive.then(|| owner.broker.clone())
            }
            _ => None,
        }
    }

    fn wait_for_any_owner(&mut self, id: OperationId, ticket: Ticket) {
        self.operations.join_as_place(id, ticket);
        self.operations.check(self.view, self.output, id);
    }
}
