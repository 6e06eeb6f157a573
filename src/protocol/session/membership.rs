//! This broker as a member: it registers, renews its session and lists the other members.

use crate::clock::Tick;
use crate::ids::{BrokerId, Holder, Position, SessionToken};
use crate::log::Members;
use crate::protocol::io::config::Config;
use crate::protocol::io::event::RegistryCall;
use crate::protocol::io::output::Output;
use crate::protocol::io::startup::Startup;
use crate::protocol::io::timers::Timer;
use crate::protocol::session::members::MemberList;
use crate::protocol::session::{LiveSession, Session};
use std::time::Duration;

/// The part of the protocol that registers, renews the lease and lists the members. It changes only
/// the session and the member list.
pub(crate) struct Membership<'a> {
    pub(crate) me: &'a BrokerId,
    pub(crate) config: &'a Config,
    pub(crate) startup: &'a Startup,
    pub(crate) now: Tick,
    /// Whether the broker can read the log. It does not register otherwise.
    pub(crate) reads: bool,
    /// How far the table has read.
    pub(crate) read_to: Position,
    pub(crate) session: &'a mut Session,
    pub(crate) members: &'a mut MemberList,
    pub(crate) output: &'a mut Output,
}

impl Membership<'_> {
    /// Asks for a session, if one is needed and the name is free. Only one request is in flight,
    /// because a second one would end the session that the first begins.
    pub(crate) fn register(&mut self) {
        if self.session.token().is_some() || self.session.is_registering || !self.reads {
            return;
        }
        if self.session.name_is_taken(self.me, self.members.list()) {
            return self.check_name_is_free(self.config.renew_interval());
        }
        self.session.is_registering = true;
        self.output
            .call(RegistryCall::Register(self.startup.registration()));
        // If the answer is lost, ask again once a session begun by this request would be over.
        self.register_after(self.config.session_ttl);
    }

    pub(crate) fn register_if_due(&mut self) {
        if self.session.register_at <= self.now {
            if self.startup.may_lose_answers {
                self.session.is_registering = false;
            }
            self.register();
        }
    }

    /// Schedules the next registration after `wait`.
    pub(crate) fn register_after(&mut self, wait: Duration) {
        self.session.register_at = self.now.after(wait);
        self.output.set(self.session.register_at, Timer::Register);
    }

    /// Asks for a member list, to see whether this broker's name is free. Registers if it is, or
    /// retries after `wait`.
    pub(crate) fn check_name_is_free(&mut self, wait: Duration) {
        let request = self.members.request(self.read_to, self.output);
        self.session.name_check = Some(request);
        self.register_after(wait);
    }

    /// Registers if the list that answers `request` shows that the name is free.
    pub(crate) fn register_if_free(&mut self, request: u64) {
        let asked = self.session.name_check;
        if asked.is_some_and(|asked| request >= asked) {
            self.session.name_check = None;
            if !self.session.name_is_taken(self.me, self.members.list()) {
                self.register();
            }
        }
    }

    /// Starts the session that the registry has granted with `token`, and schedules its renewal.
    /// `sent_at` is when the registration was sent, from which the lease is counted.
    pub(crate) fn begin_session(&mut self, token: SessionToken, sent_at: Tick) {
        self.session.begin(LiveSession {
            holder: Holder::new(self.me.clone(), token),
            since: self.now,
            renew_at: sent_at,
            valid_until: sent_at.after(self.config.certain_for()),
            listed_from: self.members.next_request(),
        });
        self.renew_after(sent_at);
        self.list_members_periodically();
    }

    pub(crate) fn renew_if_due(&mut self) {
        let alive = self.session.alive();
        let due = alive.filter(|alive| alive.renew_at <= self.now);
        if let Some(token) = due.map(|alive| alive.holder.session) {
            self.output.call(RegistryCall::Renew(token));
            // Schedule the next renewal now, because this request may get no answer.
            self.renew_after(self.now);
        }
    }

    fn renew_after(&mut self, begin: Tick) {
        let at = begin.after(self.config.renew_interval());
        if let Some(alive) = self.session.alive_mut() {
            alive.renew_at = at;
            self.output.set(at, Timer::Renew);
        }
    }

    /// Schedules an early retry after a failed renewal. At the regular interval, the lease could
    /// run out while the registry is already back.
    pub(crate) fn retry_renewal(&mut self) {
        let at = self.now.after(self.retry_delay());
        if let Some(alive) = self.session.alive_mut().filter(|alive| at < alive.renew_at) {
            alive.renew_at = at;
            self.output.set(at, Timer::Renew);
        }
    }

    /// Extends the lease after the registry has accepted a renewal that was sent at `sent_at`.
    pub(crate) fn on_renewed(&mut self, sent_at: Tick) {
        let valid_until = sent_at.after(self.config.certain_for());
        if let Some(alive) = self.session.alive_mut() {
            alive.valid_until = alive.valid_until.max(valid_until);
        }
    }

    /// Lists the members. Returns the request's number.
    pub(crate) fn list_members(&mut self) -> u64 {
        self.members.request(self.read_to, self.output)
    }

    /// Lists the members immediately, after a membership change.
    pub(crate) fn list_members_now(&mut self) {
        self.members.request_now(self.read_to, self.output);
    }

    /// Lists the members, and schedules the next periodic request.
    fn list_members_periodically(&mut self) {
        if self.session.token().is_some() {
            self.members.request_periodic(self.read_to, self.output);
            self.members.ask_at = self.now.after(self.config.renew_interval());
            self.output.set(self.members.ask_at, Timer::Members);
        }
    }

    /// Lists the members early if a session may expire before the next periodic request.
    pub(crate) fn list_members_at_expiry(&mut self) {
        let Some(left) = self.members.list().and_then(Members::next_expiry) else {
            return;
        };
        self.list_members_within(left.mul_f64(1.0 + self.config.drift.max(0.0)));
    }

    /// Schedules a retry of the member list request with the number `failed`, unless a later
    /// request has been sent. The retry also distinguishes a short outage from a single broken
    /// connection.
    pub(crate) fn retry_list(&mut self, failed: u64) {
        if failed + 1 == self.members.next_request() {
            self.list_members_within(self.retry_delay());
        }
    }

    /// Returns the delay before a failed registry call is retried. It is at most a tenth of the
    /// TTL, so that a short lease gets as many attempts as the default one.
    fn retry_delay(&self) -> Duration {
        self.config.retry_interval.min(self.config.session_ttl / 10)
    }

    fn list_members_within(&mut self, wait: Duration) {
        let at = self.now.after(wait);
        if at < self.members.ask_at {
            self.members.ask_at = at;
            self.output.set(at, Timer::Members);
        }
    }

    pub(crate) fn list_members_if_due(&mut self) {
        if self.members.ask_at <= self.now {
            self.list_members_periodically();
        }
    }
}
