//! A memory limit holds once the queues have adapted, however they are read.

use crate::{builder, grown};
use deedbook::channel::SubscriptionConfig;
use deedbook::receive::{Batch, MemoryLimit, Queue};
use deedbook::{Channel, Cluster, Follower};

const MIB: usize = 1 << 20;
const LIMIT: u64 = 64 << 20;

fn batched(limit: &MemoryLimit) -> Queue<usize> {
    builder().limit(limit).batch(Batch::default()).build()
}

/// Runs producers that are faster than their consumers. Returns the highest usage in the second
/// half of the turns.
fn lasting_usage(limit: &MemoryLimit, queues: &[Queue<usize>], item_bytes: usize) -> u64 {
    let mut usages = Vec::new();
    for _ in 0..200 {
        for queue in queues {
            while queue.try_put(item_bytes).is_ok() {}
        }
        usages.push(limit.used());
        for queue in queues {
            assert!(!queue.try_batch().unwrap().is_empty(), "a queue starves");
        }
    }
    usages.into_iter().skip(100).max().unwrap()
}

/// Checks that adapted queues exceed the limit by at most one item each. The put that crosses the
/// limit already has its permit.
fn assert_limit_holds(build: fn(&MemoryLimit) -> Queue<usize>) {
    for count in [1, 4, 30] {
        for item_bytes in [MIB / 16, MIB / 3, MIB] {
            let limit = MemoryLimit::new(LIMIT);
            let queues = Vec::from_iter((0..count).map(|_| build(&limit)));
            let used = lasting_usage(&limit, &queues, item_bytes);
            assert!(
                used <= LIMIT + (count * item_bytes) as u64,
                "{count} queues with items of {item_bytes} bytes hold {used}"
            );
        }
    }
}

#[test]
fn limit_holds_for_queues_sized_for_batches() {
    assert_limit_holds(batched);
}

#[test]
fn limit_holds_for_queues_that_grew_on_small_items() {
    assert_limit_holds(|limit| grown(builder().limit(limit), 1_000));
}

#[test]
fn batches_fill_again_once_items_are_small() {
    let limit = MemoryLimit::new(LIMIT);
    let queues = [batched(&limit)];
    lasting_usage(&limit, &queues, 4 * MIB);
    assert!(queues[0].size() <= 16);

    lasting_usage(&limit, &queues, 1);
    while queues[0].try_put(1).is_ok() {}
    assert_eq!(queues[0].try_batch().unwrap().len(), 100);
}

/// A subscription's queue counts among those that share a limit for as long as it is allocated, and
/// their number determines how much each reserves in advance.
#[test]
fn dropped_subscriptions_are_freed_in_a_quiet_cluster() {
    let limit = MemoryLimit::new(LIMIT);
    let reserve_of_a_new_queue = || {
        let queue = builder().limit(&limit).build();
        queue.put(1).unwrap();
        limit.used()
    };
    let alone = reserve_of_a_new_queue();

    let cluster = Cluster::memory();
    let follower = Follower::open(&cluster).unwrap();
    let broker = Channel::join(cluster, "a:1".parse().unwrap());
    let broker = broker.start().unwrap();
    let mut config = SubscriptionConfig::default();
    config.limit = Some(limit.clone());
    let subscribe = |_| [follower.subscribe(&config), broker.subscribe_with(&config)];
    let subscriptions = Vec::from_iter((0..100).map(subscribe));
    assert!(reserve_of_a_new_queue() < alone);

    drop(subscriptions);
    assert_eq!(reserve_of_a_new_queue(), alone);
}
