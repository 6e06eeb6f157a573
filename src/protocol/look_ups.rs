//! Lookups: which broker serves a bundle or a key, now or as soon as that is known.
//!
//! A lookup that has to wait is checked again after each change of its bundle's row and of the
//! members, and when this broker has a valid lease again. It never waits for another lookup: it
//! begins what it needs itself.

use super::answer::{Answer, Refused};
use super::commands::Commands;
use super::holdings::Holdings;
use super::io::Ticket;
use super::view::BrokerView;
use super::wanted::Wanted;
use crate::clock::Tick;
use crate::ids::{BundleId, Cuts, IdMap, KeyRange, Namespace};
use crate::state::{Record, Row, View};
use std::collections::{BTreeMap, BTreeSet};

/// What a lookup asks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Question {
    Owner(BundleId),
    Locate(Namespace, u32),
}

impl Question {
    /// The bundle that it is about, as the table is; one of all keys if there is no such namespace.
    pub(super) fn bundle(&self, view: &BrokerView) -> BundleId {
        match self {
            Self::Owner(bundle) => bundle.clone(),
            Self::Locate(namespace, key) => match view.table.at_key(namespace, *key) {
                Some((bundle, _)) => bundle.clone(),
                None => BundleId::new(namespace.clone(), KeyRange::FULL),
            },
        }
    }
}

/// The lookups that wait.
#[derive(Debug, Default)]
pub(super) struct WaitingLookUps {
    waiting: BTreeMap<Ticket, (Question, BundleId)>,
    by_bundle: IdMap<BundleId, BTreeSet<Ticket>>,
    /// Bundles whose lookups are to be checked.
    touched: BTreeSet<BundleId>,
}

impl WaitingLookUps {
    /// Marks the lookups of a bundle: they are checked before the step ends.
    #[inline]
    pub(super) fn touch(&mut self, bundle: &BundleId) {
        if self.by_bundle.contains_key(bundle) {
            self.touched.insert(bundle.clone());
        }
    }

    pub(super) fn touch_all(&mut self) {
        self.touched.extend(self.by_bundle.keys().cloned());
    }

    pub(super) fn next_touched(&mut self) -> Option<BundleId> {
        self.touched.pop_first()
    }

    /// The keys that are to be served.
    pub(super) fn located(&self) -> impl Iterator<Item = (&Namespace, u32)> {
        self.waiting
            .values()
            .filter_map(|(question, _)| match question {
                Question::Locate(namespace, key) => Some((namespace, *key)),
                Question::Owner(_) => None,
            })
    }

    /// Marks the lookups that wait for a namespace.
    pub(super) fn touch_namespace(&mut self, namespace: &Namespace) {
        self.touch(&BundleId::new(namespace.clone(), KeyRange::FULL));
    }

    pub(super) fn has(&self, ticket: Ticket) -> bool {
        self.waiting.contains_key(&ticket)
    }

    /// How many wait.
    pub(super) fn len(&self) -> usize {
        self.waiting.len()
    }

    fn wait(&mut self, ticket: Ticket, question: Question, bundle: BundleId) {
        let tickets = self.by_bundle.entry(bundle.clone()).or_default();
        tickets.insert(ticket);
        self.waiting.insert(ticket, (question, bundle));
    }

    /// Lets a lookup go.
    pub(super) fn leave(&mut self, ticket: Ticket) -> Option<Question> {
        let (question, bundle) = self.waiting.remove(&ticket)?;
        if let Some(tickets) = self.by_bundle.get_mut(&bundle) {
            tickets.remove(&ticket);
            if tickets.is_empty() {
                self.by_bundle.remove(&bundle);
            }
        }
        Some(question)
    }

    /// Takes out the lookups of a bundle.
    fn take(&mut self, bundle: &BundleId) -> Vec<(Ticket, Question)> {
        let tickets = self.by_bundle.get(bundle).cloned().unwrap_or_default();
        let taken = tickets.into_iter();
        taken
            .filter_map(|ticket| Some((ticket, self.leave(ticket)?)))
            .collect()
    }

    /// Takes out all lookups.
    pub(super) fn drain(&mut self) -> Vec<(Ticket, Question)> {
        let all = std::mem::take(self).waiting;
        all.into_iter()
            .map(|(ticket, (question, _))| (ticket, question))
            .collect()
    }
}

/// Answers lookups, or lets them wait. May begin commands for them.
pub(super) struct LookUps<'a> {
    pub(super) waiting: &'a mut WaitingLookUps,
    pub(super) wanted: &'a mut Wanted,
    pub(super) holdings: &'a Holdings,
    pub(super) commands: Commands<'a>,
}

impl LookUps<'_> {
    /// Answers a new lookup, or lets it wait.
    pub(super) fn begin(&mut self, ticket: Ticket, question: Question) {
        if !self.look_up(ticket, question) {
            self.commands.output.counters.look_ups_deferred += 1;
        }
    }

    /// Whether the lookup is answered; if not, it waits.
    fn look_up(&mut self, ticket: Ticket, question: Question) -> bool {
        let answer = self.try_answer(&question);
        let answered = answer.is_some();
        if let (Some(Answer::Refused(Refused::NotReady)), Question::Locate(namespace, key)) =
            (&answer, &question)
        {
            self.wanted.add_key(self.commands.view, namespace, *key);
        }
        match answer {
            Some(answer) => self.commands.output.answer_look_up(ticket, answer),
            None => {
                let bundle = question.bundle(self.commands.view);
                self.waiting.wait(ticket, question, bundle);
            }
        }
        answered
    }

    /// Answers the lookups of a bundle, as far as that is possible.
    pub(super) fn check_bundle(&mut self, bundle: &BundleId) {
        for (ticket, question) in self.waiting.take(bundle) {
            self.look_up(ticket, question);
        }
    }

    /// Ends the lookups of a bundle: what they wait for does not happen.
    pub(super) fn end(&mut self, bundle: &BundleId, answer: &Answer) {
        for (ticket, _) in self.waiting.take(bundle) {
            self.commands.output.answer_look_up(ticket, answer.clone());
        }
    }

    /// The answer; none while the lookup has to wait.
    fn try_answer(&mut self, question: &Question) -> Option<Answer> {
        let view = self.commands.view;
        if !view.reads() {
            return Some(Answer::Unknown { last_seen: None });
        }
        if !view.caught_up {
            return Some(Answer::Refused(Refused::NotReady));
        }
        match question {
            Question::Owner(bundle) => match view.table.get(bundle) {
                Some(row) if row.record != Record::Deleted => {
                    server_of(view, self.holdings, (bundle, row), || view.now)
                }
                _ => Some(Answer::Refused(Refused::Absent {
                    bundle: bundle.clone(),
                    covering: view.table.covering(bundle),
                })),
            },
            Question::Locate(namespace, key) => {
                let Some((bundle, row)) = view.table.at_key(namespace, *key) else {
                    return self.create(namespace);
                };
                match server_of(view, self.holdings, (bundle, row), || view.now) {
                    Some(Answer::Nobody { .. }) => self.assign(bundle, row),
                    answer => answer,
                }
            }
        }
    }

    /// There is no such namespace: creates it, if the configuration says so, and waits.
    fn create(&mut self, namespace: &Namespace) -> Option<Answer> {
        let view = self.commands.view;
        let namespace = namespace.clone();
        let refused = match view.config.bundles_on_demand {
            None => Refused::UnknownNamespace { namespace },
            Some(_) if view.leaving.is_closing() => Refused::Leaving,
            Some(_) if !view.is_ready() => Refused::NotReady,
            Some(parts) => {
                let cuts = Cuts::even(KeyRange::FULL, parts);
                self.commands.create_on_demand(namespace, cuts);
                return None;
            }
        };
        Some(Answer::Refused(refused))
    }

    /// No broker serves the bundle: assigns it if it is free, and waits.
    fn assign(&mut self, bundle: &BundleId, row: &Row) -> Option<Answer> {
        let view = self.commands.view;
        if row.record != Record::Free {
            return None;
        }
        if !view.is_live(bundle.namespace()) {
            let bundle = bundle.clone();
            return Some(Answer::Nobody { bundle });
        }
        let assigned = if view.leaving.is_closing() {
            Err(Refused::Leaving)
        } else if !view.is_ready() {
            Err(Refused::NotReady)
        } else {
            self.commands.assign_on_demand(bundle)
        };
        assigned.err().map(Answer::Refused)
    }
}

/// The broker that serves a bundle, if a lookup would name one at once.
pub(super) fn served_at(
    view: &BrokerView,
    holdings: &Holdings,
    bundle: &BundleId,
    clock: impl FnOnce() -> Tick,
) -> Option<Answer> {
    if !view.reads() || !view.caught_up {
        return None;
    }
    let answer = server_of(view, holdings, (bundle, view.table.get(bundle)?), clock)?;
    matches!(answer, Answer::Served { .. }).then_some(answer)
}

/// The broker that serves a bundle, as its row says; none while a lookup has to wait, because the
/// bundle is on its way. A broker is named only if it lives: otherwise the leader finds another one
/// first. This broker names itself only when it would say of the bundle that it is its own, as
/// [`Holdings::is_mine`] does. `clock` is read only for that.
fn server_of(
    view: &BrokerView,
    holdings: &Holdings,
    (bundle, row): (&BundleId, &Row),
    clock: impl FnOnce() -> Tick,
) -> Option<Answer> {
    let server = match &row.record {
        Record::Owned { owner: server }
        | Record::Splitting {
            source: Some(server),
            ..
        } => server,
        Record::Assigning { .. }
        | Record::Releasing {
            destination: Some(_),
            ..
        }
        | Record::Splitting { source: None, .. } => return None,
        Record::Free
        | Record::Releasing {
            destination: None, ..
        }
        | Record::Deleted => {
            return Some(Answer::Nobody {
                bundle: bundle.clone(),
            });
        }
    };
    let serves = if server.broker == view.me {
        // What an earlier session of this broker held may be another broker's by now.
        let is_held = view.holder() == Some(server) && holdings.serves(bundle, server.session);
        is_held && view.is_certain(clock())
    } else {
        view.members.list()?.is_alive(server.session)
    };
    serves.then(|| Answer::Served {
        bundle: bundle.clone(),
        broker: server.broker.clone(),
    })
}
