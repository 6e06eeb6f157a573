//! Detects brokers whose sessions keep ending early. They open bundles without a fault and lose
//! them soon after, so a probe would prove nothing.
//!
//! The member lists show the sessions. The leader copies its verdicts into the table, for brokers
//! that start later.

use super::Window;
use crate::clock::Tick;
use crate::ids::{BrokerId, Holder, SessionToken};
use crate::log::{Members, SessionEnd};
use crate::table::Table;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// After this many early exits in a row, a broker is in a crash loop.
const EXITS_MAX: u32 = 2;

/// A session that lasts this long ends a series of early exits.
pub(crate) const STABLE_AFTER: Duration = Duration::from_secs(10 * 60);

/// How long a broker is remembered after it has left.
pub(crate) const ABSENCE_MAX: Duration = Duration::from_secs(60 * 60);

/// How a session ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Exit {
    /// It was drained or closed.
    Graceful,
    Crash,
}

/// The recent sessions of all brokers, by name.
#[derive(Clone, Debug, Default)]
pub(crate) struct CrashLoops {
    brokers: BTreeMap<BrokerId, Sessions>,
    /// The last broker that left, outside a crash loop.
    last_to_leave: Option<BrokerId>,
    /// This broker's session at the last member list, and the sessions that took bundles then.
    observer: SessionToken,
    members: BTreeSet<Holder>,
    /// The verdicts that the table had at that time.
    recorded: BTreeMap<BrokerId, Duration>,
}

#[derive(Clone, Debug, Default)]
struct Sessions {
    is_present: bool,
    /// When it last joined or left.
    since: Tick,
    early_exits: u32,
    /// The longest of the sessions that ended early.
    longest: Duration,
}

impl Exit {
    /// How a session that took bundles has ended, according to a list in which it takes none.
    pub(crate) fn of(session: &Holder, list: &Members) -> Self {
        if list.is_alive(session.session) || list.end_of(session) == SessionEnd::Closed {
            Self::Graceful
        } else {
            Self::Crash
        }
    }
}

impl CrashLoops {
    /// Whether no broker is in a crash loop, or was until recently.
    pub(crate) fn is_empty(&self) -> bool {
        self.brokers
            .values()
            .all(|sessions| sessions.verdict().is_none())
    }

    pub(crate) fn contains(&self, broker: &BrokerId) -> bool {
        self.verdict(broker).is_some()
    }

    pub(crate) fn window(&self, broker: &BrokerId) -> Window {
        self.brokers
            .get(broker)
            .map_or(Window::OPEN, Sessions::window)
    }

    /// The brokers whose window is not fully open. Placement uses them last, because after each
    /// restart they would be the emptiest ones.
    pub(crate) fn unstable(&self, now: Tick) -> BTreeSet<BrokerId> {
        let unstable = self
            .brokers
            .iter()
            .filter(|(_, sessions)| !sessions.window().is_open(now));
        unstable.map(|(broker, _)| broker.clone()).collect()
    }

    /// A broker about which the table is out of date, and its longest recent session if it is in a
    /// crash loop.
    pub(crate) fn unrecorded(&self) -> Option<(&BrokerId, Option<Duration>)> {
        let brokers = self.brokers.keys().chain(self.recorded.keys());
        let mut verdicts = brokers.map(|broker| (broker, self.verdict(broker)));
        verdicts.find(|(broker, verdict)| self.recorded.get(*broker) != verdict.as_ref())
    }

    /// Follows a member list that contains the session `observer` of this broker.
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
        for gone in std::mem::take(&mut self.members).difference(&members) {
            if observer == self.observer {
                self.leave(now, &gone.broker, Exit::of(gone, list));
            } else if let Some(sessions) = self.brokers.get_mut(&gone.broker) {
                // This broker has lost its session too, probably to the same outage.
                sessions.is_present &= list.session_of(&gone.broker).is_some();
            }
        }
        for member in &members {
            self.join(now, &member.broker);
        }
        self.observer = observer;
        self.members = members;
        self.adopt_verdicts(now, table);
        self.expire(now);
    }

    pub(crate) fn join(&mut self, now: Tick, broker: &BrokerId) {
        let sessions = self.brokers.entry(broker.clone()).or_default();
        if !sessions.is_present {
            sessions.is_present = true;
            sessions.since = now;
        }
    }

    /// A session ends. A graceful end counts too if the same broker was the last to leave, as when a
    /// supervisor keeps stopping it.
    pub(crate) fn leave(&mut self, now: Tick, broker: &BrokerId, exit: Exit) {
        let is_repeated = self.last_to_leave.as_ref() == Some(broker);
        let sessions = self.brokers.entry(broker.clone()).or_default();
        let uptime = now.since(sessions.since);
        if uptime >= STABLE_AFTER {
            *sessions = Sessions::default();
        } else if sessions.early_exits > 0 || is_repeated {
            // How long it ran before the first exit says nothing about the loop.
            sessions.longest = sessions.longest.max(uptime);
        }
        if exit == Exit::Crash || is_repeated && uptime < STABLE_AFTER {
            sessions.early_exits = sessions.early_exits.saturating_add(1);
        }
        sessions.is_present = false;
        sessions.since = now;
        if sessions.verdict().is_none() {
            self.last_to_leave = Some(broker.clone());
        }
    }

    /// Forgets what is too old to matter.
    pub(crate) fn expire(&mut self, now: Tick) {
        self.brokers.retain(|_, sessions| {
            let time = now.since(sessions.since);
            if sessions.is_present && time >= STABLE_AFTER && sessions.window().is_open(now) {
                sessions.early_exits = 0;
            }
            sessions.is_present || time < ABSENCE_MAX
        });
    }

    /// Takes over each verdict of the table once, so that it can expire here before it does there.
    fn adopt_verdicts(&mut self, now: Tick, table: &Table) {
        let known = std::mem::take(&mut self.recorded);
        for (broker, record) in &table.attempts().brokers {
            let Some(longest) = record.crash_loop else {
                continue;
            };
            if known.get(broker) != Some(&longest) {
                let absent = Sessions {
                    since: now,
                    ..Sessions::default()
                };
                let sessions = self.brokers.entry(broker.clone()).or_insert(absent);
                sessions.early_exits = sessions.early_exits.max(EXITS_MAX);
                sessions.longest = sessions.longest.max(longest);
            }
            self.recorded.insert(broker.clone(), longest);
        }
    }

    fn verdict(&self, broker: &BrokerId) -> Option<Duration> {
        self.brokers.get(broker)?.verdict()
    }
}

impl Sessions {
    /// The longest recent session in whole seconds, if the broker is in a crash loop.
    fn verdict(&self) -> Option<Duration> {
        (self.early_exits >= EXITS_MAX).then(|| Duration::from_secs(self.longest.as_secs().max(1)))
    }

    fn window(&self) -> Window {
        let Some(longest) = self.verdict() else {
            return Window::OPEN;
        };
        // Only uptime counts, so the window must not grow while the broker is away.
        let joined = if self.is_present {
            self.since
        } else {
            self.since.after(ABSENCE_MAX)
        };
        Window::in_crash_loop(joined, longest)
    }
}
