//! Carries a [deadline](crate::protocol::requests::deadlines) to the broker at which a move waits.

use super::Machine;
use crate::state::{Change, Offer};
use crate::table::Notice;

impl Machine {
    /// Starts the moves of a batch that are behind their deadline.
    pub(super) fn expedite_late_moves(&mut self, batch: u64) {
        let view = &self.view;
        // Otherwise no slot is taken. The moves wait for something else, such as `prepare`.
        let may_lack_slots =
            view.table.in_flight().next().is_some() || !view.table.attempts().bundles.is_empty();
        let output = &mut self.output;
        self.deadlines
            .check(view, &self.operations, output, batch, |bundle, row| {
                let Some(owner) = row.record.holder().map(|holder| &holder.broker) else {
                    return false;
                };
                self.bundles.expedite(bundle, row.version);
                let starter = view.table.offer(bundle).and_then(Offer::destination);
                // Without an offer, only an owner that leaves has a move to start.
                let starter = starter.or((!view.is_destination(owner)).then_some(owner));
                match starter {
                    Some(starter) if *starter == view.me => true,
                    Some(_) if may_lack_slots => {
                        let notice = Notice::Requested.to_change(bundle, &view.me, row.version);
                        self.appends.append_notice(notice);
                        true
                    }
                    _ => false,
                }
            });
    }

    /// Handles another broker's notice that a move must start now, by exempting it from the limit
    /// on concurrent moves.
    pub(super) fn on_move_requested(&mut self, notice: &Change) {
        let view = &self.view;
        let bundle = &notice.bundle;
        let row = view.table.get(bundle);
        if self
            .bundles
            .is_involved(view, bundle, row, view.table.offer_for(bundle, row))
        {
            self.bundles.expedite(bundle, notice.expected);
        }
    }
}
