//! Draining brokers on request: the drained broker hands over its bundles, and the broker that was
//! asked answers when others serve them.
//!
//! The member list shows which session is drained. So every broker knows it, whichever leads, and
//! only the drained broker has to act.

use crate::ids::{BrokerId, BundleId, Holder, SessionToken};
use crate::protocol::appends::Appends;
use crate::protocol::appends::lane::OperationId;
use crate::protocol::destinations::{Destinations, Rank};
use crate::protocol::io::answer::{Answer, Refused};
use crate::protocol::io::event::RegistryCall;
use crate::protocol::io::output::Output;
use crate::protocol::requests::goal::Subject;
use crate::protocol::requests::operations::{Drain, Operations};
use crate::protocol::requests::outgoing::{bundles_at, unsorted_bundles_at};
use crate::protocol::session::view::BrokerView;
use crate::protocol::signals::SessionSignal;
use crate::table::Table;

/// Validates a drain, and returns the session to drain. Refuses if a bundle has nowhere to go.
pub(crate) fn validate(
    destinations: &Destinations,
    view: &BrokerView,
    broker: &BrokerId,
    expected: Option<SessionToken>,
) -> Result<SessionToken, Refused> {
    let members = view.members.list();
    let Some(session) = members.and_then(|list| list.session_of(broker)) else {
        let broker = broker.clone();
        return Err(Refused::NotAMember { broker });
    };
    if let Some(expected) = expected.filter(|expected| *expected != session) {
        return Err(Refused::OtherSession {
            broker: broker.clone(),
            expected,
            found: session,
        });
    }
    check_destinations(destinations, view, broker)?;
    Ok(session)
}

/// Starts the drain of the operation `id` from the current table, unless it is in progress.
pub(crate) fn begin(
    operations: &mut Operations,
    view: &BrokerView,
    id: OperationId,
    drained: &Holder,
) {
    let session = drained.session;
    if let Some(drain) = operations
        .drain_mut(id)
        .filter(|drain| drain.since.is_none())
    {
        drain.since = Some(view.table.next().previous());
        drain.outgoing.extend(bundles_at(view, &drained.broker));
        // After its release, the log does not say which broker a bundle came from.
        drain.is_repeated = is_marked(view, session);
        let in_flight = view.table.in_flight();
        let in_flight =
            in_flight.filter_map(|(bundle, row)| row.record.holder().is_none().then_some(bundle));
        let offered = view.table.offers().map(|(bundle, _)| bundle);
        let opening = offered.filter(|bundle| view.is_opening(bundle));
        let unserved = in_flight.chain(opening).filter(|bundle| {
            let destination = view.table.destination(bundle);
            destination.is_some_and(|to| to.is_probe() || to.broker().is_some())
        });
        if drain.is_repeated {
            drain.outgoing.extend(unserved.cloned());
        }
    }
}

/// Checks that other brokers may take all bundles of a broker.
pub(crate) fn check_destinations(
    destinations: &Destinations,
    view: &BrokerView,
    broker: &BrokerId,
) -> Result<(), Refused> {
    // A leaving broker repeats this for its health reports, so its bundles are not sorted.
    let mut first: Option<(&BundleId, Refused)> = None;
    for bundle in unsorted_bundles_at(view, broker) {
        if first.as_ref().is_none_or(|(first, _)| bundle < *first)
            && let Err(refused) =
                destinations.check_any(view, bundle, Some(broker), Rank::CannotAcquire)
            && view.needs_owner(bundle)
        {
            first = Some((bundle, refused));
        }
    }
    first.map_or(Ok(()), |(_, refused)| Err(refused))
}

/// Marks sessions as draining if they are being drained and the member list does not show that yet.
/// Only the list confirms the mark, so the broker tries again after each list that lacks it.
pub(crate) fn mark_members(
    operations: &Operations,
    view: &BrokerView,
    appends: &mut Appends,
    output: &mut Output,
) {
    let Some(list) = view.members.list() else {
        return;
    };
    let own = view
        .session
        .token()
        .filter(|_| view.leaving.refuses_bundles());
    let drains = operations.unmarked_drains();
    let drained = drains
        .filter_map(|(drain, session)| (!is_undrained(view, drain, session)).then_some(session));
    for session in drained.chain(own) {
        if list.is_alive(session) && !is_marked(view, session) {
            mark(view, appends, output, session);
        }
    }
}

/// Marks a session as draining.
pub(crate) fn mark(
    view: &BrokerView,
    appends: &mut Appends,
    output: &mut Output,
    session: SessionToken,
) {
    if SessionSignal::Undrained.is_set(&view.table, session) {
        appends.clear_signal(view, SessionSignal::Undrained.namespace(session));
    } else {
        output.call(RegistryCall::Drain(session));
    }
}

pub(crate) fn is_marked(view: &BrokerView, session: SessionToken) -> bool {
    let info = view
        .members
        .list()
        .and_then(|list| list.sessions().get(&session));
    info.is_some_and(|info| info.draining) && !SessionSignal::Undrained.is_set(&view.table, session)
}

/// Returns whether the session's drain was ended after `drain` began. The member list may never
/// have shown that drain, and marking the session again would undo the later command. A broker
/// that lags cannot tell this from an end just before the call, so its drain must then be repeated.
fn is_undrained(view: &BrokerView, drain: &Drain, session: SessionToken) -> bool {
    let signal = SessionSignal::Undrained;
    drain.since.is_some_and(|since| {
        signal.is_set(&view.table, session) && view.version_of(&signal.namespace(session)) > since
    })
}

/// Ends the commands that drain this broker, whose drain has ended. The table shows that only later,
/// and until then a new drain would share their success.
pub(crate) fn supersede_own(operations: &mut Operations, view: &BrokerView, output: &mut Output) {
    let Some(own) = view.holder() else { return };
    let subject = Subject::Drained(own.broker.clone(), own.session);
    for id in operations.of_subject(&subject).to_vec() {
        operations.finish(output, id, &Answer::Superseded { row: None });
    }
}

/// Checks all drains in progress. A drain is answered once its broker is empty and other brokers
/// serve its former bundles, or once it is superseded.
pub(crate) fn check_all(operations: &mut Operations, view: &BrokerView, output: &mut Output) {
    if !operations.has_drains() {
        return;
    }
    for (id, broker, session) in Vec::from_iter(operations.drains()) {
        check(operations, view, output, id, &Holder::new(broker, session));
    }
}

fn check(
    operations: &mut Operations,
    view: &BrokerView,
    output: &mut Output,
    id: OperationId,
    drained: &Holder,
) {
    let broker = &drained.broker;
    let session = drained.session;
    let Some(list) = view.members.list() else {
        return;
    };
    let is_marked = !list.is_alive(session) || is_marked(view, session);
    let is_replaced = !list.is_alive(session) && list.session_of(broker).is_some();
    let was_marked = operations
        .drain_mut(id)
        .is_some_and(|drain| drain.is_marked || is_undrained(view, drain, session));
    // The broker receives bundles again, in another process or after the end of the drain.
    if is_replaced || was_marked && !is_marked {
        return operations.finish(output, id, &Answer::Superseded { row: None });
    }
    // The list may be ahead of the table, which must first show what the broker got before it was
    // marked.
    let has_read = view.table.next() > list.newest();
    // Another broker may have ended its drain before the call, also by beginning a new session.
    let is_own = view.holder() == Some(drained);
    let is_current = !operations.awaits_barrier(id) && (is_own || view.members.is_current());
    let Some(drain) = operations
        .drain_mut(id)
        .filter(|_| is_marked && has_read && is_current)
    else {
        return;
    };
    if !std::mem::replace(&mut drain.is_marked, true) {
        drain.outgoing.extend(bundles_at(view, broker));
    }
    if has_nothing(&view.table, drained) && drain.outgoing.has_arrived(view) {
        let mut moved = std::mem::take(&mut drain.outgoing.arrived);
        if !drain.is_repeated {
            // A bundle that was confirmed early may still be opening, or may have failed since.
            let attempts = view.table.attempts();
            moved.retain(|bundle| view.is_opening(bundle) || attempts.of(bundle).is_some());
        }
        let position = view.table.next().previous();
        let fence = None;
        operations.finish_when_served(output, id, Answer::Done { position, fence }, moved);
    }
}

/// Returns whether no session of a drained broker holds a bundle, and none is on its way there.
/// Each step asks this, so the scan of all holders comes last.
fn has_nothing(table: &Table, drained: &Holder) -> bool {
    table.held_by(drained).next().is_none()
        && table.destined_to(&drained.broker).next().is_none()
        && table.holders().all(|other| other.broker != drained.broker)
}
