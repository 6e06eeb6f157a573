//! The moves in flight: starts them while slots are free, and withdraws those that have stalled.
//!
//! While storage is down, more than `moves_at_once_max` bundles can be unserved in three cases:
//!
//! - The leader's process started after the failed moves began, so it does not count them.
//! - A strategy unloads bundles without a destination. They count only once a client asks for them.
//! - The log was compacted while the destination started, so it missed its own registration. Until
//!   it restarts, it confirms each move before `acquire`, even if that hook then fails.

use super::routes::Routes;
use super::slots::Slots;
use crate::balance::cluster_view::Failures;
use crate::balance::in_flight::{self, InFlight};
use crate::balance::interruptions::Interruptions;
use crate::balance::{Config, Transfer};
use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId, Position};
use crate::table::Table;
use std::collections::{BTreeMap, BTreeSet};

/// The balancer's own requests, and the moves that the table shows.
#[derive(Debug, Default)]
pub(super) struct Moves {
    /// The requests that have no answer yet.
    pub(super) requested: BTreeMap<BundleId, Requested>,
    /// The moves in the table when it was last read.
    pub(super) in_table: BTreeMap<BundleId, InFlight>,
    /// The moves that this balancer has started, each with its source broker. A move is tracked
    /// until its bundle is served again.
    pub(super) interruptions: Interruptions<BrokerId>,
    /// The stalled offers whose withdrawal has no answer yet.
    withdrawing: BTreeSet<BundleId>,
    /// The bundles that were waiting for their assignment to be confirmed in the last round, each
    /// with the number of rounds for which it has waited.
    assigning: BTreeMap<BundleId, u32>,
}

#[derive(Debug)]
pub(super) struct Requested {
    pub(super) transfer: Transfer,
    pub(super) at: Tick,
}

/// An offer to a broker that has stopped answering offers. The oldest offer sorts first.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct StalledOffer<'a> {
    version: Position,
    bundle: &'a BundleId,
    from: &'a BrokerId,
    to: &'a BrokerId,
}

impl Moves {
    pub(super) fn read_table(&mut self, table: &Table, failures: &Failures) {
        self.in_table = in_flight::in_table(table, &failures.avoided, &failures.retried);
        self.interruptions.read_table(table);
    }

    /// Counts a move against the limits on concurrent moves until its bundle is served.
    pub(super) fn follow(&mut self, transfer: &Transfer) {
        let source = transfer.from.clone();
        self.interruptions
            .begin(&transfer.bundle, transfer.expected, source);
    }

    /// The bundles that are still unserved after the end of their move's command, with their sources.
    pub(super) fn stranded(&self) -> impl Iterator<Item = (&BundleId, &BrokerId)> {
        self.interruptions
            .unserved()
            .filter(|(bundle, _)| !self.requested.contains_key(*bundle))
    }

    /// Describes the [stranded](Self::stranded) bundles if they alone exhaust a limit on concurrent
    /// moves.
    pub(super) fn blockage(&self, limits: &Config) -> Option<String> {
        let (first, _) = self.stranded().next()?;
        let mut slots = Slots::default();
        for (_, source) in self.stranded() {
            slots.take([source].into_iter());
        }
        let limit = slots.exhausted_limit(limits)?;
        let count = self.stranded().count();
        Some(format!(
            "`{limit}` is used up by moved bundles that are not served yet ({count}, including \
             {first}); balancing resumes when they are served or suspended"
        ))
    }

    pub(super) fn transfers(&self) -> impl Iterator<Item = &Transfer> {
        self.requested.values().map(|request| &request.transfer)
    }

    /// Increments the number of rounds that each bundle has spent waiting for its assignment to be
    /// confirmed, and forgets the bundles that no longer wait.
    pub(super) fn count_round(&mut self, table: &Table) {
        let assigned = table
            .in_flight()
            .filter(|(_, row)| row.record.holder().is_none());
        let rounds = |bundle| {
            self.assigning
                .get(bundle)
                .map_or(1, |n| n.saturating_add(1))
        };
        self.assigning = assigned
            .map(|(bundle, _)| (bundle.clone(), rounds(bundle)))
            .collect();
    }

    /// Dequeues and returns the moves that fit within the limits on concurrent moves, and records
    /// them as requested. A dequeued move that `admit` refuses is dropped.
    pub(super) fn start(
        &mut self,
        now: Tick,
        queue: &mut Routes,
        limits: &Config,
        mut admit: impl FnMut(&Transfer) -> bool,
    ) -> Vec<Transfer> {
        let mut slots = self.slots();
        let mut started = Vec::new();
        while !slots.is_full(limits)
            && let Some(transfer) = queue.pop(|transfer| slots.is_free(transfer, limits))
        {
            if admit(&transfer) {
                slots.take(transfer.ends());
                self.follow(&transfer);
                started.push(transfer.clone());
                let bundle = transfer.bundle.clone();
                self.requested
                    .insert(bundle, Requested { transfer, at: now });
            }
        }
        started
    }

    /// Removes and returns the request for a bundle once it is answered. Returns `None` if there
    /// was no request, or if it withdrew an offer.
    pub(super) fn end(&mut self, bundle: &BundleId) -> Option<Requested> {
        if self.withdrawing.remove(bundle) {
            return None;
        }
        self.requested.remove(bundle)
    }

    pub(super) fn is_withdrawing(&self, bundle: &BundleId) -> bool {
        self.withdrawing.contains(bundle)
    }

    /// Counts the moves in flight that use up the limits on concurrent moves, in total and for each
    /// broker.
    pub(super) fn slots(&self) -> Slots {
        self.taken_slots(|_| true)
    }

    /// Returns whether every move in flight is an offer that its destination has stopped answering.
    /// This is also `true` if no move is in flight.
    pub(super) fn is_blocked(&self) -> bool {
        let mut asked = self.requested.keys();
        self.in_table
            .values()
            .all(|moving| moving.stalled.is_some())
            && asked.all(|bundle| self.in_table.contains_key(bundle))
    }

    /// Returns whether the table shows a move of this bundle that counts against the limits,
    /// whoever has started it.
    fn is_counted(&self, bundle: &BundleId) -> bool {
        self.in_table.get(bundle).is_some_and(|moving| {
            // A broker that keeps failing to open a bundle retries it without changing the table.
            let is_stuck = moving.from.is_none()
                && self.assigning.get(bundle).is_some_and(|rounds| *rounds > 1);
            !is_stuck || self.requested.contains_key(bundle)
        })
    }

    /// Counts what uses up the limits on concurrent moves: the moves in the table that `select`
    /// accepts, the requested moves that are not in the table yet, and the moved bundles that are
    /// still unserved.
    fn taken_slots(&self, select: impl Fn(&&InFlight) -> bool) -> Slots {
        let mut slots = Slots::default();
        for (bundle, moving) in &self.in_table {
            if select(&moving) && self.is_counted(bundle) {
                slots.take(moving.from.iter().chain([&moving.to]));
            }
        }
        for (bundle, source) in self.stranded() {
            if !self.is_counted(bundle) {
                slots.take([source].into_iter());
            }
        }
        for (bundle, Requested { transfer, .. }) in &self.requested {
            if !self.in_table.contains_key(bundle) {
                slots.take(transfer.ends());
            }
        }
        slots
    }

    /// Returns requests that withdraw stalled offers, newest first, to make room for queued moves.
    /// One offer is withdrawn for each move that is blocked by stalled offers alone. A destination
    /// might be slow rather than hung, so its oldest offer is kept unless nothing else can move.
    pub(super) fn withdraw_stalled(
        &mut self,
        queue: &Routes,
        is_worthwhile: impl Fn(&Transfer) -> bool,
        limits: &Config,
    ) -> Vec<Transfer> {
        if !self.withdrawing.is_empty() {
            return Vec::new();
        }
        let mut stalled = Vec::new();
        for (bundle, moving) in &self.in_table {
            // The answers to two requests about one bundle could not be told apart.
            if let (Some(version), Some(from)) = (moving.stalled, &moving.from)
                && !self.requested.contains_key(bundle)
            {
                stalled.push(StalledOffer {
                    version,
                    bundle,
                    from,
                    to: &moving.to,
                });
            }
        }
        if stalled.is_empty() {
            return Vec::new();
        }
        // No route can use more withdrawals than there are offers.
        let queued = queue.first_of_each(stalled.len());
        let queued = queued.filter(|transfer| is_worthwhile(transfer));
        stalled.sort_unstable();
        let mut seen = BTreeSet::new();
        let (oldest, spare) = stalled.into_iter().partition(|offer| seen.insert(offer.to));

        let mut chosen = self.make_room(queued.clone(), limits, spare);
        if chosen.is_empty() && self.is_blocked() {
            chosen = self.make_room(queued, limits, oldest);
            chosen.truncate(1);
        }
        let bundles = chosen.iter().map(|withdrawal| withdrawal.bundle.clone());
        self.withdrawing.extend(bundles);
        chosen
    }

    /// Returns a withdrawal for each `queued` move that only stalled offers keep from starting. It
    /// withdraws the newest of the `offers` that count against the limit that blocks the move.
    fn make_room<'a>(
        &self,
        queued: impl Iterator<Item = &'a Transfer>,
        limits: &Config,
        mut offers: Vec<StalledOffer<'_>>,
    ) -> Vec<Transfer> {
        let mut withdrawals = Vec::new();
        if offers.is_empty() {
            return withdrawals;
        }
        let slots = self.slots();
        let working = self.taken_slots(|moving| moving.stalled.is_none());
        for waiting in queued {
            // A withdrawal may waste a long warm-up, so it is only for a move that can then start.
            if !working.is_free(waiting, limits) {
                continue;
            }
            let is_in_the_way = |offer: &StalledOffer<'_>| match slots.busy_end(waiting, limits) {
                Some(busy) => busy == offer.from || busy == offer.to,
                None => slots.is_full(limits),
            };
            if let Some(newest) = offers.iter().rposition(is_in_the_way) {
                let offer = offers.remove(newest);
                withdrawals.push(Transfer {
                    bundle: offer.bundle.clone(),
                    expected: offer.version,
                    from: offer.from.clone(),
                    to: Some(offer.from.clone()),
                });
            }
        }
        withdrawals
    }
}
