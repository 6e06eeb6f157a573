//! What can be compared.

mod channel;
mod compacting;
mod fold;
pub(super) mod growth;
pub(super) mod log;
pub(super) mod open;
mod ownership;
mod planner;
mod queue;
pub(crate) mod route;
mod simulator;
pub(crate) mod table;

use super::Section;

/// All sections, in the order in which they run.
pub(super) const ALL: [&Section; 14] = [
    &route::SECTION,
    &log::SECTION,
    &ownership::SECTION,
    &fold::REPLAY,
    &fold::SNAPSHOT,
    &fold::COMPACTION,
    &compacting::SECTION,
    &open::SECTION,
    &table::SECTION,
    &queue::SECTION,
    &planner::SECTION,
    &channel::SECTION,
    &growth::SECTION,
    &simulator::SECTION,
];
