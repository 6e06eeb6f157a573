//! When the leader retries a bundle that keeps killing its brokers.
//!
//! Avoiding failing brokers does not help here, because such a bundle can crash any broker, however
//! healthy.

use super::cleanup::Cleanup;
use crate::ids::{BundleId, IdMap, Position};
use crate::state::Record;
use crate::table::{Destination, Table};
use siphasher::sip::SipHasher13;
use std::collections::BTreeSet;
use std::time::Duration;

/// The longest pause between two attempts while most bundles wait, in session TTLs.
const OUTAGE_PAUSE_TTLS: u32 = 9;

/// Controls how quickly crashing bundles are retried after a bad release is rolled back. One more
/// concurrent retry is allowed each time this many of them have opened successfully.
const SUCCESSES_PER_RETRY: usize = 8;

/// The bundles that have crashed several brokers, from which the leader picks some to retry before
/// their backoff ends. A bundle with a single crash is not listed, because it has no backoff.
///
/// The bundles are kept sorted between cleanup rounds, because rounds are frequent after a bad
/// release is rolled back: each bundle that opens starts one.
#[derive(Debug, Default)]
pub(super) struct Quarantine {
    /// The version of each bundle's row.
    versions: IdMap<BundleId, Position>,
    /// The quarantined bundles that no broker is trying, the longest waiting first.
    waiting: BTreeSet<(Position, BundleId)>,
}

impl Quarantine {
    pub(super) fn of(table: &Table) -> Self {
        let mut quarantine = Self::default();
        for bundle in table.attempts().bundles.keys() {
            quarantine.update(table, bundle);
        }
        quarantine
    }

    /// Adds a bundle to the quarantine, updates its entry or removes it, according to its current
    /// row and crash count in the table.
    #[inline]
    pub(super) fn update(&mut self, table: &Table, bundle: &BundleId) {
        if let Some(version) = self.versions.remove(bundle) {
            self.waiting.remove(&(version, bundle.clone()));
        }
        if table.crashes(bundle) > 1
            && let Some(row) = table.get(bundle)
        {
            self.versions.insert(bundle.clone(), row.version);
            if let Record::Assigning { destination } = &row.record
                && Destination::from_name(destination).broker().is_none()
            {
                self.waiting.insert((row.version, bundle.clone()));
            }
        }
    }
}

impl Cleanup<'_> {
    /// Returns how long a bundle waits for its next attempt after `crashes` brokers have died while
    /// opening it, including jitter.
    pub(super) fn crash_backoff(&self, bundle: &BundleId, crashes: u32) -> Duration {
        with_jitter(self.view.config.crash_backoff(crashes), bundle, crashes)
    }

    /// Returns the quarantined bundles to retry before their crash backoff ends. The bundles that
    /// have waited longest are chosen first.
    pub(super) fn early_retries(&mut self) -> BTreeSet<BundleId> {
        let table = &self.view.table;
        let Quarantine { versions, waiting } = &self.leadership.quarantine;
        let in_flight = versions.len() - waiting.len();

        // The successes may be bystanders of one deadly bundle. If all others were retried at once,
        // they would die with it again, so the number of retries grows slowly.
        let successes = table
            .attempts()
            .recovery
            .map_or(0, |recovery| recovery.successes as usize);
        let room = successes
            .div_ceil(SUCCESSES_PER_RETRY)
            .saturating_sub(in_flight);
        let hopeful = waiting
            .iter()
            .filter(|(version, bundle)| table.attempts().may_have_recovered(bundle, *version));
        let mut retries = BTreeSet::from_iter(hopeful.take(room).map(|(_, bundle)| bundle.clone()));
        if retries.is_empty() && in_flight == 0 {
            retries.extend(self.outage_probe());
        }
        retries
    }

    /// Returns one bundle to retry ahead of its crash backoff, as a trial for all others, if such a
    /// retry is due.
    ///
    /// The backoff protects the other bundles of a broker. If most bundles wait, as under a release
    /// that dies in every `acquire`, there are few to protect. They then take turns, so that a
    /// rollback is noticed soon.
    fn outage_probe(&mut self) -> Option<BundleId> {
        let view = self.view;
        let waiting = &self.leadership.quarantine.waiting;
        let (_, oldest) = waiting.first()?;
        let &(newest, _) = waiting.last()?;
        let ttl = view.config.session_ttl;
        let backoff = view.config.crash_backoff(view.table.crashes(oldest));
        let turn = backoff / u32::try_from(waiting.len()).unwrap_or(u32::MAX);
        let longest = ttl.saturating_mul(OUTAGE_PAUSE_TTLS);
        let pause = match view.table.held_count() {
            0 => turn.clamp(ttl.saturating_mul(2), longest),
            at_risk if at_risk < waiting.len() => longest,
            _ => return None,
        };
        let due = self.leadership.seen_since(newest)?.after(pause);
        if view.now < due {
            self.leadership.schedule_round(view, self.output, due);
            return None;
        }
        Some(oldest.clone())
    }
}

/// Lengthens `backoff` by a pseudo-random amount of less than half. Bundles that were being opened
/// together are then retried at different times, which shows which of them crashes its broker.
/// There are only eight possible amounts, because each distinct retry time needs a cleanup round.
fn with_jitter(backoff: Duration, bundle: &BundleId, crashes: u32) -> Duration {
    if backoff.is_zero() {
        return backoff;
    }
    let step = SipHasher13::new().hash(format!("{bundle} {crashes}").as_bytes()) % 8;
    backoff.saturating_add(backoff / 16 * step as u32)
}
