//! Health reports: what a broker fails to serve, for tools outside its process.
//!
//! The log does not hold this, so it goes through the load store, which every engine has. A report
//! consists of labels only, and is published under a name of its own beside the broker's load.

use super::trace;
use crate::balance::LoadStore;
use crate::channel::hooks::failed_hooks::FailedHook;
use crate::channel::runtime::core::Core;
use crate::clock::Tick;
use crate::ids::{BrokerId, Namespace, Position, SessionToken};
use crate::log::Members;
use crate::planner::{Labels, LoadReport, Profiles};
use crate::protocol::signals::drain_check;
use crate::protocol::{Protocol, UnservedBundle};
use crate::state::{Phase, View};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Precedes the broker's name in the name of its report. Stored; keep stable.
const PREFIX: &str = "deedbook-health:";
const VERSION: &str = "1";

/// The most bundles that a report lists.
const LISTED_MAX: usize = 100;
/// The most characters of an error in a report.
const ERROR_CHARS_MAX: usize = 500;

/// How often a broker checks its health while hooks run. Shorter delays are not reported.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// How often it repeats a report that has nothing but a failed hook, and for how long.
const REPEAT_INTERVAL: Duration = Duration::from_secs(10);
const FAILURE_KEPT: Duration = Duration::from_secs(600);

/// What a broker reports about its hooks. A healthy broker reports nothing.
#[doc(hidden)]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Health {
    /// How many bundles it knows to be unserved.
    pub unserved_count: usize,
    /// The first 100 of them, the longest unserved first.
    pub unserved: Vec<UnservedBundle>,
    /// Its last failed hook, if that was within ten minutes.
    pub last_failure: Option<FailedHook>,
    /// The version of the [signal](drain_check) that this report answers.
    pub drain_checked: Option<Position>,
    /// Why it cannot be emptied. Set only in answer to that signal, or while it is drained.
    pub drain_refusal: Option<String>,
    /// The first 100 [problems](crate::Status::problems) of the broker itself.
    pub problems: Vec<String>,
}

impl Health {
    /// The reports of the live members, from the [profiles](LoadStore::profiles) of a load store.
    #[must_use]
    pub fn of_members(profiles: &Profiles, members: &Members) -> BTreeMap<BrokerId, Self> {
        let read = |(session, broker): (SessionToken, &BrokerId)| {
            let health = Self::from_labels(&profiles.get(&name_of(broker)?)?.labels, session)?;
            (health != Self::default()).then(|| (broker.clone(), health))
        };
        let sessions = members.sessions().iter();
        sessions
            .filter_map(|(session, info)| read((*session, &info.broker)))
            .collect()
    }

    /// Whether the report with this name is about health, and not about load.
    #[must_use]
    pub fn is_report(name: &BrokerId) -> bool {
        name.as_str().starts_with(PREFIX)
    }

    /// Each value has one field a line. An error comes last, as it may have several lines.
    fn to_labels(&self, session: SessionToken) -> Labels {
        let short = |error: &str| error.chars().take(ERROR_CHARS_MAX).collect::<String>();
        let head = format!("{VERSION}\n{session}\n{}", self.unserved_count);
        let mut labels = Labels::from([("health".to_owned(), head)]);
        if let Some(FailedHook {
            kind,
            bundle,
            reason,
            ago,
        }) = &self.last_failure
        {
            let value = format!("{kind}\n{bundle}\n{}\n{}", ago.as_millis(), short(reason));
            labels.insert("failed".to_owned(), value);
        }
        let checked = self.drain_checked.map(|at| at.get().to_string());
        labels.extend(checked.map(|at| ("drain-checked".to_owned(), at)));
        let refusal = self.drain_refusal.clone();
        labels.extend(refusal.map(|text| ("drain-refusal".to_owned(), text)));
        for (index, problem) in self.problems.iter().take(LISTED_MAX).enumerate() {
            labels.insert(format!("problem-{index:03}"), short(problem));
        }
        for (index, unserved) in self.unserved.iter().enumerate() {
            let UnservedBundle {
                bundle,
                broker,
                failed_attempts,
                ..
            } = unserved;
            let millis = unserved.unserved_for.as_millis();
            let error = unserved
                .error
                .as_deref()
                .map_or_else(String::new, |error| format!("\n{}", short(error)));
            let value = format!("{bundle}\n{broker}\n{millis}\n{failed_attempts}{error}");
            labels.insert(format!("unserved-{index:03}"), value);
        }
        labels
    }

    /// `None` if the report is of another version or session.
    fn from_labels(labels: &Labels, session: SessionToken) -> Option<Self> {
        let count = labels
            .get("health")?
            .strip_prefix(&format!("{VERSION}\n{session}\n"))?;
        let unserved = labels
            .iter()
            .filter(|(key, _)| key.starts_with("unserved-"));
        let problems = labels.iter().filter(|(key, _)| key.starts_with("problem-"));
        let checked = labels.get("drain-checked").and_then(|at| at.parse().ok());
        Some(Self {
            drain_checked: checked.map(Position::new),
            drain_refusal: labels.get("drain-refusal").cloned(),
            problems: problems.map(|(_, text)| text.clone()).collect(),
            unserved_count: count.parse().ok()?,
            unserved: unserved
                .filter_map(|(_, value)| parse_unserved(value))
                .collect(),
            last_failure: labels.get("failed").and_then(|value| parse_failure(value)),
        })
    }
}

fn name_of(broker: &BrokerId) -> Option<BrokerId> {
    BrokerId::new(format!("{PREFIX}{broker}")).ok()
}

fn parse_unserved(value: &str) -> Option<UnservedBundle> {
    let mut fields = value.splitn(5, '\n');
    Some(UnservedBundle {
        bundle: fields.next()?.parse().ok()?,
        broker: fields.next()?.parse().ok()?,
        unserved_for: Duration::from_millis(fields.next()?.parse().ok()?),
        failed_attempts: fields.next()?.parse().ok()?,
        error: fields.next().map(str::to_owned),
    })
}

fn parse_failure(value: &str) -> Option<FailedHook> {
    let mut fields = value.splitn(4, '\n');
    let kind = fields.next()?;
    Some(FailedHook {
        kind: ["prepare", "acquire", "release", "split"]
            .into_iter()
            .find(|known| *known == kind)?,
        bundle: fields.next()?.parse().ok()?,
        ago: Duration::from_millis(fields.next()?.parse().ok()?),
        reason: fields.next()?.to_owned(),
    })
}

/// Publishes the health of this broker while there is something to report.
#[derive(Debug)]
pub(crate) struct HealthReporter {
    store: Arc<dyn LoadStore>,
    due: Option<Tick>,
    /// Whether the last report had something in it.
    has_reported: bool,
    drain_signal: Option<Namespace>,
    /// The version of that signal, while it exists.
    drain_asked: Option<Position>,
    /// Whether the broker was not a destination when it last looked.
    is_leaving: bool,
    problems: Vec<String>,
}

impl HealthReporter {
    pub(crate) fn new(store: Arc<dyn LoadStore>, broker: &BrokerId) -> Self {
        Self {
            store,
            due: None,
            has_reported: false,
            drain_signal: drain_check(broker),
            drain_asked: None,
            is_leaving: false,
            problems: Vec::new(),
        }
    }

    /// Plans a check if keys may be unserved, a drain begins, or an operator asks about one.
    pub(crate) fn watch(&mut self, now: Tick, protocol: &Protocol) {
        // An outdated member list may lack the broker that has just joined to take the bundles.
        let can_tell = protocol.is_ready(now) && protocol.knows_members();
        let signal = self.drain_signal.as_ref().filter(|_| can_tell);
        let asked = signal.filter(|of| protocol.table().namespace(of) == Some(Phase::Live));
        let asked = asked.map(|signal| protocol.version_of(signal));
        if std::mem::replace(&mut self.drain_asked, asked) != asked {
            self.due = Some(now);
        }
        let is_leaving = can_tell && !protocol.is_destination(protocol.broker());
        let has_changed = std::mem::replace(&mut self.is_leaving, is_leaving) != is_leaving;
        if has_changed || protocol.may_have_unserved() {
            self.check_soon(now);
        }
    }

    /// Emits an event for each new problem, and plans a report if any has come or gone.
    pub(crate) fn update_problems(&mut self, core: &Core, now: Tick) {
        let problems = core.list_problems(&core.protocol.read());
        for problem in problems.iter().filter(|new| !self.problems.contains(new)) {
            trace::problem(&core.broker, problem);
        }
        if problems != self.problems {
            (self.problems, self.due) = (problems, Some(now));
        }
    }

    /// A hook has failed, or keys may be unserved: plans a check.
    pub(crate) fn check_soon(&mut self, now: Tick) {
        let at = now.after(CHECK_INTERVAL);
        self.due = Some(self.due.map_or(at, |due| due.min(at)));
    }

    /// Publishes a report if one is due. Returns when the next one is.
    pub(crate) fn run(&mut self, core: &Core, now: Tick) -> Option<Tick> {
        if self.due.take_if(|due| *due <= now).is_none() {
            return self.due;
        }
        let protocol = core.protocol.read();
        let (mut unserved, session) = (protocol.unserved(now), protocol.session());
        if protocol.may_have_unserved() {
            self.check_soon(now);
        }
        let checks_drain = self.is_leaving || self.drain_asked.is_some();
        let refused = checks_drain.then(|| protocol.check_own_drain().err());
        drop(protocol);
        unserved.retain(|one| one.error.is_some() || one.unserved_for >= CHECK_INTERVAL);
        let unserved_count = unserved.len();
        unserved.truncate(LISTED_MAX);
        let last_failure = core
            .failed_hooks
            .last(now)
            .filter(|failure| failure.ago < FAILURE_KEPT);
        let health = Health {
            unserved_count,
            unserved,
            last_failure,
            problems: self.problems.clone(),
            drain_checked: self.drain_asked,
            drain_refusal: refused.flatten().map(|refused| refused.to_string()),
        };
        let is_ill = health != Health::default();
        if is_ill || checks_drain {
            self.due.get_or_insert(now.after(REPEAT_INTERVAL));
        }
        if (std::mem::replace(&mut self.has_reported, is_ill) || is_ill)
            && let Some((name, session)) = name_of(&core.broker).zip(session)
        {
            let mut report = LoadReport::new();
            report.profile.labels = health.to_labels(session.session);
            self.store.publish_report(&name, report);
        }
        self.due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BUNDLE: &str = "acme/orders/0x00000000_0xffffffff";

    #[test]
    fn a_report_of_version_1_is_written_and_read_as_documented() {
        let golden = [
            ("health", "1\n7\n120".to_owned()),
            (
                "failed",
                format!("acquire\n{BUNDLE}\n250\ndisk full\nat line 2"),
            ),
            ("drain-checked", "41".to_owned()),
            ("drain-refusal", "no other broker may take it".to_owned()),
            ("problem-000", "the health check failed".to_owned()),
            ("unserved-000", format!("{BUNDLE}\nb:1\n3000\n4\ndisk full")),
            ("unserved-001", format!("{BUNDLE}\na:1\n900\n0")),
        ];
        let golden: Labels = golden.map(|(key, value)| (key.to_owned(), value)).into();
        let session = SessionToken::new(7);
        let health = Health::from_labels(&golden, session).unwrap();
        assert_eq!(health.unserved_count, 120);
        assert_eq!(
            health.last_failure.as_ref().unwrap().reason,
            "disk full\nat line 2"
        );
        let errors: Vec<_> = health
            .unserved
            .iter()
            .map(|one| one.error.as_deref())
            .collect();
        assert_eq!(errors, [Some("disk full"), None]);
        assert_eq!(health.to_labels(session), golden);
        assert_eq!(Health::from_labels(&golden, SessionToken::new(8)), None);
    }
}
