//! When the leader assigns the bundles that nobody serves. It does so at once, unless the cluster
//! is starting again or a bundle keeps killing its brokers.

use super::cleanup::Cleanup;
use crate::clock::Tick;
use crate::ids::{BrokerId, BundleId, SessionToken};
use crate::protocol::io::timers::Timer;
use crate::protocol::session::view::BrokerView;
use crate::state::{Record, Row};
use crate::table::Destination;
use siphasher::sip::SipHasher13;
use std::collections::BTreeSet;
use std::time::Duration;

/// For how many retry intervals after the last arrival a restarting cluster waits for more brokers.
const ARRIVAL_INTERVALS: u32 = 3;

/// The longest pause between two attempts while most bundles wait, in session TTLs.
const OUTAGE_PAUSE_TTLS: u32 = 9;

/// After a rollback, one more bundle is retried at a time for this many that have opened.
const SUCCESSES_PER_RETRY: usize = 8;

/// The first moments after all sessions had ended, as in a full restart or a recovery of the
/// store. The first broker to come back may not have the memory for all bundles.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Restart {
    /// The oldest session that this one has seen alive. After an outage, the first one since.
    first_session: SessionToken,
    until: Tick,
    /// Whether a broker from before has not come back.
    is_incomplete: bool,
}

impl Restart {
    /// `None` once the wait is over.
    pub(crate) fn detect(view: &BrokerView) -> Option<Self> {
        let quiet_time = view.config.retry_interval.saturating_mul(ARRIVAL_INTERVALS);
        let reconnected_at = view.members.reconnected_at;
        let began = view.session.since()?.max(reconnected_at);
        let last_event = view.members.last_arrival.max(reconnected_at);
        let until = last_event
            .after(quiet_time)
            .min(began.after(view.config.session_ttl));
        if view.now >= until || view.startup.is_legacy {
            return None;
        }
        let list = view.members.list()?;
        let first_session = view.session.alive()?.oldest_peer?;
        let authors = view.table.facts().sessions.iter();
        let mut earlier = authors.filter(|(_, session)| **session < first_session);
        Some(Self {
            first_session,
            until,
            is_incomplete: earlier.any(|(broker, _)| list.session_of(broker).is_none()),
        })
    }
}

impl<'a> Cleanup<'a> {
    /// Whether a bundle waits for more brokers to come back. If so, schedules a round.
    pub(super) fn awaits_restart(&mut self, bundle: &BundleId, row: &Row) -> bool {
        let Some(restart) = self.restart else {
            return false;
        };
        // In an ordinary takeover, this session has seen the holder alive.
        let holder = row.record.holder();
        let is_from_before = SessionToken::at(row.version) < restart.first_session;
        // A broker that is back reclaims its own bundles.
        let is_back =
            |broker: &BrokerId| *broker != self.view.me && self.view.is_destination(broker);
        let has_better_place =
            restart.is_incomplete || holder.is_some_and(|holder| is_back(&holder.broker));
        // A program that places a whole namespace as it starts is not a waiting client.
        let is_requested = self.lookups.waits_for(bundle) || self.operations.waits_only_for(bundle);
        let waits = is_from_before && has_better_place && !is_requested;
        if waits && !self.leadership.awaits_restart {
            self.leadership.awaits_restart = true;
            self.output.set(restart.until, Timer::Cleanup);
        }
        waits
    }

    /// How long a bundle waits after this many brokers have died while opening it.
    pub(super) fn crash_backoff(&self, bundle: &BundleId, crashes: u32) -> Duration {
        with_jitter(self.view.config.crash_backoff(crashes), bundle, crashes)
    }

    /// The bundles to try ahead of their backoff after crashes, the longest waiting first.
    pub(super) fn early_retries(&mut self) -> BTreeSet<&'a BundleId> {
        let table = &self.view.table;
        let mut waiting = Vec::new();
        let mut in_flight = 0;
        for (bundle, attempts) in &table.attempts().bundles {
            // After a single crash there is no backoff to shorten.
            let Some(row) = table.get(bundle).filter(|_| attempts.crashes > 1) else {
                continue;
            };
            match &row.record {
                Record::Assigning { destination }
                    if Destination::from_name(destination).broker().is_none() =>
                {
                    waiting.push((bundle, row))
                }
                _ => in_flight += 1,
            }
        }
        waiting.sort_unstable_by_key(|(bundle, row)| (row.version, *bundle));

        // The successes may be bystanders of one deadly bundle. If all others were retried at once,
        // they would die with it again, so the window grows slowly.
        let successes = table
            .attempts()
            .recovery
            .map_or(0, |recovery| recovery.successes as usize);
        let room = successes
            .div_ceil(SUCCESSES_PER_RETRY)
            .saturating_sub(in_flight);
        let hopeful = waiting
            .iter()
            .filter(|(bundle, row)| table.attempts().may_have_recovered(bundle, row.version));
        let mut retries = BTreeSet::from_iter(hopeful.take(room).map(|(bundle, _)| *bundle));
        if retries.is_empty() && in_flight == 0 {
            retries.extend(self.outage_probe(&waiting));
        }
        retries
    }

    /// The bundle to try ahead of its backoff, as a probe for all others.
    ///
    /// The backoff protects the other bundles of a broker. If most bundles wait, as under a release
    /// that dies in every `acquire`, there are few to protect. They then take turns, so that a
    /// rollback is noticed soon.
    fn outage_probe(&mut self, waiting: &[(&'a BundleId, &Row)]) -> Option<&'a BundleId> {
        let view = self.view;
        let &(oldest, _) = waiting.first()?;
        let &(_, newest) = waiting.last()?;
        let ttl = view.config.session_ttl;
        let backoff = view.config.crash_backoff(view.table.crashes(oldest));
        let turn = backoff / u32::try_from(waiting.len()).unwrap_or(u32::MAX);
        let longest = ttl.saturating_mul(OUTAGE_PAUSE_TTLS);
        let held = view
            .table
            .holders()
            .flat_map(|holder| view.table.held_by(holder));
        let pause = match held.take(waiting.len()).count() {
            0 => turn.clamp(ttl.saturating_mul(2), longest),
            at_risk if at_risk < waiting.len() => longest,
            _ => return None,
        };
        self.leadership
            .is_older(view, self.output, newest, pause)
            .then_some(oldest)
    }
}

/// Adds up to half of a backoff. Bundles that were being opened together are then tried apart,
/// which shows which of them kills its broker. There are few steps, because each needs a round.
fn with_jitter(backoff: Duration, bundle: &BundleId, crashes: u32) -> Duration {
    if backoff.is_zero() {
        return backoff;
    }
    let step = SipHasher13::new().hash(format!("{bundle} {crashes}").as_bytes()) % 8;
    backoff.saturating_add(backoff / 16 * step as u32)
}
