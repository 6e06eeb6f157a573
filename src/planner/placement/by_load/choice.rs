//! Chooses the broker for one bundle: its owner's successor, or else by load if the bundle is busy,
//! and by count if it is idle.
//!
//! New tenants that arrive one per report all go by load, even if they then stay idle. If no broker
//! reports any traffic or metric, they go by count, except with `payback`.

use super::account::Account;
use super::ledger::{Expected, Ledger};
use crate::ids::{BrokerId, BundleId};
use crate::planner::AtRandom;
use crate::planner::common::model::Activity;

/// Bundles of unknown load may all be busy, so they are spread only up to this share of a limit.
const UNKNOWN_UTILISATION_MAX: f64 = 0.5;

/// The relative difference up to which two values are equal. Rounding errors must not break a tie.
const TIE: f64 = 1e-9;

/// The state of choosing a broker for one bundle: the bundle, its expected load, and the ledger of
/// all brokers.
pub(super) struct Choice<'a> {
    ledger: &'a Ledger,
    bundle: &'a BundleId,
    expected: Expected<'a>,
    limit_points: f64,
}

#[derive(Clone, Copy)]
struct Candidate<'a> {
    broker: &'a BrokerId,
    account: &'a Account,
    /// The broker's score if it gets the bundle.
    points: f64,
    /// By how many points the broker may be busier than others and still be chosen, or `None` if no
    /// placement rule prefers it.
    preference: Option<f64>,
}

impl<'a> Choice<'a> {
    pub(super) fn new(ledger: &'a Ledger, bundle: &'a BundleId, limit_points: f64) -> Self {
        Self {
            ledger,
            bundle,
            expected: ledger.expected(bundle),
            limit_points,
        }
    }

    pub(super) fn among(
        &self,
        brokers: &'a [BrokerId],
        pool: &[BrokerId],
        preference: impl Fn(&BrokerId) -> Option<f64>,
    ) -> Option<&'a BrokerId> {
        let all = Vec::from_iter(brokers.iter().map(|broker| {
            let account = self.ledger.account(broker);
            Candidate {
                broker,
                account,
                points: account.rank_with(self.expected.amounts, self.limit_points),
                preference: preference(broker),
            }
        }));
        let mut best = self.coldest(all.clone())?;
        let pool = pool.iter().filter(|it| preference(it) >= best.preference);
        if let Some(successor) = self.successor(&all, best, pool) {
            return Some(successor);
        }
        if self.expected.is_new {
            best = self.coldest(self.spread_namespace(all.clone(), best))?;
        }
        let goes_by_count = match self.expected.activity {
            // A bundle of unknown load is probably like most of the others.
            Activity::Unknown => self.ledger.is_mostly_idle,
            Activity::Light => true,
            Activity::Busy => false,
        };
        if goes_by_count {
            best = self.coldest(self.fewest_idle(all, best)).unwrap_or(best);
        }
        Some(best.broker)
    }

    /// Returns the *successor* of the broker that reported the bundle: the candidate that takes
    /// over all that broker's bundles. Returns `None` if that broker can keep the bundle, if no
    /// candidate is suitable, or if the broker's [cohort](super::cohorts) must be divided.
    fn successor<'p>(
        &self,
        all: &[Candidate<'a>],
        coldest: Candidate<'a>,
        pool: impl Iterator<Item = &'p BrokerId>,
    ) -> Option<&'a BrokerId> {
        let cohort = self.expected.cohort?;
        if all.iter().any(|it| *it.broker == cohort.broker) {
            return None;
        }
        let mut able = Vec::from_iter(all.iter().filter(|it| {
            cohort.fits(it.broker, it.account)
                && it.preference >= coldest.preference
                && it.account.limited_points_with(self.expected.amounts) <= self.limit_points
        }));
        if able.is_empty() || self.ledger.has_surplus_brokers(self.bundle, cohort, pool) {
            return None;
        }
        keep_least(&mut able, |it| -(cohort.bundles_on(it.broker) as f64));
        keep_least(&mut able, |it| it.account.bundles as f64);
        // Neither load nor the order of names decides. Brokers that leave together must predict
        // each other's choices, from reports and member lists that may differ slightly.
        let brokers = able.into_iter().map(|it| it.broker);
        brokers.max_by_key(|broker| cohort.affinity(broker))
    }

    /// Returns the least loaded candidate, allowing for preferences. Ties are broken by the number
    /// of bundles, then by the number of the namespace's bundles, and then by a hash.
    fn coldest(&self, mut all: Vec<Candidate<'a>>) -> Option<Candidate<'a>> {
        keep_least(&mut all, |it| {
            it.points - it.preference.filter(|_| self.has_room(it)).unwrap_or(0.0)
        });
        keep_least(&mut all, Candidate::bundles);
        keep_least(&mut all, |it| self.of_namespace(it));
        AtRandom::default()
            .choose(self.bundle, &all, |it| it.broker)
            .copied()
    }

    /// Of the candidates that are about as good as the coldest one, returns those with the fewest
    /// bundles of the namespace.
    fn spread_namespace(
        &self,
        mut all: Vec<Candidate<'a>>,
        coldest: Candidate<'a>,
    ) -> Vec<Candidate<'a>> {
        let needs_room = self.has_room(&coldest);
        all.retain(|it| {
            it.preference == coldest.preference
                && is_about_as_empty(it.points, coldest.points)
                && (!needs_room || self.has_room(it))
                // Without any load, only the number of bundles says something.
                && (coldest.points > 0.0 || is_about_as_empty(it.bundles(), coldest.bundles()))
        });
        keep_least(&mut all, |it| self.of_namespace(it));
        all
    }

    /// Returns the candidates with the fewest idle bundles for their size and, among those, with the
    /// fewest of the bundle's namespace. For a new bundle, the namespace decides among all that are
    /// about as empty.
    ///
    /// A bundle of unknown load may turn out to be busy. So it goes to the broker chosen `by_load`,
    /// unless that one already has more such bundles.
    fn fewest_idle(
        &self,
        mut all: Vec<Candidate<'a>>,
        by_load: Candidate<'a>,
    ) -> Vec<Candidate<'a>> {
        let is_unknown = self.expected.activity == Activity::Unknown;
        let utilisation = |it: &Candidate<'_>| {
            it.account.limited_points_with(self.expected.amounts) / self.limit_points
        };
        if by_load.preference.is_some() {
            all.retain(|it| it.preference.is_some());
        }
        if is_unknown {
            all.retain(|it| {
                it.broker == by_load.broker || utilisation(it) <= UNKNOWN_UTILISATION_MAX
            });
        } else if utilisation(&by_load) <= 1.0 {
            all.retain(|it| utilisation(it) <= 1.0);
        }
        if self.expected.is_new {
            let fewest = least(&all, Candidate::idle);
            all.retain(|it| is_about_as_empty(it.idle(), fewest));
            keep_least(&mut all, |it| self.of_namespace(it));
        }
        keep_least(&mut all, Candidate::idle);
        if is_unknown {
            all.retain(|it| it.unknown() < by_load.unknown());
        }
        keep_least(&mut all, |it| self.of_namespace(it));
        all
    }

    fn has_room(&self, candidate: &Candidate<'_>) -> bool {
        candidate.account.points_with(self.expected.amounts) <= self.limit_points
    }

    fn of_namespace(&self, candidate: &Candidate<'_>) -> f64 {
        candidate.account.count_of(self.bundle.namespace()) as f64
    }
}

/// The candidate's bundle counts, scaled to a broker of average size.
impl Candidate<'_> {
    fn bundles(&self) -> f64 {
        self.account.for_size(self.account.bundles)
    }

    fn idle(&self) -> f64 {
        self.account.for_size(self.account.idle)
    }

    fn unknown(&self) -> f64 {
        self.account.for_size(self.account.unknown)
    }
}

/// Whether `load` exceeds `lowest` by less than a tenth, so that two brokers count as about equally
/// loaded.
///
/// On a broker with hundreds of bundles, a few percent of its load can equal all bundles of a new
/// tenant. The load of those bundles is only a guess, so spreading them matters more than closing
/// such a gap.
fn is_about_as_empty(load: f64, lowest: f64) -> bool {
    load <= lowest || (load - lowest) * 10.0 < lowest * (1.0 - TIE)
}

fn least<T>(all: &[T], key: impl Fn(&T) -> f64) -> f64 {
    all.iter().map(key).fold(f64::INFINITY, f64::min)
}

fn keep_least<T>(all: &mut Vec<T>, key: impl Fn(&T) -> f64) {
    if all.len() > 1 {
        let least = least(all, &key);
        all.retain(|it| key(it) <= least + TIE * least.abs());
    }
}
