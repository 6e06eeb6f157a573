//! Starts planned moves within the limits on concurrent moves.

use super::Balancer;
use crate::balance::in_flight::InFlight;
use crate::balance::{Config, Transfer};
use crate::ids::{BrokerId, BundleId, Position};
use crate::planner::Stall;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The number of moves in flight: in all, and from or to each broker.
#[derive(Debug, Default)]
struct Slots {
    total: usize,
    brokers: BTreeMap<BrokerId, usize>,
}

/// An offer to a broker that answers none. The oldest sorts first.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct StalledOffer<'a> {
    version: Position,
    bundle: &'a BundleId,
    from: &'a BrokerId,
    to: &'a BrokerId,
}

impl Slots {
    /// Returns an end of the move that has no free slot.
    fn busy_end<'a>(&self, transfer: &'a Transfer, limits: &Config) -> Option<&'a BrokerId> {
        let taken = |broker| self.brokers.get(broker).copied().unwrap_or(0);
        let mut ends = transfer.ends();
        ends.find(|broker| taken(*broker) >= limits.moves_per_broker_max)
    }

    const fn is_full(&self, limits: &Config) -> bool {
        self.total >= limits.moves_at_once_max
    }

    fn is_free(&self, transfer: &Transfer, limits: &Config) -> bool {
        !self.is_full(limits) && self.busy_end(transfer, limits).is_none()
    }

    /// Takes the slots for a move, if they are free.
    fn admit(&mut self, transfer: &Transfer, limits: &Config) -> bool {
        let is_free = self.is_free(transfer, limits);
        if is_free {
            self.take(transfer.ends());
        }
        is_free
    }

    fn take<'a>(&mut self, ends: impl Iterator<Item = &'a BrokerId>) {
        self.total += 1;
        for broker in ends {
            *self.brokers.entry(broker.clone()).or_default() += 1;
        }
    }
}

impl Balancer {
    /// Returns the moves to request now, within the limits for all brokers and for each one: the
    /// first move to each destination, then the others in the order of the plan.
    ///
    /// A transfer to the bundle's own owner withdraws a stalled offer that holds up other moves.
    pub fn due(&mut self) -> Vec<Transfer> {
        if self.queue.is_empty() {
            return Vec::new();
        }
        self.limit_to_trial();
        let mut slots = self.taken_slots(|_| true);
        let mut due = Vec::new();
        let mut waiting = VecDeque::new();
        while !slots.is_full(&self.config)
            && let Some(transfer) = self.queue.pop_front()
        {
            if slots.is_free(&transfer, &self.config) && !self.take_window(&transfer) {
                // The next round plans it again if the window has opened by then.
                continue;
            }
            if slots.admit(&transfer, &self.config) {
                let bundle = &transfer.bundle;
                self.requested.insert(bundle.clone(), transfer.clone());
                self.began.insert(bundle.clone(), self.now);
                self.hourly_budget
                    .note(self.now, &transfer.from, transfer.to.as_ref());
                due.push(transfer);
            } else {
                waiting.push_back(transfer);
            }
        }
        waiting.append(&mut self.queue);
        self.queue = waiting;
        if self.withdrawing.is_empty() {
            for withdrawal in self.withdrawals(&slots) {
                self.withdrawing.insert(withdrawal.bundle.clone());
                due.push(withdrawal);
            }
        }
        due
    }

    /// Returns a function that admits moves from outside the plan while slots are free.
    pub(in crate::balance) fn admission(&self) -> impl FnMut(&Transfer) -> bool {
        let mut slots = None;
        move |transfer| {
            let slots = slots.get_or_insert_with(|| self.taken_slots(|_| true));
            slots.admit(transfer, &self.config)
        }
    }

    /// A broker that is presumed hung may be no slower than the others, and then a plan without it
    /// is wrong. So only one move runs until some prepare has succeeded.
    fn limit_to_trial(&mut self) {
        let mut avoided = self.context.avoided.values();
        if avoided.any(|broker| broker.stall == Some(Stall::Unmeasured))
            && !self.shedder.is_reference()
        {
            self.queue.truncate(usize::from(self.is_blocked()));
        }
    }

    /// Whether every move in flight is a stalled offer.
    fn is_blocked(&self) -> bool {
        let mut asked = self.requested.keys();
        self.in_table
            .values()
            .all(|moving| moving.stalled.is_some())
            && asked.all(|bundle| self.in_table.contains_key(bundle))
    }

    /// Counts the selected moves of the table, and the requests that it does not show yet.
    fn taken_slots(&self, select: impl Fn(&&InFlight) -> bool) -> Slots {
        let mut slots = Slots::default();
        for (bundle, moving) in &self.in_table {
            // A broker that keeps failing to open a bundle retries it without changing the table.
            let is_stuck = moving.from.is_none()
                && self.assigning.get(bundle).is_some_and(|rounds| *rounds > 1)
                && !self.requested.contains_key(bundle);
            if select(&moving) && !is_stuck {
                slots.take(moving.from.iter().chain([&moving.to]));
            }
        }
        for (bundle, transfer) in &self.requested {
            if !self.in_table.contains_key(bundle) {
                slots.take(transfer.ends());
            }
        }
        slots
    }

    /// Chooses one stalled offer for each move to a working broker that only such offers block, the
    /// newest first. Their destinations may only be slow, so each keeps its oldest offer unless
    /// nothing else can move.
    fn withdrawals(&self, slots: &Slots) -> Vec<Transfer> {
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
        stalled.sort_unstable();
        let mut seen = BTreeSet::new();
        let (oldest, spare) = stalled.into_iter().partition(|offer| seen.insert(offer.to));

        let mut chosen = self.make_room(slots, spare);
        if chosen.is_empty() && self.is_blocked() {
            chosen = self.make_room(slots, oldest);
            chosen.truncate(1);
        }
        chosen
    }

    /// For each planned move, withdraws the newest of these offers that holds a slot it needs.
    fn make_room(&self, slots: &Slots, mut offers: Vec<StalledOffer<'_>>) -> Vec<Transfer> {
        let mut withdrawals = Vec::new();
        if offers.is_empty() {
            return withdrawals;
        }
        let limits = &self.config;
        let working = self.taken_slots(|moving| moving.stalled.is_none());
        for waiting in &self.queue {
            // A withdrawal may waste a long warm-up, so it is only for a move that can then start.
            let is_probe = waiting
                .to
                .iter()
                .any(|to| self.context.avoided.contains_key(to));
            if is_probe || !working.is_free(waiting, limits) {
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
