//! The brokers that began to leave before this one.
//!
//! Brokers that leave together choose their destinations before they have read each other's offers,
//! so all would fill the same empty broker. Waiting for those offers would make `close` time out.
//! Instead, each broker first places the bundles of the earlier ones in its own placement, as they
//! probably will. Their real offers then replace that guess.
//!
//! A guess is wrong if the two brokers have read different load reports or member lists. So a broker
//! that does not leave alone offers its bundles in a few *batches*. It reads the last offer of each back
//! from the log, and with it the offers of the others, and then guesses again. That adds a few round
//! trips, during which the first bundles already move.
//!
//! # Limits
//!
//! - Wrong guesses can still give a broker one batch too many from each leaving broker. If a round trip
//!   takes seconds, the time for batches runs out, and the remaining offers rest on one guess.
//! - A broker whose drain was cancelled keeps its place in the order. If it later leaves just after
//!   another one, neither anticipates the other.

use crate::clock::Tick;
use crate::ids::{BundleId, Holder, Position, SessionToken};
use crate::protocol::appends::Appends;
use crate::protocol::session::view::BrokerView;
use std::collections::BTreeMap;

/// The number of batches in which a broker offers its bundles when others are leaving too.
/// Placement sees that an empty broker is already replacing another leaving broker only once it has
/// a quarter of that broker's bundles. So smaller batches would only add round trips.
const BATCHES: usize = 4;

/// The longest time for which a leaving broker makes its offers in batches, in retry intervals.
/// After that time, it offers all remaining bundles. On a log that is slow or loses appends,
/// closing in time matters more than balance.
const BATCHING_INTERVALS_MAX: u32 = 3;

/// The order in which brokers leave, and their bundles whose moves are not anticipated yet.
#[derive(Debug, Default)]
pub(crate) struct Departures {
    /// The log position at which each leaving session was marked as draining.
    marks: BTreeMap<SessionToken, Position>,
    /// The brokers that began to leave before this broker, or `None` until this broker starts its
    /// handovers.
    earlier: Option<Vec<Holder>>,
    pending: Vec<BundleId>,
    /// The current batch of offers, or `None` if this broker makes all its offers at once.
    batch: Option<Batch>,
}

/// A group of offers that are based on the same prediction of where other leaving brokers send
/// their bundles.
#[derive(Debug)]
struct Batch {
    size: usize,
    offers: usize,
    /// The bundle whose offer filled the batch, or `None` while the batch has room.
    last: Option<BundleId>,
    /// The time after which all remaining bundles are offered without batching.
    deadline: Tick,
}

impl Departures {
    pub(crate) fn on_mark(&mut self, session: SessionToken, position: Position) {
        self.marks.entry(session).or_insert(position);
    }

    pub(super) fn on_members(&mut self, view: &BrokerView) {
        if let Some(list) = view.members.list() {
            self.marks
                .retain(|session, marked| list.is_alive(*session) || *marked > list.newest());
        }
        let held = view.holder().and_then(|own| view.table.held_by(own).next());
        if !view.leaving.hands_over() || held.is_none() {
            self.earlier = None;
            self.pending = Vec::new();
            self.batch = None;
        }
    }

    /// Schedules a new prediction for a bundle that has no destination, for example after a
    /// declined offer, if its holder began to leave before this broker.
    pub(super) fn on_staying(&mut self, bundle: &BundleId, holder: &Holder) {
        if self.earlier.as_ref().is_some_and(|it| it.contains(holder)) {
            self.pending.push(bundle.clone());
        }
    }

    /// Counts an offer of this broker towards the current batch.
    pub(crate) fn on_offer(&mut self, bundle: &BundleId) {
        if let Some(batch) = &mut self.batch {
            batch.offers += 1;
            batch.last = (batch.offers >= batch.size).then(|| bundle.clone());
        }
    }

    /// Whether the next offer has to wait for the log.
    ///
    /// A destination is chosen only when the log can take the offer. If all were chosen at once,
    /// all offers would have to be written and withdrawn when the other brokers close too.
    pub(crate) fn awaits_log(&self, view: &BrokerView, appends: &Appends) -> bool {
        appends.is_backlogged() || self.awaits_batch(view, appends) || self.awaits_order(view)
    }

    fn awaits_batch(&self, view: &BrokerView, appends: &Appends) -> bool {
        let batch = self.batch.as_ref().filter(|it| view.now < it.deadline);
        let last = batch.and_then(|batch| batch.last.as_ref());
        let last = last.and_then(|bundle| Some((bundle, view.table.get(bundle)?)));
        last.is_some_and(|(bundle, row)| appends.has_step(bundle, row))
    }

    /// Returns whether another broker is leaving too, and this broker must read more of the log to
    /// learn which of them began first. Without that order, both could send their bundles to the
    /// same broker. Waiting costs little, because a broker has to read that far before any of its
    /// offers takes effect.
    fn awaits_order(&self, view: &BrokerView) -> bool {
        let (Some(list), Some(own)) = (view.members.list(), view.session.token()) else {
            return false;
        };
        let is_unordered = |holder: &Holder| {
            let member = list.sessions().get(&holder.session);
            holder.session != own
                && member.is_some_and(|it| it.draining)
                && !self.marks.contains_key(&holder.session)
        };
        self.earlier.is_none()
            && view.session.is_in_log
            && view.table.next() <= list.newest()
            && !self.marks.contains_key(&own)
            && view.table.holders().any(is_unordered)
    }

    /// Takes the bundles of other leaving brokers whose destinations must be predicted, in the
    /// order in which their brokers hand them over.
    pub(super) fn take_pending(&mut self, view: &BrokerView) -> Vec<BundleId> {
        if self.earlier.is_none() {
            self.earlier = Some(self.find_earlier(view));
            self.batch = first_batch(view);
            self.pending = self.held_by_earlier(view);
        } else if let Some(full) = self.batch.take_if(|batch| batch.last.is_some()) {
            self.batch = (view.now < full.deadline).then_some(Batch {
                offers: 0,
                last: None,
                ..full
            });
            self.pending = self.held_by_earlier(view);
        }
        std::mem::take(&mut self.pending)
    }

    fn held_by_earlier(&self, view: &BrokerView) -> Vec<BundleId> {
        let mut bundles = Vec::new();
        for holder in self.earlier.iter().flatten() {
            let mut held = Vec::from_iter(view.table.held_by(holder).map(|(bundle, _)| bundle));
            held.sort_unstable();
            bundles.extend(held.into_iter().cloned());
        }
        bundles
    }

    /// Returns the brokers that began to leave before this one, the earliest first. If the order is
    /// unknown, as on an engine without membership records, this broker assumes that it was the
    /// last. An empty broker then receives too few bundles, which is less harmful than too many.
    fn find_earlier(&self, view: &BrokerView) -> Vec<Holder> {
        let (Some(list), Some(own)) = (view.members.list(), view.session.token()) else {
            return Vec::new();
        };
        let order = |session| self.marks.get(&session).map_or(u64::MAX, |it| it.get());
        let earlier = list.sessions().iter().filter(|(session, member)| {
            member.draining && **session != own && order(**session) <= order(own)
        });
        let holders = earlier.map(|(session, member)| Holder::new(member.broker.clone(), *session));
        let mut holders = Vec::from_iter(holders);
        holders.sort_by_key(|holder| order(holder.session));
        holders
    }
}

/// Creates the first batch of this broker's offers. Returns `None` if only this broker's bundles
/// need new owners.
fn first_batch(view: &BrokerView) -> Option<Batch> {
    let mut others = view.table.holders().filter(|it| it.broker != view.me);
    others.find(|it| !view.is_destination(&it.broker))?;
    let held = view.table.held_by(view.holder()?).count();
    let interval = view.config.retry_interval;
    let deadline = view
        .now
        .after(interval.saturating_mul(BATCHING_INTERVALS_MAX));
    Some(Batch {
        size: held.div_ceil(BATCHES),
        offers: 0,
        last: None,
        deadline,
    })
}
