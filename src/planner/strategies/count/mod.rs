//! Balancing by the number of bundles: the planner behind [`ByCount`](crate::balance::ByCount).

mod jobs;

use crate::ids::{BrokerId, BundleId, IdMap, Namespace};
use crate::planner::common::draft::Draft;
use crate::planner::common::legality::{Legality, ProposedMove};
use crate::planner::placement::Emptiest;
use crate::planner::{
    BrokerLoad, BundleLoad, ClusterLoad, Constraints, Move, Placement, Plan, Score, Shedder,
    StopReason, Trigger,
};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::time::Duration;

/// The maximum number of a source broker's namespaces that are added to the candidates each time a
/// bundle is chosen.
const NAMESPACES_PER_MOVE: usize = 8;

/// Balancing by count has no settings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Config {}

/// Moves one bundle after the other from the fullest broker to the emptiest, while they differ by
/// two or more. Without constraints no broker both sheds and receives, so the plan has the fewest
/// possible moves.
///
/// The partitions of jobs are [spread](jobs) first, and count towards the totals.
#[derive(Clone, Debug, Default)]
pub(crate) struct CountShedder {
    /// The number of rounds so far. It varies the choice among equal bundles, so that one that
    /// cannot move is not chosen forever.
    rounds: usize,
}

/// The numbers of bundles on the brokers, after the moves planned so far.
struct Tally<'a> {
    load: &'a ClusterLoad,
    legality: Legality<'a>,
    /// The brokers that are not being drained, ordered by their number of bundles.
    order: BTreeSet<(usize, &'a BrokerId)>,
    counts: IdMap<(&'a BrokerId, &'a Namespace), usize>,
    movable: BTreeMap<&'a BrokerId, Movable<'a>>,
    /// The namespace of the last move.
    last_moved: Option<&'a Namespace>,
    /// The namespaces examined so far, for each pair of source and destination.
    leads: BTreeMap<(&'a BrokerId, &'a BrokerId), Leads<'a>>,
}

/// The bundles of a broker that may still move. No list is empty.
type Movable<'a> = BTreeMap<&'a Namespace, Vec<&'a BundleId>>;

/// The candidate namespaces for moves between one source and one destination. They are examined in
/// order from `first` to `last`, wrapping around at the end. `first` is the namespace of the
/// previous move, so that all namespaces get their turn.
struct Leads<'a> {
    first: &'a Namespace,
    last: Option<&'a Namespace>,
    /// The examined namespaces, ordered by how many more of their bundles the source has than the
    /// destination.
    heap: BinaryHeap<(i64, Reverse<&'a Namespace>)>,
}

impl<'a> Leads<'a> {
    fn examine_more(&mut self, movable: &Movable<'a>, lead: impl Fn(&'a Namespace) -> i64) {
        let start = self.last.map_or(Included(self.first), Excluded);
        let has_wrapped = self.last.is_some_and(|last| last < self.first);
        let end = if has_wrapped {
            Excluded(self.first)
        } else {
            Unbounded
        };
        let wrapped = (!has_wrapped).then(|| movable.range::<&Namespace, _>(..self.first));
        let rest = movable
            .range::<&Namespace, _>((start, end))
            .chain(wrapped.into_iter().flatten());
        for (&namespace, _) in rest.take(NAMESPACES_PER_MOVE) {
            self.heap.push((lead(namespace), Reverse(namespace)));
            self.last = Some(namespace);
        }
    }
}

impl Shedder for CountShedder {
    fn plan(&mut self, load: &ClusterLoad, constraints: &Constraints) -> Plan {
        let total: usize = load
            .brokers
            .values()
            .map(|report| report.bundles.len())
            .sum();
        let points = |bundles: usize| 100.0 * bundles as f64 / total.max(1) as f64;
        let score = |report: &BrokerLoad| Score::from_points(points(report.bundles.len()));
        let mut plan = Draft::new(load, constraints, |report| Some(score(report))).plan;
        let mut tally = Tally::new(load, constraints, self.rounds);
        self.rounds = self.rounds.wrapping_add(1);
        let mut add_move = |proposed: ProposedMove<'_>, from_count: usize, to_count: usize| {
            plan.moves.push(Move {
                bundle: proposed.bundle.clone(),
                from: proposed.from.clone(),
                to: proposed.to.clone(),
                load: reported(load, proposed.from, proposed.bundle).short_term,
                from_score_after: points(from_count - 1),
                to_score_after: points(to_count + 1),
            });
        };
        for proposed in jobs::spread(load, constraints, &mut tally.legality) {
            let from_count = tally.count_of(proposed.from);
            let to_count = tally.count_of(proposed.to);
            tally.reorder(proposed, from_count, to_count);
            add_move(proposed, from_count, to_count);
        }
        let mut stuck = BTreeSet::new();
        while let Some(&(most, from)) = tally.order.iter().rfind(|entry| !stuck.contains(entry.1)) {
            match tally.shed(most, from) {
                Some((fewest, proposed)) => add_move(proposed, most, fewest),
                None => _ = stuck.insert(from),
            }
        }
        tally.explain(&mut plan);
        plan
    }

    fn settings_json(&self) -> Option<String> {
        let strategy = crate::planner::Strategy::Count;
        crate::planner::shedder::to_json(strategy, &Config::default())
    }

    fn counts_bundles(&self) -> bool {
        true
    }

    fn ignores_load(&self) -> bool {
        true
    }

    /// Returns zero. Bundle counts are exact as soon as a bundle has moved, so they need no time to
    /// settle.
    fn cool_down(&self) -> Option<Duration> {
        Some(Duration::ZERO)
    }

    fn places_by_labels(&self) -> bool {
        false
    }

    fn placement(&self, given: Option<Box<dyn Placement>>) -> Option<Box<dyn Placement>> {
        given.or_else(|| Some(Box::<Emptiest>::default()))
    }
}

impl<'a> Tally<'a> {
    fn new(load: &'a ClusterLoad, constraints: &'a Constraints, turn: usize) -> Self {
        let mut tally = Self {
            load,
            legality: Legality::new(constraints, load),
            order: BTreeSet::new(),
            counts: IdMap::default(),
            movable: BTreeMap::new(),
            last_moved: None,
            leads: BTreeMap::new(),
        };
        for (broker, broker_load) in &load.brokers {
            if constraints.drained.contains(broker) {
                continue;
            }
            tally.order.insert((broker_load.bundles.len(), broker));
            let movable = tally.movable.entry(broker).or_default();
            for bundle in broker_load.bundles.keys() {
                let namespace = bundle.namespace();
                *tally.counts.entry((broker, namespace)).or_default() += 1;
                if namespace.job().is_none() && tally.legality.keep_reason(bundle).is_none() {
                    movable.entry(namespace).or_default().push(bundle);
                }
            }
            for bundles in movable.values_mut() {
                let first = turn % bundles.len();
                bundles.rotate_left(first);
            }
        }
        tally
    }

    /// Moves one bundle from `from`, which has `most` bundles, to the emptiest broker that is
    /// allowed to take one and has at least two fewer. Returns the destination's previous number of
    /// bundles, and the move.
    fn shed(&mut self, most: usize, from: &'a BrokerId) -> Option<(usize, ProposedMove<'a>)> {
        let mut next = self.order.first().copied();
        while let Some((fewest, to)) = next.filter(|(fewest, _)| fewest + 2 <= most) {
            if let Some(proposed) = self.choose(from, to) {
                self.make(proposed, most, fewest);
                return Some((fewest, proposed));
            }
            next = self.order.range((fewest, to)..).nth(1).copied();
        }
        None
    }

    /// Chooses a bundle of the examined namespace in which the source has the largest surplus over
    /// the destination. Surpluses fall as bundles move, so a heap entry is corrected only when it
    /// reaches the top.
    fn choose(&mut self, from: &'a BrokerId, to: &'a BrokerId) -> Option<ProposedMove<'a>> {
        let count = |broker, namespace| self.counts.get(&(broker, namespace)).map_or(0, |n| *n);
        let lead = |namespace| count(from, namespace) as i64 - count(to, namespace) as i64;
        let movable = self.movable.get(from)?;
        let first = self.last_moved.or(movable.keys().next().copied())?;
        let leads = self.leads.entry((from, to)).or_insert(Leads {
            first,
            last: None,
            heap: BinaryHeap::new(),
        });
        leads.examine_more(movable, lead);
        loop {
            if leads.heap.is_empty() {
                leads.examine_more(movable, lead);
            }
            let (recorded, Reverse(namespace)) = leads.heap.pop()?;
            let Some(&bundle) = movable.get(namespace).and_then(|bundles| bundles.last()) else {
                continue;
            };
            if lead(namespace) < recorded {
                leads.heap.push((lead(namespace), Reverse(namespace)));
                continue;
            }
            let topics = reported(self.load, from, bundle).topics;
            let proposed = ProposedMove::new(bundle, topics, from, to);
            if self.legality.deny_reason(proposed).is_none() {
                leads.heap.push((recorded, Reverse(namespace)));
                return Some(proposed);
            }
        }
    }

    fn make(&mut self, proposed: ProposedMove<'a>, most: usize, fewest: usize) {
        let ProposedMove { from, to, .. } = proposed;
        let namespace = proposed.bundle.namespace();
        self.legality.record_move(proposed);
        self.last_moved = Some(namespace);
        let movable = self.movable.entry(from).or_default();
        if let Some(bundles) = movable.get_mut(namespace) {
            bundles.pop();
            if bundles.is_empty() {
                movable.remove(namespace);
            }
        }
        *self.counts.entry((from, namespace)).or_default() -= 1;
        *self.counts.entry((to, namespace)).or_default() += 1;
        self.reorder(proposed, most, fewest);
    }

    fn count_of(&self, broker: &BrokerId) -> usize {
        let found = self.order.iter().find(|(_, other)| *other == broker);
        found.map_or(0, |(count, _)| *count)
    }

    /// Updates the order for a move between brokers that had these numbers of bundles.
    fn reorder(&mut self, proposed: ProposedMove<'a>, from_count: usize, to_count: usize) {
        self.order.remove(&(from_count, proposed.from));
        self.order.remove(&(to_count, proposed.to));
        self.order.insert((from_count - 1, proposed.from));
        self.order.insert((to_count + 1, proposed.to));
    }

    /// Records for each broker why it sheds, or why not.
    fn explain(&self, plan: &mut Plan) {
        let sources: BTreeSet<_> = plan.moves.iter().map(|planned| &planned.from).collect();
        let counts = self.order.iter().map(|(bundles, _)| *bundles);
        let share = counts.clone().sum::<usize>() as f64 / self.order.len() as f64;
        let fewest = counts.min().unwrap_or(0);
        for &(bundles, broker) in &self.order {
            let Some(verdict) = plan.brokers.get_mut(broker) else {
                continue;
            };
            if sources.contains(broker) {
                let bundles = verdict.bundles;
                verdict.triggered = Some(Trigger::MoreBundles { bundles, share });
            } else if bundles <= fewest + 1 {
                verdict.stopped = Some(StopReason::EvenCount { bundles });
            } else if self.movable.get(broker).is_none_or(BTreeMap::is_empty) {
                verdict.stopped = Some(StopReason::NoBundleMayMove);
            } else {
                verdict.stopped = Some(StopReason::NoLegalDestination);
            }
        }
    }
}

fn reported(load: &ClusterLoad, broker: &BrokerId, bundle: &BundleId) -> BundleLoad {
    let reported = load.brokers.get(broker);
    reported
        .and_then(|reported| *reported.bundles.get(bundle)?)
        .unwrap_or_default()
}
