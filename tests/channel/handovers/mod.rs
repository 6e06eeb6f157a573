//! The application's data when a bundle changes its owner.
//!
//! - `lost_writes`: a broker reports that it may have lost cached writes.
//! - `range_fences`: `RangeFences`, with which storage rejects a former owner.
//! - `write_back`: the requests and flushes of a write-back cache.
//! - `write_back_stress`: write-back caches under random closes, drains and crashes.

mod lost_writes;
mod range_fences;
mod write_back;
mod write_back_stress;
