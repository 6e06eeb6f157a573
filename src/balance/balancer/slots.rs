//! Starts planned moves within the limits on concurrent moves.

use super::Balancer;
use crate::balance::Transfer;
use crate::ids::{BrokerId, BundleId};
use crate::planner::Stall;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The number of moves in flight: in all, and from or to each broker.
#[derive(Debug, Default)]
struct Slots {
    total: usize,
    brokers: BTreeMap<BrokerId, usize>,
}

impl Slots {
    fn of(&self, broker: &BrokerId) -> usize {
        self.brokers.get(broker).copied().unwrap_or(0)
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
        let mut slots = self.taken_slots();
        let (mut due, mut waiting) = (Vec::new(), VecDeque::new());
        while slots.total < self.config.moves_at_once_max
            && let Some(transfer) = self.queue.pop_front()
        {
            let each_max = self.config.moves_per_broker_max;
            if transfer.ends().all(|broker| slots.of(broker) < each_max) {
                slots.take(transfer.ends());
                let bundle = &transfer.bundle;
                self.under_way.insert(bundle.clone(), transfer.clone());
                self.began.insert(bundle.clone(), self.now);
                self.spending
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

    /// A broker that is taken for hung may be no slower than the others, and then a plan without it
    /// is wrong. So only one move runs until some prepare has succeeded.
    fn limit_to_trial(&mut self) {
        let mut avoided = self.context.avoided.values();
        if avoided.any(|of| of.stall == Some(Stall::Unmeasured)) && !self.shedder.is_reference() {
            self.queue.truncate(usize::from(self.is_blocked()));
        }
    }

    /// Whether every move in flight is a stalled offer.
    fn is_blocked(&self) -> bool {
        let mut asked = self.under_way.keys();
        self.in_table.values().all(|of| of.stalled.is_some())
            && asked.all(|bundle| self.in_table.contains_key(bundle))
    }

    /// Counts the moves in the table, and the requests that it does not show yet.
    fn taken_slots(&self) -> Slots {
        let mut slots = Slots::default();
        for of in self.in_table.values() {
            slots.take(of.from.iter().chain([&of.to]));
        }
        for (bundle, transfer) in &self.under_way {
            if !self.in_table.contains_key(bundle) {
                slots.take(transfer.ends());
            }
        }
        slots
    }

    /// Chooses one stalled offer for each move to a working broker that waits for its slot, the
    /// newest first. Their destinations may only be slow, so each keeps its oldest offer unless
    /// nothing else can move.
    fn withdrawals(&self, slots: &Slots) -> Vec<Transfer> {
        let stalled = self.in_table.iter();
        let stalled = stalled.filter(|(bundle, _)| !self.under_way.contains_key(*bundle));
        let stalled = stalled
            .filter_map(|(bundle, of)| Some((of.stalled?, bundle, of.from.as_ref()?, &of.to)));
        let mut stalled: Vec<_> = stalled.collect();
        stalled.sort_unstable();
        let mut seen = BTreeSet::new();
        let (oldest, spare): (Vec<_>, _) = stalled.into_iter().partition(|of| seen.insert(of.3));
        let is_full = slots.total >= self.config.moves_at_once_max;
        let is_avoided = |to: &BrokerId| self.context.avoided.contains_key(to);
        let choose = |mut offers: Vec<(_, &BundleId, &BrokerId, _)>, most| {
            let waiting = self.queue.iter().filter(|of| !of.to.iter().any(is_avoided));
            let chosen = waiting.filter_map(|waiting| {
                let is_busy = |of: &&BrokerId| slots.of(of) >= self.config.moves_per_broker_max;
                let busy = waiting.ends().find(is_busy);
                let frees = |owner| busy.map_or(is_full, |busy| busy == owner);
                let newest = offers.iter().rposition(|of| frees(of.2))?;
                let (expected, bundle, owner, _) = offers.remove(newest);
                Some(Transfer {
                    bundle: bundle.clone(),
                    expected,
                    from: owner.clone(),
                    to: Some(owner.clone()),
                })
            });
            chosen.take(most).collect::<Vec<_>>()
        };
        let most = spare.len();
        let chosen = choose(spare, most);
        if chosen.is_empty() && self.is_blocked() {
            return choose(oldest, 1);
        }
        chosen
    }
}
