//! Who joined and left recently. Distinguishes a deploy from a scale-out.

use crate::clock::Tick;
use crate::ids::{BrokerId, Holder, SessionToken};
use crate::log::MemberInfo;
use crate::protocol::{ABSENCE_MAX, CrashLoops, Exit, Protocol, STABLE_AFTER};
use std::collections::BTreeMap;
use std::time::Duration;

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
    /// A copy of what the protocol knows. A simulation without a protocol keeps it up to date.
    pub(crate) crash_loops: CrashLoops,
}

#[derive(Debug, Default)]
struct Sessions {
    is_present: bool,
    /// Whether it joined a cluster with bundles under a new name, and has not left since.
    is_new: bool,
    /// When it last joined or left.
    since: Tick,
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

impl MemberHistory {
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
        let table = protocol.table();
        let sessions = members.sessions();
        self.crash_loops.clone_from(protocol.crash_loops());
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
                // Its departure was recorded when it began to drain.
                _ if member.draining => {}
                Some(present) if !present.draining => {}
                _ => self.leave(now, &member.broker, Exit::of(&holder, members)),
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
            *sessions = Sessions {
                is_present: true,
                is_new,
                since: now,
            };
            if !self.crash_loops.contains(broker) {
                self.last_arrival = Some((broker.clone(), now));
            }
        }
    }

    /// A broker is a member, and nothing is known about how it joined.
    pub(crate) fn join(&mut self, now: Tick, broker: &BrokerId) {
        let sessions = self.brokers.entry(broker.clone()).or_default();
        if !sessions.is_present {
            sessions.is_present = true;
            sessions.since = now;
        }
    }

    /// A session ends.
    pub(crate) fn leave(&mut self, now: Tick, broker: &BrokerId, exit: Exit) {
        let absent = Sessions {
            since: now,
            ..Sessions::default()
        };
        self.brokers.insert(broker.clone(), absent);
        // Its exits would otherwise pause balancing for as long as the loop lasts.
        if self.crash_loops.contains(broker) {
            return;
        }
        let arrival = self.last_arrival.as_ref();
        // A rolling restart alternates between departures and arrivals.
        let previous = self
            .last_departure()
            .filter(|left| arrival.is_some_and(|(_, at)| at >= left));
        // A deploy with surge starts another broker, and then closes this one.
        let successor = arrival.filter(|(other, _)| other != broker && exit == Exit::Graceful);
        self.last_departure = Some(Departure {
            broker: broker.clone(),
            at: now,
            after_arrival: successor.map(|(_, at)| now.since(*at)),
            after_restart: previous.map(|left| now.since(left)),
        });
    }

    /// Forgets what is too old to matter.
    pub(super) fn update(&mut self, now: Tick) {
        self.crash_loops.expire(now);
        self.brokers
            .retain(|_, sessions| sessions.is_present || now.since(sessions.since) < ABSENCE_MAX);
    }
}
