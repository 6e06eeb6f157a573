//! Finds adjacent bundles that have been small for long enough to be merged.

use super::counted_load::has_numbers;
use super::interruptions::Interruptions;
use super::owned;
use super::transfer::Transfer;
use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId, IdMap, Namespace, Position};
use crate::planner::payback::{self, Forecast};
use crate::planner::{Avoided, BundleLoad, ClusterLoad, Estimator, Profiles, split};
use crate::protocol::{Merge, Protocol};
use crate::state::{OFFERS_SINCE, Record, View};
use std::collections::BTreeMap;
use std::time::Duration;

/// A bundle is small if it has at most this share of each limit for splits. So a merged bundle has
/// to grow fourfold before it is split.
const SMALL_SHARE: f64 = 0.125;

/// The most that a small bundle may use of any resource or metric, in percent of its owner's
/// capacity.
const SMALL_POINTS: f64 = 100.0 * split::METRIC_SHARE_MAX * SMALL_SHARE;

/// The highest score, in percent of capacity, that a broker may reach by receiving a bundle for a
/// merge.
const DESTINATION_POINTS_MAX: f64 = 80.0;

/// How far the destination's score may exceed the source's after a move for a merge, as a share of
/// their mean. The strategies tolerate about as much.
const LEAD_MAX: f64 = 0.3;

/// The largest share of its destination's score that a bundle can add, and still be moved for a
/// merge regardless of the balance between the two brokers.
const NEGLIGIBLE_SHARE: f64 = 0.01;

/// The settings that decide when the leader merges two adjacent bundles.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct MergeConfig {
    /// The limits at which bundles are split. Use the settings of your splitter. A bundle is small
    /// if its owner reports at most an eighth of each limit, and if it takes at most 6.25 % of its
    /// owner's capacity in every resource and metric. Default: [`split::Config::default()`].
    pub split: split::Config,
    /// How long the current leader must have seen both bundles small. Default: 25 h, so that
    /// bundles with a daily peak are not merged every night.
    pub small_for: Duration,
    /// The minimum number of bundles that merges leave in a namespace. Default: 16.
    pub namespace_bundles_min: usize,
    /// The maximum number of merges per round. Earlier merges count too while their bundles are not
    /// served. Default: 10.
    pub merges_per_round_max: usize,
}

impl Default for MergeConfig {
    fn default() -> Self {
        Self {
            split: split::Config::default(),
            small_for: Duration::from_secs(25 * 3600),
            namespace_bundles_min: 16,
            merges_per_round_max: 10,
        }
    }
}

impl MergeConfig {
    fn is_small(&self, load: &BundleLoad) -> bool {
        let limits = &self.split;
        let sessions = load.producers.saturating_add(load.consumers);
        let is_small = |amount: f64, limit: f64| amount <= limit * SMALL_SHARE;
        is_small(load.topics as f64, limits.topics_max as f64)
            && is_small(sessions as f64, limits.sessions_max as f64)
            && is_small(load.short_term.messages(), limits.message_rate_max)
            && is_small(load.short_term.bytes(), limits.bandwidth_max)
    }
}

/// What the leader asks for to merge two bundles.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum MergeStep {
    /// One bundle moves to the owner of the other. A later round merges them.
    Move(Transfer),
    /// The broker that owns both bundles merges them.
    Merge(Merge),
}

/// Tracks which bundles stay small.
#[derive(Debug)]
pub(super) struct Merger {
    config: MergeConfig,
    small: IdMap<BundleId, Small>,
    estimator: Estimator,
    due: Vec<MergeStep>,
    interruptions: Interruptions,
}

/// The load reports and profiles of one balancing round, from which merges are planned.
pub(super) struct Reports {
    load: ClusterLoad,
    profiles: Profiles,
    /// The expected scores of the brokers, or `None` if no broker reports a resource or a metric.
    forecast: Option<Forecast>,
}

impl Reports {
    pub(super) fn new(load: ClusterLoad, profiles: &Profiles) -> Self {
        let forecast = has_numbers(load.brokers.values(), profiles)
            .then(|| Forecast::new(payback::Config::default(), &load, profiles));
        let profiles = profiles.clone();
        Self {
            load,
            profiles,
            forecast,
        }
    }

    /// Records the reports in the estimator, and bases the forecast on its smoothed load from now
    /// on.
    fn switch_to_lasting_load(&mut self, estimator: &mut Estimator) {
        if let Some(forecast) = &mut self.forecast {
            let lasting = estimator.lasting(&self.load);
            *forecast = Forecast::new(payback::Config::default(), lasting.load(), &self.profiles);
        }
    }

    /// Whether a bundle is small in every resource and metric. Without a valid report it is not.
    fn is_light(&self, bundle: &BundleId, owner: &BrokerId) -> bool {
        self.forecast.as_ref().is_none_or(|forecast| {
            let points = forecast.points(bundle, owner);
            points.is_some_and(|points| points <= SMALL_POINTS)
        })
    }

    /// Returns how many bundles a broker has reported, less those that this round moves away for
    /// merges.
    fn bundle_count(&self, broker: &BrokerId) -> usize {
        let report = self.load.brokers.get(broker);
        report.map_or(0, |report| report.bundles.len())
    }

    /// Records a move and returns `true`, unless the move would overload its destination or
    /// unbalance the two brokers.
    fn try_reserve(&mut self, bundle: &BundleId, from: &BrokerId, to: &BrokerId) -> bool {
        if let Some(forecast) = &mut self.forecast {
            forecast.shift(bundle, (from, to));
            let source = forecast.score(from).unwrap_or(0.0);
            let destination = forecast.score(to).unwrap_or(f64::INFINITY);
            let added = forecast.points(bundle, to).unwrap_or(0.0);
            let keeps_balance = destination - source <= LEAD_MAX * source.midpoint(destination)
                || added <= NEGLIGIBLE_SHARE * destination;
            if destination > DESTINATION_POINTS_MAX || !keeps_balance {
                forecast.shift(bundle, (to, from));
                return false;
            }
        }
        if let Some(source) = self.load.brokers.get_mut(from) {
            source.bundles.remove(bundle);
        }
        true
    }
}

/// A bundle that has been small in every report since some time.
#[derive(Debug)]
struct Small {
    since: Tick,
    /// The bundle's owner and row version, if a report of this round lists the bundle.
    reported: Option<ReportedOwner>,
    /// Whether the bundle was already sent to the owner of its neighbour.
    was_moved: bool,
}

#[derive(Clone, Debug)]
struct ReportedOwner {
    owner: BrokerId,
    version: Position,
}

impl Merger {
    pub(super) fn new(config: MergeConfig) -> Self {
        Self {
            config,
            small: IdMap::default(),
            estimator: Estimator::default(),
            due: Vec::new(),
            interruptions: Interruptions::default(),
        }
    }

    pub(super) fn speed_up(&mut self, factor: u32) {
        self.config.small_for /= factor;
    }

    /// Forgets which bundles were small, their smoothed load, and the planned steps.
    pub(super) fn reset(&mut self) {
        self.small.clear();
        self.estimator = Estimator::default();
        self.due.clear();
    }

    /// Drops the steps of the last round.
    pub(super) fn drop_planned(&mut self) {
        self.due.clear();
    }

    /// Returns and removes the steps of the last round. A move that `admit` refuses is dropped, and
    /// the next round can plan it again.
    pub(super) fn due(&mut self, mut admit: impl FnMut(&Transfer) -> bool) -> Vec<MergeStep> {
        let mut due = std::mem::take(&mut self.due);
        due.retain(|step| {
            let transfer = match step {
                MergeStep::Move(transfer) => transfer,
                MergeStep::Merge(merge) => {
                    let before = merge.expected.unwrap_or_default();
                    self.interruptions.begin(&merge.bundle, before, ());
                    return true;
                }
            };
            let Some(small) = self.small.get_mut(&transfer.bundle) else {
                return false;
            };
            small.was_moved = admit(transfer);
            small.was_moved
        });
        due
    }

    /// Records which bundles are small according to the load reports of a balancing round, and
    /// plans that round's merges and the moves that they need.
    pub(super) fn round(
        &mut self,
        now: Tick,
        protocol: &Protocol,
        mut reports: Reports,
        avoided: &BTreeMap<BrokerId, Avoided>,
    ) {
        self.due.clear();
        self.interruptions.read_table(protocol.table());
        // A bundle must be small even at its peak, while the balance is that of the lasting load.
        self.track_small_bundles(now, protocol, &reports, avoided);
        reports.switch_to_lasting_load(&mut self.estimator);

        let facts = protocol.table().facts();
        if facts.rules_version < OFFERS_SINCE {
            // Protocol version 1 has no merges.
            return;
        }
        let excluded = &protocol.constraints().excluded_namespaces;
        for namespace in protocol.table().namespaces() {
            if !excluded.contains(namespace) && !namespace.is_fixed() {
                self.plan(now, protocol, namespace, &mut reports);
            }
        }
    }

    fn track_small_bundles(
        &mut self,
        now: Tick,
        protocol: &Protocol,
        reports: &Reports,
        avoided: &BTreeMap<BrokerId, Avoided>,
    ) {
        let table = protocol.table();
        let constraints = protocol.constraints();
        // A bundle without a report keeps its history. Otherwise the move to its neighbour, or one
        // lost report, would restart the wait.
        self.small.retain(|bundle, small| {
            small.reported = None;
            table
                .get(bundle)
                .is_some_and(|row| row.record != Record::Deleted)
        });
        let brokers = reports.load.brokers.iter();
        // A merge runs the same hooks as a move.
        let is_usable = |broker| protocol.is_destination(broker) && !avoided.contains_key(broker);
        for (broker, reported) in brokers.filter(|(broker, _)| is_usable(broker)) {
            for (bundle, load) in &reported.bundles {
                let Some(load) = load else { continue };
                let Some(row) = owned(table, broker, bundle) else {
                    continue;
                };
                if self.config.is_small(load)
                    && reports.is_light(bundle, broker)
                    && !constraints.pinned.contains(bundle)
                {
                    let new = Small {
                        since: now,
                        reported: None,
                        was_moved: false,
                    };
                    let small = self.small.entry(bundle.clone()).or_insert(new);
                    small.reported = Some(ReportedOwner {
                        owner: broker.clone(),
                        version: row.version,
                    });
                } else {
                    self.small.remove(bundle);
                }
            }
        }
    }

    /// Plans steps for the pairs of neighbours in one namespace, from the lowest keys up.
    fn plan(
        &mut self,
        now: Tick,
        protocol: &Protocol,
        namespace: &Namespace,
        reports: &mut Reports,
    ) {
        let table = protocol.table();
        let rows = table
            .rows_of(namespace)
            .filter(|(_, row)| row.record != Record::Deleted);
        let bundles: Vec<_> = rows.map(|(bundle, _)| bundle).collect();
        // Each offer may be for a merge that is in flight.
        let staying = bundles
            .iter()
            .filter(|bundle| table.offer(bundle).is_none());
        let mut room = staying
            .count()
            .saturating_sub(self.config.namespace_bundles_min);
        let mut bundles = bundles.into_iter().peekable();
        let unserved = self.interruptions.unserved().count();
        while room > 0
            && self.due.len() + unserved < self.config.merges_per_round_max
            && let Some(left) = bundles.next()
            && let Some(right) = bundles.peek()
        {
            if let Some(step) = self.step(now, left, right, reports) {
                self.due.push(step);
                room -= 1;
                // The right bundle cannot also merge with its other neighbour.
                bundles.next();
            }
        }
    }

    /// Returns the next step for two neighbours. Each step is tried only once. If it fails, the
    /// wait of `small_for` starts again, so a failing merge does not disturb clients every round.
    fn step(
        &mut self,
        now: Tick,
        left: &BundleId,
        right: &BundleId,
        reports: &mut Reports,
    ) -> Option<MergeStep> {
        let ownership_if_due = |bundle| {
            let small = self.small.get(bundle)?;
            let is_due = now.since(small.since) >= self.config.small_for;
            small.reported.clone().filter(|_| is_due)
        };
        let of_left = ownership_if_due(left)?;
        let of_right = ownership_if_due(right)?;
        if of_left.owner == of_right.owner {
            self.small.remove(left);
            self.small.remove(right);
            return Some(MergeStep::Merge(Merge {
                bundle: right.clone(),
                expected: Some(of_right.version),
                neighbour: left.clone(),
            }));
        }

        for bundle in [left, right] {
            if self.small.get(bundle)?.was_moved {
                // The move failed, or one of the bundles has moved again.
                self.small.remove(bundle);
                return None;
            }
        }

        // Only a broker that owns both bundles can merge them. The one with more bundles gives its
        // own away. By load alone, the coldest broker would collect all idle bundles.
        let left_has_more =
            reports.bundle_count(&of_left.owner) > reports.bundle_count(&of_right.owner);
        let (bundle, source, destination) = if left_has_more {
            (left, of_left, of_right.owner)
        } else {
            (right, of_right, of_left.owner)
        };
        if !reports.try_reserve(bundle, &source.owner, &destination) {
            return None;
        }
        self.small.get_mut(bundle)?.was_moved = true;
        Some(MergeStep::Move(Transfer {
            bundle: bundle.clone(),
            expected: source.version,
            from: source.owner,
            to: Some(destination),
        }))
    }
}
