//! Lookups: which broker serves a bundle or a key, now or as soon as that is known.
//!
//! A lookup that has to wait is checked again after each change of its bundle's row and of the
//! members, and when this broker has a valid lease again. It never waits for another lookup: it
//! begins what it needs itself.

use crate::clock::Tick;
use crate::ids::{BundleId, Cuts, KeyRange, Namespace};
use crate::protocol::destinations::Rank;
use crate::protocol::io::Ticket;
use crate::protocol::io::answer::{Answer, Refused};
use crate::protocol::ownership::holdings::Holdings;
use crate::protocol::requests::Requests;
use crate::protocol::requests::waiting_lookups::Lookup;
use crate::protocol::session::view::BrokerView;
use crate::state::{Record, Row, View};
use crate::table::Destination;

impl Requests<'_> {
    /// Answers a new lookup, or lets it wait.
    pub(crate) fn begin_lookup(&mut self, ticket: Ticket, lookup: Lookup) {
        if !self.answer_or_wait(ticket, lookup) {
            self.output.counters.look_ups_deferred += 1;
        }
    }

    /// Answers a lookup if possible, and queues it otherwise. Returns whether it was answered.
    fn answer_or_wait(&mut self, ticket: Ticket, lookup: Lookup) -> bool {
        let answer = self.try_answer(&lookup);
        let answered = answer.is_some();
        if let (Some(Answer::Refused(Refused::NotReady)), Lookup::Locate(namespace, key)) =
            (&answer, &lookup)
        {
            self.deferred.add_key(self.view, namespace, *key);
        }
        match answer {
            Some(answer) => self.output.answer_lookup(ticket, answer),
            None => {
                let bundle = lookup.bundle(self.view);
                self.bundles.runs.waiting.prioritize(&bundle);
                if let Some(notice) = self.destinations.request_from_leader(self.view, &bundle) {
                    self.appends.append_notice(notice);
                }
                self.lookups.wait(ticket, lookup, bundle);
            }
        }
        answered
    }

    /// Answers the lookups of a bundle, as far as that is possible.
    pub(crate) fn check_lookups(&mut self, bundle: &BundleId) {
        for (ticket, lookup) in self.lookups.take(bundle) {
            self.answer_or_wait(ticket, lookup);
        }
    }

    /// Gives `answer` to all lookups that wait for a bundle, because the change that they wait for
    /// has failed.
    pub(crate) fn end_lookups(&mut self, bundle: &BundleId, answer: &Answer) {
        for (ticket, _) in self.lookups.take(bundle) {
            self.output.answer_lookup(ticket, answer.clone());
        }
    }

    /// Returns the answer to a lookup, or `None` if it has to wait. Starts the assignment or
    /// namespace creation that it needs.
    fn try_answer(&mut self, lookup: &Lookup) -> Option<Answer> {
        let view = self.view;
        if !view.reads() {
            return Some(Answer::Unknown { last_seen: None });
        }
        if !view.caught_up {
            return Some(Answer::Refused(Refused::NotReady));
        }
        match lookup {
            Lookup::Owner(bundle) => match view.table.get(bundle) {
                Some(_) if self.check_available(bundle).is_err() => {
                    let bundle = bundle.clone();
                    Some(Answer::Nobody { bundle })
                }
                Some(row) if row.record != Record::Deleted => {
                    server_of(view, self.holdings, (bundle, row), || view.now)
                }
                _ => Some(Answer::Refused(Refused::Absent {
                    bundle: bundle.clone(),
                    covering: view.table.covering(bundle),
                })),
            },
            Lookup::Locate(namespace, key) => {
                let Some((bundle, row)) = view.table.at_key(namespace, *key) else {
                    return self.create_for_lookup(namespace);
                };
                match server_of(view, self.holdings, (bundle, row), || view.now) {
                    Some(Answer::Nobody { .. }) => self.assign_for_lookup(bundle, row),
                    None => self.check_available(bundle).err().map(Answer::Refused),
                    answer => answer,
                }
            }
        }
    }

    /// Fails if waiting for the bundle is pointless: it is suspended, or it is unassigned and no
    /// broker may take it.
    fn check_available(&self, bundle: &BundleId) -> Result<(), Refused> {
        let view = self.view;
        let any = || {
            self.destinations
                .check_any(view, bundle, None, Rank::Standby)
        };
        match view.table.destination(bundle) {
            Some(Destination::Suspended) => Err(Refused::Suspended {
                bundle: bundle.clone(),
            }),
            Some(Destination::Unassigned { .. }) if view.is_ready() && any().is_err() => {
                Err(Refused::NoDestination)
            }
            _ => Ok(()),
        }
    }

    /// Starts creating the missing namespace of a lookup, and returns `None` so that the lookup
    /// waits. Returns a refusal if the configuration forbids that, or the broker is not ready.
    fn create_for_lookup(&mut self, namespace: &Namespace) -> Option<Answer> {
        let view = self.view;
        let namespace = namespace.clone();
        let refused = match view
            .config
            .bundles_on_demand
            .filter(|_| !namespace.is_fixed() && !namespace.is_signal())
        {
            None => Refused::UnknownNamespace { namespace },
            Some(_) if !view.is_ready() => Refused::NotReady,
            Some(parts) => {
                let cuts = Cuts::even(KeyRange::FULL, parts);
                self.create_on_demand(namespace, cuts);
                return None;
            }
        };
        Some(Answer::Refused(refused))
    }

    /// Starts assigning the bundle of a lookup, if it is free. Returns `None` if the lookup should
    /// wait, or its answer if the bundle cannot be assigned.
    fn assign_for_lookup(&mut self, bundle: &BundleId, row: &Row) -> Option<Answer> {
        let view = self.view;
        if row.record != Record::Free {
            return None;
        }
        if !view.is_live(bundle.namespace()) {
            let bundle = bundle.clone();
            return Some(Answer::Nobody { bundle });
        }
        if !view.is_ready() {
            return Some(Answer::Refused(Refused::NotReady));
        }
        // Placement never chooses a closing broker, so that one assigns the bundle to another.
        self.assign_on_demand(bundle).err().map(Answer::Refused)
    }
}

/// Returns an `Answer::Served` with the broker that serves a bundle, if a lookup would name one at
/// once. Returns `None` otherwise.
pub(crate) fn served_at(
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

/// Answers a lookup from the bundle's row, with the broker that serves it, or with
/// [`Answer::Nobody`] if it is free, being unloaded or deleted. Returns `None` while the bundle is
/// on its way to an owner, or its owner is dead.
///
/// The answer names this broker only if [`Holdings::is_mine`] would be true. `clock` is called only
/// in that check, to see whether the lease is still valid.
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
        is_held && Some(clock()) < view.serving_deadline()
    } else {
        view.members.list()?.is_alive(server.session)
    };
    serves.then(|| Answer::Served {
        bundle: bundle.clone(),
        broker: server.broker.clone(),
    })
}
