//! The safety rules for every plan of a safe mode.
//!
//! A bundle moves only if its load is known and usable, no rule keeps it, its destination may have
//! it, both brokers are better off afterwards, and the gain is worth a move. Each accepted move
//! counts for the checks after it.

use super::idle_spread::IdleSpread;
use super::legality::{Legality, ProposedMove};
use super::model::LastingLoad;
use super::projection::{LoadShare, Projection, Scores};
use super::worth::{self, RelativeSize};
use crate::ids::{BrokerId, BundleId, IdMap};
use crate::planner::{
    BrokerLoad, BundleLoad, ClusterLoad, Constraints, KeepReason, Measure, Move, Traffic, Weights,
};

/// Reserves memory for the move of one in this many bundles.
const MOVING_FRACTION_DIVISOR: usize = 16;

/// A bundle of this many times the amount that evens out two brokers still halves their difference.
pub(crate) const OVERSHOOT_MAX: f64 = 1.5;

/// The safety rules, and the moves accepted so far.
#[derive(Debug)]
pub(crate) struct Guard<'a> {
    load: &'a ClusterLoad,
    /// The estimate that `load` comes from; `None` in reference mode.
    pub(crate) lasting: Option<&'a LastingLoad<'a>>,
    pub(crate) legality: Legality<'a>,
    /// The bundles that move. Used for lookups only, so its order is never visible.
    moving: IdMap<&'a BundleId, ()>,
    /// Computed when the first move passes the other checks. Most rounds have none.
    idle: Option<IdleSpread<'a>>,
}

/// A broker that may shed or receive bundles.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BrokerState<'a> {
    pub(crate) id: &'a BrokerId,
    pub(crate) load: &'a BrokerLoad,
    /// Its load after the moves planned so far.
    pub(crate) projection: Projection,
}

/// A bundle that may move.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MovableBundle<'a> {
    pub(crate) bundle: &'a BundleId,
    pub(crate) load: &'a BundleLoad,
    /// The share of its broker's load that it takes along.
    pub(crate) load_share: LoadShare,
}

/// The load of two brokers after one more move.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AfterMove {
    pub(crate) source: Projection,
    pub(crate) destination: Projection,
}

impl<'a> BrokerState<'a> {
    /// Starts with the broker as reported.
    pub(crate) fn new(id: &'a BrokerId, load: &'a BrokerLoad, weights: Weights) -> Self {
        let projection = Projection::new(load, weights);
        Self {
            id,
            load,
            projection,
        }
    }

    /// Returns the expected score in points, by the forecast with the higher one.
    pub(crate) fn score(&self) -> f64 {
        self.projection.scores().worst()
    }

    /// Returns traffic as a multiple of its average bundle, by the measure in which that is more.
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

    /// Whether the source gets colder and remains the hotter of the two, in both forecasts.
    fn narrows_gap(&self, source: &Projection) -> bool {
        [Measure::Messages, Measure::Bytes]
            .into_iter()
            .all(|measure| {
                let after = self.source.scores().by(measure);
                after < source.scores().by(measure)
                    && self.destination.scores().by(measure) <= after
            })
    }

    /// Builds the move with this result; `shown` picks the forecast of the scores.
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
    /// Starts without any moves.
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

    /// Returns the traffic of the smallest movable bundle that exceeds an amount only moderately.
    /// If nothing within the amount can move, that bundle still makes two brokers more even.
    pub(crate) fn next_larger(
        &self,
        broker: &'a BrokerLoad,
        measure: Measure,
        amount: f64,
    ) -> Option<f64> {
        let larger = self.movable_between(broker, measure, amount, amount * OVERSHOOT_MAX);
        larger.map(|(traffic, ..)| traffic).min_by(f64::total_cmp)
    }

    /// The movable bundles whose traffic exceeds `amount` but not `limit`, with that traffic.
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

    /// Returns the result of moving one more bundle, or the rule that keeps it.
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

    /// Whether a bundle moves already, perhaps away from another broker that lists it too.
    pub(crate) fn is_moving(&self, bundle: &BundleId) -> bool {
        self.moving.contains_key(bundle)
    }

    /// Records a move to a destination.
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
            // With many moves, growing step by step would take longer than everything else.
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

    /// Undoes the record of a move.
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

/// Picks the score of one forecast.
pub(crate) const fn by(follows: Measure) -> impl Fn(Scores) -> f64 {
    move |scores: Scores| scores.by(follows)
}
