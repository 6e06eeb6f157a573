//! Turns plans into commands, and tracks how they ended.
//!
//! This module connects the planner, which chooses moves but knows nothing about the log, with the
//! protocol, which carries out moves but knows nothing about load.
//!
//! - [`Balancer`] turns one plan after another into transfers, a few at a time.
//! - [`Splitter`] splits bundles that stay too big.
//! - [`LeaderBalancer`] is the leader's loop around both: it decides when a round is due, which
//!   reports count, and whether to balance at all. An owner may also run a splitter of its own.
//! - [`ByCount`] balances clusters that report no load.
//! - [`LoadStore`] is where brokers publish their load reports and the leader reads them.
//!   [`remote_loads`] builds one on a server.
//!
//! Every strategy plans on the cluster as it will be when the moves in flight have ended, and
//! without the brokers that are [avoided](crate::planner::Avoided).
//!
//! The first three are state machines: the caller passes in the time, the load and the table, and
//! they return the requests for the protocol. A transfer carries the version of the row that the
//! plan saw, so a bundle that has changed since then is left alone.

mod balancer;
mod by_count;
mod cluster_view;
mod command;
mod config;
mod counted_load;
mod hourly_budget;
mod in_flight;
mod interruptions;
mod leader;
mod load_store;
mod merger;
pub(crate) mod placement;
mod recent_moves;
mod recent_reports;
pub mod remote_loads;
mod round;
mod served_namespaces;
mod splitter;
mod transfer;

pub use balancer::Balancer;
pub use by_count::ByCount;
#[cfg(feature = "sim")]
pub(crate) use cluster_view::{ClusterView, Failures};
pub use command::BalanceCommand;
pub use config::{Config, Schedule, Switch};
#[cfg(feature = "sim")]
pub(crate) use leader::PlannedRound;
pub use leader::{LeaderBalancer, RoundInput};
pub use load_store::{LoadStore, MemoryLoadStore, Reported};
pub use merger::{MergeConfig, MergeStep};
pub(crate) use placement::placement_for;
pub use recent_moves::{Departure, RecentMoves};
pub(crate) use recent_reports::RecentReports;
pub use round::{LoadView, Round};
pub use splitter::{SplitOrder, SplitReport, Splitter, find_cuts};
pub use transfer::{MoveReport, Transfer};

#[deprecated(note = "renamed to `BalanceCommand`")]
#[doc(hidden)]
pub use command::BalanceCommand as Order;
#[deprecated(note = "renamed to `Schedule`")]
#[doc(hidden)]
pub use config::Schedule as Pace;
#[deprecated(note = "renamed to `LeaderBalancer`")]
#[doc(hidden)]
pub use leader::LeaderBalancer as Rounds;
#[deprecated(note = "renamed to `RecentMoves`")]
#[doc(hidden)]
pub use recent_moves::RecentMoves as Recent;
#[deprecated(note = "renamed to `LoadView`")]
#[doc(hidden)]
pub use round::LoadView as Picture;

use crate::ids::{BrokerId, BundleId};
use crate::state::{Record, Row};
use crate::table::Table;

/// Returns the row of a bundle, if this broker owns it and no transfer or merge is offered.
fn owned<'a>(table: &'a Table, broker: &BrokerId, bundle: &BundleId) -> Option<&'a Row> {
    let row = table.get(bundle)?;
    if table.offer(bundle).is_some() {
        return None;
    }
    matches!(&row.record, Record::Owned { owner } if owner.broker == *broker).then_some(row)
}
