//! Commands that wait for a new member list or a newer protocol version before they begin.
//!
//! A command without a known destination waits for a new member list before it is refused, because
//! the destination could have joined a moment ago. A command that arrives just before the leader
//! raises the protocol version waits for the new version, so that it can use the `prepare` hook.

use crate::clock::Tick;
use crate::ids::BundleId;
use crate::protocol::destinations::Destinations;
use crate::protocol::io::ask::Ask;
use crate::protocol::io::{Request, Ticket};
use crate::protocol::requests::drain::check_destinations;
use crate::protocol::session::view::BrokerView;
use std::collections::BTreeMap;

/// The commands that wait for a member list.
#[derive(Debug, Default)]
pub(crate) struct AwaitingMembers(BTreeMap<Ticket, Waiting>);

#[derive(Debug)]
struct Waiting {
    request: Ask,
    deadline: Tick,
    /// The number of the first member list request that is recent enough for the command, if it
    /// needs a new list.
    listed_from: Option<u64>,
}

/// Returns whether a command must wait for a newer member list, or for the protocol version to be
/// raised.
pub(crate) fn must_wait(view: &BrokerView, destinations: &Destinations, request: &Ask) -> bool {
    first_list(view, destinations, request).is_some() || awaits_rules(view, request)
}

/// Returns the number of the member list request that a command must wait for, or `None` if the
/// current list is sufficient.
fn first_list(view: &BrokerView, destinations: &Destinations, request: &Ask) -> Option<u64> {
    let members = &view.members;
    if let Ask::Request(Request::Drain { broker, .. }) = request
        && check_destinations(destinations, view, broker).is_err()
    {
        return Some(members.next_request());
    }
    let broker = (request.broker()).filter(|broker| !members.has_destination(broker))?;
    match members.list().and_then(|list| list.session_of(broker)) {
        None => Some(members.next_request()),
        Some(_) => members.awaited(),
    }
}

fn awaits_rules(view: &BrokerView, request: &Ask) -> bool {
    request.uses_prepare() && view.rules_to_raise().is_some()
}

impl AwaitingMembers {
    pub(crate) fn has(&self, ticket: Ticket) -> bool {
        self.0.contains_key(&ticket)
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// Queues a command. Returns whether the caller must request a new member list for it.
    pub(crate) fn wait(
        &mut self,
        view: &BrokerView,
        destinations: &Destinations,
        ticket: Ticket,
        request: Ask,
        deadline: Tick,
    ) -> bool {
        let listed_from = first_list(view, destinations, &request);
        let waiting = Waiting {
            request,
            deadline,
            listed_from,
        };
        self.0.insert(ticket, waiting);
        listed_from == Some(view.members.next_request())
    }

    /// Removes and returns the commands that need not wait any longer, with their tickets and
    /// deadlines.
    pub(crate) fn take(&mut self, view: &BrokerView) -> Vec<(Ticket, Ask, Tick)> {
        let listed = view.members.answered();
        let all = std::mem::take(&mut self.0).into_iter();
        let (due, left): (BTreeMap<_, _>, _) = all.partition(|(_, waiting)| {
            waiting.listed_from <= Some(listed) && !awaits_rules(view, &waiting.request)
        });
        self.0 = left;
        let due = due.into_iter();
        due.map(|(ticket, waiting)| (ticket, waiting.request, waiting.deadline))
            .collect()
    }

    /// Removes a waiting command, and returns its bundle. The outer `None` means that the ticket is
    /// unknown, and the inner one that the command is not about a bundle.
    pub(crate) fn leave(&mut self, ticket: Ticket) -> Option<Option<BundleId>> {
        let waiting = self.0.remove(&ticket)?;
        Some(waiting.request.into_bundle())
    }

    /// Removes all commands.
    pub(crate) fn drain(&mut self) -> impl Iterator<Item = Ticket> + use<> {
        std::mem::take(&mut self.0).into_keys()
    }
}
