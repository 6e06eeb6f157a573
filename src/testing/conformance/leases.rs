//! Checks how long sessions last, without false failures on a slow machine.
//!
//! Like a broker, a test reads the time before it sends a request. It reads it again after it has
//! seen the session end. The engine is at fault only if even that span is shorter than the TTL.

use super::assertions::{expect, expect_ok, violated};
use super::rules;
use super::subject::Subject;
use crate::clock::Tick;
use crate::ids::{BrokerId, Holder};
use crate::log::Members;
use crate::protocol::Config;
use crate::registry::Error;

/// How many times a waiting test reads the member list during one session TTL.
pub(super) const STEPS_PER_TTL: u32 = 50;

/// The number of TTLs after which a session must have expired. Late expiry only delays a takeover.
const EXPIRY_TTLS_MAX: u32 = 4;

/// A registered session, with the time from which its broker would count the lease.
pub(super) struct Lease<'a> {
    subject: &'a Subject,
    pub(super) holder: Holder,
    /// When the last accepted registration or renewal was sent.
    sent_at: Tick,
}

impl<'a> Lease<'a> {
    pub(super) fn register(subject: &'a Subject, broker: BrokerId) -> Self {
        let sent_at = subject.now();
        let session = subject.register(&broker);
        let holder = Holder::new(broker, session);
        Self {
            subject,
            holder,
            sent_at,
        }
    }

    /// Returns whether the broker that holds this lease would still serve.
    pub(super) fn is_running(&self) -> bool {
        let ttl = self.subject.registry.ttl();
        self.subject.now().since(self.sent_at) < ttl.mul_f64(1.0 - Config::default().drift)
    }

    /// Panics with `rule` if the member list `listed` would allow an immediate takeover while the
    /// holder of this lease would still serve.
    #[track_caller]
    pub(super) fn expect_no_early_takeover(&self, rule: &str, listed: &Members) {
        let end = listed.end_of(&self.holder);
        if end.proves_silence() && self.is_running() {
            violated(&format!("{rule}: found {end:?}"));
        }
    }

    pub(super) fn renew(&mut self) -> Result<(), Error> {
        let sent_at = self.subject.now();
        self.subject.retrying().renew(self.holder.session)?;
        self.sent_at = sent_at;
        Ok(())
    }

    /// Renews the session. If the test ran so slowly that the lease has already expired, registers
    /// a new session instead.
    pub(super) fn keep_alive(&mut self) {
        match self.renew() {
            Err(Error::SessionLost { .. }) if !self.is_running() => {
                *self = Self::register(self.subject, self.holder.broker.clone());
            }
            renewed => expect_ok(rules::LEASE_LASTS, renewed),
        }
    }

    /// Advances time by a fraction of the TTL, renews this session, and returns the member list.
    /// Panics if this session or one of `others` has ended before its lease ran out.
    pub(super) fn step(&mut self, others: &[&Self]) -> Members {
        self.subject
            .advance(self.subject.registry.ttl() / STEPS_PER_TTL);
        self.keep_alive();
        let listed = self.subject.members();
        for lease in others.iter().copied().chain([&*self]) {
            let is_alive = listed.is_alive(lease.holder.session);
            expect(rules::LEASE_LASTS, is_alive || !lease.is_running());
        }
        listed
    }

    /// Keeps this session alive until the sessions of `others` have expired, and passes each member
    /// list that it reads meanwhile to `check`.
    pub(super) fn outlive(&mut self, others: &[&Self], check: impl Fn(&Members)) {
        self.step_until(others, |listed| {
            check(listed);
            !others
                .iter()
                .any(|lease| listed.is_alive(lease.holder.session))
        });
    }

    /// Repeats [`Self::step`] until `has_expired` accepts the member list. Panics if that takes
    /// more than [`EXPIRY_TTLS_MAX`] TTLs.
    pub(super) fn step_until(&mut self, others: &[&Self], has_expired: impl Fn(&Members) -> bool) {
        let mut steps = 0..EXPIRY_TTLS_MAX * STEPS_PER_TTL;
        expect(
            rules::LEASE_ENDS,
            steps.any(|_| has_expired(&self.step(others))),
        );
    }
}
