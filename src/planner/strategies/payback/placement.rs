//! Places bundles without an owner by the same loads and placement rules as the plans.

use super::config::Config;
use super::places::{Places, selects};
use crate::ids::{BrokerId, BundleId, IdMap, Namespace};
use crate::planner::engine::model::{Dimension, Report};
use crate::planner::placement::{Activity, IdleShares, is_about_as_empty};
use crate::planner::{ClusterLoad, DenyReason, Placement, Plan, Profile, Profiles, Traffic};
use std::collections::BTreeMap;

/// For how many rounds of reports a bundle is remembered that no broker reports.
const REPORTS_KEPT: u8 = 3;

/// Filters the candidates by a namespace's placement rules. An inner placement chooses among the
/// rest; without one, the broker with the lowest resulting score wins, and idle bundles go by
/// [`IdleShares`].
#[derive(Debug)]
pub(super) struct ByPlaces {
    config: Config,
    inner: Option<Box<dyn Placement>>,
    profiles: Profiles,
    dimensions: Vec<String>,
    /// Whether each dimension has limits. Without them, points only compare the brokers.
    has_limits: Vec<bool>,
    brokers: BTreeMap<BrokerId, Broker>,
    /// Its order is never visible.
    bundles: IdMap<BundleId, KnownBundle>,
    /// The amounts of the average bundle.
    average: Vec<f64>,
    idle: IdleShares,
    /// The broker of each bundle, if it follows the table, which is more current than any report.
    locations: Option<BTreeMap<BundleId, BrokerId>>,
}

/// A broker, with the bundles placed on it since its report.
#[derive(Debug, Default)]
struct Broker {
    /// Usage and points per unit in each dimension; empty without a valid report.
    gauges: Vec<(f64, f64)>,
    bundles: usize,
    /// The number of bundles of each namespace.
    counts: IdMap<Namespace, usize>,
}

#[derive(Debug, Default)]
struct KnownBundle {
    amounts: Vec<f64>,
    activity: Activity,
    reports_left: u8,
}

impl ByPlaces {
    pub(super) fn new(config: Config, inner: Option<Box<dyn Placement>>) -> Self {
        Self {
            config,
            inner,
            profiles: Profiles::new(),
            dimensions: Vec::new(),
            has_limits: Vec::new(),
            brokers: BTreeMap::new(),
            bundles: IdMap::default(),
            average: Vec::new(),
            idle: IdleShares::default(),
            locations: None,
        }
    }

    fn profile(&self, broker: &BrokerId) -> Option<&Profile> {
        self.profiles.get(broker).map(|profile| &**profile)
    }

    /// Returns the amounts of a bundle; those of the average one if no report lists it.
    pub(super) fn reported(&self, bundle: &BundleId) -> &[f64] {
        self.bundles
            .get(bundle)
            .map_or(&self.average, |known| &known.amounts)
    }

    fn activity(&self, bundle: &BundleId) -> Activity {
        self.bundles
            .get(bundle)
            .map_or(Activity::Unknown, |known| known.activity)
    }

    /// A bundle that is listed without its load counts as an average one.
    fn expected(&self, bundle: &BundleId) -> &[f64] {
        let amounts = self.reported(bundle);
        if amounts.iter().any(|amount| *amount > 0.0) || self.activity(bundle) == Activity::Idle {
            amounts
        } else {
            &self.average
        }
    }

    /// Returns the highest points that `pick` computes from a broker's usage and a bundle's amount.
    pub(super) fn highest(
        &self,
        broker: &BrokerId,
        bundle: Option<&BundleId>,
        pick: fn(f64, f64) -> f64,
    ) -> Option<f64> {
        let amounts = bundle.map_or(&*self.average, |bundle| self.reported(bundle));
        let gauges = self.brokers.get(broker)?.gauges.iter().zip(amounts);
        gauges
            .map(|((usage, slope), amount)| pick(*usage, *amount).max(0.0) * slope)
            .reduce(f64::max)
    }

    /// Returns the namespaces that break one of their placement rules on these brokers.
    pub(super) fn misplaced(&self, all: &[BrokerId]) -> Vec<Namespace> {
        let broken = self.config.places.iter().filter(|(namespace, places)| {
            let mut counts = self.counts(namespace, places, all);
            let outside = counts.remove(&None).unwrap_or(0);
            let ends = counts.values().max().zip(counts.values().min());
            outside > 0 || ends.is_some_and(|(most, least)| most - least > places.skew_max)
        });
        broken.map(|(namespace, _)| namespace.clone()).collect()
    }

    /// Returns how many bundles of a namespace are in each [domain](Places::domain).
    fn counts(
        &self,
        namespace: &Namespace,
        places: &Places,
        all: &[BrokerId],
    ) -> BTreeMap<Option<&str>, usize> {
        let mut counts = BTreeMap::new();
        for broker in all {
            let count = self
                .brokers
                .get(broker)
                .and_then(|known| known.counts.get(namespace));
            *counts
                .entry(places.domain(self.profile(broker)))
                .or_default() += count.unwrap_or(&0);
        }
        counts
    }

    /// Returns the candidates that may have a bundle. A spread that is not strict yields if it
    /// leaves only brokers without room, while others have room.
    fn allowed(&self, bundle: &BundleId, places: &Places, all: &[BrokerId]) -> Vec<BrokerId> {
        let mut counts = self.counts(bundle.namespace(), places, all);
        counts.remove(&None);
        let least = counts.values().min().copied().unwrap_or(0);
        let count = |broker: &BrokerId| counts.get(&places.domain(self.profile(broker))).copied();
        let has_room = |broker: &BrokerId| {
            let points = self.points_with(broker, self.expected(bundle));
            points.is_none_or(|points| points <= self.config.limit_points)
        };
        let admitted = all
            .iter()
            .filter_map(|broker| Some((broker, count(broker)?)));
        let with_room = admitted.clone().filter(|(broker, _)| has_room(broker));
        let least_with_room = with_room.map(|(_, count)| count).min();
        let least_with_room = least_with_room.filter(|_| !places.strict_spread);
        let most = least
            .saturating_add(places.skew_max.saturating_sub(1))
            .max(least_with_room.unwrap_or(0));
        let needs_room = least_with_room.is_some() && places.spread.is_some();
        let open =
            admitted.filter(|(broker, count)| *count <= most && (!needs_room || has_room(broker)));
        open.map(|(broker, _)| broker.clone()).collect()
    }

    /// Returns the broker for a bundle, without counting it there.
    pub(super) fn choose(&mut self, bundle: &BundleId, all: &[BrokerId]) -> Option<BrokerId> {
        let places = self.config.places.get(bundle.namespace());
        let allowed = places.map(|places| self.allowed(bundle, places, all));
        let candidates = allowed.as_deref().unwrap_or(all);
        if let Some(inner) = &mut self.inner {
            return inner.place(bundle, candidates);
        }
        let is_new = self.is_new(bundle);
        let mut by_load = self.coldest(candidates, bundle, places)?;
        if is_new {
            let spread = self.spread(candidates, &by_load, bundle, places);
            by_load = self.coldest(&spread, bundle, places)?;
        }
        let activity = self.activity(bundle);
        if !self.idle.applies_to(activity) {
            return Some(by_load);
        }
        let mut open = candidates.to_vec();
        if self.is_preferred(&by_load, places) {
            open.retain(|broker| self.is_preferred(broker, places));
        }
        let amounts = self.expected(bundle);
        let best = self.idle.choose(
            activity,
            is_new,
            &open,
            &by_load,
            |broker| Some(self.of_namespace(broker, bundle)),
            |broker| self.utilisation(broker, amounts),
        );
        self.coldest(&best, bundle, places)
    }

    /// Returns the highest share of a limit that these amounts would raise a broker to.
    fn utilisation(&self, broker: &BrokerId, amounts: &[f64]) -> f64 {
        let gauges = self
            .brokers
            .get(broker)
            .into_iter()
            .flat_map(|known| &known.gauges);
        let dimensions = gauges.zip(amounts).zip(&self.has_limits);
        dimensions
            .filter(|((_, more), has_limit)| **has_limit && **more > 0.0)
            .map(|(((usage, slope), more), _)| (usage + more) * slope / self.config.limit_points)
            .fold(0.0, f64::max)
    }

    fn is_preferred(&self, broker: &BrokerId, places: Option<&Places>) -> bool {
        places.is_some_and(|places| selects(&places.prefer, self.profile(broker)))
    }

    /// Returns how many bundles of this bundle's namespace a broker has.
    fn of_namespace(&self, broker: &BrokerId, bundle: &BundleId) -> usize {
        let known = self.brokers.get(broker);
        let count = known.and_then(|known| known.counts.get(bundle.namespace()));
        count.copied().unwrap_or(0)
    }

    /// Adds a bundle's load to a broker with 1, or removes it with -1.
    pub(super) fn adjust_load(
        &mut self,
        bundle: &BundleId,
        broker: &BrokerId,
        amounts: &[f64],
        sign: i8,
    ) {
        self.idle.count(broker, self.activity(bundle), sign.into());
        let broker = self.brokers.entry(broker.clone()).or_default();
        broker.count(bundle.namespace(), sign.into());
        for ((usage, _), amount) in broker.gauges.iter_mut().zip(amounts) {
            *usage += f64::from(sign) * amount;
        }
    }

    /// Returns the points of a broker with these amounts added; `None` without a valid report.
    fn points_with(&self, broker: &BrokerId, amounts: &[f64]) -> Option<f64> {
        let gauges = self.brokers.get(broker)?.gauges.iter().zip(amounts);
        let points = gauges.map(|((usage, slope), more)| (usage + more) * slope);
        points.reduce(f64::max)
    }

    /// Returns the points of a broker with a bundle, and the number of its bundles.
    fn rank(&self, broker: &BrokerId, amounts: &[f64], places: Option<&Places>) -> (f64, usize) {
        let mut points = self.points_with(broker, amounts).unwrap_or(f64::INFINITY);
        if self.is_preferred(broker, places) && points <= self.config.limit_points {
            points -= self.config.preference_points;
        }
        (
            points,
            self.brokers.get(broker).map_or(0, |known| known.bundles),
        )
    }

    /// Returns the coldest candidate; among equals, the one with the fewest bundles of the
    /// namespace. One without a report is chosen while it has the fewest bundles: it may just have
    /// started.
    fn coldest(
        &self,
        all: &[BrokerId],
        bundle: &BundleId,
        places: Option<&Places>,
    ) -> Option<BrokerId> {
        let amounts = self.expected(bundle);
        let ranked: Vec<_> = all
            .iter()
            .map(|broker| (self.rank(broker, amounts, places), broker))
            .collect();
        let of_namespace = |broker| self.brokers.get(broker)?.counts.get(bundle.namespace());
        let emptiest = ranked.iter().min_by_key(|((_, bundles), _)| *bundles);
        let unknown = emptiest.filter(|((points, _), _)| points.is_infinite());
        let coldest = || {
            ranked.iter().min_by(|(a, one), (b, other)| {
                let by_load = a.0.total_cmp(&b.0).then(a.1.cmp(&b.1));
                by_load.then_with(|| of_namespace(*one).cmp(&of_namespace(*other)))
            })
        };
        unknown
            .or_else(coldest)
            .map(|(_, broker)| (*broker).clone())
    }

    /// Whether a bundle is in no recent report, and has no broker.
    fn is_new(&self, bundle: &BundleId) -> bool {
        let locations = self.locations.as_ref();
        !self.bundles.contains_key(bundle) && locations.is_none_or(|all| !all.contains_key(bundle))
    }

    /// Of the candidates that are about as good as the coldest one, returns those with the fewest
    /// bundles of the namespace.
    fn spread(
        &self,
        candidates: &[BrokerId],
        coldest: &BrokerId,
        bundle: &BundleId,
        places: Option<&Places>,
    ) -> Vec<BrokerId> {
        let amounts = self.expected(bundle);
        let is_preferred = |broker| self.is_preferred(broker, places);
        let (lowest, fewest) = self.rank(coldest, amounts, None);
        let is_close = |broker| {
            let (points, bundles) = self.rank(broker, amounts, None);
            if lowest.is_normal() {
                let limit = self.config.limit_points;
                is_about_as_empty(points, lowest) && (points <= limit || lowest > limit)
            } else {
                // Without any load or without a report, only the number of bundles says something.
                points == lowest && is_about_as_empty(bundles as f64, fewest as f64)
            }
        };
        let close = candidates.iter().filter(|broker| {
            *broker == coldest || is_close(broker) && is_preferred(broker) == is_preferred(coldest)
        });
        let of_namespace = |broker: &BrokerId| self.of_namespace(broker, bundle);
        let least = close.clone().map(of_namespace).min();
        close
            .filter(|broker| Some(of_namespace(broker)) == least)
            .cloned()
            .collect()
    }

    /// Counts a bundle for another broker, or for none.
    fn shift(&mut self, bundle: &BundleId, from: Option<&BrokerId>, to: Option<&BrokerId>) {
        if let Some(from) = from {
            let amounts = self.reported(bundle).to_vec();
            self.adjust_load(bundle, from, &amounts, -1);
        }
        if let Some(to) = to {
            let amounts = self.expected(bundle).to_vec();
            self.adjust_load(bundle, to, &amounts, 1);
        }
    }

    fn locate(&mut self, bundle: &BundleId, broker: Option<&BrokerId>) {
        let before = self.locations.as_mut().and_then(|locations| match broker {
            Some(broker) => locations.insert(bundle.clone(), broker.clone()),
            None => locations.remove(bundle),
        });
        if before.as_ref() != broker {
            self.shift(bundle, before.as_ref(), broker);
        }
    }

    /// Counts the bundles that have moved since these reports where the table has them.
    fn correct(&mut self, load: &ClusterLoad) {
        let Some(locations) = self.locations.take() else {
            return;
        };
        for (broker, report) in &load.brokers {
            let listed = report.bundles.keys();
            for bundle in listed.filter(|bundle| locations.get(*bundle) != Some(broker)) {
                self.shift(bundle, Some(broker), None);
            }
        }
        for (bundle, broker) in &locations {
            let report = load.brokers.get(broker);
            if report.is_none_or(|report| !report.bundles.contains_key(bundle)) {
                self.shift(bundle, None, Some(broker));
            }
        }
        self.locations = Some(locations);
    }

    /// Records the report of one broker.
    fn note(&mut self, report: &Report<'_>, dimensions: &[Dimension]) {
        let broker = self.brokers.entry(report.id.clone()).or_default();
        if report.is_usable(dimensions) {
            let gauge = |dimension: &Dimension| {
                (
                    dimension.usage(report).unwrap_or(0.0),
                    dimension.slope(report),
                )
            };
            broker.gauges = dimensions.iter().map(gauge).collect();
        }
        for (bundle, load) in &report.load.bundles {
            broker.count(bundle.namespace(), 1);
            let known = self.bundles.entry(bundle.clone()).or_default();
            let amounts = dimensions.iter().map(|dimension| {
                dimension.amount(report, bundle, load.as_ref().map(|load| &load.short_term))
            });
            known.amounts.clear();
            known.amounts.extend(amounts.map(Option::unwrap_or_default));
            known.reports_left = REPORTS_KEPT;
        }
    }

    /// Finds the idle bundles of these reports, and counts them for their brokers.
    fn note_idle(&mut self, reports: &[Report<'_>], dimensions: &[Dimension]) {
        let listed = || {
            reports.iter().flat_map(|report| {
                report.load.bundles.iter().map(move |(bundle, load)| {
                    (report, bundle, load.as_ref().map(|load| &load.short_term))
                })
            })
        };
        let measured = dimensions.iter().filter(|it| !it.is_shared_equally());
        let thresholds = Vec::from_iter(measured.map(|dimension| {
            let amounts = listed()
                .filter_map(|(report, bundle, traffic)| dimension.amount(report, bundle, traffic));
            (dimension, Activity::threshold(amounts))
        }));
        for (report, bundle, traffic) in listed() {
            let activities = thresholds.iter().filter_map(|(dimension, threshold)| {
                Some(Activity::of(
                    dimension.amount(report, bundle, traffic)?,
                    *threshold,
                ))
            });
            let silent = (traffic == Some(&Traffic::default())).then_some(Activity::Idle);
            if let Some(known) = self.bundles.get_mut(bundle) {
                known.activity = activities.max().or(silent).unwrap_or_default();
            }
        }
        let activities = self.bundles.values().map(|known| known.activity);
        self.idle = IdleShares::new(reports, dimensions, activities);
        for (report, bundle, _) in listed() {
            self.idle.count(report.id, self.activity(bundle), 1);
        }
    }
}

impl Broker {
    fn count(&mut self, namespace: &Namespace, change: isize) {
        self.bundles = self.bundles.saturating_add_signed(change);
        let count = self.counts.entry(namespace.clone()).or_default();
        *count = count.saturating_add_signed(change);
    }
}

impl Placement for ByPlaces {
    fn place(&mut self, bundle: &BundleId, candidates: &[BrokerId]) -> Option<BrokerId> {
        let chosen = self.choose(bundle, candidates)?;
        self.locate(bundle, Some(&chosen));
        Some(chosen)
    }

    fn follow(&mut self, bundle: &BundleId, broker: Option<&BrokerId>) {
        self.locations.get_or_insert_default();
        self.locate(bundle, broker);
        if let Some(inner) = &mut self.inner {
            inner.follow(bundle, broker);
        }
    }

    fn observe_profiles(&mut self, profiles: &Profiles) {
        self.profiles.clone_from(profiles);
        if let Some(inner) = &mut self.inner {
            inner.observe_profiles(profiles);
        }
    }

    fn observe(&mut self, load: &ClusterLoad) {
        let profiles = self.profiles.clone();
        let reports = Report::all(load, &profiles);
        let dimensions = Dimension::all(&reports, self.config.weights, &self.config.metric_weights);
        let names: Vec<_> = dimensions
            .iter()
            .map(|dimension| dimension.name.clone())
            .collect();
        let is_same = names == self.dimensions;
        self.dimensions = names;
        self.has_limits = dimensions.iter().map(|it| it.has_limit(&reports)).collect();
        self.bundles.retain(|_, known| {
            known.reports_left -= 1;
            is_same && known.reports_left > 0
        });
        self.brokers.clear();
        for report in &reports {
            self.note(report, &dimensions);
        }
        self.note_idle(&reports, &dimensions);
        let bundles: usize = reports.iter().map(|report| report.load.bundles.len()).sum();
        let usage = |dimension: &Dimension| {
            reports
                .iter()
                .filter_map(|it| dimension.usage(it))
                .sum::<f64>()
        };
        self.average = dimensions
            .iter()
            .map(|dimension| usage(dimension) / bundles.max(1) as f64)
            .collect();
        self.correct(load);
        if let Some(inner) = &mut self.inner {
            inner.observe(load);
        }
    }

    fn adopt(&mut self, plan: &Plan) {
        if let Some(inner) = &mut self.inner {
            inner.adopt(plan);
        }
    }

    fn deny(&self, bundle: &BundleId, broker: &BrokerId) -> Option<DenyReason> {
        let places = self.config.places.get(bundle.namespace())?;
        let profile = self.profile(broker)?;
        (!selects(&places.require, Some(profile))).then_some(DenyReason::LacksLabel)
    }
}
