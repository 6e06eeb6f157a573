//! The members as the registry lists them, and the lists that are in flight.

use crate::clock::Tick;
use crate::ids::{BrokerId, Holder, Position};
use crate::log::{Members, SessionEnd};
use crate::protocol::io::event::RegistryCall;
use crate::protocol::io::output::Output;
use crate::protocol::signals::apply_undrains;
use crate::registry::Error;
use crate::table::Table;
use std::collections::BTreeMap;

/// How many lists in a row must be missed to count as an outage of the registry. A single one may
/// just have been lost, or overtaken by the next.
const MISSED_IN_OUTAGE: u64 = 2;

/// The members as last listed, and the requests for lists.
#[derive(Debug, Default)]
pub(crate) struct MemberList {
    list: Option<Members>,
    /// The listed members that are not draining, and so may get bundles, sorted by name.
    destinations: Vec<BrokerId>,
    /// The former members that have closed and not returned, while the registry lists their end.
    closed: Vec<Holder>,
    /// The number of the newest member list request that was answered.
    answered: u64,
    /// The table's read position when the current list was requested.
    answered_at: Position,
    requests: u64,
    /// The number of the first member list request after the last membership change that was read
    /// from the log.
    current_from: u64,
    /// When the next periodic request is due. Earlier timers are left over from previous sessions.
    pub(crate) ask_at: Tick,
    /// The number of periodic requests sent since the last list arrived.
    unanswered_polls: u64,
    /// The number of requests that have failed since the last list. A request that the driver has
    /// skipped in favour of a later one is no sign of an outage.
    failures: u64,
    /// The outstanding request that a membership change has triggered.
    urgent_request: Option<u64>,
    /// Whether the membership has changed again since `urgent_request` was sent.
    again: bool,
    /// The table's read position at the time of each unanswered request, by request number.
    read_to: BTreeMap<u64, Position>,
}

/// The changes in a new member list.
pub(crate) struct ListUpdate {
    /// How far the table had read when the list was requested.
    pub(crate) read_to: Position,
    /// Whether this list ends an outage of the registry, in which several requests in a row got no
    /// answer in time.
    pub(crate) ends_outage: bool,
    /// Whether the new list differs from the previous one.
    pub(crate) changed: bool,
    /// Whether the list has a new session that can receive bundles.
    pub(crate) has_arrival: bool,
}

impl MemberList {
    pub(crate) fn list(&self) -> Option<&Members> {
        self.list.as_ref()
    }

    /// Whether a broker may get bundles: it is alive and not leaving.
    pub(crate) fn has_destination(&self, broker: &BrokerId) -> bool {
        self.destinations.binary_search(broker).is_ok()
    }

    pub(crate) fn destinations(&self) -> &[BrokerId] {
        &self.destinations
    }

    /// The brokers that have recently left by closing their session.
    pub(crate) fn closed(&self) -> impl Iterator<Item = &BrokerId> {
        self.closed.iter().map(|holder| &holder.broker)
    }

    pub(crate) fn has_closed(&self, broker: &BrokerId) -> bool {
        self.closed().any(|closed| closed == broker)
    }

    /// Whether the list was requested after the entry at `position` was read. If so, the list has
    /// every live broker that the entry names.
    pub(crate) fn is_newer_than(&self, position: Position) -> bool {
        position < self.answered_at
    }

    /// Whether the list shows every arrival and departure that was read in the log.
    pub(crate) const fn is_current(&self) -> bool {
        self.list.is_some() && self.answered >= self.current_from
    }

    /// Returns the number of the first request that will yield an up-to-date list, or `None` if the
    /// list is up to date.
    pub(crate) fn awaited(&self) -> Option<u64> {
        (!self.is_current()).then_some(self.current_from)
    }

    /// Returns the number of the newest member list request that was answered.
    pub(crate) const fn answered(&self) -> u64 {
        self.answered
    }

    /// The number that the next request will have.
    pub(crate) const fn next_request(&self) -> u64 {
        self.requests + 1
    }

    /// Asks the registry for the member list, and returns the number of the request. `read_to` is
    /// the position up to which the table has read the log.
    pub(crate) fn request(&mut self, read_to: Position, output: &mut Output) -> u64 {
        self.requests += 1;
        let request = self.requests;
        self.read_to.insert(request, read_to);
        output.call(RegistryCall::Members(request));
        request
    }

    /// Notes that the lists requested so far may be outdated.
    pub(crate) const fn invalidate(&mut self) {
        self.current_from = self.next_request();
    }

    /// Returns whether a new member list must be requested, because all requests so far predate a
    /// membership change. `false` before the first request.
    pub(crate) const fn needs_request(&self) -> bool {
        self.requests > 0 && self.requests < self.current_from
    }

    /// Requests a list after a membership change. Further changes before the answer are coalesced
    /// into one more request, so that a backlog cannot flood the registry.
    pub(crate) fn request_now(&mut self, read_to: Position, output: &mut Output) {
        if self.urgent_request.is_some() {
            self.again = true;
        } else {
            self.urgent_request = Some(self.request(read_to, output));
        }
    }

    /// Sends the periodic request for the member list. It replaces any outstanding urgent request,
    /// whose answer may have been lost.
    pub(crate) fn request_periodic(&mut self, read_to: Position, output: &mut Output) {
        // If the answer to an urgent request was lost, this one replaces it.
        self.urgent_request = None;
        self.again = false;
        self.unanswered_polls += 1;
        self.request(read_to, output);
    }

    /// Stores a member list from the registry, and returns what has changed. Returns `None` if the
    /// request failed, or a newer list is known.
    pub(crate) fn on_answer(
        &mut self,
        request: u64,
        result: Result<Members, Error>,
        read_to_now: Position,
        output: &mut Output,
    ) -> Option<ListUpdate> {
        let read_to = self.read_to.remove(&request);
        let urgent = self.urgent_request.take_if(|urgent| *urgent <= request);
        if urgent.is_some() && std::mem::take(&mut self.again) {
            self.request_now(read_to_now, output);
        }
        let read_to = read_to?;
        let Ok(list) = result else {
            self.failures += 1;
            return None;
        };
        if request < self.answered {
            return None;
        }
        // Older requests that were never answered are useless from here on.
        self.read_to.retain(|open, _| *open > request);
        // A frozen registry fails no request, but answers each after the next ones were due.
        let polls = std::mem::take(&mut self.unanswered_polls);
        let missed = std::mem::take(&mut self.failures).max(polls.saturating_sub(1));
        let ends_outage = self.list.is_some() && missed >= MISSED_IN_OUTAGE;
        self.answered = request;
        let changed = self.list.as_ref() != Some(&list);
        let is_new = |session| {
            self.list
                .iter()
                .all(|old| !old.sessions().contains_key(session))
        };
        let mut after = list.sessions().iter();
        let has_arrival = after.any(|(session, info)| !info.draining && is_new(session));
        self.answered_at = read_to;
        self.update_closed(&list);
        self.set(list);
        Some(ListUpdate {
            read_to,
            ends_outage,
            changed,
            has_arrival,
        })
    }

    fn update_closed(&mut self, next: &Members) {
        let before = self.list.iter().flat_map(Members::sessions);
        let ended = before.filter(|(session, _)| !next.is_alive(**session));
        self.closed
            .extend(ended.map(|(session, info)| Holder::new(info.broker.clone(), *session)));
        self.closed.retain(|holder| {
            next.end_of(holder) == SessionEnd::Closed && next.session_of(&holder.broker).is_none()
        });
    }

    fn set(&mut self, list: Members) {
        let staying = list.sessions().values().filter(|info| !info.draining);
        self.destinations = staying.map(|info| info.broker.clone()).collect();
        self.destinations.sort();
        self.list = Some(list);
    }

    /// Applies the table's records of ended drains to a member list that arrived before they were
    /// read.
    pub(crate) fn apply_undrains(&mut self, table: &Table) {
        if let Some(list) = self.list.take() {
            self.set(apply_undrains(list, table));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::Indeterminate;

    #[test]
    fn failed_requests_count_towards_an_outage_and_skipped_ones_do_not() {
        for (failures, is_outage) in [(0, false), (1, false), (2, true)] {
            let mut members = MemberList::default();
            let output = &mut Output::default();
            members.set(Members::default());
            for _ in 0..5 {
                members.request(Position::ZERO, output);
            }
            for request in 1..=failures {
                let error = Error::Unavailable(Indeterminate::NoAnswer.into());
                members.on_answer(request, Err(error), Position::ZERO, output);
            }
            let update = members.on_answer(5, Ok(Members::default()), Position::ZERO, output);
            assert_eq!(update.unwrap().ends_outage, is_outage, "{failures}");
        }
    }

    #[test]
    fn skipped_urgent_request_does_not_delay_the_next_one() {
        let mut members = MemberList::default();
        let output = &mut Output::default();
        members.request_now(Position::ZERO, output);
        let later = members.request(Position::ZERO, output);
        members.on_answer(later, Ok(Members::default()), Position::ZERO, output);
        members.invalidate();
        members.request_now(Position::ZERO, output);
        assert!(!members.needs_request());
    }

    #[test]
    fn list_ends_an_outage_if_two_more_were_due_before_it_arrived() {
        for (polls, is_outage) in [(1, false), (2, false), (3, true)] {
            let mut members = MemberList::default();
            let output = &mut Output::default();
            members.set(Members::default());
            for _ in 0..polls {
                members.request_periodic(Position::ZERO, output);
            }
            let update = members.on_answer(1, Ok(Members::default()), Position::ZERO, output);
            assert_eq!(update.unwrap().ends_outage, is_outage, "{polls}");
        }
    }
}
