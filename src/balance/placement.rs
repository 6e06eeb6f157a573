//! The placement that goes with a strategy.

use crate::planner::{Emptiest, Placement, Shedder};

/// The placement of a broker that balances with `shedder`: the strategy's own, else the `given`
/// one, else the emptiest broker by traffic. Reference mode keeps the placement of Apache Pulsar.
#[must_use]
pub fn placement_for(
    shedder: &dyn Shedder,
    given: Option<Box<dyn Placement>>,
) -> Option<Box<dyn Placement>> {
    match shedder.placement(given) {
        None if !shedder.is_reference() => Some(Box::new(Emptiest::by_traffic())),
        chosen => chosen,
    }
}
