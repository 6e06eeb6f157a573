//! The tests of fast failover (docs/failures.md), which run on both engines.

pub mod broker;
mod fixture;
mod ledger;
pub mod scenarios;
pub mod soak;

pub use fixture::{Broker, Fixture};
pub use ledger::Ledger;

/// Defines the tests for one [`Engine`](crate::cluster::Engine). Call it at the root of a test
/// program.
#[macro_export]
macro_rules! failover_tests {
    ($engine:ident) => {
        $crate::failover_tests! {
            $engine:
            neighbour_notices_a_killed_follower,
            neighbour_notices_a_killed_leader,
            restart_with_the_same_directory_ends_the_old_session,
            restart_with_a_new_directory_waits_for_the_lease,
            reclaim_grace_keeps_the_bundles_for_a_restart,
            child_that_outlives_the_broker_does_not_delay_the_failover,
            sessions_found_dead_together_end_together,
            brake_makes_the_second_crash_wait_for_its_lease,
            paused_broker_keeps_its_session,
            process_that_drops_its_channel_keeps_its_session,
            second_process_with_the_same_name_is_no_proof,
            deleted_witness_is_no_proof,
            copied_witness_is_no_proof,
            clusters_can_share_a_directory,
            off_switch_keeps_the_lease,
            predecessor_is_gone_turns_the_default_witness_off,
            broker_starts_although_it_cannot_create_a_witness,
        }
    };
    ($engine:ident: $($scenario:ident,)*) => {
        mod shared {
            $(
                #[test]
                fn $scenario() {
                    $crate::failover::scenarios::$scenario::<super::$engine>();
                }
            )*

            #[test]
            #[ignore = "takes five minutes, and needs PostgreSQL; part of scripts/verify failover"]
            fn soak_loses_no_write_and_ends_no_live_session() {
                $crate::failover::soak::run::<super::$engine>();
            }

            #[test]
            #[ignore = "a process that other tests start"]
            fn broker_process() {
                $crate::failover::broker::run::<super::$engine>();
            }
        }
    };
}
