//! The names of brokers that have left do not accumulate (I14).

use super::{owned_log, restart_a};
use crate::support::*;
use deedbook::log::file::FileLogBuilder;
use deedbook::ownership_log::{Error, Step};
use deedbook::storage::MemoryStorage;
use deedbook::{BrokerId, BundleId, Cuts, NextState, OwnershipLog};
use std::ops::Range;
use std::sync::Arc;

fn pods(numbers: Range<usize>) -> Vec<BrokerId> {
    numbers
        .map(|number| broker(&format!("pod-{number}")))
        .collect()
}

/// Lets each broker decline a free bundle, which leaves only its name behind.
fn come_and_go(
    log: &mut OwnershipLog,
    bundle: &BundleId,
    brokers: &[BrokerId],
) -> Result<(), Error> {
    let steps = brokers.iter().flat_map(|to| {
        [NextState::Assigning { to }, NextState::Free].map(|next| Step::new(to, bundle, next))
    });
    let verdicts = log.append_batch(steps)?;
    assert_eq!(verdicts.len(), 2 * brokers.len());
    assert!(verdicts.iter().all(Result::is_ok));
    Ok(())
}

#[test]
fn snapshot_does_not_grow_with_the_names_of_former_brokers() {
    let directory = tempfile::tempdir().unwrap();
    // `a` is older than all the others, and keeps a bundle throughout.
    let (mut log, bundles) = owned_log(directory.path(), 2);
    log.unload(&bundles[1]).unwrap();
    let mut sizes = Vec::new();
    for deploy in pods(1_000..3_400).chunks(300) {
        come_and_go(&mut log, &bundles[1], deploy).unwrap();
        let digest = log.view().digest();
        sizes.push(log.compact().unwrap().bytes_written);
        log.rebuild().unwrap();
        assert_eq!(log.view().digest(), digest);
    }
    assert!(sizes.iter().all(|size| *size < 2 * sizes[0]), "{sizes:?}");
    assert!(log.view().facts().namespaces.keys().eq([&namespace("t/n")]));
    log.transfer(&bundles[0], &broker("pod-1000")).unwrap();
    log.ensure_namespace(&namespace("t/other"), None).unwrap();
}

#[test]
fn old_holders_keep_their_rows_and_verdicts() {
    let [a, b, c] = ["a", "b", "c"].map(broker);
    let directory = tempfile::tempdir().unwrap();
    let (mut log, bundles) = owned_log(directory.path(), 4);
    let [of_restarted, owned, releasing, free] = &bundles.try_into().unwrap();
    log.transfer(owned, &b).unwrap();
    log.transfer(releasing, &c).unwrap();
    log.append(&c, releasing, NextState::Releasing { to: None })
        .unwrap()
        .unwrap();
    log.unload(free).unwrap();
    drop(log);
    restart_a(directory.path());

    let mut log = OwnershipLog::open(directory.path()).unwrap();
    let before = log.view().clone();
    come_and_go(&mut log, free, &pods(0..500)).unwrap();
    log.rebuild().unwrap();
    assert!(log.view().facts().sessions.len() < 10);
    assert!(
        before
            .difference(log.view())
            .iter()
            .all(|change| change.bundle == *free)
    );

    // Only a broker that has restarted can reclaim its bundle, which changes the fencing token.
    log.append(&a, of_restarted, NextState::Owned)
        .unwrap()
        .unwrap();
    log.append(&b, owned, NextState::Owned)
        .unwrap()
        .unwrap_err();
    let changes = log.append(&c, releasing, NextState::Free).unwrap().unwrap();
    assert_eq!(changes[0].before.as_ref(), before.get(releasing));
}

/// Creates a namespace, and assigns one bundle to each of `owners`. Returns one further bundle,
/// which is free.
fn give_one_bundle_each(log: &mut OwnershipLog, owners: &[BrokerId]) -> BundleId {
    let cuts = Cuts::bundles(owners.len() as u32 + 1);
    let mut bundles = log.ensure_namespace(&namespace("t/n"), cuts).unwrap();
    let steps = owners.iter().zip(&bundles).flat_map(|(to, bundle)| {
        [NextState::Assigning { to }, NextState::Owned].map(|next| Step::new(to, bundle, next))
    });
    log.append_batch(steps).unwrap();
    bundles.pop().unwrap()
}

#[test]
fn crash_while_names_are_removed_loses_no_session_of_an_owner() {
    let owners = ["a", "b"].map(broker);
    let open = |storage: &MemoryStorage| {
        OwnershipLog::with_builder(FileLogBuilder::on(Arc::new(storage.clone()))).unwrap()
    };
    for operations in 1.. {
        let storage = MemoryStorage::new();
        let mut log = open(&storage);
        let free = give_one_bundle_each(&mut log, &owners);
        let sessions = log.view().facts().sessions.clone();

        let halt = storage.operation_count() + operations;
        storage.halt_at(halt);
        let result = come_and_go(&mut log, &free, &pods(0..500));
        let has_halted = storage.operation_count() >= halt;
        let reopened = open(&storage.crash(|_| false));
        let kept = &reopened.view().facts().sessions;
        assert!(
            owners
                .iter()
                .all(|owner| kept.get(owner) == sessions.get(owner))
        );
        assert!(reopened.view().rows().eq(log.view().rows()), "{result:?}");
        if !has_halted {
            assert!(!kept.contains_key(&broker("pod-0")));
            break;
        }
    }
}

#[test]
fn departed_brokers_are_kept_while_many_older_brokers_own_bundles() {
    for (count, is_forgotten) in [(2_000, true), (2_001, false)] {
        let owners = pods(1_000..1_000 + count);
        let mut log = OwnershipLog::memory();
        let free = give_one_bundle_each(&mut log, &owners);
        come_and_go(&mut log, &free, &pods(0..500)).unwrap();
        let kept = &log.view().facts().sessions;
        assert!(owners.iter().all(|owner| kept.contains_key(owner)));
        assert_eq!(kept.contains_key(&broker("pod-0")), !is_forgotten);
    }
}
