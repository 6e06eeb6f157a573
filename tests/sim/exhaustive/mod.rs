//! Explores every order of events of the real protocol in small scopes.
//!
//! In every state each key has at most one owner, and hooks keep their order. Whenever nothing but
//! a fault can happen, all keys are served and all commands answered, or time passes until they
//! are. `cargo test --test sim exhaustive -- --include-ignored --nocapture` adds the larger scopes
//! and prints the states explored.

mod brokers;
mod scope;
mod search;
mod world;

use crate::cases::local_or_ci;
use scope::Operation::{Cancel, Close, Drain, Merge, Split, Transfer, Undrain};
use scope::Scope;

/// Explores each scope under both protocol versions, or those that have its operations.
fn check(scopes: impl IntoIterator<Item = Scope>) {
    check_newest_versions(usize::MAX, scopes);
}

fn check_newest_versions(count: usize, scopes: impl IntoIterator<Item = Scope>) {
    let mut failures = Vec::new();
    for scope in scopes {
        for version in scope.versions().rev().take(count) {
            match search::explore(&scope, version) {
                Ok(states) => println!("{scope}, version {version}: {states} states"),
                Err(failure) => failures.push(format!("{scope}, version {version}: {failure}")),
            }
        }
    }
    assert!(failures.is_empty(), "\n{}", failures.join("\n"));
}

#[test]
fn transfer_survives_one_fault_or_a_cancellation() {
    let transfer = || Scope::of(2).asking(0, Transfer);
    check([
        transfer().failures(1),
        transfer().hangs(1),
        transfer().crashes(1),
        transfer().asking(1, Cancel),
    ]);
}

#[test]
fn drain_survives_one_fault() {
    let drain = || Scope::of(2).asking(0, Drain);
    let scopes = [drain().failures(1), drain().hangs(1)];
    check_newest_versions(local_or_ci(1, usize::MAX), scopes);
}

#[test]
fn bundles_are_served_after_a_restart() {
    check([
        Scope::of(1).asking(0, Close).restarting(),
        Scope::of(1).crashes(1).restarting(),
    ]);
}

#[test]
fn splits_and_merges_survive_a_failed_hook() {
    check([Split, Merge].map(|operation| Scope::of(1).asking(0, operation).failures(1)));
}

#[test]
#[ignore = "takes minutes; part of scripts/verify slow"]
fn two_operations_succeed_in_any_order() {
    let pairs = [
        (Transfer, Split),
        (Transfer, Merge),
        (Transfer, Drain),
        (Transfer, Close),
        (Drain, Close),
    ];
    check(pairs.map(|(first, second)| Scope::of(2).asking(1, first).asking(0, second)));
}

/// Both commands announce themselves in the log, which gives this scope over nine million states.
#[test]
#[ignore = "slow; part of scripts/verify slow"]
fn drain_and_undrain_succeed_in_random_orders() {
    let scope = Scope::of(2).asking(1, Drain).asking(0, Undrain);
    for version in scope.versions() {
        if let Err(failure) = search::sample(&scope, version, 20_000) {
            panic!("version {version}: {failure}");
        }
    }
}

#[test]
#[ignore = "takes minutes; part of scripts/verify slow"]
fn operation_survives_several_faults() {
    let two = |operation| Scope::of(2).asking(0, operation);
    check([
        two(Transfer).hangs(2),
        two(Transfer).failures(1).crashes(1),
        two(Drain).crashes(1),
        two(Close).failures(1),
        two(Split).crashes(1),
        two(Merge).crashes(1),
    ]);
}

#[test]
#[ignore = "takes minutes; part of scripts/verify slow"]
fn restarts_succeed_in_any_order() {
    check([
        Scope::of(1).crashes(2).supervised(),
        Scope::of(1).asking(0, Split).crashes(1).supervised(),
        Scope::of(2).crashes(1).restarting(),
        Scope::of(2).asking(0, Close).supervised(),
    ]);
}

#[test]
#[ignore = "takes minutes; part of scripts/verify slow"]
fn three_brokers_survive_faults() {
    let three = |operation| Scope::of(3).asking(2, operation);
    check([
        three(Transfer).failures(2),
        three(Transfer).crashes(1),
        three(Drain).failures(1),
    ]);
}
