//! Goal: a batch ends by count, by bytes or by time, whichever comes first, in every form. Method:
//! queues where one limit of the batch is near and the others are far.

use crate::{WakeCounter, builder, grow, poll_once};
use deedbook::receive::{Batch, Closed, MemoryLimit, Queue};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

fn queue(count_max: usize, bytes_max: usize, wait: Duration) -> Queue<usize> {
    let batch = Batch {
        count_max,
        bytes_max,
        wait,
    };
    builder().batch(batch).size_min(20).build()
}

#[test]
fn batch_completes_at_its_count_limit() {
    let queue = queue(3, 1_000, Duration::MAX);
    (0..7).for_each(|item| queue.try_put(item).unwrap());
    assert_eq!(queue.take_batch().unwrap(), [0, 1, 2]);
    assert_eq!(queue.try_batch().unwrap(), [3, 4, 5]);
    assert_eq!(queue.try_batch().unwrap(), [6]);
    assert_eq!(queue.try_batch(), Ok(Vec::new()));
}

#[test]
fn batch_completes_at_its_byte_limit_and_large_items_come_alone() {
    let queue = queue(100, 10, Duration::MAX);
    [4, 6, 5, 4, 2, 30, 1, 11]
        .iter()
        .for_each(|item| queue.try_put(*item).unwrap());
    for expected in [&[4, 6][..], &[5, 4], &[2], &[30], &[1], &[11]] {
        assert_eq!(queue.take_batch().unwrap(), expected);
    }
}

#[test]
fn batch_is_returned_incomplete_at_its_timeout() {
    let queue = queue(10, 1_000, Duration::from_millis(1));
    assert_eq!(queue.take_batch(), Ok(Vec::new()));
    queue.try_put(1).unwrap();
    assert_eq!(queue.take_batch().unwrap(), [1]);
}

/// A task that awaits a batch is woken once the batch is complete, not for each item.
#[test]
fn awaited_batch_wakes_its_task_once() {
    let queue = queue(3, 1_000, Duration::MAX);
    let wakes = Arc::new(WakeCounter::default());
    let waker = Waker::from(Arc::clone(&wakes));
    let mut context = Context::from_waker(&waker);
    let mut batch = pin!(queue.batch_async());
    assert!(batch.as_mut().poll(&mut context).is_pending());
    (0..2).for_each(|item| queue.try_put(item).unwrap());
    assert_eq!(wakes.count(), 0);
    queue.try_put(2).unwrap();
    assert_eq!(wakes.count(), 1);
    assert_eq!(
        batch.as_mut().poll(&mut context),
        Poll::Ready(Ok(vec![0, 1, 2]))
    );
    assert_eq!(queue.status().takers, 0);
}

/// A queue that is smaller than a batch grows while a consumer waits for one.
#[test]
fn waiting_batch_grows_the_queue() {
    let batch = Batch {
        count_max: 5,
        wait: Duration::MAX,
        ..Batch::default()
    };
    let queue = builder().batch(batch).size_max(100).build();
    assert_eq!(queue.size(), 8, "twice the batch, less two");
    (0..3).for_each(|item| queue.try_put(item).unwrap());
    (0..3).for_each(|item| assert_eq!(queue.try_take(), Ok(Some(item))));
    // Three permits are withheld and five are granted. Those five make a batch and fill the queue.
    let mut waiting = queue.batch_async();
    assert!(poll_once(&mut waiting).is_pending());
    (0..5).for_each(|item| queue.try_put(item).unwrap());
    assert!(queue.try_put(5).is_err());
    assert_eq!(
        poll_once(&mut waiting),
        Poll::Ready(Ok(vec![0, 1, 2, 3, 4]))
    );
    assert_eq!(
        queue.size(),
        8,
        "the batch was full, so there was no demand"
    );
}

/// Memory is too short for the queue to grow to the size of a batch. The batch ends with what fits.
#[test]
fn batch_completes_when_memory_prevents_growth() {
    let limit = MemoryLimit::new(100);
    let _held = limit.try_reserve(80).unwrap();
    let batch = Batch {
        count_max: 10,
        wait: Duration::MAX,
        ..Batch::default()
    };
    let queue = builder().batch(batch).limit(&limit).size_max(4).build();
    let mut waiting = queue.batch_async();
    assert!(poll_once(&mut waiting).is_pending());
    (0..4).for_each(|_| queue.try_put(0).unwrap());
    assert_eq!(poll_once(&mut waiting), Poll::Ready(Ok(vec![0; 4])));
}

#[test]
fn closing_the_queue_completes_batches() {
    let queue = queue(10, 1_000, Duration::MAX);
    let mut waiting = queue.batch_async();
    assert!(poll_once(&mut waiting).is_pending());
    queue.try_put(7).unwrap();
    queue.finish();
    assert_eq!(poll_once(&mut waiting), Poll::Ready(Ok(vec![7])));
    assert_eq!(queue.take_batch(), Err(Closed));
    assert_eq!(queue.try_batch(), Err(Closed));
}

/// A batch of one item needs no larger queue than a single item.
#[test]
fn minimum_size_fits_a_batch() {
    for (count_max, expected) in [(0, 1), (1, 1), (2, 2), (3, 4), (5, 8), (600, 1_000)] {
        let batch = Batch {
            count_max,
            ..Batch::default()
        };
        let queue = builder().batch(batch).build();
        assert_eq!(queue.size(), expected, "batches of {count_max}");
        grow(&queue);
    }
}
