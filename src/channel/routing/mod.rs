//! Where a request goes, and the bundles that are open here.

pub(super) mod counters;
pub(crate) mod forwarding;
pub(super) mod location;
pub(super) mod open_bundles;
pub(super) mod outages;
pub(super) mod owner_waits;
pub(super) mod pending_route;
pub(super) mod router;
pub(crate) mod served;
mod stopwatch;
pub(crate) mod work;
