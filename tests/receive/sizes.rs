//! How the size follows the consumer. Steps and sizes are those of Apache Pulsar's consumers.

use crate::{builder, grow, grown, poll_once, queues_sharing_limit};
use deedbook::receive::{Batch, MemoryLimit, Queue};
use std::task::Poll;

/// A queue for a remote producer that has grown to this size.
fn queue(size_min: usize, size_max: usize, size: usize, batch: Option<Batch>) -> Queue<usize> {
    let mut queue = builder()
        .remote(|_| {})
        .size_min(size_min)
        .size_max(size_max);
    if let Some(batch) = batch {
        queue = queue.batch(batch);
    }
    let queue = queue.build();
    while queue.size() < size {
        grow(&queue);
    }
    assert_eq!(queue.size(), size, "doubling skips this size");
    queue
}

fn send(queue: &Queue<usize>, count: usize) {
    (0..count).for_each(|_| queue.try_put(1).unwrap());
}

fn receive(queue: &Queue<usize>, count: usize) {
    (0..count).for_each(|_| assert_eq!(queue.try_take(), Ok(Some(1))));
}

#[test]
fn queue_grows_when_a_reader_waits_after_it_was_full() {
    let one = queue(1, 3, 1, None);
    send(&one, 1);
    assert!(one.status().was_full);
    receive(&one, 1);
    assert_eq!(one.try_take(), Ok(None));
    assert_eq!((one.size(), one.status().was_full), (2, false));

    let parts = queue(3, 10, 6, None);
    send(&parts, 6);
    receive(&parts, 6);
    assert_eq!(parts.try_take(), Ok(None));
    assert_eq!(parts.size(), 10);
}

#[test]
fn queue_keeps_its_size_while_no_reader_waits() {
    for (size_min, size_max, size) in [(1, 3, 2), (3, 10, 6)] {
        let queue = queue(size_min, size_max, size, None);
        for _ in 0..5 {
            send(&queue, size);
            assert!(queue.status().was_full);
            receive(&queue, size);
            assert_eq!(queue.size(), size);
        }
    }
}

#[test]
fn queue_starts_at_batch_size_and_grows_for_a_waiting_batch() {
    let batch = Batch {
        count_max: 5,
        ..Batch::default()
    };
    let queue = queue(1, 20, 8, Some(batch));
    for _ in 0..10 {
        send(&queue, 5);
        let Poll::Ready(batch) = poll_once(&mut queue.batch_async()) else {
            panic!("a batch is there");
        };
        assert_eq!((batch.unwrap().len(), queue.size()), (5, 8));
    }
    send(&queue, 8);
    assert!(poll_once(&mut queue.batch_async()).is_ready());
    assert!(poll_once(&mut queue.batch_async()).is_pending());
    assert_eq!(queue.size(), 16);
}

/// Ten kilobytes for two consumers, each of which gets messages of three kilobytes.
#[test]
fn queues_shrink_above_the_memory_limit() {
    let limit = MemoryLimit::new(10_240);
    let large = grown(builder().remote(|_| {}).limit(&limit), 10);
    let small = builder().remote(|_| {}).limit(&limit).build();
    (0..5).for_each(|_| large.try_put(3_000).unwrap());
    small.try_put(3_000).unwrap();
    assert!(limit.usage_percent() > 100.0);
    assert_eq!(large.size(), 5);
    assert_eq!(small.try_take(), Ok(Some(3_000)));
    assert!(small.status().was_full);
    assert!(poll_once(&mut small.take_async()).is_pending());
    assert_eq!(small.size(), 1);
}

#[test]
fn two_clients_share_one_memory_limit() {
    let (limit, [c1, c2]) = queues_sharing_limit(300, 1_000);
    for queue in [&c1, &c2] {
        assert_eq!(queue.size(), 1);
        queue.try_put(100).unwrap();
        assert!(queue.status().was_full);
        assert_eq!(queue.try_take(), Ok(Some(100)));
        assert_eq!(queue.size(), 1);
        assert!(poll_once(&mut queue.take_async()).is_pending());
        assert_eq!(queue.size(), 2);
    }

    // Another queue beside one that uses all of the memory.
    let c3 = builder().limit(&limit).build();
    c1.try_put(100).unwrap();
    c1.try_put(200).unwrap();
    assert_eq!(limit.usage_percent(), 100.0);
    for _ in 0..3 {
        assert!(poll_once(&mut c3.take_async()).is_pending());
        c3.try_put(100).unwrap();
        assert_eq!(c3.try_take(), Ok(Some(100)));
        assert_eq!(c3.size(), 1);
    }
    assert!(c3.status().was_full);

    c1.close();
    assert_eq!(limit.used(), 0);
    assert!(poll_once(&mut c3.take_async()).is_pending());
    assert_eq!(c3.size(), 2);
    c3.try_put(100).unwrap();
    c3.close();
    assert_eq!(limit.used(), 0);
}
