//! Keys that should be served, but whose bundle could not be assigned: a client asked while this
//! broker's lease was in doubt, or the owner died while no other broker could take over. The bundle
//! is assigned as soon as that is possible.

use crate::ids::{BrokerId, BundleId, Cuts, KeyRange, Namespace, Position};
use crate::log::Members;
use crate::protocol::io::ask::Ask;
use crate::protocol::io::{Action, Request};
use crate::protocol::requests::goal::{Goal, Subject};
use crate::protocol::session::view::BrokerView;
use crate::state::{Record, Row, State};
use crate::table::RowChange;
use std::collections::BTreeMap;

/// The keys that are still wanted. Requests add at most
/// [`waiting_max`](crate::protocol::Config::waiting_max) of them.
#[derive(Debug, Default)]
pub(crate) struct DeferredAssignments(BTreeMap<(Namespace, u32), Assignment>);

#[derive(Debug, Default)]
struct Assignment {
    /// The version of the free bundle; none if its namespace was absent.
    version: Option<Position>,
    destination: Option<BrokerId>,
    /// Every broker remembers an orphan, in case it becomes the leader. Only the leader assigns it.
    is_orphan: bool,
}

/// What has to be appended for a key.
pub(crate) enum Retry {
    Assign(BundleId, Option<BrokerId>),
    Create(Namespace, Option<Cuts>),
}

impl DeferredAssignments {
    /// A command is refused, because the session is in doubt.
    pub(crate) fn add_request(&mut self, view: &BrokerView, request: &Ask) {
        if let Ask::Request(Request::Bundle {
            bundle,
            expected: None,
            action: Action::Assign { destination: None },
        }) = request
        {
            self.add_bundle(view, bundle, None);
        }
    }

    /// The session of an operation is over.
    pub(crate) fn add_operation(&mut self, view: &BrokerView, subject: &Subject) {
        if let Subject::Bundle(bundle, Goal::OwnedBy(destination)) = subject {
            self.add_bundle(view, bundle, Some(destination.clone()));
        }
    }

    /// The leader has changed a row. Unless that completes an unload, it frees a bundle only
    /// because no broker may have it.
    pub(crate) fn on_override(&mut self, view: &BrokerView, change: &RowChange) {
        let RowChange {
            bundle,
            before,
            after,
        } = change;
        let was_unloading = before.as_ref().is_some_and(|row| {
            row.record.state() == State::Releasing && row.record.destination().is_none()
        });
        if Row::state_of(after.as_ref()) == State::Free
            && !was_unloading
            && view.needs_owner(bundle)
        {
            let assignment = Assignment {
                version: after.as_ref().map(|row| row.version),
                destination: None,
                is_orphan: true,
            };
            self.add(view, bundle.namespace(), bundle.range().lower(), assignment);
        }
    }

    pub(crate) fn add_key(&mut self, view: &BrokerView, namespace: &Namespace, key: u32) {
        match view.table.at_key(namespace, key) {
            Some((bundle, _)) => self.add_bundle(view, bundle, None),
            None if view.config.bundles_on_demand.is_some() => {
                self.add(view, namespace, key, Assignment::default());
            }
            None => {}
        }
    }

    fn add_bundle(&mut self, view: &BrokerView, bundle: &BundleId, destination: Option<BrokerId>) {
        if let Some(row) = view
            .table
            .get(bundle)
            .filter(|row| row.record == Record::Free)
        {
            let assignment = Assignment {
                version: Some(row.version),
                destination,
                is_orphan: false,
            };
            self.add(view, bundle.namespace(), bundle.range().lower(), assignment);
        }
    }

    fn add(&mut self, view: &BrokerView, namespace: &Namespace, key: u32, assignment: Assignment) {
        let has_room = assignment.is_orphan || self.0.len() < view.config.waiting_max;
        if view.caught_up && has_room {
            self.0.insert((namespace.clone(), key), assignment);
        }
    }

    /// Assigns the bundles that have not changed since, and forgets the others.
    pub(crate) fn retry(&mut self, view: &BrokerView) -> Vec<Retry> {
        let mut retries = Vec::new();
        if !view.is_ready() || view.leaving.is_closing() {
            return retries;
        }
        let leader = view.members.list().and_then(Members::leader);
        let leads = leader.map(|leader| leader.session) == view.session.token();
        self.0.retain(
            |(namespace, key), wanted| match view.table.at_key(namespace, *key) {
                Some((bundle, row)) => {
                    let is_same = *wanted.version.get_or_insert(row.version) == row.version;
                    let is_open = is_same && row.record == Record::Free && view.is_live(namespace);
                    if is_open && (leads || !wanted.is_orphan) {
                        // If no broker may have it, one may come.
                        retries.push(Retry::Assign(bundle.clone(), wanted.destination.take()));
                    }
                    is_open
                }
                None => {
                    let parts = view
                        .config
                        .bundles_on_demand
                        .filter(|_| wanted.version.is_none());
                    if let Some(parts) = parts {
                        let cuts = Cuts::even(KeyRange::FULL, parts);
                        retries.push(Retry::Create(namespace.clone(), cuts));
                    }
                    parts.is_some()
                }
            },
        );
        retries
    }
}
