//! Reads a running cluster without joining it: its log, its members and their load. Both
//! `deedbook cluster` and `deedbook plan` build on this.

pub(super) mod connection;
mod disk;
pub(super) mod event;
pub(super) mod history;
pub(super) mod load;
pub(super) mod members;
pub(super) mod moves;
pub(super) mod owned_since;
pub(super) mod past;
pub(super) mod reason;
