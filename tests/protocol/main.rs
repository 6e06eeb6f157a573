//! What a broker does, scenario by scenario: small clusters in virtual time, driven by hand.
//!
//! The simulator checks the invariants after each event. The scenarios show what must happen, and
//! when.
#![cfg(test)]
#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "tests may stop at the first surprise"
)]

/// The protocol version of a scenario that sets none. `Channel::join` announces this one.
const VERSION: u32 = deedbook::state::RULES_VERSION;

/// The scenarios that apply to every protocol version, again under the first.
#[path = "."]
#[allow(
    clippy::duplicate_mod,
    dead_code,
    reason = "the same tests run under another version"
)]
mod version_1 {
    const VERSION: u32 = 1;

    mod assign;
    mod balance;
    mod closing;
    mod confirming_first;
    mod counters;
    mod destinations;
    mod drain;
    mod expired_lease;
    mod full_stop;
    mod interventions;
    mod leader;
    mod lookups;
    mod namespaces;
    mod pace;
    mod pace_under_load;
    mod recovery;
    mod replay;
    mod scene;
    mod sessions;
    mod signals;
    mod split;
    mod splitting;
    mod system;
    mod takeover;
    mod transfer;
}

mod arrivals;
mod assign;
mod avoidance;
mod avoidance_limits;
mod balance;
mod balancing_faults;
mod blame;
mod bulk;
mod closing;
mod confirming_first;
mod counters;
mod destinations;
mod drain;
mod expired_lease;
mod failing_hooks;
mod full_stop;
mod held_hooks;
mod hook_limits;
mod hook_order;
mod interventions;
mod last_resort;
mod leader;
mod leader_loop;
mod leaving_together;
mod lookups;
mod merge;
mod namespaces;
mod outages;
mod overlapping_faults;
mod pace;
mod pace_under_load;
mod prepared;
mod recovery;
mod replay;
mod restarts;
mod roll_out;
mod scene;
mod sessions;
mod signals;
mod slow_hooks;
mod slow_tasks;
mod split;
mod splitting;
mod stale_members;
mod stalled_offers;
mod stepping_aside;
mod system;
mod takeover;
mod transfer;
mod versions;
mod windows;

use deedbook_test_support::fixtures as support;
