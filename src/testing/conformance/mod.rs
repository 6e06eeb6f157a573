//! The contract of an engine, as tests that any engine can run.
//!
//! An engine is an [`EventLog`](crate::log::EventLog) with a
//! [`Registry`](crate::registry::Registry). Each function here tests one guarantee of these traits
//! on a [`Subject`], and panics if it is violated. [`conformance_tests!`](crate::conformance_tests)
//! generates a test for each. The functions rely only on the traits and on the engine's
//! [`Limits`](crate::log::Limits).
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

mod assertions;
mod entries;
mod log;
mod registry;
mod shared;
mod storage;
mod subject;

pub use entries::{AtLimit, at_limits, broker, entry, entry_of};
pub use log::{
    a_batch_says_what_became_of_each_entry, a_guard_that_does_not_hold_is_refused,
    a_reader_that_fell_behind_is_told_where_to_go_on, a_reader_that_waits_is_woken,
    a_snapshot_is_read_as_it_was_written, a_snapshot_that_is_not_committed_leaves_nothing_behind,
    a_tail_says_when_it_has_caught_up, an_append_that_is_repeated_is_the_same_append,
    every_reader_sees_the_same, positions_grow_and_none_is_given_twice,
    the_horizon_only_moves_forward, what_is_too_large_is_refused_and_the_largest_is_taken,
};
pub use registry::{
    a_session_lives_while_it_is_renewed_and_never_again, members_stand_in_the_log,
    members_that_drain_or_leave_are_listed_so, there_is_one_leader_at_a_time,
    tokens_grow_and_a_new_session_ends_the_earlier_one,
};
pub use shared::{
    an_outage_longer_than_a_session_loses_nothing, writers_on_separate_connections_share_one_order,
};
pub use storage::{FencedStorage, check_storage};
pub use subject::Subject;

#[doc(hidden)]
#[deprecated(note = "renamed to `members_that_drain_or_leave_are_listed_so`")]
pub use members_that_drain_or_leave_are_listed_so as whoever_drains_or_leaves_is_listed_so;

/// Generates a test for each guarantee: `conformance_tests!(subject)`, where `subject()` returns a
/// new [`Subject`](crate::testing::conformance::Subject) each time.
///
/// Most tests never renew their sessions, and three wait for one to expire. If sessions run in real
/// time, pass a subject with a long TTL first, and one with a short TTL for those three second.
#[macro_export]
macro_rules! conformance_tests {
    ($subject:expr) => {
        $crate::conformance_tests!($subject, $subject);
    };
    ($subject:expr, $expiring:expr) => {
        use $crate::testing::conformance as promises;

        #[test]
        fn positions_grow_and_none_is_given_twice() {
            promises::positions_grow_and_none_is_given_twice(&$subject());
        }

        #[test]
        fn an_append_that_is_repeated_is_the_same_append() {
            promises::an_append_that_is_repeated_is_the_same_append(&$subject());
        }

        #[test]
        fn a_batch_says_what_became_of_each_entry() {
            promises::a_batch_says_what_became_of_each_entry(&$subject());
        }

        #[test]
        fn a_reader_that_waits_is_woken() {
            promises::a_reader_that_waits_is_woken(&$subject());
        }

        #[test]
        fn a_guard_that_does_not_hold_is_refused() {
            promises::a_guard_that_does_not_hold_is_refused(&$subject());
        }

        #[test]
        fn every_reader_sees_the_same() {
            promises::every_reader_sees_the_same(&$subject());
        }

        #[test]
        fn a_tail_says_when_it_has_caught_up() {
            promises::a_tail_says_when_it_has_caught_up(&$subject());
        }

        #[test]
        fn what_is_too_large_is_refused_and_the_largest_is_taken() {
            promises::what_is_too_large_is_refused_and_the_largest_is_taken(&$subject());
        }

        #[test]
        fn a_snapshot_is_read_as_it_was_written() {
            promises::a_snapshot_is_read_as_it_was_written(&$subject());
        }

        #[test]
        fn a_snapshot_that_is_not_committed_leaves_nothing_behind() {
            promises::a_snapshot_that_is_not_committed_leaves_nothing_behind(&$subject());
        }

        #[test]
        fn the_horizon_only_moves_forward() {
            promises::the_horizon_only_moves_forward(&$subject());
        }

        #[test]
        fn a_reader_that_fell_behind_is_told_where_to_go_on() {
            promises::a_reader_that_fell_behind_is_told_where_to_go_on(&$subject());
        }

        #[test]
        fn tokens_grow_and_a_new_session_ends_the_earlier_one() {
            promises::tokens_grow_and_a_new_session_ends_the_earlier_one(&$subject());
        }

        #[test]
        fn a_session_lives_while_it_is_renewed_and_never_again() {
            promises::a_session_lives_while_it_is_renewed_and_never_again(&$expiring());
        }

        #[test]
        fn there_is_one_leader_at_a_time() {
            promises::there_is_one_leader_at_a_time(&$subject());
        }

        #[test]
        fn members_that_drain_or_leave_are_listed_so() {
            promises::members_that_drain_or_leave_are_listed_so(&$subject());
        }

        #[test]
        fn members_stand_in_the_log() {
            promises::members_stand_in_the_log(&$expiring());
        }

        #[test]
        fn writers_on_separate_connections_share_one_order() {
            promises::writers_on_separate_connections_share_one_order(&$subject());
        }

        #[test]
        fn an_outage_longer_than_a_session_loses_nothing() {
            promises::an_outage_longer_than_a_session_loses_nothing(&$expiring());
        }
    };
}
