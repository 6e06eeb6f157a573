//! Applies the [windows](super::windows) to the current members and the handovers in flight.
//!
//! Everything here is an index of the table, or the time at which this reader first saw something
//! in it. A handover between healthy brokers is followed only while it is an offer.

use super::offers::{OfferEnd, OpenOffer, OpenOffers};
use super::windows::{TimedStreak, Windows};
use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId, IdMap, SessionToken};
use crate::log::Members;
use crate::planner::{AvoidReason, Avoided, Stall};
use crate::protocol::io::config::Config;
use crate::state::{
    AttemptState, BundleAttempts, FAILURES_MAX, FailureKind, Offer, Row, Scope, State,
};
use crate::table::{RowChange, Table};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Tracks open offers and failed attempts, to tell which brokers can take bundles and which bundles
/// are failing.
#[derive(Debug)]
pub struct Handovers {
    config: Config,
    pub(crate) offers: OpenOffers,
    pub(crate) windows: Windows,
    /// The members that take bundles.
    members: IdMap<BrokerId, Member>,
    /// The bundles with failed or pending attempts, and those that go to a broker with failures.
    watched: IdMap<BundleId, Watched>,
    /// The bundles that are unserved after a failed attempt. The set is shared through an `Arc`,
    /// because the balancer reads it after every move.
    unserved: Arc<BTreeSet<BundleId>>,
    /// Whether some member opens bundles quickly, so that a slow `acquire` is unusual in this
    /// cluster.
    has_quick_broker: bool,
}

#[derive(Debug, Default)]
struct Member {
    session: SessionToken,
    /// The number of attempts in flight whose outcome will show whether this member can open
    /// bundles.
    probes: u32,
    /// The number of `probes` whose `acquire` this member has reported as slow.
    opening: u32,
}

#[derive(Debug)]
struct Watched {
    /// The member whose ability to open bundles the current attempt tests.
    probed: Option<BrokerId>,
    is_opening: bool,
    /// Whether a broker has yet to report how its attempt ends.
    is_pending: bool,
    /// When this reader first saw a failure.
    failing_since: Option<Tick>,
}

impl Handovers {
    /// Creates a tracker that knows no members and no handovers.
    #[must_use]
    pub fn new(config: Config) -> Self {
        Self {
            offers: OpenOffers::default(),
            windows: Windows::new(config.retry_interval),
            members: IdMap::default(),
            watched: IdMap::default(),
            unserved: Arc::default(),
            has_quick_broker: false,
            config,
        }
    }

    /// Returns the brokers that are avoided for all namespaces at `now` because their hooks fail or
    /// hang, with the reasons.
    #[must_use]
    pub fn avoided(&self, now: Tick) -> BTreeMap<BrokerId, Avoided> {
        let avoided =
            |broker: &BrokerId| self.verdict(now, broker).map(|why| (broker.clone(), why));
        self.members.keys().filter_map(avoided).collect()
    }

    /// Returns the bundles that have not been served since an attempt to open them failed.
    #[must_use]
    pub fn retried(&self) -> BTreeSet<BundleId> {
        self.watched
            .iter()
            .filter(|(bundle, watched)| !watched.is_pending && self.unserved.contains(*bundle))
            .map(|(bundle, _)| bundle.clone())
            .collect()
    }

    /// Returns the bundles that are unserved after a failed attempt. Unlike
    /// [`retried`](Self::retried), this includes those whose next attempt has been announced.
    pub(crate) const fn unserved(&self) -> &Arc<BTreeSet<BundleId>> {
        &self.unserved
    }

    pub(crate) fn failing_since(&self, bundle: &BundleId) -> Option<Tick> {
        self.watched.get(bundle)?.failing_since
    }

    /// Returns why a broker is avoided for all namespaces, or `None` if it is not.
    pub(crate) fn verdict(&self, now: Tick, broker: &BrokerId) -> Option<Avoided> {
        let member = self.members.get(broker)?;
        let timed = self.streak(now, broker, &Scope::All);
        let failures = timed.map_or(0, |timed| timed.streak.failures);
        let hangs = |fault, stall| Avoided {
            fault,
            failures,
            probe_in: None,
            stall,
        };
        if let Some(mut stall) = self.offers.stall(now, &self.config, broker) {
            // A broker that has failed before does not get the benefit of the doubt.
            if stall == Stall::Recent && self.is_probe_stalled(now, broker) {
                stall = Stall::Long;
            }
            return Some(hangs(AvoidReason::PrepareHangs, Some(stall)));
        }
        // A hung `acquire` fails only at its timeout. Until then it counts provisionally.
        let may_hang = member.opening > 0
            && self.has_quick_broker
            && failures.saturating_add(member.opening) >= FAILURES_MAX;
        let closed = timed.and_then(|timed| self.describe(now, broker, timed));
        closed.or(may_hang.then(|| hangs(AvoidReason::AcquireHangs, None)))
    }

    /// Returns the hook failure that keeps this bundle from a broker, or `None` if the broker may
    /// receive it, at least as a trial.
    pub(crate) fn objection(
        &self,
        now: Tick,
        broker: &BrokerId,
        bundle: &BundleId,
    ) -> Option<AvoidReason> {
        // A takeover asks this for every bundle and every broker, and usually none has a problem.
        if self.watched.is_empty() && self.offers.is_empty() && !self.windows.has_failures(broker) {
            return None;
        }
        let is_closed = |avoided: &Avoided| !avoided.is_probe_due();
        let overall = self.verdict(now, broker).filter(is_closed);
        let closed = overall.or_else(|| {
            self.namespace_verdict(now, broker, bundle)
                .filter(is_closed)
        });
        closed.map(|avoided| avoided.fault)
    }

    /// Returns why a broker is avoided for the namespace of a bundle, or `None` if it is not.
    pub(crate) fn namespace_verdict(
        &self,
        now: Tick,
        broker: &BrokerId,
        bundle: &BundleId,
    ) -> Option<Avoided> {
        if !self.windows.has_failures(broker) {
            return None;
        }
        let timed = self.streak(now, broker, &Scope::of(bundle.namespace()))?;
        self.describe(now, broker, timed)
    }

    /// Returns whether the bundle's offer must be withdrawn, because its destination hangs in
    /// `prepare` while offers to working brokers are queued.
    pub(crate) fn must_yield(&self, now: Tick, bundle: &BundleId) -> bool {
        let fault = |broker: &BrokerId| self.verdict(now, broker).map(|avoided| avoided.fault);
        self.offers.must_yield(
            &self.config,
            bundle,
            |broker| fault(broker) == Some(AvoidReason::PrepareHangs),
            |broker| fault(broker).is_none(),
        )
    }

    /// Applies a new member list, and forgets the offers to brokers that have left or are draining.
    pub fn on_members(&mut self, now: Tick, members: &Members, table: &Table) {
        let staying = members.sessions().iter().filter(|(_, info)| !info.draining);
        let staying: IdMap<_, _> = staying
            .map(|(session, info)| (&info.broker, *session))
            .collect();
        let count_before = self.members.len();
        self.members
            .retain(|broker, member| staying.get(broker) == Some(&member.session));
        if self.members.len() != count_before || staying.len() != count_before {
            self.offers
                .retain_brokers(|broker| self.members.contains_key(broker));
            for (broker, session) in staying {
                self.members.entry(broker.clone()).or_default().session = session;
                self.offers.add_broker(broker);
            }
            for (bundle, offer) in table.unsorted_offers() {
                if let (None, Some(to)) = (self.offers.get(bundle), offer.destination()) {
                    let offer = OpenOffer::new(to, Row::version_of(table.get(bundle)), false, None);
                    self.offers.open(now, &self.config, bundle, offer);
                }
            }
        }
        self.watch_all(now, table);

        // A probe can take longer to fail than failures take to expire. The next member list comes
        // well within a session TTL.
        let until = now.after(self.config.session_ttl);
        for (broker, member) in &self.members {
            if member.probes > 0 || self.offers.is_preparing(broker) {
                self.windows.delay_expiry(now, broker, until);
            }
        }
    }

    /// Processes a change that the table has applied. Pass its author only if the change has just
    /// been written, so that the time of reading it says how long a `prepare` took.
    pub fn on_change(
        &mut self,
        now: Tick,
        author: Option<&BrokerId>,
        change: &RowChange,
        table: &Table,
    ) {
        let offer = table.offer_for(&change.bundle, change.after.as_ref());
        self.follow(now, author, change, offer, table);
    }

    /// Processes a change like [`on_change`](Self::on_change), given the bundle's new offer. If the
    /// change abandons a stalled offer, returns that offer.
    pub(crate) fn follow(
        &mut self,
        now: Tick,
        author: Option<&BrokerId>,
        change: &RowChange,
        offer: Option<&Offer>,
        table: &Table,
    ) -> Option<OpenOffer> {
        let bundle = &change.bundle;
        let row = change.after.as_ref();
        let offered_to = offer.and_then(Offer::destination);
        let mut ended = None;
        let mut has_stalled = false;
        if Row::state_of(change.before.as_ref()) == State::Owned
            && let Some(offer) = self.offers.take(bundle)
        {
            let destination = row.and_then(|row| row.record.destination()).or(offered_to);
            let goes_on = destination == Some(&offer.to);
            has_stalled = !goes_on
                && !offer.is_queued()
                && self.offers.stall(now, &self.config, &offer.to).is_some();
            let end = if author != Some(&offer.to) || has_stalled || offered_to.is_some() {
                OfferEnd::Unanswered
            } else if goes_on {
                OfferEnd::Prepared
            } else {
                OfferEnd::Refused
            };
            self.offers.close(now, bundle, &offer, end);
            ended = Some(offer);
        }
        if let Some(to) = offered_to {
            let offer = OpenOffer::new(to, Row::version_of(row), author.is_some(), ended.as_ref());
            self.offers.open(now, &self.config, bundle, offer);
        }
        self.watch(now, bundle, table);
        ended.filter(|_| has_stalled)
    }

    /// Reads the attempts of all bundles again, as after a jump to a snapshot.
    pub(crate) fn watch_all(&mut self, now: Tick, table: &Table) {
        self.windows.follow(now, table);
        self.find_quick_broker(table);
        for member in self.members.values_mut() {
            member.probes = 0;
            member.opening = 0;
        }
        for watched in self.watched.values_mut() {
            watched.probed = None;
        }
        let arriving = self
            .windows
            .brokers()
            .flat_map(|broker| table.destined_to(broker));
        let mut bundles = Vec::from_iter(arriving.map(|(bundle, _)| bundle.clone()));
        bundles.extend(self.watched.keys().cloned());
        for (bundle, record) in &table.attempts().bundles {
            if needs_watching(record) && !self.watched.contains_key(bundle) {
                bundles.push(bundle.clone());
            }
        }
        for bundle in &bundles {
            self.watch(now, bundle, table);
        }
    }

    /// Reloads the failed and pending attempts of a bundle from the table. Call it after a notice,
    /// which changes them without changing the row.
    #[inline]
    pub fn watch(&mut self, now: Tick, bundle: &BundleId, table: &Table) {
        if self.windows.follow(now, table) {
            self.find_quick_broker(table);
        }
        if !self.watched.is_empty() || !table.attempts().is_empty() {
            self.read_attempts(now, bundle, table);
        }
    }

    fn read_attempts(&mut self, now: Tick, bundle: &BundleId, table: &Table) {
        let failing_since = self
            .unwatch(bundle)
            .and_then(|watched| watched.failing_since);
        let record = table.attempts().of(bundle);
        let is_unserved = record.is_some_and(|record| record.is_unserved(table.get(bundle)));
        match (self.unserved.contains(bundle), is_unserved) {
            (false, true) => _ = Arc::make_mut(&mut self.unserved).insert(bundle.clone()),
            (true, false) => _ = Arc::make_mut(&mut self.unserved).remove(bundle),
            _ => {}
        }
        let probed = table
            .get(bundle)
            .and_then(|row| self.probed_member(row, record));
        if !record.is_some_and(needs_watching) && probed.is_none() {
            return;
        }
        let watched = Watched {
            probed: probed.cloned(),
            is_opening: record.and_then(|record| record.current) == Some(AttemptState::Opening),
            is_pending: record.is_some_and(BundleAttempts::is_pending),
            failing_since: record
                .filter(|record| record.failures > 0)
                .map(|_| failing_since.unwrap_or(now)),
        };
        if let Some(member) = probed.and_then(|broker| self.members.get_mut(broker)) {
            member.probes += 1;
            member.opening += u32::from(watched.is_opening);
        }
        self.watched.insert(bundle.clone(), watched);
    }

    fn unwatch(&mut self, bundle: &BundleId) -> Option<Watched> {
        let watched = self.watched.remove(bundle)?;
        if let Some(member) = watched
            .probed
            .as_ref()
            .and_then(|broker| self.members.get_mut(broker))
        {
            member.probes -= 1;
            member.opening -= u32::from(watched.is_opening);
        }
        Some(watched)
    }

    /// Returns the member whose ability to open bundles is tested by the current attempt at a
    /// bundle, if any.
    fn probed_member<'a>(
        &self,
        row: &'a Row,
        record: Option<&BundleAttempts>,
    ) -> Option<&'a BrokerId> {
        // A broken bundle visits every broker again and again, and must not hold up real probes.
        if record.is_some_and(BundleAttempts::is_broken) {
            return None;
        }
        let broker = if record.is_some_and(BundleAttempts::is_pending) {
            let owner = row.record.holder().map(|holder| &holder.broker);
            owner.or(row.record.destination())?
        } else {
            row.record
                .destination()
                .filter(|broker| self.windows.has_failures(broker))?
        };
        let member = self.members.get(broker)?;
        (member.session <= SessionToken::at(row.version)).then_some(broker)
    }

    fn find_quick_broker(&mut self, table: &Table) {
        let is_slow = |broker| {
            table
                .attempts()
                .brokers
                .get(broker)
                .is_some_and(|record| record.is_slow)
        };
        self.has_quick_broker = self.members.keys().any(|broker| !is_slow(broker));
    }

    /// Returns a member's series of consecutive failures in `scope`, unless it has expired or
    /// belongs to an earlier session.
    fn streak(&self, now: Tick, broker: &BrokerId, scope: &Scope) -> Option<&TimedStreak> {
        let timed = self.windows.streak(broker, scope)?;
        let session = self.members.get(broker)?.session;
        let applies = timed.streak.applies_to(session) && !timed.window.is_open(now);
        applies.then_some(timed)
    }

    /// Returns whether a broker is avoided after failures, and is preparing offers that were all
    /// made after the last failure.
    fn is_probe_stalled(&self, now: Tick, broker: &BrokerId) -> bool {
        let closed = self
            .streak(now, broker, &Scope::All)
            .filter(|timed| timed.streak.closes_window());
        closed.is_some_and(|timed| {
            self.offers
                .oldest_to(broker)
                .is_some_and(|(_, offer)| timed.streak.last < offer.version)
        })
    }

    /// Describes why a series of failures makes a broker avoided, or returns `None` if the series
    /// is too short for that.
    fn describe(&self, now: Tick, broker: &BrokerId, timed: &TimedStreak) -> Option<Avoided> {
        let is_busy = self.offers.is_preparing(broker) || self.members.get(broker)?.probes > 0;
        timed.streak.closes_window().then(|| Avoided {
            fault: match timed.streak.kind {
                FailureKind::PrepareFailed => AvoidReason::PrepareFails,
                FailureKind::PrepareHung => AvoidReason::PrepareHangs,
                FailureKind::AcquireFailed | FailureKind::Crashed => AvoidReason::AcquireFails,
                FailureKind::AcquireHung => AvoidReason::AcquireHangs,
            },
            failures: timed.streak.failures,
            probe_in: (!is_busy).then(|| timed.window.grows_from().since(now)),
            stall: None,
        })
    }
}

/// Returns whether a bundle has failed or pending attempts. A record without either only lists the
/// brokers that did not take the bundle. Such records are not tracked, because every bundle can
/// have one after the whole cluster has stopped.
const fn needs_watching(record: &BundleAttempts) -> bool {
    record.failures > 0 || record.is_pending()
}
