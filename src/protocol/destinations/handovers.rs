//! The handovers of the whole cluster, as the log shows them: which are in flight, and which
//! brokers fail to complete them.
//!
//! Every broker follows this by itself, so it needs no report and survives a change of leader.
//!
//! | the log shows | it means |
//! | --- | --- |
//! | the destination withdraws an offer | `prepare` failed |
//! | a destination answers none of its offers for long | `prepare` hangs |
//! | the destination passes an assignment on | `acquire` failed |
//! | the leader takes an assignment away, or it is confirmed late and given up | `acquire` hangs |

mod health;
mod stalled;

use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId, IdMap, Position, SessionToken};
use crate::log::Members;
use crate::planner::{AvoidReason, Avoided};
use crate::protocol::io::config::Config;
use crate::state::{Offer, Phase, Record, Row, View};
use crate::table::{RowChange, Table};
use health::DestinationHealth;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The handovers in flight, and the record of each broker that may receive bundles.
#[derive(Debug)]
pub struct Handovers {
    config: Config,
    brokers: IdMap<BrokerId, DestinationHealth>,
    watched: IdMap<BundleId, Watch>,
    /// The offers that wait for [`Config::cluster_prepares_max`], oldest first.
    queue: BTreeSet<(Position, BundleId)>,
    /// The broker at which each bundle failed last; `None` once it has failed at several, which
    /// blames the bundle instead of them.
    failed_at: IdMap<BundleId, Option<BrokerId>>,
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
    /// The destinations of the offers that this one has replaced.
    tried: Vec<BrokerId>,
    was_prepared: bool,
    is_probe: bool,
    /// Whether a [broken](Handovers::is_broken) bundle is being passed on. Unless it succeeds, that
    /// says nothing about the destination: it is not a probe, and does not delay one.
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
            watched: IdMap::default(),
            queue: BTreeSet::new(),
            failed_at: IdMap::default(),
            slowest_prepare: None,
            trial: None,
        }
    }

    /// Returns the brokers that are avoided at `now`.
    #[must_use]
    pub fn avoided(&self, now: Tick) -> BTreeMap<BrokerId, Avoided> {
        let brokers = self.brokers.keys();
        let avoided = brokers.filter_map(|of| Some((of, self.verdict(now, of)?)));
        avoided.map(|(broker, of)| (broker.clone(), of)).collect()
    }

    /// Returns why a broker is avoided, if it is.
    pub(crate) fn verdict(&self, now: Tick, broker: &BrokerId) -> Option<Avoided> {
        let others_are_quick = || self.brokers.values().any(|of| of.acquires_quickly);
        let health = self.brokers.get(broker)?;
        let stall = health.stall(now, &self.config, self.slowest_prepare);
        health.avoided(now, stall, others_are_quick)
    }

    /// Whether a bundle has failed at several brokers since its last successful handover.
    fn is_broken(&self, bundle: &BundleId) -> bool {
        self.failed_at.get(bundle) == Some(&None)
    }

    /// Returns the broken bundles that brokers are passing on.
    #[must_use]
    pub fn retried(&self) -> BTreeSet<BundleId> {
        let is_retried = |of: &&BundleId| self.watched.get(*of).is_some_and(|of| of.is_retry);
        self.failed_at.keys().filter(is_retried).cloned().collect()
    }

    /// Notes that placement has chosen a broker, which may be avoided.
    pub(crate) fn on_probe(&mut self, now: Tick, bundle: &BundleId, broker: &BrokerId) {
        if !self.is_broken(bundle)
            && let Some(health) = self.brokers.get_mut(broker)
        {
            health.on_probe(now);
        }
    }

    /// Whether an offer has to wait for other prepares in the cluster.
    pub(crate) fn is_queued(&self, bundle: &BundleId) -> bool {
        let watch = self.watched.get(bundle);
        watch.is_some_and(|watch| watch.stage == Stage::Queued)
    }

    /// Takes in the members. A broker starts each session with a clean record.
    pub fn on_members(&mut self, now: Tick, members: &Members, table: &Table) {
        let staying = members.sessions().iter().filter(|(_, of)| !of.draining);
        let staying: IdMap<_, _> = staying
            .map(|(session, of)| (&of.broker, *session))
            .collect();
        let before = self.brokers.len();
        self.brokers
            .retain(|broker, of| staying.get(broker) == Some(&of.session));
        if self.brokers.len() == before && staying.len() == before {
            return;
        }
        self.watched
            .retain(|_, of| self.brokers.contains_key(&of.to));
        self.queue.retain(|(_, of)| self.watched.contains_key(of));
        for (broker, session) in staying {
            let health = self.brokers.entry(broker.clone());
            health.or_insert_with(|| DestinationHealth::new(session));
        }
        let offered = table.offers().map(|(bundle, _)| bundle);
        for bundle in offered.chain(table.in_flight().map(|(bundle, _)| bundle)) {
            if let Some(row) = table
                .get(bundle)
                .filter(|_| !self.watched.contains_key(bundle))
            {
                self.begin(now, bundle, row, table, None);
            }
        }
    }

    /// Takes in a change that the table has applied. Without an author, as after a jump to a
    /// snapshot, it is not known how a handover ended.
    pub fn on_change(
        &mut self,
        now: Tick,
        author: Option<&BrokerId>,
        change: &RowChange,
        table: &Table,
    ) {
        let bundle = &change.bundle;
        let row = change.after.as_ref();
        let mut watch = self.watched.remove(bundle);
        if let Some(watch) = &mut watch {
            if let (Some(author), Some(row)) = (author, row) {
                self.judge(now, author, (bundle, row), table, watch);
            }
            self.end(bundle, watch);
        }
        if let Some(watch) = row.and_then(|row| self.begin(now, bundle, row, table, watch)) {
            watch.is_timed = author.is_some();
        }
        if row.is_none_or(|row| row.record == Record::Deleted) {
            self.failed_at.remove(bundle);
        }
    }

    /// Lets queued offers proceed as far as the limit allows; `admitted` gets each with its
    /// destination.
    pub(crate) fn admit(&mut self, now: Tick, mut admitted: impl FnMut(&BundleId, &BrokerId)) {
        if self.queue.is_empty() {
            return;
        }
        let mut running: usize = self.brokers.values().map(|of| of.offers).sum();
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
        let next = heading(bundle, row, table).filter(|(to, _)| self.brokers.contains_key(*to));
        let Some((to, mut stage)) = next else {
            let is_kept = |of: &Watch| match &row.record {
                Record::Owned { owner } => owner.broker == of.to,
                _ => false,
            };
            if let Some(last) = last.filter(|of| of.stage == Stage::Unproven && is_kept(of)) {
                self.watched.insert(bundle.clone(), last);
            }
            return None;
        };
        let redirected = last.as_ref().filter(|of| of.stage == Stage::Offered);
        let order = redirected.map_or(row.version, |of| of.order);
        let replaced = redirected.filter(|of| of.to != *to).into_iter();
        let tried = replaced.flat_map(|of| of.tried.iter().chain([&of.to]));
        let tried = tried.cloned().collect();
        let same = last.filter(|of| of.to == *to);
        let is_retry = stage != Stage::Offered
            && self.is_broken(bundle)
            && same.as_ref().is_none_or(|of| of.is_retry);
        let is_probe = same.as_ref().map(|of| of.is_probe);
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
            tried,
            was_prepared: same.is_some_and(|of| of.was_prepared),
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

    /// Credits or blames the destination for the step that has ended a stage.
    fn judge(
        &mut self,
        now: Tick,
        author: &BrokerId,
        (bundle, row): (&BundleId, &Row),
        table: &Table,
        watch: &mut Watch,
    ) {
        let took = now.since(watch.since);
        // A reader that is behind the member list sees the steps of earlier sessions.
        let is_current = |of: &&mut DestinationHealth| of.session <= SessionToken::at(row.version);
        let Some(health) = self.brokers.get_mut(&watch.to).filter(is_current) else {
            return;
        };
        let stall = health.stall(now, &self.config, self.slowest_prepare);
        let by_destination = *author == watch.to;
        let next = heading(bundle, row, table);
        let goes_on = next.is_some_and(|(to, _)| *to == watch.to);
        let is_held = row.record.holder().is_some_and(|of| of.broker == watch.to);
        let fault = match watch.stage {
            Stage::Offered if goes_on => {
                if by_destination && matches!(row.record, Record::Releasing { .. }) {
                    (health.answered_at, watch.was_prepared) = (now, true);
                    for slowest in [&mut self.slowest_prepare, &mut health.slowest_prepare] {
                        let fading = slowest.map(|slowest| slowest / 16 * 15);
                        *slowest = fading.max(watch.is_timed.then_some(took));
                    }
                }
                return;
            }
            Stage::Offered if stall.is_some() => AvoidReason::PrepareHangs,
            Stage::Offered if by_destination && next.is_none() => {
                health.answered_at = now;
                AvoidReason::PrepareFails
            }
            // A destination confirms at half the limit, whether or not `acquire` has ended.
            Stage::Assigned if is_held && took >= self.config.in_flight_limit / 5 * 2 => {
                health.arriving -= usize::from(!watch.is_retry);
                health.on_late_confirmation(now, now.after(unproven_for(&self.config)));
                (watch.stage, watch.since) = (Stage::Unproven, now);
                return;
            }
            Stage::Assigned if is_held => {
                self.failed_at.remove(bundle);
                return health.on_success(watch.was_prepared);
            }
            Stage::Assigned if goes_on => return,
            Stage::Assigned if by_destination => AvoidReason::AcquireFails,
            Stage::Assigned => AvoidReason::AcquireHangs,
            Stage::Unproven
                if by_destination
                    && matches!(row.record, Record::Releasing { .. })
                    && took < unproven_for(&self.config) =>
            {
                AvoidReason::AcquireHangs
            }
            _ => return,
        };
        if table.namespace(bundle.namespace()) != Some(Phase::Live) {
            return;
        }
        let last = self.failed_at.entry(bundle.clone());
        let last = last.or_insert_with(|| Some(watch.to.clone()));
        last.take_if(|last| *last != watch.to);
        if last.is_some() || watch.is_probe || fault == AvoidReason::PrepareHangs {
            health.on_failure(now, &self.config, fault, watch.is_probe);
        }
    }
}

/// Returns where a bundle is going, and how far it is.
fn heading<'a>(bundle: &BundleId, row: &'a Row, table: &'a Table) -> Option<(&'a BrokerId, Stage)> {
    match &row.record {
        Record::Assigning { destination } => Some((destination, Stage::Assigned)),
        Record::Releasing { destination, .. } => Some((destination.as_ref()?, Stage::Releasing)),
        _ => Some((
            table.offer(bundle).and_then(Offer::destination)?,
            Stage::Offered,
        )),
    }
}

/// For how long after a late confirmation a hung `acquire` may still show.
fn unproven_for(config: &Config) -> Duration {
    config.hook_limit.saturating_add(config.in_flight_limit)
}
