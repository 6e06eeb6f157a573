//! The brokers that began to leave before this one.
//!
//! Brokers that leave together choose their destinations before they have read each other's offers,
//! so all would fill the same empty broker. Waiting for those offers would make `close` time out.
//! Instead, each broker first places the bundles of the earlier ones in its own placement, as they
//! probably will. Their real offers then replace that guess.
//!
//! A broker whose drain was cancelled keeps its place in the order. If it later leaves just after
//! another one, both can choose the same successor, and the balancer has to correct that.

use crate::ids::{BundleId, Holder, Position, SessionToken};
use crate::protocol::session::view::BrokerView;
use std::collections::BTreeMap;

/// The order in which brokers leave, and their bundles whose moves are not anticipated yet.
#[derive(Debug, Default)]
pub(crate) struct Departures {
    /// The position of the record that marks each leaving session.
    marks: BTreeMap<SessionToken, Position>,
    /// The earlier brokers; `None` until this one hands over.
    earlier: Option<Vec<Holder>>,
    pending: Vec<BundleId>,
}

impl Departures {
    pub(crate) fn on_mark(&mut self, session: SessionToken, position: Position) {
        self.marks.entry(session).or_insert(position);
    }

    pub(super) fn on_members(&mut self, view: &BrokerView) {
        if let Some(list) = view.members.list() {
            self.marks
                .retain(|session, marked| list.is_alive(*session) || *marked > list.newest());
        }
        let held = view.holder().and_then(|own| view.table.held_by(own).next());
        if !view.leaving.hands_over() || held.is_none() {
            self.earlier = None;
            self.pending = Vec::new();
        }
    }

    /// Notes a bundle that has no destination, such as one whose offer was declined.
    pub(super) fn on_staying(&mut self, bundle: &BundleId, holder: &Holder) {
        if self.earlier.as_ref().is_some_and(|it| it.contains(holder)) {
            self.pending.push(bundle.clone());
        }
    }

    /// Whether the member list shows another broker leaving, and the log is yet to show which of
    /// the two was first. If both guessed, they could choose the same successor. Waiting costs
    /// little, because a broker has to read that far before any of its offers takes effect.
    pub(crate) fn awaits_order(&self, view: &BrokerView) -> bool {
        let (Some(list), Some(own)) = (view.members.list(), view.session.token()) else {
            return false;
        };
        let is_unordered = |holder: &Holder| {
            let member = list.sessions().get(&holder.session);
            holder.session != own
                && member.is_some_and(|it| it.draining)
                && !self.marks.contains_key(&holder.session)
        };
        self.earlier.is_none()
            && view.session.is_in_log
            && view.table.next() <= list.newest()
            && !self.marks.contains_key(&own)
            && view.table.holders().any(is_unordered)
    }

    /// Returns the bundles to anticipate, in the order in which their brokers hand them over.
    pub(super) fn take_pending(&mut self, view: &BrokerView) -> Vec<BundleId> {
        if self.earlier.is_none() {
            let earlier = self.find_earlier(view);
            for holder in &earlier {
                let mut held = Vec::from_iter(view.table.held_by(holder).map(|(bundle, _)| bundle));
                held.sort_unstable();
                self.pending.extend(held.into_iter().cloned());
            }
            self.earlier = Some(earlier);
        }
        std::mem::take(&mut self.pending)
    }

    /// If the order is unknown, as on an engine without membership records, this broker takes
    /// itself for the last: an empty broker then gets too little, which is the smaller harm.
    fn find_earlier(&self, view: &BrokerView) -> Vec<Holder> {
        let (Some(list), Some(own)) = (view.members.list(), view.session.token()) else {
            return Vec::new();
        };
        let order = |session| self.marks.get(&session).map_or(u64::MAX, |it| it.get());
        let earlier = list.sessions().iter().filter(|(session, member)| {
            member.draining && **session != own && order(**session) <= order(own)
        });
        let holders = earlier.map(|(session, member)| Holder::new(member.broker.clone(), *session));
        let mut holders = Vec::from_iter(holders);
        holders.sort_by_key(|holder| order(holder.session));
        holders
    }
}
