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
use std::time::Duration;

/// For how many retry intervals after the last arrival a restarting cluster waits for more brokers.
const ARRIVAL_INTERVALS: u32 = 3;

/// The longest pause between two attempts while no bundle is served, in session TTLs.
const OUTAGE_PAUSE_TTLS: u32 = 9;

/// The first moments after all sessions had ended, as in a full restart or a recovery of the
/// store. The first broker to come back may not have the memory for all bundles.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Restart {
    /// The oldest session that this one has seen alive.
    first_session: SessionToken,
    until: Tick,
    /// Whether a broker from before has not come back.
    is_incomplete: bool,
}

impl Restart {
    /// `None` once the wait is over.
    pub(crate) fn detect(view: &BrokerView) -> Option<Self> {
        let quiet_time = view.config.retry_interval.saturating_mul(ARRIVAL_INTERVALS);
        let latest = view.session.since()?.after(view.config.session_ttl);
        let until = view.members.last_arrival.after(quiet_time).min(latest);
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
    pub(super) fn crash_backoff(&self, bundle: &BundleId, row: &Row, crashes: u32) -> Duration {
        // A bundle that seemed about as deadly has been opened since, so the cause may be gone.
        let recovery = self.view.table.attempts().recovery;
        if recovery.is_some_and(|recovery| {
            row.version < recovery.position && crashes / 2 <= recovery.crashes
        }) {
            return Duration::ZERO;
        }
        with_jitter(self.view.config.crash_backoff(crashes), bundle, crashes)
    }

    /// The bundle to try ahead of its backoff, as a probe for all others.
    ///
    /// The backoff protects the other bundles of a broker. If all bundles wait, as under a release
    /// that dies in every `acquire`, there are none to protect. They then take turns, so that a
    /// rollback is noticed soon.
    pub(super) fn outage_probe(&mut self) -> Option<&'a BundleId> {
        let view = self.view;
        if view.table.attempts().bundles.is_empty()
            || view
                .table
                .holders()
                .any(|holder| view.holds_ordinary(holder))
        {
            return None;
        }
        let mut waiting = Vec::new();
        for (bundle, row) in view.table.in_flight() {
            let Record::Assigning { destination } = &row.record else {
                continue;
            };
            match Destination::from_name(destination) {
                Destination::Unassigned { crashes: 1.. } => waiting.push((bundle, row)),
                // A probe is in flight.
                Destination::Broker(_) => return None,
                _ => {}
            }
        }
        let &(oldest, _) = waiting
            .iter()
            .min_by_key(|(bundle, row)| (row.version, *bundle))?;
        let &(_, newest) = waiting.iter().max_by_key(|(_, row)| row.version)?;
        let ttl = view.config.session_ttl;
        let backoff = view.config.crash_backoff(view.table.crashes(oldest));
        let turn = backoff / u32::try_from(waiting.len()).unwrap_or(u32::MAX);
        let pause = turn.clamp(ttl.saturating_mul(2), ttl.saturating_mul(OUTAGE_PAUSE_TTLS));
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
