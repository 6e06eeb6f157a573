//! The requests that wait for one operation.

use crate::protocol::io::Ticket;
use std::collections::BTreeSet;

/// A set of tickets. Nearly every operation has exactly one, which needs no allocation.
#[derive(Debug, Default)]
pub(super) enum Tickets {
    #[default]
    None,
    One(Ticket),
    Many(BTreeSet<Ticket>),
}

impl Tickets {
    pub(super) fn is_empty(&self) -> bool {
        match self {
            Self::None => true,
            Self::One(_) => false,
            Self::Many(tickets) => tickets.is_empty(),
        }
    }

    pub(super) fn insert(&mut self, ticket: Ticket) {
        match self {
            Self::None => *self = Self::One(ticket),
            Self::One(first) => *self = Self::Many(BTreeSet::from([*first, ticket])),
            Self::Many(tickets) => _ = tickets.insert(ticket),
        }
    }

    pub(super) fn remove(&mut self, ticket: Ticket) {
        match self {
            Self::One(only) if *only == ticket => *self = Self::None,
            Self::Many(tickets) => _ = tickets.remove(&ticket),
            Self::None | Self::One(_) => {}
        }
    }

    /// Visits the tickets in order.
    pub(super) fn for_each(&self, mut visit: impl FnMut(Ticket)) {
        match self {
            Self::None => {}
            Self::One(ticket) => visit(*ticket),
            Self::Many(tickets) => tickets.iter().copied().for_each(visit),
        }
    }
}
