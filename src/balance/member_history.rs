//! Who joined and left recently. Distinguishes a deploy from a scale-out, and both from a crash
//! loop.

use super::prefer_stable::UnstableBrokers;
use crate::clock::Tick;
use crate::ids::{BrokerId, Holder, SessionToken};
use crate::log::{MemberInfo, SessionEnd};
use crate::protocol::Protocol;
use std::collections::BTreeMap;
use std::time::Duration;

/// After this many consecutive failures, a broker is in a crash loop.
const CRASH_LOOP_FAILURES: u32 = 2;

/// A session that lasts this long ends a series of failures.
const STABLE_AFTER: Duration = Duration::from_secs(10 * 60);

/// How long a broker is remembered after it has left.
const ABSENCE_MAX: Duration = Duration::from_secs(60 * 60);

/// A broker in a crash loop gets no bundles until it is up for this many times its longest recent
/// session.
const TRUST_BEGINS: f64 = 2.0;

/// It may have its whole share after this many times that session.
const TRUST_COMPLETE: f64 = 6.0;

/// How a session ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Exit {
    /// It was drained or closed.
    Graceful,
    Crash,
}

/// The recent sessions of all brokers, by name. Every broker keeps it, because any may lead next.
#[derive(Debug, Default)]
pub(crate) struct MemberHistory {
    brokers: BTreeMap<BrokerId, Sessions>,
    /// This broker's session and the members at the last update.
    seen: Option<(SessionToken, BTreeMap<SessionToken, MemberInfo>)>,
    /// The last broker that joined a cluster with bundles, outside a crash loop.
    last_arrival: Option<(BrokerId, Tick)>,
    /// The last broker that left, outside a crash loop.
    last_departure: Option<Departure>,
    unstable: UnstableBrokers,
}

#[derive(Debug, Default)]
struct Sessions {
    is_present: bool,
    /// Whether it joined a cluster with bundles under a new name, and has not left since.
    is_new: bool,
    /// When it last joined or left.
    since: Tick,
    failures: u32,
    /// The longest of the failed sessions.
    longest: Duration,
}

#[derive(Debug)]
struct Departure {
    broker: BrokerId,
    at: Tick,
    /// The time since another broker had joined, if it left gracefully.
    after_arrival: Option<Duration>,
    /// The time since the departure before it, if a broker joined between the two.
    after_restart: Option<Duration>,
}

impl Sessions {
    const fn is_in_crash_loop(&self) -> bool {
        self.failures >= CRASH_LOOP_FAILURES
    }

    /// The part of its share of bundles that the broker may have, from 0 to 1.
    fn trust(&self, now: Tick) -> f64 {
        if !self.is_in_crash_loop() {
            return 1.0;
        }
        let uptime = now.since(self.since).as_secs_f64();
        let sessions = uptime / self.longest.as_secs_f64().max(1.0);
        let trust = (sessions - TRUST_BEGINS) / (TRUST_COMPLETE - TRUST_BEGINS);
        if self.is_present {
            trust.clamp(0.0, 1.0)
        } else {
            0.0
        }
    }
}

impl MemberHistory {
    /// The brokers that placement should use last, as of the last update.
    pub(crate) fn unstable(&self) -> UnstableBrokers {
        self.unstable.clone()
    }

    /// The part of its share of bundles that a broker may have, from 0 to 1.
    pub(super) fn trust(&self, now: Tick, broker: &BrokerId) -> f64 {
        let sessions = self.brokers.get(broker);
        sessions.map_or(1.0, |sessions| sessions.trust(now))
    }

    /// Whether any broker is in a crash loop, or was until recently.
    pub(super) fn has_crash_loop(&self) -> bool {
        self.brokers.values().any(Sessions::is_in_crash_loop)
    }

    /// When a broker last left that is not in a crash loop.
    pub(super) fn last_departure(&self) -> Option<Tick> {
        self.last_departure.as_ref().map(|departure| departure.at)
    }

    /// Whether that departure looks like a step of a deploy: another broker had joined at most
    /// `gap` before it, and its own name has not returned.
    pub(super) fn is_deploy(&self, gap: Duration) -> bool {
        self.last_departure.as_ref().is_some_and(|departure| {
            let sessions = self.brokers.get(&departure.broker);
            departure.after_arrival.is_some_and(|time| time <= gap)
                && sessions.is_none_or(|sessions| !sessions.is_present)
        })
    }

    /// Whether it looks like a step of a rolling restart: at most `gap` before it another broker
    /// left, and one has joined between the two.
    pub(super) fn is_rolling_restart(&self, gap: Duration) -> bool {
        let departure = self.last_departure.as_ref();
        let time = departure.and_then(|departure| departure.after_restart);
        time.is_some_and(|time| time <= gap)
    }

    /// Whether it is recent enough to explain the arrival of a broker.
    pub(super) fn has_recent_departure(&self, now: Tick) -> bool {
        self.last_departure()
            .is_some_and(|at| now.since(at) < STABLE_AFTER)
    }

    /// When a broker joined, if it did so under a new name.
    pub(super) fn new_since(&self, broker: &BrokerId) -> Option<Tick> {
        let sessions = self.brokers.get(broker)?;
        sessions.is_new.then_some(sessions.since)
    }

    /// Compares the members with those of the last call.
    pub(super) fn observe(&mut self, now: Tick, protocol: &Protocol) {
        let (Some(own), Some(members)) = (protocol.session(), protocol.members()) else {
            return;
        };
        if !protocol.is_caught_up() || !members.is_alive(own.session) {
            return;
        }
        let (table, sessions) = (protocol.table(), members.sessions());
        // If this broker lost its session, the others may have lost theirs to the same outage.
        let seen = self
            .seen
            .take()
            .filter(|(session, _)| *session == own.session);
        let before = seen.map(|(_, before)| before).unwrap_or_default();
        for (session, member) in &before {
            let holder = Holder::new(member.broker.clone(), *session);
            match sessions.get(session) {
                Some(_) if member.draining && table.held_by(&holder).next().is_some() => {
                    self.extend_departure(now, &member.broker);
                }
                _ if member.draining => {}
                Some(present) if present.draining => {
                    self.leave(now, &member.broker, Exit::Graceful)
                }
                Some(_) => {}
                None if members.end_of(&holder) == SessionEnd::Closed => {
                    self.leave(now, &member.broker, Exit::Graceful);
                }
                None => self.leave(now, &member.broker, Exit::Crash),
            }
        }
        if before.is_empty() {
            for (broker, known) in &mut self.brokers {
                known.is_present &= members.session_of(broker).is_some();
            }
        }
        for (session, member) in sessions.iter().filter(|(_, member)| !member.draining) {
            if before.get(session).is_some_and(|known| !known.draining) {
                continue;
            }
            // At the first update, it has just joined only if it has no bundles yet.
            let has_just_joined = !before.is_empty()
                || *session == own.session && table.held_by(&own).next().is_none();
            if has_just_joined && table.holders().next().is_some() {
                self.on_arrival(now, &member.broker);
            } else {
                self.join(now, &member.broker);
            }
        }
        self.seen = Some((own.session, sessions.clone()));
        self.update(now);
    }

    /// A broker that is leaving has not handed over all its bundles yet.
    fn extend_departure(&mut self, now: Tick, broker: &BrokerId) {
        let departure = self.last_departure.as_mut();
        if let Some(departure) = departure.filter(|departure| departure.broker == *broker) {
            departure.at = now;
        }
    }

    /// A broker joins a cluster that has bundles.
    pub(crate) fn on_arrival(&mut self, now: Tick, broker: &BrokerId) {
        let is_new = !self.brokers.contains_key(broker);
        let sessions = self.brokers.entry(broker.clone()).or_default();
        if !sessions.is_present {
            (sessions.is_present, sessions.is_new, sessions.since) = (true, is_new, now);
            if !sessions.is_in_crash_loop() {
                self.last_arrival = Some((broker.clone(), now));
            }
        }
    }

    /// A broker is a member, and nothing is known about how it joined.
    pub(crate) fn join(&mut self, now: Tick, broker: &BrokerId) {
        let sessions = self.brokers.entry(broker.clone()).or_default();
        if !sessions.is_present {
            (sessions.is_present, sessions.since) = (true, now);
        }
    }

    /// A session ends. A graceful end is a failure too if the same broker was the last to leave, as
    /// when a supervisor keeps stopping it.
    pub(crate) fn leave(&mut self, now: Tick, broker: &BrokerId, exit: Exit) {
        let is_repeated = self
            .last_departure
            .as_ref()
            .is_some_and(|last| last.broker == *broker);
        let sessions = self.brokers.entry(broker.clone()).or_default();
        let uptime = now.since(sessions.since);
        if uptime >= STABLE_AFTER {
            *sessions = Sessions::default();
        } else if sessions.failures > 0 || is_repeated {
            // How long it ran before the first failure says nothing about the loop.
            sessions.longest = sessions.longest.max(uptime);
        }
        if exit == Exit::Crash || is_repeated && uptime < STABLE_AFTER {
            sessions.failures = sessions.failures.saturating_add(1);
        }
        (sessions.is_present, sessions.is_new, sessions.since) = (false, false, now);
        if !sessions.is_in_crash_loop() {
            let (arrival, previous) = (self.last_arrival.as_ref(), self.last_departure());
            let restart = previous.filter(|left| arrival.is_some_and(|(_, at)| at >= left));
            let arrival = arrival.filter(|(other, _)| other != broker && exit == Exit::Graceful);
            self.last_departure = Some(Departure {
                broker: broker.clone(),
                at: now,
                after_arrival: arrival.map(|(_, at)| now.since(*at)),
                after_restart: restart.map(|left| now.since(left)),
            });
        }
        self.update(now);
    }

    /// Forgets what is too old to matter, and publishes the unstable brokers.
    pub(super) fn update(&mut self, now: Tick) {
        self.brokers.retain(|_, sessions| {
            let time = now.since(sessions.since);
            if time >= STABLE_AFTER && sessions.trust(now) >= 1.0 && sessions.is_present {
                sessions.failures = 0;
            }
            sessions.is_present || time < ABSENCE_MAX
        });
        let unstable = self
            .brokers
            .iter()
            .filter(|(_, sessions)| sessions.trust(now) < 1.0);
        self.unstable
            .replace(unstable.map(|(broker, _)| broker.clone()).collect());
    }
}
