//! The placement that goes with a strategy.

use crate::planner::{Placement, Shedder};

/// Returns the placement of a broker that balances with `shedder`: the strategy's own, else the
/// `given` one, else the default placement by load. Reference mode keeps the placement of Apache
/// Pulsar, so it gets no default, and the result can be `None`.
#[must_use]
pub fn placement_for(
    shedder: &dyn Shedder,
    given: Option<Box<dyn Placement>>,
) -> Option<Box<dyn Placement>> {
    match shedder.placement(given) {
        None if !shedder.is_reference() => Some(shedder.default_placement()),
        chosen => chosen,
    }
}
