//! What can be compared.

mod channel;
mod fold;
mod growth;
pub(super) mod log;
mod ownership;
mod planner;
mod queue;
pub(crate) mod route;
mod simulator;
mod table;

use super::Section;

/// All sections, in the order in which they run.
pub(super) const ALL: [&Section; 12] = [
    &route::SECTION,
    &log::SECTION,
    &ownership::SECTION,
    &fold::REPLAY,
    &fold::SNAPSHOT,
    &fold::COMPACTION,
    &table::SECTION,
    &queue::SECTION,
    &planner::SECTION,
    &channel::SECTION,
    &growth::SECTION,
    &simulator::SECTION,
];
