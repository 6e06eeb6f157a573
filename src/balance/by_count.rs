//! Balancing by the number of bundles, for clusters whose brokers report no load.

use super::balancer::Balancer;
use super::config::{Config, Schedule};
use super::leader::LeaderBalancer;
use crate::planner::count::CountShedder;

/// Gives all brokers the same number of bundles, as far as the constraints allow. It needs no load
/// reports, and ignores them. Use it if bundles are about equally busy, or are not measured.
///
/// It evens the counts out with the fewest possible moves. If several moves are equally good, it
/// prefers those that spread each namespace over the brokers. A round begins two seconds after a
/// broker has joined or left, or later during a [deploy or a rolling
/// restart](Schedule::roll_out_pause). Unless you give the broker a placement, bundles without a
/// destination go to the emptiest broker.
///
/// # Examples
///
/// ```
/// use deedbook::balance::ByCount;
/// use deedbook::{Channel, Cluster};
///
/// let broker = Channel::join(Cluster::memory(), "broker-1:8080".parse()?)
///     .balance(ByCount::default())
///     .start()?;
/// assert!(broker.balancing().is_some());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
pub struct ByCount {
    /// How often the leader balances.
    pub schedule: Schedule,
}

impl Default for ByCount {
    fn default() -> Self {
        Self {
            schedule: Schedule::with_pause(),
        }
    }
}

impl From<ByCount> for LeaderBalancer {
    fn from(by_count: ByCount) -> Self {
        let balancer = Balancer::new(Box::<CountShedder>::default(), Config::default());
        Self::new(balancer, by_count.schedule)
    }
}
