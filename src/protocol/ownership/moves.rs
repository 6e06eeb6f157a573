//! Starts planned moves at the [pace](super::pace), and follows them until their keys are served.
//!
//! A pause begins with the change to `Releasing`, so the broker that writes that change holds the
//! slot: the destination of an offer, an owner that hands over without one, or the broker that was
//! asked to unload. A [deadline](crate::protocol::requests::deadlines) lets a move start without a
//! free slot.

use super::Ownership;
use super::local::Stage;
use super::pace::{MOVES_MIN, Slot};
use crate::ids::{BrokerId, BundleId, Fence, Holder, Position};
use crate::protocol::appends::lane::Purpose;
use crate::protocol::session::view::BrokerView;
use crate::state::{Record, Row, Scope, State};
use crate::table::Destination;
use std::time::Duration;

/// If no move from a closing broker has ended for this long, the destination starts all remaining
/// moves from it. This is for closing brokers of release 0.4.0 or earlier, which do not ask
/// destinations to hurry when their deadline nears.
const CLOSING_PATIENCE: Duration = Duration::from_secs(5);

/// A planned move that this broker has started.
#[derive(Debug)]
pub(super) struct Move {
    slot: Slot,
    /// The version of the row before the move.
    version: Position,
    /// The fencing token of the old owner.
    fence: Fence,
    /// The broker that the bundle moves to, or `None` if the move has no destination or its
    /// destination is a reserved name.
    destination: Option<BrokerId>,
    /// Whether a command's entry for this move is in flight. `Appends` tracks that only for the
    /// broker's own changes.
    pub(super) has_command: bool,
    /// The scope for which this move is the [trial of a drain](super::drain_probes), if it is one.
    pub(super) probes: Option<Scope>,
}

impl Ownership<'_> {
    /// Whether this broker has started to move the bundle from this version of its row.
    pub(super) fn is_moving(&self, bundle: &BundleId, row: &Row) -> bool {
        let work = self.bundles.local.pending(bundle);
        work.and_then(|work| work.moving.as_ref())
            .is_some_and(|moving| moving.version == row.version)
    }

    /// Returns whether a command for this version of the bundle's row is waiting for the limit on
    /// concurrent moves.
    pub(super) fn has_queued_command(&self, bundle: &BundleId, row: &Row) -> bool {
        let work = self.bundles.local.pending(bundle);
        work.and_then(|work| work.command.as_ref())
            .is_some_and(|queued| queued.change.expected == row.version)
    }

    /// Returns whether the limit on concurrent moves lets the bundle stop being served now. If not,
    /// the bundle is reconciled again when another move has ended.
    pub(super) fn may_move(&mut self, bundle: &BundleId, row: &Row) -> bool {
        let Some(owner) = row.record.holder() else {
            return true;
        };
        let work = self.bundles.local.pending(bundle);
        work.is_some_and(|work| work.urgent == Some(row.version))
            || self.is_moving(bundle, row)
            || self.preparations.pace.has_slot_for(&owner.broker, bundle)
            || self.is_out_of_time(owner)
    }

    fn is_out_of_time(&self, owner: &Holder) -> bool {
        let view = self.view;
        let source = &owner.broker;
        *source != view.me
            && self.preparations.pace.stalled_for(view.now, source) >= CLOSING_PATIENCE
            && !view.is_destination(source)
            && !view.is_standby(source)
    }

    /// Registers a planned move against the limit on concurrent moves. The caller appends the
    /// change to `Releasing`. Returns `None` if the bundle has no holder.
    pub(super) fn start_move(
        &mut self,
        bundle: &BundleId,
        row: &Row,
        destination: Option<&BrokerId>,
    ) -> Option<&mut Move> {
        let view = self.view;
        let source = &row.record.holder()?.broker;
        if !self.is_moving(bundle, row) {
            // An earlier move has failed, and the bundle has returned within one step.
            self.end_move(bundle, Some(row));
            let limit_min = || {
                if destination == Some(&view.me) {
                    share_of_destination(view, source)
                } else {
                    MOVES_MIN
                }
            };
            let destination = destination.and_then(|name| Destination::from_name(name).broker());
            self.bundles.local.pending_or_default(bundle).moving = Some(Move {
                slot: self.preparations.pace.start(view.now, source, limit_min),
                version: row.version,
                fence: row.fence,
                destination: destination.cloned(),
                has_command: false,
                probes: None,
            });
        }
        self.bundles.local.pending_mut(bundle)?.moving.as_mut()
    }

    /// Starts the bundle's queued command if it is its turn, and frees the slot of an ended move.
    pub(super) fn follow_move(&mut self, bundle: &BundleId, row: Option<&Row>) {
        let Some(work) = self.bundles.local.pending_mut(bundle) else {
            return;
        };
        work.urgent
            .take_if(|version| *version != Row::version_of(row));
        if let Some(moving) = &mut work.moving
            && moving.version != Row::version_of(row)
        {
            let pace = &mut self.preparations.pace;
            pace.on_entry(self.view.now, &mut moving.slot);
        }
        if let Some(expected) = work.command.as_ref().map(|queued| queued.change.expected) {
            // If the row has changed, the log rejects the command, which answers it.
            let row = row.filter(|row| row.version == expected);
            // A closing broker that runs out of time would be gone before the command's turn.
            let leaving = &self.view.leaving;
            let is_last_chance = leaving.is_closing() && leaving.skips_prepares();
            if is_last_chance || row.is_none_or(|row| self.may_move(bundle, row)) {
                self.start_command(bundle, row);
            }
        }

        let work = self.bundles.local.pending(bundle);
        if let Some(moving) = work.and_then(|work| work.moving.as_ref())
            && !row.is_some_and(|row| self.is_in_flight(bundle, row, moving))
        {
            self.end_move(bundle, row);
        }
    }

    fn start_command(&mut self, bundle: &BundleId, row: Option<&Row>) {
        let Some(queued) = self.bundles.take_queued_command(bundle) else {
            return;
        };
        let destination = queued.change.next.as_ref().and_then(Record::destination);
        if let Some(moving) = row.and_then(|row| self.start_move(bundle, row, destination)) {
            moving.has_command = true;
        }
        self.appends
            .append_change(queued.change, Purpose::Operation(queued.id));
    }

    fn is_in_flight(&self, bundle: &BundleId, row: &Row, moving: &Move) -> bool {
        if row.version == moving.version {
            return moving.has_command || self.appends.has_step(bundle, row);
        }
        let destination = moving.destination.as_ref();
        match &row.record {
            Record::Releasing { source, .. } => source.broker == moving.slot.source,
            Record::Assigning { destination: next } => Some(next) == destination,
            // A slow `acquire` is confirmed before it ends.
            _ if destination == Some(&self.view.me) => {
                matches!(self.bundles.stage(bundle), Some(Stage::Acquiring { .. }))
                    && !self.bundles.is_overdue(bundle)
            }
            _ => self.view.is_opening(bundle),
        }
    }

    fn end_move(&mut self, bundle: &BundleId, row: Option<&Row>) {
        let work = self.bundles.local.pending_mut(bundle);
        let Some(ended) = work.and_then(|work| work.moving.take()) else {
            return;
        };
        if let Some(probed) = &ended.probes {
            let probes = &mut self.preparations.drain_probes;
            probes.end(self.bundles, bundle, &ended.slot.source, probed);
        }
        let pace = &mut self.preparations.pace;
        if row.is_some_and(|row| row.record.state() == State::Owned && row.fence == ended.fence) {
            return pace.cancel(self.view.now, ended.slot);
        }
        // One entry starts the release, and one ends it. A new owner confirms with a third.
        let entries = if ended.destination.is_some() { 3 } else { 2 };
        pace.end(self.view.now, ended.slot, entries);
    }
}

/// Returns the minimum number of concurrent moves that one destination may start from `source`. All
/// peers of the source may be taking its bundles, so they divide its slots. Each gets at least two,
/// so that one hung hook does not block the rest.
fn share_of_destination(view: &BrokerView, source: &BrokerId) -> usize {
    let members = &view.members;
    let peers = members.destinations().len() - usize::from(members.has_destination(source));
    MOVES_MIN.div_ceil(peers.max(1)).max(2)
}
