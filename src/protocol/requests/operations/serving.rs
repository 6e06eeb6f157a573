//! The last part of a command: waiting until the bundles that it created or moved are served.
//!
//! Usually `Owned` in the log means served. But the children of a split and a merged bundle are
//! owned from their creation, and a slow `acquire` is confirmed before it ends. If this broker is
//! the owner, it knows more. Otherwise it sends a
//! [probe](Destination::Probe).

use super::Operations;
use crate::ids::{BundleId, Fence};
use crate::protocol::appends::Appends;
use crate::protocol::appends::lane::OperationId;
use crate::protocol::io::answer::Answer;
use crate::protocol::io::output::Output;
use crate::protocol::ownership::bundles::Bundles;
use crate::protocol::requests::goal::{Goal, Subject};
use crate::protocol::requests::outgoing::bundles_at;
use crate::protocol::session::view::BrokerView;
use crate::protocol::signals;
use crate::state::{Offer, Record, Row};
use crate::table::Destination;
use smallvec::SmallVec;

/// An operation that is complete in the log, and waits until its bundles are served.
#[derive(Debug)]
pub(super) struct Finishing {
    answer: Answer,
    /// How many of the operation's bundles are not known to be served.
    missing: usize,
}

/// An operation's wait for one bundle.
#[derive(Debug)]
pub(super) struct Wait {
    pub(super) operation: OperationId,
    /// The fencing token of the owner that has been asked, with a probe, whether it serves the
    /// bundle.
    probed: Option<Fence>,
}

impl Operations {
    /// Completes an operation with `answer` once all `bundles` are served.
    pub(crate) fn finish_when_served(
        &mut self,
        output: &mut Output,
        id: OperationId,
        answer: Answer,
        bundles: Vec<BundleId>,
    ) {
        let operation = self.all.get_mut(&id).filter(|_| !bundles.is_empty());
        let Some(operation) = operation.filter(|operation| !operation.tickets.is_empty()) else {
            return self.finish(output, id, &answer);
        };
        let missing = bundles.len();
        operation.finishing = Some(Box::new(Finishing { answer, missing }));
        for bundle in bundles {
            let wait = Wait {
                operation: id,
                probed: None,
            };
            self.waits.entry(bundle.clone()).or_default().push(wait);
            self.touched.push(bundle);
        }
    }

    /// Completes the operations that wait for this bundle to be served, if it now is. Also fails a
    /// move to this broker if the bundle has failed here.
    pub(crate) fn check_served(
        &mut self,
        view: &BrokerView,
        bundles: &Bundles,
        appends: &mut Appends,
        output: &mut Output,
        bundle: &BundleId,
    ) {
        if self.waits.is_empty() && bundles.backoffs.is_empty() {
            return;
        }
        let row = view.table.get(bundle);
        // The retry may be on this broker again, so the row alone does not show the failure.
        if row.is_some_and(|row| bundles.backoff(bundle, row.fence).is_some())
            && let Some(id) = self.find_for_bundle(bundle, &Goal::OwnedBy(view.me.clone()))
        {
            self.finish(output, id, &Answer::Superseded { row: row.cloned() });
        }
        let Some(waits) = self.waits.get_mut(bundle) else {
            return;
        };
        let mut served = SmallVec::<[OperationId; 1]>::new();
        waits.retain_mut(|wait| {
            let id = wait.operation;
            let Some(operation) = self.all.get_mut(&id) else {
                return false;
            };
            let Some(Finishing { answer, missing }) = operation.finishing.as_deref_mut() else {
                return false;
            };
            // These commands did not cause the `acquire`, so they need not wait for a later offer.
            let is_observer = matches!(
                operation.subject,
                Subject::Drained(..) | Subject::Bundle(_, Goal::Served)
            );
            let is_moving_on = is_observer
                && row.is_some_and(|row| has_later_change(view, bundle, row))
                && !view.is_opening(bundle);
            let current = row
                .filter(|row| row.record.holder().is_some())
                .map(|row| row.fence);
            match (&operation.subject, &mut *answer) {
                (Subject::Bundle(_, Goal::OwnedBy(_)), Answer::Done { fence, .. })
                    if *fence != row.map(|row| row.fence) =>
                {
                    *answer = Answer::Superseded { row: row.cloned() };
                }
                _ if row.is_some_and(|row| {
                    wait.is_open(view, bundles, appends, (bundle, row), is_moving_on)
                }) =>
                {
                    return true;
                }
                (Subject::Bundle(_, Goal::Served), Answer::Done { fence, .. }) => match current {
                    Some(_) => *fence = current,
                    None => *answer = Answer::Superseded { row: row.cloned() },
                },
                _ => {}
            }
            // A caller that reads up to this position must know the version that the probe left.
            if let (Answer::Done { position, .. }, Some(_)) = (&mut *answer, wait.probed) {
                *position = Row::version_of(row).max(*position);
            }
            *missing -= 1;
            if *missing == 0 {
                served.push(id);
            }
            false
        });
        if waits.is_empty() {
            self.waits.remove(bundle);
        }
        for id in served {
            self.on_served(view, output, id);
        }
    }

    /// Answers an operation whose bundles are served. A drain is checked again instead: they may
    /// have come back to the drained broker.
    fn on_served(&mut self, view: &BrokerView, output: &mut Output, id: OperationId) {
        let Some(operation) = self.all.get_mut(&id) else {
            return;
        };
        let finishing = operation.finishing.take();
        if let (Subject::Drained(broker, _), Some(drain)) =
            (&operation.subject, self.drains.get_mut(&id))
        {
            drain.outgoing.extend(bundles_at(view, broker));
        } else if let Some(finishing) = finishing {
            self.finish(output, id, &finishing.answer);
        }
    }
}

impl Wait {
    /// Returns whether the operation must keep waiting, because the bundle is not known to be
    /// served. If only the owner can tell, this sends it a probe: an offer that the owner withdraws
    /// once it serves the bundle. `is_moving_on` ends the wait without a probe, because a later
    /// change of the bundle is already being prepared.
    fn is_open(
        &mut self,
        view: &BrokerView,
        bundles: &Bundles,
        appends: &mut Appends,
        (bundle, row): (&BundleId, &Row),
        is_moving_on: bool,
    ) -> bool {
        let holder = row.record.holder();
        let offer = view.table.offer_for(bundle, Some(row));
        // This offer may have replaced the probe without showing on the bundle.
        if self.probed.is_some() && view.table.merge_partner(bundle).is_some() {
            self.probed = None;
        }
        let offered = offer.and_then(Offer::destination);
        let destination = row
            .record
            .destination()
            .or(offered)
            .map(Destination::from_name);
        match (&row.record, offer) {
            (Record::Assigning { .. }, _) => destination != Some(Destination::Suspended),
            (Record::Releasing { .. }, _) => true,
            (Record::Owned { .. }, _) if destination.is_some_and(Destination::is_probe) => {
                self.probed = Some(row.fence);
                true
            }
            _ if holder.is_some() && holder == view.holder() => !bundles.serves(bundle, row.fence),
            _ if holder.is_some_and(|holder| view.has_ended(holder.session, row.version)) => true,
            _ if is_moving_on => false,
            (Record::Owned { .. }, None) if view.has_offers() && self.probed != Some(row.fence) => {
                if view.is_live(bundle.namespace()) {
                    let destination = signals::probe().clone();
                    appends.append_step(bundle, row, Record::Assigning { destination });
                }
                true
            }
            // A later command has replaced the probe, or is in its way.
            (Record::Owned { .. }, Some(_)) | (Record::Splitting { .. }, _) => {
                self.probed = None;
                view.has_offers()
            }
            // The probe is answered, the bundle is gone, or the protocol version has no probes.
            _ => false,
        }
    }
}

/// Whether a transfer, merge or split of an owned bundle is being prepared.
fn has_later_change(view: &BrokerView, bundle: &BundleId, row: &Row) -> bool {
    match (&row.record, view.table.offer(bundle)) {
        (Record::Splitting { source, .. }, _) => source.is_some(),
        (_, Some(_)) => !view
            .table
            .destination(bundle)
            .is_some_and(Destination::is_probe),
        (_, None) => false,
    }
}
