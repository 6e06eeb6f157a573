//! What a broker does, scenario by scenario: small clusters in virtual time, driven by hand.
//!
//! The simulator checks the invariants after each event. The scenarios show what must happen, and
//! when.
//!
//! Each folder is one subject, and its `mod.rs` says what belongs in which file. Tests that need
//! real threads or the API of `Channel` are in `tests/channel`.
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
///
/// Test files import `super::scene`, so that each of their two copies gets its own `VERSION`.
#[path = "."]
#[allow(
    clippy::duplicate_mod,
    dead_code,
    reason = "the same tests run under another version"
)]
mod version_1 {
    const VERSION: u32 = 1;

    mod scene;

    mod balancing {
        use super::scene;
        mod auto_split;
        mod rounds;
    }

    mod commands {
        use super::scene;
        mod assign;
        mod destinations;
        mod force_and_suspend;
        mod namespaces;
        mod signals;
        mod split;
        mod transfer;
    }

    mod failing_hooks {
        use super::scene;
        mod permanent_faults;
    }

    mod handovers {
        use super::scene;
        mod pace;
        mod pace_under_load;
    }

    mod hooks {
        use super::scene;
        mod early_confirmation;
    }

    mod log {
        use super::scene;
        mod replay;
    }

    mod routing {
        use super::scene;
        mod expired_lease;
        mod lookups;
    }

    mod sessions {
        use super::scene;
        mod leader_cleanup;
        mod lifecycle;
        mod system_bundles;
        mod takeover_timing;
    }

    mod shutdown {
        use super::scene;
        mod close;
        mod drain;
        mod full_stop;
    }

    mod status {
        use super::scene;
        mod counters;
    }
}

mod balancing;
mod commands;
mod failing_hooks;
mod handovers;
mod hooks;
mod log;
mod routing;
mod sessions;
mod shutdown;
mod status;

// Fixtures.
mod held_hooks;
mod leader_loop;
mod scene;

use deedbook_test_support::fixtures as support;
