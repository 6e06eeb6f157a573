//! Splits bundles that stay too big: turns load and table into requests, and tracks how they ended.

use super::config::Switch;
use super::interruptions::Interruptions;
use super::owned;
use crate::ids::{BundleId, Cuts, Namespace, Position};
use crate::planner::split::{
    Config, Split, SplitContext, SplitPlan, SplitStrategy, TopicLoad, Topics,
};
use crate::planner::{ClusterLoad, Error, Profiles, Shedder};
use crate::protocol::{Action, Answer, Refused, Request};
use crate::state::{Record, Row, State, View};
use crate::table::Table;
use std::collections::{BTreeMap, BTreeSet};

/// A planned split, ready to be requested.
#[derive(Clone, Debug, PartialEq)]
pub struct SplitOrder {
    /// The bundle, its cuts, and the reason.
    pub split: Split,
    /// The version of the bundle's row when the split was planned.
    pub expected: Position,
}

/// How a split ended.
#[derive(Clone, Debug, PartialEq)]
pub struct SplitReport {
    /// The split that was requested.
    pub order: SplitOrder,
    /// The answer: [`Answer::Done`] if the bundle was split.
    pub answer: Answer,
}

/// Splits bundles that stay too big, by the reports that it is given: an owner passes its own
/// report, a leader those of all brokers.
///
/// Reports may be older than the table: bundles that a broker does not own any more are ignored,
/// and bundles that are being split wait. After a failed split, the rounds in which the bundle is
/// too big are counted again from zero. A split whose children are not served counts against the
/// limit of each further round.
///
/// # Examples
///
/// ```
/// use deedbook::balance::Splitter;
/// use deedbook::planner::ClusterLoad;
/// use deedbook::planner::split::{Config, Topics};
/// use deedbook::table::Table;
///
/// let mut splitter = Splitter::new(Config::default())?;
/// let plan = splitter.round(&Table::default(), ClusterLoad::default(), Topics::new());
/// assert!(plan.splits.is_empty() && splitter.due().is_empty());
/// # Ok::<(), deedbook::planner::Error>(())
/// ```
#[derive(Debug)]
pub struct Splitter {
    strategy: SplitStrategy,
    /// A copy of the strategy before its first round.
    fresh: SplitStrategy,
    switch: Switch,
    planned: Vec<SplitOrder>,
    in_flight: BTreeMap<BundleId, SplitOrder>,
    interruptions: Interruptions,
    splits_max: usize,
}

impl SplitOrder {
    /// Returns the request for the protocol.
    #[must_use]
    pub fn request(&self) -> Request {
        Request::Bundle {
            bundle: self.split.bundle.clone(),
            expected: Some(self.expected),
            action: Action::Split {
                cuts: self.split.cuts.clone(),
            },
        }
    }
}

impl Splitter {
    /// Creates a splitter, switched on.
    ///
    /// # Errors
    ///
    /// [`Error::OutOfRange`] if a setting is out of range.
    pub fn new(config: Config) -> Result<Self, Error> {
        let splits_max = config.splits_per_round_max;
        let mut strategy = SplitStrategy::new(config)?;
        strategy.considers_usage = true;
        Ok(Self {
            fresh: strategy.clone(),
            strategy,
            switch: Switch::On,
            planned: Vec::new(),
            in_flight: BTreeMap::new(),
            interruptions: Interruptions::default(),
            splits_max,
        })
    }

    /// Adapts the splitter to the balancing strategy. If that is in reference mode, the splitter
    /// ignores the usage of resources, as Apache Pulsar does.
    pub(crate) fn beside(mut self, shedder: &dyn Shedder) -> Self {
        self.strategy.considers_usage = !shedder.is_reference();
        self.fresh.considers_usage = !shedder.is_reference();
        self
    }

    /// Turns the splitter on or off, or pauses it. Splits are planned and started only while it is
    /// on.
    pub fn switch(&mut self, switch: Switch) {
        self.switch = switch;
        if switch == Switch::Off {
            self.planned.clear();
        }
    }

    /// Plans one round. Drops the rest of the previous round, because this one has newer reports.
    pub fn round(&mut self, table: &Table, load: ClusterLoad, topics: Topics) -> SplitPlan {
        self.round_with(table, load, &Profiles::new(), topics)
    }

    /// Plans a round of splits like `round`, but also considers the application's metrics in
    /// `profiles`.
    pub(crate) fn round_with(
        &mut self,
        table: &Table,
        mut load: ClusterLoad,
        profiles: &Profiles,
        topics: Topics,
    ) -> SplitPlan {
        if self.switch != Switch::On {
            return SplitPlan::default();
        }
        for (broker, reported) in &mut load.brokers {
            let bundles = &mut reported.bundles;
            bundles.retain(|bundle, _| owned(table, broker, bundle).is_some());
        }
        let splitting = table.in_flight();
        let splitting = splitting.filter(|(_, row)| matches!(row.record, Record::Splitting { .. }));
        let splitting = splitting.map(|(bundle, _)| bundle.clone());
        let context = SplitContext {
            topics,
            splitting: splitting.chain(self.in_flight.keys().cloned()).collect(),
            bundles: bundle_counts(&load, table),
        };
        let mut plan = self.strategy.plan_with(&load, profiles, &context);
        self.interruptions.read_table(table);
        let unserved = self.interruptions.unserved().count();
        plan.splits
            .truncate(self.splits_max.saturating_sub(unserved));
        let order = |split: &Split| {
            let expected = table.get(&split.bundle)?.version;
            let split = split.clone();
            Some(SplitOrder { split, expected })
        };
        self.planned = plan.splits.iter().filter_map(order).collect();
        plan
    }

    /// Returns the splits to request now, most urgent first.
    pub fn due(&mut self) -> Vec<SplitOrder> {
        if self.switch != Switch::On {
            return Vec::new();
        }
        let due = std::mem::take(&mut self.planned);
        for order in &due {
            self.interruptions
                .begin(&order.split.bundle, order.expected, ());
            self.in_flight
                .insert(order.split.bundle.clone(), order.clone());
        }
        due
    }

    /// Records how the split of a bundle ended, and returns its report. Returns `None` if the
    /// splitter requested no such split.
    pub fn on_answer(&mut self, bundle: &BundleId, answer: Answer) -> Option<SplitReport> {
        let order = self.in_flight.remove(bundle)?;
        if matches!(answer, Answer::Refused(_)) {
            self.interruptions.forget(bundle);
        }
        Some(SplitReport { order, answer })
    }

    /// Returns the requested splits that have not ended.
    #[doc(alias = "in_flight")]
    pub fn under_way(&self) -> impl Iterator<Item = &SplitOrder> {
        self.in_flight.values()
    }

    /// Forgets the planned splits and the strategy's memory. Splits in flight continue.
    pub(super) fn reset(&mut self) {
        self.planned.clear();
        self.strategy = self.fresh.clone();
    }
}

/// Counts the bundles of the reported namespaces.
fn bundle_counts(load: &ClusterLoad, table: &Table) -> BTreeMap<Namespace, usize> {
    let bundles = load
        .brokers
        .values()
        .flat_map(|report| report.bundles.keys());
    let namespaces: BTreeSet<_> = bundles.map(BundleId::namespace).collect();
    namespaces
        .into_iter()
        .map(|namespace| (namespace.clone(), bundle_count(table, namespace)))
        .collect()
}

/// Counts the bundles of a namespace, without parents that are already split.
fn bundle_count(table: &Table, namespace: &Namespace) -> usize {
    let is_part = |(_, row): &(&BundleId, &Row)| row.record != Record::Deleted;
    table.rows_of(namespace).filter(is_part).count()
}

/// Chooses the cuts for a split that a user has requested, from the bundle's known topics. Returns
/// the version of the bundle's row, and the cuts.
///
/// # Errors
///
/// [`Refused`] if the bundle does not exist or is not `Owned`, or if the strategy declines to split
/// it.
///
/// # Examples
///
/// ```
/// use deedbook::balance::find_cuts;
/// use deedbook::planner::split::{Config, SplitStrategy};
/// use deedbook::protocol::Refused;
/// use deedbook::table::Table;
///
/// let strategy = SplitStrategy::new(Config::default()).unwrap();
/// let bundle = "acme/orders/0x00000000_0xffffffff".parse().unwrap();
/// let refused = find_cuts(&strategy, &bundle, &[], &Table::default()).unwrap_err();
/// assert!(matches!(refused, Refused::Absent { .. }));
/// ```
pub fn find_cuts(
    strategy: &SplitStrategy,
    bundle: &BundleId,
    topics: &[TopicLoad],
    table: &Table,
) -> Result<(Position, Cuts), Refused> {
    let bundle = bundle.clone();
    let Some(row) = table.get(&bundle) else {
        let covering = table.covering(&bundle);
        return Err(Refused::Absent { bundle, covering });
    };
    let state = row.record.state();
    if state != State::Owned {
        return Err(Refused::WrongState { bundle, state });
    }
    let count = bundle_count(table, bundle.namespace());
    match strategy.cut(&bundle, topics, count) {
        Ok(cuts) => Ok((row.version, cuts)),
        Err(why) => Err(Refused::StaysWhole { bundle, why }),
    }
}
