//! The history of members: who joined and left recently, and how.
//!
//! Placement and the balancer read it. Every broker keeps it, because any may lead next. The leader
//! copies the crash loops into the table, for brokers that start later.
//!
//! A session that is lost to an outage of the engine is not a crash, but the broker's uptime starts
//! again. The others recognise an outage only if they miss two member lists in a row. So repeated
//! outages of about half a lease can occasionally put a healthy broker into a crash loop.

mod sessions;
mod turnover;

pub(crate) use sessions::STABLE_AFTER;

use crate::clock::Tick;
use crate::ids::{BrokerId, Holder, SessionToken};
use crate::log::{Members, SessionEnd};
use crate::protocol::destinations::windows::Window;
use crate::table::Table;
use sessions::{Sessions, Start};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use turnover::Turnover;

/// The time after joining during which a broker's load report may still show the load of its
/// startup. By default, a report covers a minute, and is up to 30 s old.
const STARTUP_TIME: Duration = Duration::from_secs(120);

/// How a session ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Exit {
    /// The broker was drained, or closed its session.
    Graceful,
    Crash,
}

/// The recent sessions of all brokers, by name.
#[derive(Debug, Default)]
pub(crate) struct MemberHistory {
    brokers: BTreeMap<BrokerId, Sessions>,
    turnover: Turnover,
    last_departure: Option<Tick>,
    /// This broker's session at the last member list.
    observer: SessionToken,
    /// The sessions that were not draining in the last member list.
    members: BTreeSet<Holder>,
    /// The newest session that any list has shown.
    newest: SessionToken,
    /// The brokers that the table showed in a crash loop at the last member list, each with its
    /// longest recent session.
    recorded: BTreeMap<BrokerId, Duration>,
    /// The time until which an expired session does not count as a crash, because it may result
    /// from an outage that this broker has seen too.
    outage_grace_until: Tick,
}

impl Exit {
    /// Classifies the exit of a session that `list` omits or shows as draining.
    pub(crate) fn of(session: &Holder, list: &Members) -> Self {
        if list.is_alive(session.session) || list.end_of(session) == SessionEnd::Closed {
            Self::Graceful
        } else {
            Self::Crash
        }
    }
}

impl MemberHistory {
    /// Returns the last time at which any broker left, or a departing broker was seen still holding
    /// bundles.
    pub(crate) const fn last_departure(&self) -> Option<Tick> {
        self.last_departure
    }

    /// Returns the latest arrivals and departures of the brokers that are not in a crash loop.
    pub(crate) const fn turnover(&self) -> &Turnover {
        &self.turnover
    }

    /// Returns the time at which this broker saw `broker` arrive in a cluster that had bundles, if
    /// that name was not recently a member before. Returns `None` for any other broker, including
    /// one whose arrival was not observed.
    pub(crate) fn new_since(&self, broker: &BrokerId) -> Option<Tick> {
        let sessions = self.brokers.get(broker)?;
        (sessions.start == Some(Start::New)).then_some(sessions.since)
    }

    /// When each member joined, if that was observed and it is not in a crash loop.
    pub(crate) fn arrivals(&self) -> BTreeMap<BrokerId, Tick> {
        self.brokers
            .iter()
            .filter(|(_, sessions)| matches!(sessions.start, Some(Start::New | Start::Returned)))
            .filter(|(_, sessions)| sessions.crash_loop().is_none())
            .map(|(broker, sessions)| (broker.clone(), sessions.since))
            .collect()
    }

    /// Returns the members that this broker has known for at least [`STARTUP_TIME`], whose load
    /// reports no longer show their startup.
    pub(crate) fn established(&self, now: Tick) -> Vec<BrokerId> {
        self.brokers
            .iter()
            .filter(|(_, it)| it.start.is_some() && now.since(it.since) >= STARTUP_TIME)
            .map(|(broker, _)| broker.clone())
            .collect()
    }

    /// Returns the limit on the bundles that a broker may receive because of a crash loop. It is
    /// open for any other broker.
    pub(crate) fn window(&self, broker: &BrokerId) -> Window {
        self.brokers
            .get(broker)
            .map_or(Window::OPEN, Sessions::window)
    }

    /// Returns the brokers that are still limited because of a crash loop. Placement uses them
    /// last, because after each restart they would be the emptiest ones.
    pub(crate) fn unstable(&self, now: Tick) -> BTreeSet<BrokerId> {
        let unstable = self
            .brokers
            .iter()
            .filter(|(_, sessions)| !sessions.window().is_open(now));
        unstable.map(|(broker, _)| broker.clone()).collect()
    }

    /// Finds a broker whose observed crash loop differs from what the table records. Returns the
    /// broker and the length of its longest recent session. The length is `None` if the crash loop
    /// has ended.
    pub(crate) fn unrecorded(&self) -> Option<(&BrokerId, Option<Duration>)> {
        let brokers = self.brokers.keys().chain(self.recorded.keys());
        let mut verdicts = brokers.map(|broker| (broker, self.crash_loop(broker)));
        verdicts.find(|(broker, verdict)| self.recorded.get(*broker) != verdict.as_ref())
    }

    /// Records the arrivals and exits in a new member list. `observer` is this broker's own
    /// session, which the list must contain.
    pub(crate) fn on_members(
        &mut self,
        now: Tick,
        observer: SessionToken,
        list: &Members,
        table: &Table,
    ) {
        let staying = list.sessions().iter().filter(|(_, info)| !info.draining);
        let members = BTreeSet::from_iter(
            staying.map(|(session, info)| Holder::new(info.broker.clone(), *session)),
        );
        let before = std::mem::take(&mut self.members);
        let has_observed = observer == self.observer;
        for gone in before.difference(&members) {
            let exit = Exit::of(gone, list);
            let is_due_to_outage = exit == Exit::Crash && now < self.outage_grace_until;
            if has_observed && !is_due_to_outage {
                self.on_exit(now, &gone.broker, exit);
                continue;
            }
            // This broker has lost the registry or its session too, probably to the same outage.
            self.on_leaving(now, &gone.broker);
            if list.session_of(&gone.broker).is_none() {
                self.sessions_of(now, &gone.broker).start = None;
            }
        }

        let has_bundles = table.holders().next().is_some();
        for member in members.difference(&before) {
            // A first list shows no arrival but the observer's own.
            let is_own = member.session == observer && table.held_by(member).next().is_none();
            if has_bundles && (has_observed || is_own) {
                self.on_arrival(now, &member.broker);
            } else {
                self.add(now, &member.broker);
            }
            // A broker whose drain has ended arrives too, but has not restarted.
            if member.session > self.newest {
                self.on_new_session(&member.broker);
            }
        }
        self.observer = observer;
        self.members = members;
        self.newest = list.sessions().keys().copied().fold(self.newest, Ord::max);
        self.adopt_crash_loops(now, table);

        for holder in table.holders() {
            let sessions = self.brokers.get(&holder.broker);
            if sessions.is_none_or(|sessions| sessions.start.is_none()) {
                self.on_leaving(now, &holder.broker);
            }
        }
        self.expire(now);
    }

    /// Records that the registry answers again after an outage.
    pub(crate) fn on_reconnected(&mut self, now: Tick, session_ttl: Duration) {
        self.outage_grace_until = now.after(session_ttl);
    }

    /// Records that the log shows a session of this broker.
    pub(crate) fn on_own_session(&mut self, now: Tick) {
        self.turnover.on_own_session(now);
    }

    /// Adds a member whose arrival was not observed.
    pub(crate) fn add(&mut self, now: Tick, broker: &BrokerId) {
        self.sessions_of(now, broker).begin(now, Start::Unobserved);
    }

    /// Records that a broker has registered.
    pub(crate) fn on_new_session(&mut self, broker: &BrokerId) {
        if self.crash_loop(broker).is_none() {
            self.turnover.on_new_session();
        }
    }

    /// Records that a broker begins to take bundles, in a cluster that has some.
    pub(crate) fn on_arrival(&mut self, now: Tick, broker: &BrokerId) {
        let start = if self.brokers.contains_key(broker) {
            Start::Returned
        } else {
            Start::New
        };
        let has_begun = self.sessions_of(now, broker).begin(now, start);
        if has_begun && self.crash_loop(broker).is_none() {
            self.turnover.on_arrival(now, broker);
        }
    }

    /// Records that a broker stops taking bundles.
    pub(crate) fn on_exit(&mut self, now: Tick, broker: &BrokerId, exit: Exit) {
        let is_repeated = self.turnover.was_last_to_leave(broker);
        self.sessions_of(now, broker).end(now, exit, is_repeated);
        if self.crash_loop(broker).is_none() {
            self.turnover.on_departure(now, broker, exit);
        }
        self.on_leaving(now, broker);
    }

    /// Forgets the brokers that left long ago, and the early exits of those that have become
    /// stable.
    pub(crate) fn expire(&mut self, now: Tick) {
        self.brokers.retain(|_, sessions| sessions.expire(now));
    }

    /// Records that a broker is still leaving. A departure lasts until the broker holds no more
    /// bundles.
    fn on_leaving(&mut self, now: Tick, broker: &BrokerId) {
        self.last_departure = Some(now);
        if self.crash_loop(broker).is_none() {
            self.turnover.on_leaving(now, broker);
        }
    }

    /// Copies the crash loops that the table records into this broker's history. Each is copied
    /// only once, so that it can expire in the history while the table still lists it.
    fn adopt_crash_loops(&mut self, now: Tick, table: &Table) {
        let known = std::mem::take(&mut self.recorded);
        for (broker, record) in &table.attempts().brokers {
            let Some(longest) = record.crash_loop else {
                continue;
            };
            if known.get(broker) != Some(&longest) {
                self.sessions_of(now, broker).adopt_crash_loop(longest);
            }
            self.recorded.insert(broker.clone(), longest);
        }
    }

    fn sessions_of(&mut self, now: Tick, broker: &BrokerId) -> &mut Sessions {
        let entry = self.brokers.entry(broker.clone());
        entry.or_insert(Sessions::absent(now))
    }

    fn crash_loop(&self, broker: &BrokerId) -> Option<Duration> {
        self.brokers.get(broker)?.crash_loop()
    }
}
