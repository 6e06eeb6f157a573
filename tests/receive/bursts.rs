//! The memory limit holds when queues that grew at different times all fill up at once.

use crate::builder;
use deedbook::receive::{Batch, MemoryLimit, Queue};

const ITEM: usize = 1_000;
const LIMIT: usize = 1_000 * ITEM;

fn remote(limit: &MemoryLimit) -> Queue<usize> {
    builder().limit(limit).remote(|_| {}).build()
}

fn fill(queue: &Queue<usize>) {
    while queue.try_put(ITEM).is_ok() {}
}

/// Lets a queue grow as far as it may, and leaves it empty.
fn burst(queue: &Queue<usize>) {
    for _ in 0..12 {
        fill(queue);
        assert!(!queue.is_empty(), "a queue starves");
        while queue.try_take().unwrap().is_some() {}
    }
}

/// Checks that queues which all fill up stay within the limit plus their guarantees. However full
/// the limit is, each queue has room for two items, and for half of its fair share.
fn assert_limit_holds(build: fn(&MemoryLimit) -> Queue<usize>) {
    for count in [3, 20, 100] {
        let limit = MemoryLimit::new(LIMIT as u64);
        // Consumers connect one after another, so the first ones have the largest fair shares.
        let queues = Vec::from_iter((0..count).map(|_| build(&limit)).inspect(burst));
        queues.iter().for_each(fill);
        let held: usize = queues.iter().map(|queue| queue.status().bytes).sum();
        let guaranteed: usize = (1..=count).map(|queues| LIMIT * 3 / 4 / queues / 2).sum();
        assert!(
            held <= LIMIT + guaranteed + 2 * count * ITEM,
            "{count} queues hold {held}"
        );
    }
}

#[test]
fn limit_holds_for_remote_producers() {
    assert_limit_holds(remote);
}

#[test]
fn limit_holds_for_local_producers() {
    assert_limit_holds(|limit| builder().limit(limit).build());
}

fn remote_with_batches(limit: &MemoryLimit) -> Queue<usize> {
    let builder = builder().batch(Batch::default());
    builder.limit(limit).remote(|_| {}).build()
}

#[test]
fn initial_permits_for_batches_fit_in_the_limit() {
    for (count, item) in [(1_000, 4 << 10), (2, 1 << 20)] {
        let limit = MemoryLimit::new(64 << 20);
        let queues = Vec::from_iter((0..count).map(|_| remote_with_batches(&limit)));
        for queue in &queues {
            while queue.try_put(item).is_ok() {}
            assert!(!queue.is_empty(), "a queue starves");
        }
        assert!(limit.used() <= 64 << 20, "{} MiB", limit.used() >> 20);
    }
}

#[test]
fn first_batch_can_fill_at_once_without_a_limit() {
    let queue = remote_with_batches(&MemoryLimit::unlimited());
    assert_eq!(queue.status().permits, 2 * 100 - 2);
}

/// The longest of 50 batches. The producer uses all its permits before each.
fn longest_batch(queue: &Queue<usize>, produce: fn(&Queue<usize>)) -> usize {
    let lengths = (0..50).map(|_| {
        produce(queue);
        queue.try_batch().unwrap().len()
    });
    lengths.max().unwrap()
}

#[test]
fn batches_become_full_beside_unused_queues() {
    let limit = MemoryLimit::new(LIMIT as u64);
    let queues = Vec::from_iter((0..100).map(|_| remote_with_batches(&limit)));
    assert_eq!(longest_batch(&queues[99], fill), 100);
}

#[test]
fn batches_become_full_beside_a_large_reservation() {
    let limit = MemoryLimit::new(64 << 20);
    let _held = limit.try_reserve(50 << 20).unwrap();
    assert_eq!(longest_batch(&remote_with_batches(&limit), fill), 100);
}

#[test]
fn batches_become_full_although_the_last_permit_is_always_skipped() {
    let queue = remote_with_batches(&MemoryLimit::new(LIMIT as u64));
    let produce = |queue: &Queue<usize>| {
        while queue.status().permits > 1 {
            queue.try_put(ITEM).unwrap();
        }
        queue.skip(1);
    };
    assert_eq!(longest_batch(&queue, produce), 100);
}

#[test]
fn single_queue_grants_no_more_than_the_limit() {
    let queue = remote(&MemoryLimit::new(100 * ITEM as u64));
    for _ in 0..12 {
        burst(&queue);
        assert!((32..=100).contains(&queue.status().permits));
    }
}

#[test]
fn busy_queue_makes_room_for_later_ones() {
    let limit = MemoryLimit::new(LIMIT as u64);
    let queues = Vec::from_iter((0..10).map(|_| remote(&limit)).inspect(burst));
    for _ in 0..3 {
        queues.iter().for_each(burst);
    }
    // A fair share is 75 items, and a queue grows only by doubling.
    for queue in &queues {
        assert!((38..=150).contains(&queue.size()), "{queues:?}");
    }
}

#[test]
fn idle_queues_do_not_starve_a_later_one() {
    let limit = MemoryLimit::new(LIMIT as u64);
    let _idle = Vec::from_iter((0..19).map(|_| remote(&limit)).inspect(burst));
    let later = remote(&limit);
    for _ in 0..12 {
        while later.try_put(10).is_ok() {}
        while later.try_take().unwrap().is_some() {}
    }
    // Half of its fair share is 1,875 of these items, which exceeds the maximum size.
    assert_eq!(later.size(), 1_000);
}

#[test]
fn every_queue_reaches_half_of_its_fair_share_beside_idle_ones() {
    for count in [6, 12, 25, 50, 120] {
        let limit = MemoryLimit::new(LIMIT as u64);
        let queues = Vec::from_iter((0..count).map(|_| remote(&limit)));
        queues.iter().for_each(burst);
        let smallest = queues.iter().map(Queue::size).min().unwrap();
        assert!(smallest >= 750 / count / 2, "{smallest} among {count}");

        // The guarantees add up to half of 75 % of the limit.
        queues.iter().for_each(fill);
        let held: usize = queues.iter().map(|queue| queue.status().bytes).sum();
        assert!(held <= LIMIT + LIMIT * 3 / 8, "{count} queues hold {held}");
    }
}

#[test]
fn memory_limit_counts_the_data_that_items_point_to() {
    let limit = MemoryLimit::new(100 * ITEM as u64);
    let queue = Queue::builder()
        .memory_limit(&limit, Vec::len)
        .remote(|_| {})
        .build();
    for _ in 0..12 {
        while queue.try_put(vec![0_u8; ITEM]).is_ok() {}
        assert_eq!(limit.used(), (queue.len() * ITEM) as u64);
        assert!(queue.len() <= 100, "{queue:?}");
        while queue.try_take().unwrap().is_some() {}
    }
}

#[test]
fn ended_queues_return_their_permits() {
    let limit = MemoryLimit::new(LIMIT as u64);
    let mut ended = Vec::new();
    for round in 0..4 {
        let queue = remote(&limit);
        burst(&queue);
        assert_eq!(queue.size(), 512, "the last power of two below 75 %");
        match round {
            0 => queue.close(),
            1 => queue.finish(),
            _ => continue,
        }
        ended.push(queue);
    }
}
