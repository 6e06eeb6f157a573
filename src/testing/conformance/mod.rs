//! The contract of an engine, as tests that any engine can run.
//!
//! An engine is an [`EventLog`](crate::log::EventLog) with a
//! [`Registry`](crate::registry::Registry). Each function here tests some rules of these traits on
//! a [`Subject`], and panics with the rule that is violated.
//! [`conformance_tests!`](crate::conformance_tests)
//! generates a test for each. The functions rely only on the traits and on the engine's
//! [`Limits`](crate::log::Limits).
//!
//! The suite uses an engine as brokers do. It reads on [other connections](Subject::with_connections)
//! than it writes on, and repeats a call for 30 s while the store is unavailable or the answer is lost.
//!
//! Three tests check little or nothing if an engine lacks guards, wakers or membership records. The
//! manual's page [Writing an engine](crate::guide::engines) has the steps, and
//! what the suite cannot check.
//!
//! To test that the storage of your own data fences stale owners, use [`check_storage`].
//!
//! # Examples
//!
//! ```
//! mod memory {
//!     use deedbook::clock::ManualClock;
//!     use deedbook::ids::LogId;
//!     use deedbook::log::MemoryLog;
//!     use deedbook::registry::LogRegistry;
//!     use deedbook::testing::conformance::Subject;
//!     use std::sync::Arc;
//!     use std::time::Duration;
//!
//!     fn subject() -> Subject {
//!         let clock = ManualClock::default();
//!         let log = Arc::new(MemoryLog::new(LogId::new(1), Arc::new(clock.clone())));
//!         let ttl = Duration::from_secs(10);
//!         let registry = LogRegistry::new(log.clone(), Arc::new(clock.clone()), ttl);
//!         Subject::new(log, Arc::new(registry), move |time| clock.advance(time))
//!     }
//!
//!     deedbook::conformance_tests!(subject);
//! }
//! ```

mod appends;
mod assertions;
mod entries;
mod leases;
mod outages;
mod registry;
mod retries;
mod rules;
mod shared;
mod snapshots;
mod storage;
mod subject;
mod tails;
mod trims;
mod upload;

pub use appends::{
    a_batch_says_what_became_of_each_entry, a_guard_that_does_not_hold_is_refused,
    an_append_that_is_repeated_is_the_same_append, positions_grow_and_none_is_given_twice,
    what_is_too_large_is_refused_and_the_largest_is_taken,
};
pub use entries::{AtLimit, at_limits, broker, entry, entry_of};
pub use outages::an_outage_longer_than_a_session_loses_nothing;
pub use registry::{
    a_session_lives_while_it_is_renewed_and_never_again, expire_ends_only_the_given_session,
    members_stand_in_the_log, members_that_drain_or_leave_are_listed_so,
    there_is_one_leader_at_a_time, tokens_grow_and_a_new_session_ends_the_earlier_one,
};
pub use shared::writers_on_separate_connections_share_one_order;
pub use snapshots::{
    a_snapshot_is_read_as_it_was_written, a_snapshot_that_is_not_committed_leaves_nothing_behind,
    the_horizon_only_moves_forward,
};
pub use storage::{FencedStorage, check_storage};
pub use subject::Subject;
pub use tails::{
    a_reader_that_waits_is_woken, a_tail_says_when_it_has_caught_up, every_reader_sees_the_same,
};
pub use trims::a_reader_that_fell_behind_is_told_where_to_go_on;

#[doc(hidden)]
#[deprecated(note = "renamed to `members_that_drain_or_leave_are_listed_so`")]
pub use members_that_drain_or_leave_are_listed_so as whoever_drains_or_leaves_is_listed_so;

/// Generates a test for each guarantee: `conformance_tests!(subject)`, where `subject()` returns a
/// new [`Subject`](crate::testing::conformance::Subject) each time.
///
/// Most tests never renew their sessions, but three wait for a session to expire. If sessions run
/// in real time, write `conformance_tests!(subject, expiring)`: `subject()` should have a long TTL,
/// and `expiring()`, which only those three tests use, a short one.
#[macro_export]
macro_rules! conformance_tests {
    ($subject:expr) => {
        $crate::conformance_tests!($subject, $subject);
    };
    ($subject:expr, $expiring:expr) => {
        use $crate::testing::conformance as conformance_suite;

        #[test]
        fn positions_strictly_increase() {
            conformance_suite::positions_grow_and_none_is_given_twice(&$subject());
        }

        #[test]
        fn append_is_idempotent() {
            conformance_suite::an_append_that_is_repeated_is_the_same_append(&$subject());
        }

        #[test]
        fn batch_has_one_result_per_entry() {
            conformance_suite::a_batch_says_what_became_of_each_entry(&$subject());
        }

        #[test]
        fn waiting_reader_is_woken() {
            conformance_suite::a_reader_that_waits_is_woken(&$subject());
        }

        #[test]
        fn stale_guard_is_refused() {
            conformance_suite::a_guard_that_does_not_hold_is_refused(&$subject());
        }

        #[test]
        fn readers_see_the_same_log() {
            conformance_suite::every_reader_sees_the_same(&$subject());
        }

        #[test]
        fn tail_reports_caught_up() {
            conformance_suite::a_tail_says_when_it_has_caught_up(&$subject());
        }

        #[test]
        fn entry_limits_are_exact() {
            conformance_suite::what_is_too_large_is_refused_and_the_largest_is_taken(&$subject());
        }

        #[test]
        fn snapshot_round_trips() {
            conformance_suite::a_snapshot_is_read_as_it_was_written(&$subject());
        }

        #[test]
        fn uncommitted_snapshot_is_invisible() {
            conformance_suite::a_snapshot_that_is_not_committed_leaves_nothing_behind(&$subject());
        }

        #[test]
        fn horizon_is_monotonic() {
            conformance_suite::the_horizon_only_moves_forward(&$subject());
        }

        #[test]
        fn lagging_reader_gets_trimmed_error() {
            conformance_suite::a_reader_that_fell_behind_is_told_where_to_go_on(&$subject());
        }

        #[test]
        fn new_session_replaces_the_previous_one_with_a_higher_token() {
            conformance_suite::tokens_grow_and_a_new_session_ends_the_earlier_one(&$subject());
        }

        #[test]
        fn expired_session_is_never_revived() {
            conformance_suite::a_session_lives_while_it_is_renewed_and_never_again(&$expiring());
        }

        #[test]
        fn expire_ends_only_the_given_session() {
            conformance_suite::expire_ends_only_the_given_session(&$subject());
        }

        #[test]
        fn leader_is_unique() {
            conformance_suite::there_is_one_leader_at_a_time(&$subject());
        }

        #[test]
        fn member_list_shows_drain_and_leave() {
            conformance_suite::members_that_drain_or_leave_are_listed_so(&$subject());
        }

        #[test]
        fn membership_is_recorded_in_the_log() {
            conformance_suite::members_stand_in_the_log(&$expiring());
        }

        #[test]
        fn writers_on_separate_connections_share_one_order() {
            conformance_suite::writers_on_separate_connections_share_one_order(&$subject());
        }

        #[test]
        fn outage_longer_than_a_session_loses_nothing() {
            conformance_suite::an_outage_longer_than_a_session_loses_nothing(&$expiring());
        }
    };
}
