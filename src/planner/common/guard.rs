//! The safety rules for every plan of a safe mode.
//!
//! A bundle moves only if its load is known and usable, no rule keeps it, its destination is
//! allowed to own it, both brokers are better off afterwards, and the gain is worth a move. Each
//! accepted move counts for the checks after it.

use super::idle_spread::IdleSpread;
use super::legality::{Legality, ProposedMove};
use super::model::LastingLoad;
use super::projection::{LoadShare, Projection, Scores};
use super::worth::{self, RelativeSize};
use crate::ids::{BrokerId, BundleId, IdMap};
use crate::planner::{
    BrokerLoad, BundleLoad, ClusterLoad, Constraints, KeepReason, Measure, Move, Traffic, Weights,
};

/// The set of moving bundles is preallocated for the number of all bundles divided by this value.
const MOVING_FRACTION_DIVISOR: usize = 16;

/// The largest bundle that may move if no smaller one can, as a multiple of the amount that would
/// even out two brokers. Such a bundle still halves their difference.
pub(crate) const OVERSHOOT_MAX: f64 = 1.5;

/// Checks each proposed move against the safety rules, and tracks the moves accepted so far.
#[derive(Debug)]
pub(crate) struct Guard<'a> {
    load: &'a ClusterLoad,
    /// The estimate of sustained load that `load` comes from; `None` in reference mode.
    pub(crate) lasting: Option<&'a LastingLoad<'a>>,
    pub(crate) legality: Legality<'a>,
    /// The bundles that move. Used for lookups only, so its order is never visible.
    moving: IdMap<&'a BundleId, ()>,
    /// Where the idle bundles are. Computed lazily when a move first passes the other checks, which
    /// in most rounds none does.
    idle: Option<IdleSpread<'a>>,
}

/// A broker that may shed or receive bundles.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BrokerState<'a> {
    pub(crate) id: &'a BrokerId,
    pub(crate) load: &'a BrokerLoad,
    /// The broker's load after the moves planned so far.
    pub(crate) projection: Projection,
}

/// A bundle that may move.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MovableBundle<'a> {
    pub(crate) bundle: &'a BundleId,
    pub(crate) load: &'a BundleLoad,
    /// The resource usage that moves with the bundle.
    pub(crate) load_share: LoadShare,
}

/// The load of two brokers after one more move.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AfterMove {
    pub(crate) source: Projection,
    pub(crate) destination: Projection,
}

impl<'a> BrokerState<'a> {
    /// Creates the state of a broker from its report, before any move.
    pub(crate) fn new(id: &'a BrokerId, load: &'a BrokerLoad, weights: Weights) -> Self {
        let projection = Projection::new(load, weights);
        Self {
            id,
            load,
            projection,
        }
    }

    /// Returns the broker's expected score in points: the higher of the forecasts by messages and
    /// by bytes.
    pub(crate) fn score(&self) -> f64 {
        self.projection.scores().worst()
    }

    /// Returns `traffic` as a multiple of the broker's average bundle, in messages or in bytes,
    /// whichever multiple is larger.
    fn relative_size(&self, traffic: &Traffic) -> f64 {
        let share = |measure: Measure| measure.of(traffic) / measure.of(&self.load.traffic);
        // A measure without traffic gives NaN, which `max` ignores.
        share(Measure::Messages).max(share(Measure::Bytes)) * self.load.bundles.len() as f64
    }
}

impl AfterMove {
    /// Computes the result of moving a bundle with this load.
    pub(crate) fn new(
        source: &Projection,
        destination: &Projection,
        load_share: &LoadShare,
    ) -> Self {
        Self {
            source: source.without(load_share),
            destination: destination.with(load_share),
        }
    }

    /// Whether the move is an improvement: the sum of the squares of both scores falls, whether CPU
    /// and memory follow messages or bytes, and the destination becomes less hot than the source
    /// was.
    fn improves_on(&self, source: &Projection, destination: &Projection) -> bool {
        let imbalance = |a: Scores, b: Scores| a.squared().plus(b.squared());
        let hot = source.scores();
        let cold = destination.scores();
        let hot_after = self.source.scores();
        let cold_after = self.destination.scores();
        cold_after.worst() < hot.worst()
            && imbalance(hot_after, cold_after).improves_on(imbalance(hot, cold))
    }

    /// Whether the move lowers the source's score without lifting the destination above it, in the
    /// forecasts both by messages and by bytes.
    fn narrows_gap(&self, source: &Projection) -> bool {
        [Measure::Messages, Measure::Bytes]
            .into_iter()
            .all(|measure| {
                let after = self.source.scores().by(measure);
                after < source.scores().by(measure)
                    && self.destination.scores().by(measure) <= after
            })
    }

    /// Builds the plan's entry for this move. `shown` chooses which forecast of the scores the
    /// entry shows.
    pub(crate) fn build_move(
        &self,
        movable: &MovableBundle<'_>,
        (from, to): (&BrokerId, &BrokerId),
        shown: impl Fn(Scores) -> f64,
    ) -> Move {
        Move {
            bundle: movable.bundle.clone(),
            from: from.clone(),
            to: to.clone(),
            load: movable.load.short_term,
            from_score_after: shown(self.source.scores()),
            to_score_after: shown(self.destination.scores()),
        }
    }
}

impl<'a> Guard<'a> {
    /// Creates a guard that has accepted no moves yet.
    pub(crate) fn new(constraints: &'a Constraints, load: &'a ClusterLoad) -> Self {
        Self {
            load,
            lasting: None,
            legality: Legality::new(constraints, load),
            moving: IdMap::default(),
            idle: None,
        }
    }

    /// Returns the rule that keeps a bundle of this load on its broker, whatever the destination.
    pub(crate) fn keep(&self, bundle: &'a BundleId, load: &BundleLoad) -> Option<KeepReason> {
        if let Some(rule) = self.legality.keep_reason(bundle) {
            Some(rule)
        } else if !load.short_term.is_sound() {
            Some(KeepReason::UnsoundTraffic)
        } else if load.short_term.messages() == 0.0 && load.short_term.bytes() == 0.0 {
            Some(KeepReason::Idle)
        } else {
            None
        }
    }

    /// Returns the traffic of the smallest movable bundle that exceeds `amount` by a factor of at
    /// most `OVERSHOOT_MAX`. If no bundle within `amount` can move, moving this larger bundle still
    /// makes two brokers more even.
    pub(crate) fn next_larger(
        &self,
        broker: &'a BrokerLoad,
        measure: Measure,
        amount: f64,
    ) -> Option<f64> {
        let larger = self.movable_between(broker, measure, amount, amount * OVERSHOOT_MAX);
        larger.map(|(traffic, ..)| traffic).min_by(f64::total_cmp)
    }

    /// Returns the movable bundles whose traffic exceeds `amount` but not `limit`, with that
    /// traffic.
    pub(crate) fn movable_between(
        &self,
        broker: &'a BrokerLoad,
        measure: Measure,
        amount: f64,
        limit: f64,
    ) -> impl Iterator<Item = (f64, &'a BundleId, &'a BundleLoad)> {
        broker.bundles.iter().filter_map(move |(bundle, load)| {
            let load = load.as_ref()?;
            let traffic = measure.of(&load.short_term);
            let is_between = traffic > amount && traffic <= limit;
            (is_between && self.keep(bundle, load).is_none()).then_some((traffic, bundle, load))
        })
    }

    /// Checks a move against the safety rules. Returns the load of both brokers after the move, or
    /// the reason why the bundle stays.
    pub(crate) fn check(
        &mut self,
        movable: &MovableBundle<'a>,
        from: &BrokerState<'a>,
        to: &BrokerState<'a>,
    ) -> Result<AfterMove, KeepReason> {
        let after = AfterMove::new(&from.projection, &to.projection, &movable.load_share);
        let equalizes = self.lasting.is_some_and(|lasting| lasting.equalizes_scores);
        let helps = after.improves_on(&from.projection, &to.projection)
            || equalizes && after.narrows_gap(&from.projection);
        if !helps {
            return Err(KeepReason::WouldNotGain);
        }
        if let Some(lasting) = self.lasting {
            let traffic = movable.load.short_term;
            let present = lasting.present(from.id, movable.bundle).unwrap_or(traffic);
            let size = RelativeSize {
                lasting: from.relative_size(&traffic),
                present: from.relative_size(&present),
            };
            let gain = from.score() - after.destination.scores().worst();
            worth::check(
                gain,
                size,
                lasting.uncertainty(from.id),
                lasting.uncertainty(to.id),
            )?;
            let idle = self.idle.get_or_insert_with(|| lasting.idle_spread());
            let headroom = lasting.limit_points - from.score();
            idle.check(movable.bundle, (from.id, to.id), headroom)?;
        }
        self.permit(movable, from, to).map(|()| after)
    }

    /// Checks whether a bundle may go to a broker, whatever the result for the load.
    pub(crate) fn permit(
        &mut self,
        movable: &MovableBundle<'a>,
        from: &BrokerState<'a>,
        to: &BrokerState<'a>,
    ) -> Result<(), KeepReason> {
        if self.legality.is_cooling_down_for(movable.bundle, to.id) {
            Err(KeepReason::RecentlyMoved)
        } else if let Some(barred) = self.legality.deny_reason(movable.proposed(from.id, to.id)) {
            Err(KeepReason::NoLegalDestination { barred })
        } else if to.load.bundles.contains_key(movable.bundle) || self.is_moving(movable.bundle) {
            Err(KeepReason::Disputed)
        } else {
            Ok(())
        }
    }

    /// Whether the plan already moves a bundle, perhaps away from another broker that also reports
    /// it.
    pub(crate) fn is_moving(&self, bundle: &BundleId) -> bool {
        self.moving.contains_key(bundle)
    }

    /// Records an accepted move, so that later checks take it into account.
    pub(crate) fn record_move(
        &mut self,
        movable: &MovableBundle<'a>,
        from: &'a BrokerId,
        to: &'a BrokerId,
    ) {
        self.record(movable.bundle, movable.load.topics, (from, Some(to)));
        if let Some(idle) = &mut self.idle {
            idle.record_move(movable.bundle, (from, to));
        }
    }

    /// Records that a bundle leaves, to a destination or to one that placement chooses later.
    pub(crate) fn record(
        &mut self,
        bundle: &'a BundleId,
        topics: u64,
        (from, to): (&'a BrokerId, Option<&'a BrokerId>),
    ) {
        if let Some(to) = to {
            self.legality
                .record_move(ProposedMove::new(bundle, topics, from, to));
        }
        if self.moving.is_empty() {
            // With many moves, growing the map step by step would take longer than everything else.
            let bundles = self
                .load
                .brokers
                .values()
                .map(|report| report.bundles.len());
            self.moving
                .reserve(bundles.sum::<usize>() / MOVING_FRACTION_DIVISOR);
        }
        self.moving.insert(bundle, ());
    }

    /// Reverts [`record_move`](Self::record_move) for a move that is dropped from the plan.
    pub(crate) fn undo(
        &mut self,
        movable: &MovableBundle<'a>,
        from: &'a BrokerId,
        to: &'a BrokerId,
    ) {
        self.legality.record_move(movable.proposed(to, from));
        self.moving.remove(movable.bundle);
        if let Some(idle) = &mut self.idle {
            idle.record_move(movable.bundle, (to, from));
        }
    }
}

impl<'a> MovableBundle<'a> {
    const fn proposed(&self, from: &'a BrokerId, to: &'a BrokerId) -> ProposedMove<'a> {
        ProposedMove::new(self.bundle, self.load.topics, from, to)
    }
}

/// Returns a function that selects the score forecast by messages or by bytes.
pub(crate) const fn by(follows: Measure) -> impl Fn(Scores) -> f64 {
    move |scores: Scores| scores.by(follows)
}
