//! The failure tracker. It follows the handovers of the whole cluster in the log: which are in
//! flight, and which brokers and [bundles](Failures) fail to complete them.
//!
//! Every broker follows this by itself, so it needs no report and survives a change of leader.
//!
//! | the log shows | it means |
//! | --- | --- |
//! | the destination withdraws an offer | `prepare` failed |
//! | a destination answers none of its offers for long | `prepare` hangs |
//! | the destination passes an assignment on | `acquire` failed |
//! | the leader takes an assignment away, or it is confirmed late and given up | `acquire` hangs |
//! | an assignment waits for the leader with a count of crashes | the destination died |

mod crashes;
mod health;
mod stalled;

use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId, IdMap, Position, SessionToken};
use crate::log::Members;
use crate::planner::{AvoidReason, Avoided, Stall};
use crate::protocol::destinations::failures::{Failures, Observed};
use crate::protocol::io::config::Config;
use crate::state::{OFFERS_SINCE, Phase, Record, Row, State, View};
use crate::table::{Destination, RowChange, Table, Transition};
use crashes::CrashedBrokers;
use health::DestinationHealth;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The handovers in flight, and the record of each broker that may receive bundles.
#[derive(Debug)]
pub struct Handovers {
    config: Config,
    brokers: IdMap<BrokerId, DestinationHealth>,
    crashed: CrashedBrokers,
    watched: IdMap<BundleId, Watch>,
    /// The offers that wait for [`Config::cluster_prepares_max`], oldest first.
    queue: BTreeSet<(Position, BundleId)>,
    pub(crate) failures: Failures,
    /// The slowest recent prepare that succeeded.
    slowest_prepare: Option<Duration>,
    /// The bundle whose offer was last redirected only to learn how long prepares take.
    trial: Option<BundleId>,
}

/// One handover.
#[derive(Clone, Debug)]
struct Watch {
    to: BrokerId,
    stage: Stage,
    since: Tick,
    /// Whether `since` is when the stage began, and not only when this broker learned of it.
    is_timed: bool,
    /// The position of the first offer: a redirected one keeps its place in the queue.
    order: Position,
    /// How many offers this one has replaced.
    redirects: u32,
    was_prepared: bool,
    is_probe: bool,
    /// Whether a [broken](Failures::is_broken) bundle is being passed on. Unless it succeeds, that
    /// is no evidence about the destination: it is not a probe, and does not delay one.
    is_retry: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Queued,
    Offered,
    Releasing,
    Assigned,
    /// Confirmed while `acquire` still ran.
    Unproven,
}

impl Handovers {
    /// Starts without members and without handovers.
    #[must_use]
    pub fn new(config: Config) -> Self {
        Self {
            config,
            brokers: IdMap::default(),
            crashed: CrashedBrokers::default(),
            watched: IdMap::default(),
            queue: BTreeSet::new(),
            failures: Failures::default(),
            slowest_prepare: None,
            trial: None,
        }
    }

    /// Returns the brokers that are avoided at `now`.
    #[must_use]
    pub fn avoided(&self, now: Tick) -> BTreeMap<BrokerId, Avoided> {
        let brokers = self.brokers.keys();
        let avoided = brokers.filter_map(|broker| Some((broker, self.verdict(now, broker)?)));
        avoided
            .map(|(broker, avoided)| (broker.clone(), avoided))
            .collect()
    }

    /// Returns why a broker is avoided, if it is.
    pub(crate) fn verdict(&self, now: Tick, broker: &BrokerId) -> Option<Avoided> {
        let others_are_quick = || self.brokers.values().any(|health| health.acquires_quickly);
        let health = self.brokers.get(broker)?;
        let stall = health.stall(now, &self.config, self.slowest_prepare);
        let avoided = health.avoided(now, stall, others_are_quick);
        self.crashed.avoided(now, broker).or(avoided)
    }

    fn stall(&self, now: Tick, broker: &BrokerId) -> Option<Stall> {
        (self.brokers.get(broker)?).stall(now, &self.config, self.slowest_prepare)
    }

    /// Returns the bundles that have not been served since an attempt to open them failed.
    #[must_use]
    pub fn retried(&self) -> BTreeSet<BundleId> {
        self.failures.unserved().cloned().collect()
    }

    /// Records that the ranking has chosen a broker, which is a probe if that broker is avoided.
    pub(crate) fn on_chosen(&mut self, now: Tick, bundle: &BundleId, broker: &BrokerId) {
        if !self.failures.is_broken(bundle)
            && let Some(health) = self.brokers.get_mut(broker)
        {
            health.on_probe(now);
            self.crashed.on_probe(now, broker);
        }
    }

    /// An operator has asked the destination to give a bundle up, which is not its fault.
    pub(crate) fn excuse(&mut self, bundle: &BundleId) {
        if let Some(watch) = self.watched.remove(bundle) {
            self.end(bundle, &watch);
        }
    }

    /// Whether a handover is the probe of an avoided broker.
    pub(crate) fn is_probe(&self, bundle: &BundleId) -> bool {
        self.watched.get(bundle).is_some_and(|watch| watch.is_probe)
    }

    /// Whether an offer has to wait for other prepares in the cluster.
    pub(crate) fn is_queued(&self, bundle: &BundleId) -> bool {
        let watch = self.watched.get(bundle);
        watch.is_some_and(|watch| watch.stage == Stage::Queued)
    }

    /// Updates the members. A broker starts each session with a clean record, except for its
    /// crashes.
    pub fn on_members(&mut self, now: Tick, members: &Members, table: &Table) {
        let longest_hook = self.config.prepare_limit.max(self.config.hook_limit);
        self.failures.expire(
            now,
            |broker| members.session_of(broker).is_some(),
            |bundle, last| match table.facts().rules_version >= OFFERS_SINCE {
                true => table.destination(bundle).is_some_and(Destination::is_probe),
                // The log never shows that the hook has ended. A late one may not have started.
                false => last.is_late || now < last.settles_at.after(longest_hook),
            },
        );
        self.crashed.expire(now, &self.config);
        let staying = members.sessions().iter().filter(|(_, info)| !info.draining);
        let staying: IdMap<_, _> = staying
            .map(|(session, info)| (&info.broker, *session))
            .collect();
        let before = self.brokers.len();
        self.brokers
            .retain(|broker, health| staying.get(broker) == Some(&health.session));
        if self.brokers.len() == before && staying.len() == before {
            return;
        }
        self.watched
            .retain(|_, watch| self.brokers.contains_key(&watch.to));
        self.queue
            .retain(|(_, bundle)| self.watched.contains_key(bundle));
        for (broker, session) in staying {
            let health = self.brokers.entry(broker.clone());
            health.or_insert_with(|| DestinationHealth::new(session));
        }
        let offered = table.offers().map(|(bundle, _)| bundle);
        for bundle in offered.chain(table.in_flight().map(|(bundle, _)| bundle)) {
            if let Some(row) = table
                .get(bundle)
                .filter(|_| !self.watched.contains_key(bundle))
                && let Some(watch) = self.begin(now, bundle, row, table, None)
            {
                watch.is_probe = false;
            }
        }
    }

    /// Processes a change that the table has applied. Without an author, as after a jump to a
    /// snapshot, it is not known how a handover ended.
    pub fn on_change(
        &mut self,
        now: Tick,
        author: Option<&BrokerId>,
        change: &RowChange,
        table: &Table,
    ) {
        let bundle = &change.bundle;
        let mut watch = self.watched.remove(bundle);
        let observed = Observed {
            now,
            transition: Transition::decode(change, None, author, table),
            author,
            before: change.before.as_ref(),
            is_late: watch.as_ref().is_some_and(|watch| {
                watch.stage == Stage::Assigned
                    && self.config.may_have_confirmed_early(now.since(watch.since))
            }),
        };
        let row = change.after.as_ref();
        if let Some(watch) = &mut watch {
            let stall = (watch.stage == Stage::Offered).then(|| self.stall(now, &watch.to));
            self.end(bundle, watch);
            let is_live = || table.namespace(bundle.namespace()) == Some(Phase::Live);
            if let (Some(_), Some(row)) = (author, row)
                && let Some(fault) = self.classify_step(observed, row, watch, stall.flatten())
                && is_live()
            {
                self.blame(now, bundle, watch, fault);
            }
        }
        if let (Some(broker), Some(before), Some(row)) = (observed.crashed(), observed.before, row)
            && author.is_some()
            && self.failures.fails_only_at(bundle, broker)
        {
            (self.crashed).on_crash((now, &self.config), broker, (before.version, row.version));
        }
        self.failures.observe(&self.config, bundle, observed);
        if let Some(watch) = row.and_then(|row| self.begin(now, bundle, row, table, watch)) {
            watch.is_timed = author.is_some();
        }
    }

    /// Lets queued offers proceed as far as the limit allows; `admitted` gets each with its
    /// destination.
    pub(crate) fn admit(&mut self, now: Tick, mut admitted: impl FnMut(&BundleId, &BrokerId)) {
        if self.queue.is_empty() {
            return;
        }
        let mut running: usize = self.brokers.values().map(|health| health.offers).sum();
        while running < self.config.cluster_prepares_max.max(1)
            && let Some((_, bundle)) = self.queue.pop_first()
            && let Some(watch) = self.watched.get_mut(&bundle)
            && let Some(health) = self.brokers.get_mut(&watch.to)
        {
            (watch.stage, watch.since) = (Stage::Offered, now);
            health.queued -= 1;
            health.on_offer(now);
            running += 1;
            admitted(&bundle, &watch.to);
        }
    }

    /// Watches the handover that a row shows, if any. `last` is the bundle's previous one.
    fn begin(
        &mut self,
        now: Tick,
        bundle: &BundleId,
        row: &Row,
        table: &Table,
        last: Option<Watch>,
    ) -> Option<&mut Watch> {
        let next =
            current_handover(bundle, row, table).filter(|(to, _)| self.brokers.contains_key(*to));
        let Some((to, mut stage)) = next else {
            let is_kept = |last: &Watch| match &row.record {
                Record::Owned { owner } => owner.broker == last.to,
                _ => false,
            };
            if let Some(last) = last.filter(|last| last.stage == Stage::Unproven && is_kept(last)) {
                self.watched.insert(bundle.clone(), last);
            }
            return None;
        };
        let redirected = last.as_ref().filter(|last| last.stage == Stage::Offered);
        let order = redirected.map_or(row.version, |last| last.order);
        let replaced = redirected.filter(|last| last.to != *to);
        let redirects = replaced.map_or(0, |last| last.redirects + 1);
        if let Some(last) = replaced {
            self.failures.on_offer_failed(bundle, &last.to);
        }
        let same = last.filter(|last| last.to == *to);
        let is_retry = stage != Stage::Offered
            && self.failures.is_broken(bundle)
            && same.as_ref().is_none_or(|last| last.is_retry);
        let is_probe = same.as_ref().map(|last| last.is_probe);
        let is_probe = is_probe.unwrap_or_else(|| !is_retry && self.verdict(now, to).is_some());
        let health = self.brokers.get_mut(to)?;
        if stage != Stage::Offered {
            // A new process passes on what was assigned to its predecessor.
            if SessionToken::at(row.version) < health.session {
                return None;
            }
            health.arriving += usize::from(!is_retry);
        } else if self.config.cluster_prepares_max == usize::MAX {
            health.on_offer(now);
        } else {
            stage = Stage::Queued;
            health.queued += 1;
            self.queue.insert((order, bundle.clone()));
        }
        let watch = Watch {
            to: to.clone(),
            stage,
            since: now,
            is_timed: false,
            order,
            redirects,
            was_prepared: same.is_some_and(|last| last.was_prepared),
            is_probe,
            is_retry,
        };
        Some(self.watched.entry(bundle.clone()).or_insert(watch))
    }

    fn end(&mut self, bundle: &BundleId, watch: &Watch) {
        let Some(health) = self.brokers.get_mut(&watch.to) else {
            return;
        };
        match watch.stage {
            Stage::Queued => {
                health.queued -= 1;
                self.queue.remove(&(watch.order, bundle.clone()));
            }
            Stage::Offered => health.offers -= 1,
            Stage::Releasing | Stage::Assigned => health.arriving -= usize::from(!watch.is_retry),
            Stage::Unproven => {}
        }
    }

    /// Credits the destination for the step that has ended a stage, or returns its fault.
    fn classify_step(
        &mut self,
        change: Observed<'_>,
        row: &Row,
        watch: &mut Watch,
        stall: Option<Stall>,
    ) -> Option<AvoidReason> {
        use Transition::{Confirmed, Offered, PassedOn, Reassigned, Releasing, TakenOver};
        let (now, took) = (change.now, change.now.since(watch.since));
        // A reader that is behind the member list sees the steps of earlier sessions.
        let health = self.brokers.get_mut(&watch.to);
        let health = health.filter(|health| health.session <= SessionToken::at(row.version))?;
        let by_destination = change.author == Some(&watch.to);
        let same = Some(Destination::Broker(&watch.to));
        match (watch.stage, change.transition) {
            (Stage::Offered, Releasing { to, .. }) if to == same && by_destination => {
                (health.answered_at, watch.was_prepared) = (now, true);
                for slowest in [&mut self.slowest_prepare, &mut health.slowest_prepare] {
                    let fading = slowest.map(|slowest| slowest / 16 * 15);
                    *slowest = fading.max(watch.is_timed.then_some(took));
                }
            }
            (Stage::Offered, Releasing { to, .. } | TakenOver { to, .. }) if to == same => {}
            (Stage::Offered, Offered { to, .. }) if *to == watch.to => {}
            (Stage::Offered, _) if stall.is_some() => return Some(AvoidReason::PrepareHangs),
            (Stage::Offered, Transition::Withdrawn) if by_destination => {
                health.answered_at = now;
                return Some(AvoidReason::PrepareFails);
            }
            // A destination confirms at half the limit, whether or not `acquire` has ended.
            (Stage::Assigned, Confirmed { .. }) if change.is_late => {
                health.on_late_confirmation(now, now.after(unproven_for(&self.config)));
                (watch.stage, watch.since) = (Stage::Unproven, now);
            }
            (Stage::Assigned, Confirmed { .. }) => {
                health.on_success(watch.was_prepared);
                self.crashed.on_success(&watch.to);
            }
            (Stage::Assigned, _) if change.crashed().is_some() => {}
            (Stage::Assigned, PassedOn { .. }) => return Some(AvoidReason::AcquireFails),
            (Stage::Assigned, Reassigned { .. }) => return Some(AvoidReason::AcquireHangs),
            (Stage::Unproven, Releasing { .. })
                if by_destination && took < unproven_for(&self.config) =>
            {
                return Some(AvoidReason::AcquireHangs);
            }
            _ => {}
        }
        None
    }

    /// Counts a fault against the destination, unless the bundle has failed elsewhere too.
    fn blame(&mut self, now: Tick, bundle: &BundleId, watch: &Watch, fault: AvoidReason) {
        if watch.stage == Stage::Offered {
            self.failures.on_offer_failed(bundle, &watch.to);
        }
        let is_alone = self.failures.fails_only_at(bundle, &watch.to);
        if (is_alone || watch.is_probe || fault == AvoidReason::PrepareHangs)
            && let Some(health) = self.brokers.get_mut(&watch.to)
        {
            health.on_failure(now, &self.config, fault, watch.is_probe);
        }
    }
}

/// Returns the broker to which a bundle is going, and how far it is.
fn current_handover<'a>(
    bundle: &BundleId,
    row: &'a Row,
    table: &'a Table,
) -> Option<(&'a BrokerId, Stage)> {
    let stage = match row.record.state() {
        State::Assigning => Stage::Assigned,
        State::Releasing => Stage::Releasing,
        _ => Stage::Offered,
    };
    Some((Destination::from_row(table, bundle, row)?.broker()?, stage))
}

/// For how long after a late confirmation a hung `acquire` may still show.
fn unproven_for(config: &Config) -> Duration {
    config.hook_limit.saturating_add(config.in_flight_limit)
}
