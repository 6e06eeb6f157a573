//! The commands that the leader's balancer sends to the protocol.

use super::splitter::SplitOrder;
use super::transfer::Transfer;
use crate::ids::BundleId;
use crate::protocol::Request;

/// A move or a split to request from the protocol.
#[derive(Clone, Debug, PartialEq)]
pub enum BalanceCommand {
    /// Moves a bundle to another broker, or unloads it.
    Move(Transfer),
    /// Splits a bundle into smaller ones.
    Split(SplitOrder),
}

impl BalanceCommand {
    /// Returns the bundle to move or split.
    #[must_use]
    pub const fn bundle(&self) -> &BundleId {
        match self {
            Self::Move(transfer) => &transfer.bundle,
            Self::Split(order) => &order.split.bundle,
        }
    }

    /// Returns the request for the protocol.
    #[must_use]
    pub fn request(&self) -> Request {
        match self {
            Self::Move(transfer) => transfer.request(),
            Self::Split(order) => order.request(),
        }
    }
}
