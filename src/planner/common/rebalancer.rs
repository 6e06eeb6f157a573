//! Moves bundles from loaded brokers to brokers with spare capacity, in one round of a safe mode.
//!
//! The strategy decides which broker sheds how much. The rebalancer finds a destination for each
//! bundle before any leaves, by the rules of the [guard](crate::planner::common::guard). It
//! considers each bundle of a shedding broker once.

use super::candidates::{Candidate, Candidates};
use super::demand::Demand;
use super::draft::Draft;
use super::guard::{AfterMove, BrokerState, MovableBundle};
use super::kept_bundles::KeptBundles;
use super::model::LastingLoad;
use super::projection::{Projection, Scores};
use crate::ids::{BrokerId, Namespace};
use crate::planner::input::score;
use crate::planner::{
    Amount, Constraints, KeepReason, Measure, Mode, Plan, StopReason, Traffic, Trigger, Wanted,
    Weights,
};
use std::collections::BTreeSet;

/// The search for a bundle's destination gives up after this many brokers that have no room for it,
/// or where it would gain too little.
const DESTINATIONS_TRIED: usize = 8;

/// The maximum number of destinations considered for the bundles of one broker.
/// [`CHECKS_MAX_OF_ALL`] limits the whole round. The limits are reached only if most brokers would
/// be good destinations, but the constraints exclude them.
const CHECKS_MAX: u32 = 20_000;
const CHECKS_MAX_OF_ALL: u32 = 4_000_000;

/// A plan under construction, and the projected load of the cluster.
#[derive(Debug)]
pub(crate) struct Rebalancer<'a> {
    pub(crate) draft: Draft<'a>,
    /// The brokers that may shed or receive in this round, sorted by name.
    participants: Vec<Participant<'a>>,
    weights: Weights,
    rank: Rank,
    /// The order in which destinations are tried, as
    /// `(bits of the score or traffic, index in participants)`. The values are never negative, so
    /// their bits sort correctly.
    order: BTreeSet<(u64, usize)>,
    /// How many more destinations may be considered for the broker that is shedding.
    /// `checks_left_of_all` is the budget for the rest of the round.
    checks_left: u32,
    checks_left_of_all: u32,
}

/// A broker that may shed or receive bundles in this round.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Participant<'a> {
    pub(crate) index: usize,
    pub(crate) broker: BrokerState<'a>,
    /// The broker's score before the rebalancer's moves, in points.
    pub(crate) points: f64,
    /// The broker's traffic after the moves planned so far.
    pub(crate) traffic: Traffic,
}

/// Which destinations to try first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rank {
    /// Try first the brokers with the lowest score.
    Score,
    /// Try first the brokers with the least traffic.
    Traffic(Measure),
}

impl Participant<'_> {
    /// Returns a demand to shed at most `most` points of this broker's score, stopping once
    /// `enough` points have moved.
    pub(crate) fn demand(&self, most: f64, enough: f64) -> Demand {
        Demand::from_points(&self.broker.load.traffic, self.points, [most, enough])
    }
}

impl<'a> Rebalancer<'a> {
    /// Creates a rebalancer with an empty plan. Excludes brokers that are being drained, are listed
    /// in `unsettled`, or have no valid report.
    pub(crate) fn new(
        lasting: &'a LastingLoad<'a>,
        constraints: &'a Constraints,
        weights: Weights,
        unsettled: &BTreeSet<BrokerId>,
    ) -> Self {
        let load = lasting.load();
        let mut draft = Draft::new(load, constraints, |report| {
            score::score(report, weights, Mode::Safe)
        });
        draft.guard.lasting = Some(lasting);
        let mut brokers = Vec::with_capacity(load.brokers.len());
        for (broker, of, _) in draft.scored_brokers(unsettled) {
            if of.traffic.is_sound() {
                brokers.push(BrokerState::new(broker, of, weights));
            } else {
                let id = broker.clone();
                draft.stop(broker, StopReason::UnsoundTraffic { broker: id });
            }
        }
        Self::continuing(draft, brokers.into_iter(), weights)
    }

    /// Creates a rebalancer that adds to an existing plan. `brokers` must be sorted by name, and
    /// their loads must include the plan's moves.
    pub(crate) fn continuing(
        draft: Draft<'a>,
        brokers: impl Iterator<Item = BrokerState<'a>>,
        weights: Weights,
    ) -> Self {
        let participant = |(index, broker): (usize, BrokerState<'a>)| Participant {
            index,
            broker,
            points: broker.score(),
            traffic: broker.load.traffic,
        };
        let participants = brokers.enumerate().map(participant).collect();
        let mut rebalancer = Self {
            draft,
            participants,
            weights,
            rank: Rank::Score,
            order: BTreeSet::new(),
            checks_left: 0,
            checks_left_of_all: CHECKS_MAX_OF_ALL,
        };
        rebalancer.rank_by(Rank::Score);
        rebalancer
    }

    /// Excludes the brokers for which `condition` returns a reason.
    pub(crate) fn exclude(&mut self, condition: impl Fn(&Participant<'a>) -> Option<StopReason>) {
        let mut participants = std::mem::take(&mut self.participants);
        participants.retain(|participant| match condition(participant) {
            Some(stopped) => {
                self.draft.stop(participant.broker.id, stopped);
                false
            }
            None => true,
        });
        for (index, participant) in participants.iter_mut().enumerate() {
            participant.index = index;
        }
        self.participants = participants;
        self.rank_by(self.rank);
    }

    /// Changes which destinations to try first.
    pub(crate) fn rank_by(&mut self, rank: Rank) {
        self.rank = rank;
        let order = self
            .participants
            .iter()
            .map(|participant| (self.key(participant), participant.index));
        self.order = order.collect();
    }

    /// Returns the brokers that may shed or receive in this round, sorted by name.
    pub(crate) fn participants(&self) -> &[Participant<'a>] {
        &self.participants
    }

    /// Returns the broker with the lowest score or the least traffic, depending on the [`Rank`].
    /// Ties are broken by name.
    pub(crate) fn coldest(&self) -> Option<&Participant<'a>> {
        self.participants.get(self.order.first()?.1)
    }

    /// Returns the brokers by reported score, highest first; ties are broken by name.
    pub(crate) fn hottest_first(&self) -> Vec<Participant<'a>> {
        let mut participants = self.participants.clone();
        participants.sort_by(|a, b| b.points.total_cmp(&a.points));
        participants
    }

    /// Records why a broker should shed, and plans its moves if `demand` reaches its minimum.
    /// Returns the traffic shed, per second.
    pub(crate) fn relieve(
        &mut self,
        participant: &Participant<'a>,
        trigger: Trigger,
        demand: Demand,
    ) -> f64 {
        let broker = participant.broker.id;
        self.draft.trigger(broker, trigger);
        let wanted = Wanted {
            measure: demand.measure,
            amount: demand.enough,
            minimum: demand.minimum,
        };
        if wanted.amount < wanted.minimum {
            self.draft.stop(broker, StopReason::TooLittle { wanted });
            return 0.0;
        }
        let shed = self.shed_bundles(participant, demand);
        if shed > 0.0 || !demand.may_overshoot {
            return shed;
        }
        let larger =
            self.draft
                .guard
                .next_larger(participant.broker.load, demand.measure, demand.amount);
        larger.map_or(0.0, |amount| {
            self.shed_bundles(participant, Demand { amount, ..demand })
        })
    }

    /// Sheds a broker's bundles, the biggest one that fits first. Each goes to the first
    /// destination that is allowed to own it, if both brokers are better off. Records why the other
    /// bundles stay. Returns the traffic shed, per second.
    fn shed_bundles(&mut self, participant: &Participant<'a>, demand: Demand) -> f64 {
        let mut kept_bundles =
            KeptBundles::new(self.draft.explained, participant.broker.load.bundles.len());
        let mut candidates =
            Candidates::new(participant.broker.load, demand.measure, &mut kept_bundles);
        let mut amount = Amount {
            measure: demand.measure,
            wanted: demand.amount,
            reached: 0.0,
        };
        let mut count = 0;
        self.checks_left = CHECKS_MAX.min(self.checks_left_of_all);
        self.checks_left_of_all -= self.checks_left;
        // A bundle takes along its share of the reported load, not of the projected one.
        let reported = Projection::new(participant.broker.load, self.weights);
        while let Some(candidate) = candidates.next(demand.room(&amount, count)) {
            let Candidate { bundle, load, .. } = candidate;
            let kept = self.draft.guard.keep(bundle, load);
            let outcome = match kept.or_else(|| demand.keep(&candidate, &amount, count)) {
                Some(rule) => Err(rule),
                None => {
                    let load_share = reported.load_share_of(&load.short_term);
                    let movable = MovableBundle {
                        bundle,
                        load,
                        load_share,
                    };
                    let found =
                        self.find_destination(participant.index, &movable, demand.limit_points);
                    found.map(|(to, after)| self.make_move(participant.index, to, &movable, &after))
                }
            };
            match outcome {
                Ok(()) => {
                    amount.reached += candidate.traffic;
                    count += 1;
                }
                Err(rule) => kept_bundles.add(bundle, rule),
            }
        }
        self.checks_left_of_all += self.checks_left;
        if let Some(verdict) = self.draft.verdict(participant.broker.id) {
            verdict.stopped = match participant.broker.load.bundles.len() {
                _ if count > 0 => None,
                0 => Some(StopReason::NoBundles),
                _ => Some(kept_bundles.stopped(amount)),
            };
            verdict.amount = Some(amount);
            verdict.kept = kept_bundles.explained();
        }
        amount.reached
    }

    /// Moves one bundle of a broker to the first destination that is allowed to own it, if both are
    /// better off. Returns whether the bundle moves.
    pub(crate) fn move_one(&mut self, from: &BrokerId, movable: &MovableBundle<'a>) -> bool {
        let Some(from) = self.participant(from).map(|participant| participant.index) else {
            return false;
        };
        self.checks_left = CHECKS_MAX.min(self.checks_left_of_all);
        self.checks_left_of_all -= self.checks_left;
        let found = self.find_destination(from, movable, f64::INFINITY);
        self.checks_left_of_all += self.checks_left;
        if let Ok((to, after)) = &found {
            self.make_move(from, *to, movable, after);
        }
        found.is_ok()
    }

    fn participant(&self, id: &BrokerId) -> Option<&Participant<'a>> {
        let found = self
            .participants
            .binary_search_by(|participant| participant.broker.id.cmp(id));
        self.participants.get(found.ok()?)
    }

    /// Finds the first broker in rank order that is allowed to own a bundle, and to which the move
    /// would improve the balance. Returns its index and the resulting loads, or else why the bundle
    /// stays.
    fn find_destination(
        &mut self,
        from: usize,
        movable: &MovableBundle<'a>,
        limit_points: f64,
    ) -> Result<(usize, AfterMove), KeepReason> {
        let Some(listed) = self.listed(movable.bundle.namespace()) else {
            let order = std::mem::take(&mut self.order);
            let found = self.first_destination(from, movable, limit_points, order.iter());
            self.order = order;
            return found;
        };
        match self.first_destination(from, movable, limit_points, listed.iter()) {
            Err(KeepReason::WouldNotGain) => {
                // If another broker would gain but may not have it, that reason is more
                // informative.
                let coldest = self.order.first().copied();
                self.first_destination(from, movable, limit_points, coldest.iter())
            }
            found => found,
        }
    }

    /// Returns the first broker in `order` that may take a bundle and stays below `limit_points`,
    /// as its index and the resulting loads. Otherwise returns why the bundle stays.
    fn first_destination<'o>(
        &mut self,
        from: usize,
        movable: &MovableBundle<'a>,
        limit_points: f64,
        order: impl Iterator<Item = &'o (u64, usize)>,
    ) -> Result<(usize, AfterMove), KeepReason> {
        let source = self.participants.get(from).ok_or(KeepReason::NoData)?;
        let mut rule = KeepReason::WouldNotGain;
        let mut tried = 0;
        for &(key, index) in order {
            let Some(destination) = self.participants.get(index).filter(|_| index != from) else {
                continue;
            };
            let hotter = self.rank == Rank::Score && f64::from_bits(key) >= source.broker.score();
            if hotter || tried == DESTINATIONS_TRIED {
                break;
            }
            if self.checks_left == 0 {
                return Err(KeepReason::NotReached);
            }
            self.checks_left -= 1;
            let checked = self
                .draft
                .guard
                .check(movable, &source.broker, &destination.broker);
            let refused = match checked {
                Ok(after) if after.destination.scores().worst() < limit_points => {
                    return Ok((index, after));
                }
                Ok(_) => KeepReason::NoRoom,
                Err(refused) => refused,
            };
            // Barred brokers cost little to check. Give up after some that would not gain.
            tried += usize::from(matches!(
                refused,
                KeepReason::WouldNotGain
                    | KeepReason::NoRoom
                    | KeepReason::Negligible
                    | KeepReason::WithinNoise { .. }
            ));
            if rule == KeepReason::WouldNotGain {
                rule = refused;
            }
        }
        Err(rule)
    }

    /// Returns the participants that the constraints list as allowed for a namespace, as sorted
    /// entries of `order`. Returns `None` if the namespace has no such list.
    fn listed(&self, namespace: &Namespace) -> Option<Vec<(u64, usize)>> {
        let listed = self.draft.guard.legality.listed(namespace)?;
        let participants = listed.filter_map(|id| self.participant(id));
        let mut listed: Vec<_> = participants
            .map(|participant| (self.key(participant), participant.index))
            .collect();
        listed.sort_unstable();
        Some(listed)
    }

    /// Records a move, and updates both brokers.
    fn make_move(
        &mut self,
        from: usize,
        to: usize,
        movable: &MovableBundle<'a>,
        after: &AfterMove,
    ) {
        let id = |index: usize| {
            self.participants
                .get(index)
                .map(|participant| participant.broker.id)
        };
        let (Some(from_id), Some(to_id)) = (id(from), id(to)) else {
            return;
        };
        self.draft.guard.record_move(movable, from_id, to_id);
        let planned = after.build_move(movable, (from_id, to_id), Scores::worst);
        self.draft.plan.moves.push(planned);
        let traffic = movable.load.short_term;
        for (index, projection, sign) in [(from, after.source, -1.0), (to, after.destination, 1.0)]
        {
            let Some(participant) = self.participants.get(index).copied() else {
                continue;
            };
            self.order.remove(&(self.key(&participant), index));
            if let Some(participant) = self.participants.get_mut(index) {
                participant.broker.projection = projection;
                participant.traffic = participant
                    .traffic
                    .zip(traffic, |a, b| (a + sign * b).max(0.0));
            }
            if let Some(participant) = self.participants.get(index) {
                self.order.insert((self.key(participant), index));
            }
        }
    }

    /// Returns a broker's sort key in `order`: the bits of its score or traffic.
    fn key(&self, participant: &Participant<'_>) -> u64 {
        let key = match self.rank {
            Rank::Score => participant.broker.score(),
            Rank::Traffic(measure) => measure.of(&participant.traffic),
        };
        key.max(0.0).to_bits()
    }

    /// Returns the finished plan.
    pub(crate) fn finish(self) -> Plan {
        self.draft.finish()
    }
}
