//! A cluster model on which a strategy makes and undoes moves.

use super::amounts::Amounts;
use super::dimension::{Dimension, Report};
use super::node::{Gauge, Item, Node};
use crate::ids::{BrokerId, BundleId, IdMap};
use crate::planner::common::idle_spread::IdleSpread;
use crate::planner::common::legality::{Legality, ProposedMove};
use crate::planner::common::worth::{self, RelativeSize};
use crate::planner::{
    BrokerVerdict, Budget, ClusterLoad, Constraints, KeepReason, Move, Newcomers, Plan, Score,
    StopReason, Trigger,
};
use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// A model of the cluster's sustained load, on which a strategy makes and undoes moves.
#[derive(Debug)]
pub(in crate::planner) struct Model<'a> {
    dimensions: Vec<Dimension>,
    /// The brokers with a valid report that are not being drained, sorted by name.
    pub(in crate::planner) nodes: Vec<Node<'a>>,
    /// The brokers that may shed and receive, as `(bits of the score, index in nodes)`, lowest
    /// score first.
    order: BTreeSet<(u64, usize)>,
    legality: Legality<'a>,
    /// The moves planned so far, in order.
    pub(in crate::planner) steps: Vec<Step<'a>>,
    /// The bundles that the plan moves so far. Used for lookups only.
    moving: IdMap<&'a BundleId, ()>,
    /// A cache of each broker's [movable](Self::movable) bundles, by index in `nodes`.
    movable: BTreeMap<usize, Rc<Vec<Item<'a>>>>,
    /// Where the idle bundles are. Computed lazily when a move first passes the other checks, which
    /// in most rounds none does.
    idle: OnceCell<IdleSpread<'a>>,
    /// The score that no broker should exceed.
    limit_points: f64,
    pub(in crate::planner) moves_max: usize,
    pub(in crate::planner) plan: Plan,
}

/// The move of one bundle. `from` and `to` are indexes into [`Model::nodes`].
#[derive(Clone, Copy, Debug)]
pub(in crate::planner) struct Step<'a> {
    pub(in crate::planner) item: Item<'a>,
    pub(in crate::planner) from: usize,
    pub(in crate::planner) to: usize,
}

impl<'a> Model<'a> {
    /// Creates a model of the cluster before any move.
    pub(super) fn new(
        (load, constraints, budget): (&'a ClusterLoad, &'a Constraints, &Budget),
        dimensions: Vec<Dimension>,
        nodes: Vec<Node<'a>>,
        limit_points: f64,
    ) -> Self {
        let mut model = Self {
            dimensions,
            nodes: Vec::with_capacity(nodes.len()),
            order: BTreeSet::new(),
            legality: Legality::new(constraints, load),
            steps: Vec::new(),
            moving: IdMap::default(),
            movable: BTreeMap::new(),
            idle: OnceCell::new(),
            limit_points,
            moves_max: budget.moves,
            plan: Plan::default(),
        };
        let mut nodes = nodes.into_iter().peekable();
        for (broker, broker_load) in &load.brokers {
            let node = nodes.next_if(|node| node.report.id == broker);
            let mut verdict = BrokerVerdict {
                score: node
                    .as_ref()
                    .map(|node| score(&node.report, &model.dimensions)),
                smoothed: node.as_ref().map(Node::score),
                bundles: broker_load.bundles.len(),
                stopped: Some(StopReason::NoData),
                ..BrokerVerdict::default()
            };
            if constraints.drained.contains(broker) {
                verdict.stopped = Some(StopReason::Drained);
            } else if let Some(mut node) = node {
                verdict.stopped = None;
                node.moves_left = budget.of(broker);
                model
                    .order
                    .insert((node.score().to_bits(), model.nodes.len()));
                model.nodes.push(node);
            }
            model.plan.brokers.insert(broker.clone(), verdict);
        }
        model
    }

    /// Lets bundles in their cool-down move to the brokers that have joined since.
    pub(in crate::planner) const fn admit_newcomers(&mut self, newcomers: &'a Newcomers) {
        self.legality.newcomers = Some(newcomers);
    }

    /// Excludes a broker from shedding and receiving.
    pub(in crate::planner) fn hold(&mut self, broker: &BrokerId, reason: StopReason) {
        if let Ok(index) = self
            .nodes
            .binary_search_by_key(&broker, |node| node.report.id)
            && let Some(node) = self.nodes.get_mut(index)
        {
            node.moves_left = 0;
            self.order.remove(&(node.score().to_bits(), index));
            self.verdict(index).stopped = Some(reason);
        }
    }

    /// Reserves headroom on each broker for bursts of usage that its bundles do not cause. `room`
    /// maps the height of those bursts to the points to reserve.
    pub(in crate::planner) fn reserve(&mut self, room: impl Fn(f64) -> f64) {
        for gauge in self.nodes.iter_mut().flat_map(|node| &mut node.gauges) {
            gauge.reserve = room(gauge.burst_height * gauge.slope) / gauge.slope;
            gauge.usage += gauge.reserve;
            gauge.fixed += gauge.reserve;
            gauge.surplus -= gauge.reserve;
        }
        let order = self
            .coldest_first()
            .map(|index| (self.node(index).score().to_bits(), index));
        self.order = order.collect();
    }

    pub(in crate::planner) fn node(&self, index: usize) -> &Node<'a> {
        self.nodes.get(index).expect("indexes come from this model")
    }

    /// Returns the indexes of the brokers that may shed and receive, coldest first; ties are broken
    /// by name.
    pub(in crate::planner) fn coldest_first(&self) -> impl DoubleEndedIterator<Item = usize> {
        self.order.iter().map(|(_, index)| *index)
    }

    /// Returns the index of the broker that precedes the one at `index` in
    /// [`coldest_first`](Self::coldest_first), or `None` if there is no colder broker.
    pub(in crate::planner) fn next_colder(&self, index: usize) -> Option<usize> {
        let mut colder = self
            .order
            .range(..(self.node(index).score().to_bits(), index));
        colder.next_back().map(|(_, index)| *index)
    }

    /// Returns the bundles of a node that have load and may still move, lightest first; ties are
    /// broken by name.
    pub(in crate::planner) fn movable(&mut self, index: usize) -> Rc<Vec<Item<'a>>> {
        if let Some(items) = self.movable.get(&index) {
            return Rc::clone(items);
        }
        let mut items: Vec<_> = self.node(index).items().collect();
        items
            .retain(|item| item.points > 0.0 && self.keep(item).is_none() && !self.is_moving(item));
        items.sort_by_cached_key(|item| item.points.to_bits());
        Rc::clone(self.movable.entry(index).or_insert(Rc::new(items)))
    }

    /// Removes the bundle of a move from its source's movable bundles, or restores it.
    fn update_movable(&mut self, step: &Step<'a>) {
        let is_moving = self.is_moving(&step.item);
        let Some(items) = self.movable.get_mut(&step.from) else {
            return;
        };
        let key = |item: &Item<'a>| (item.points.to_bits(), item.bundle);
        match items.binary_search_by_key(&key(&step.item), key) {
            Ok(at) if is_moving => _ = Rc::make_mut(items).remove(at),
            Err(at) if !is_moving && step.item.points > 0.0 => {
                Rc::make_mut(items).insert(at, step.item);
            }
            _ => {}
        }
    }

    /// Returns the name of the resource or metric with the index `dimension`, or an empty string if
    /// there is none.
    pub(in crate::planner) fn name(&self, dimension: usize) -> String {
        self.dimensions
            .get(dimension)
            .map_or_else(String::new, |dimension| dimension.name.clone())
    }

    /// Returns the index of the resource or metric called `name`, or `None` if the model has no
    /// such dimension.
    pub(in crate::planner) fn dimension(&self, name: &str) -> Option<usize> {
        self.dimensions
            .iter()
            .position(|dimension| dimension.name == name)
    }

    /// Returns the bundles that are in a burst, each with the amount by which it exceeds its
    /// sustained load in the dimension at `index`.
    pub(in crate::planner) fn rises(
        &self,
        index: usize,
    ) -> impl Iterator<Item = (&'a BundleId, f64)> {
        let bursts = move |node: &&Node<'a>| {
            node.gauges
                .get(index)
                .is_some_and(|gauge| gauge.burst > 0.0)
        };
        self.nodes.iter().filter(bursts).flat_map(move |node| {
            node.items().filter_map(move |item| {
                let level = item.levels.get(index).filter(|level| level.is_held())?;
                let sample = self.dimensions.get(index)?.amount(
                    &node.report,
                    item.bundle,
                    item.load.map(|load| &load.short_term),
                )?;
                Some((item.bundle, sample - level.value())).filter(|rise| rise.1 > 0.0)
            })
        })
    }

    /// Returns the score of every broker if each dimension were used evenly.
    pub(in crate::planner) fn level(&self) -> f64 {
        self.level_of(|_| None)
    }

    /// Returns the score that the brokers would have under even load. A broker for which `keeps`
    /// returns an amount retains exactly that load, and the other brokers share the rest.
    pub(in crate::planner) fn level_of(&self, keeps: impl Fn(&Gauge) -> Option<f64>) -> f64 {
        let level_in = |dimension: usize| {
            let gauges = || {
                self.coldest_first()
                    .filter_map(|index| self.node(index).gauges.get(dimension))
            };
            let usage: f64 = gauges()
                .map(|gauge| gauge.usage - keeps(gauge).unwrap_or(0.0))
                .sum();
            let capacity: f64 = gauges()
                .filter(|gauge| keeps(gauge).is_none())
                .map(|gauge| 1.0 / gauge.slope)
                .sum();
            if capacity > 0.0 {
                usage / capacity
            } else {
                0.0
            }
        };
        (0..self.dimensions.len()).map(level_in).fold(0.0, f64::max)
    }

    /// Returns the reported points of each broker in each dimension.
    pub(in crate::planner) fn scores(&self) -> BTreeMap<BrokerId, BTreeMap<String, f64>> {
        let points_of = |node: &Node<'_>| {
            let gauges = self.dimensions.iter().zip(&node.gauges);
            let points = gauges
                .map(|(it, gauge)| (it.name.clone(), (gauge.usage + gauge.surplus) * gauge.slope));
            (node.report.id.clone(), points.collect())
        };
        self.nodes.iter().map(points_of).collect()
    }

    /// Returns a [`Trigger::Hotter`] that explains why the broker at `index` sheds.
    pub(in crate::planner) fn hotter(&self, index: usize, level: f64) -> Trigger {
        let node = self.node(index);
        let metric = self.name(node.fullest());
        let points = node.score();
        Trigger::Hotter {
            metric,
            points,
            level,
        }
    }

    /// Whether the plan has reached its move limit.
    pub(in crate::planner) const fn is_full(&self) -> bool {
        self.steps.len() >= self.moves_max
    }

    pub(in crate::planner) fn is_moving(&self, item: &Item<'a>) -> bool {
        self.moving.contains_key(item.bundle)
    }

    /// Returns the rule that keeps a bundle on its broker, whatever the destination.
    pub(in crate::planner) fn keep(&self, item: &Item<'a>) -> Option<KeepReason> {
        let is_unsound = item.load.is_some_and(|load| !load.short_term.is_sound());
        self.legality
            .keep_reason(item.bundle)
            .or(is_unsound.then_some(KeepReason::UnsoundTraffic))
    }

    /// Returns the scores of the source and of the destination after a move.
    pub(in crate::planner) fn after(&self, step: &Step<'a>) -> (f64, f64) {
        let from = self.node(step.from);
        let source = from.score_with(from.amounts(&step.item).map(|amount| -amount));
        (
            source,
            self.node(step.to).score_with(from.amounts(&step.item)),
        )
    }

    /// Checks that a move with this gain is [worth making](worth::check).
    pub(in crate::planner) fn check_worth(
        &self,
        step: &Step<'a>,
        gain: f64,
    ) -> Result<(), KeepReason> {
        let source = self.node(step.from);
        let size = self
            .relative_size(source, &step.item, source.fullest(), 0.0)
            .ok_or(KeepReason::Weightless)?;
        worth::check(
            gain,
            size,
            source.uncertainty(),
            self.node(step.to).uncertainty(),
        )?;
        let gauges = self.dimensions.iter().zip(&source.gauges);
        let limited = gauges.filter(|(dimension, _)| dimension.has_limit);
        let points = limited.map(|(_, gauge)| gauge.usage * gauge.slope);
        let headroom = self.limit_points - points.fold(0.0, f64::max);
        let idle = self.idle.get_or_init(|| self.idle_spread());
        idle.check(step.item.bundle, self.brokers_of(step), headroom)
    }

    /// Whether a move is worth making for its gain during a burst, in which the bundle's load in
    /// `dimension` rises by `rise`.
    pub(in crate::planner) fn is_worth_in_burst(
        &self,
        step: &Step<'a>,
        gain: f64,
        dimension: usize,
        rise: f64,
    ) -> bool {
        let source = self.node(step.from);
        self.relative_size(source, &step.item, dimension, rise)
            .is_some_and(|size| {
                // Bursts are not averaged, and noisy bundles also burst together by chance.
                let uncertainty = |node| self.node(node).uncertainty().of_one_report();
                worth::check(gain, size, uncertainty(step.from), uncertainty(step.to)).is_ok()
            })
    }

    /// Returns a bundle's load in the dimension at `index`, relative to its broker's average
    /// bundle. `rise` is added to its sustained load. Returns `None` if the load is unknown or the
    /// average is 0.
    fn relative_size(
        &self,
        node: &Node<'a>,
        item: &Item<'a>,
        index: usize,
        rise: f64,
    ) -> Option<RelativeSize> {
        let average = node
            .gauges
            .get(index)
            .filter(|gauge| gauge.average > 0.0)?
            .average;
        let traffic = item.load.map(|load| &load.short_term);
        let present = self
            .dimensions
            .get(index)?
            .amount(&node.report, item.bundle, traffic)?;
        Some(RelativeSize {
            lasting: (item.levels.get(index)?.value() + rise) / average,
            present: present / average,
        })
    }

    /// Checks a move against the constraints and the budget, whatever it does to the load.
    pub(in crate::planner) fn permit(&mut self, step: &Step<'a>) -> Result<(), KeepReason> {
        let from = self.node(step.from);
        let to = self.node(step.to);
        if let Some(rule) = self.keep(&step.item) {
            Err(rule)
        } else if self
            .legality
            .is_cooling_down_for(step.item.bundle, to.report.id)
        {
            Err(KeepReason::RecentlyMoved)
        } else if self.is_full() || from.moves_left == 0 || to.moves_left == 0 {
            Err(KeepReason::CountReached)
        } else if self.is_moving(&step.item)
            || to.report.load.bundles.contains_key(step.item.bundle)
        {
            Err(KeepReason::Disputed)
        } else if let Some(barred) = self
            .legality
            .deny_reason(self.proposed(&step.item, step.from, step.to))
        {
            Err(KeepReason::NoLegalDestination { barred })
        } else {
            Ok(())
        }
    }

    /// Makes a move that is [permitted](Self::permit).
    pub(in crate::planner) fn make(&mut self, step: Step<'a>) {
        self.legality
            .record_move(self.proposed(&step.item, step.from, step.to));
        self.moving.insert(step.item.bundle, ());
        self.update_movable(&step);
        self.shift(&step, 1);
        self.steps.push(step);
        let from = self.node(step.from);
        let to = self.node(step.to);
        self.plan.moves.push(Move {
            bundle: step.item.bundle.clone(),
            from: from.report.id.clone(),
            to: to.report.id.clone(),
            load: step
                .item
                .load
                .map(|load| load.short_term)
                .unwrap_or_default(),
            from_score_after: from.score(),
            to_score_after: to.score(),
        });
    }

    /// Undoes the last move, and returns it.
    pub(in crate::planner) fn undo(&mut self) -> Option<Step<'a>> {
        let step = self.steps.pop()?;
        self.plan.moves.pop();
        self.legality
            .record_move(self.proposed(&step.item, step.to, step.from));
        self.moving.remove(step.item.bundle);
        self.update_movable(&step);
        self.shift(&step, -1);
        Some(step)
    }

    /// Returns the plan's verdict about the broker at `index`.
    pub(in crate::planner) fn verdict(&mut self, index: usize) -> &mut BrokerVerdict {
        let broker = self.node(index).report.id.clone();
        self.plan.brokers.entry(broker).or_default()
    }

    /// Updates the load and the move budget of both brokers. `direction` is 1 to make the move, or
    /// -1 to undo it.
    fn shift(&mut self, step: &Step<'a>, direction: i8) {
        let (from, to) = self.brokers_of(step);
        if let Some(idle) = self.idle.get_mut() {
            let brokers = if direction > 0 {
                (from, to)
            } else {
                (to, from)
            };
            idle.record_move(step.item.bundle, brokers);
        }
        let amounts: Vec<_> = self.node(step.from).amounts(&step.item).collect();
        for (index, sign) in [(step.from, -direction), (step.to, direction)] {
            let Some(node) = self.nodes.get_mut(index) else {
                continue;
            };
            self.order.remove(&(node.score().to_bits(), index));
            for (gauge, amount) in node.gauges.iter_mut().zip(&amounts) {
                gauge.usage += f64::from(sign) * amount;
            }
            node.moves_left = node.moves_left.saturating_add_signed((-direction).into());
            self.order.insert((node.score().to_bits(), index));
        }
    }

    fn idle_spread(&self) -> IdleSpread<'a> {
        let reports = Vec::from_iter(self.nodes.iter().map(|node| node.report));
        let amounts = Amounts::lasting(&self.nodes, self.dimensions.len());
        let mut spread = IdleSpread::new(&reports, &self.dimensions, &amounts);
        for step in &self.steps {
            spread.record_move(step.item.bundle, self.brokers_of(step));
        }
        spread
    }

    fn brokers_of(&self, step: &Step<'a>) -> (&'a BrokerId, &'a BrokerId) {
        (self.node(step.from).report.id, self.node(step.to).report.id)
    }

    fn proposed(&self, item: &Item<'a>, from: usize, to: usize) -> ProposedMove<'a> {
        ProposedMove::new(
            item.bundle,
            item.load.map_or(0, |load| load.topics),
            self.node(from).report.id,
            self.node(to).report.id,
        )
    }
}

/// Returns the score of a broker as reported.
fn score(report: &Report<'_>, dimensions: &[Dimension]) -> Score {
    let mut score = Score::from_points(0.0);
    for dimension in dimensions {
        match dimension
            .usage(report)
            .map(|usage| usage * dimension.slope(report))
        {
            Some(points) if points > score.points => {
                (score.points, score.resource) = (points, dimension.resource());
            }
            Some(_) => {}
            None => score.unknown.extend(dimension.resource()),
        }
    }
    score
}
