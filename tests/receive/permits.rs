//! Returned permits: none is lost, and none counts twice.

use crate::builder;
use deedbook::receive::Queue;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// A queue, and the number of permits that were granted after the initial ones.
fn queue_with_grant_counter(size: usize) -> (Queue<usize>, Arc<AtomicUsize>) {
    let granted = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&granted);
    let on_grant = move |permits| {
        count.fetch_add(permits, Ordering::SeqCst);
    };
    let queue = builder()
        .remote(on_grant)
        .size_min(size)
        .size_max(size)
        .build();
    assert_eq!(granted.swap(0, Ordering::SeqCst), size);
    (queue, granted)
}

/// The permits add up to the queue's size, whether `skip` or `restart` comes first.
#[test]
fn permit_returned_during_reconnect_counts_once() {
    let (queue, granted) = queue_with_grant_counter(4);
    for round in 0..100 {
        queue.try_put(1).unwrap();
        std::thread::scope(|scope| {
            scope.spawn(|| queue.skip(1));
            scope.spawn(|| queue.restart());
        });
        let status = queue.status();
        assert_eq!(status.len, 1);
        // The skipped permit may be withheld until half the size has been used.
        assert!(
            (2..=3).contains(&status.permits),
            "round {round}: {status:?}"
        );
        queue.restart();
        assert_eq!(queue.status().permits, 3, "round {round}");
        assert_eq!(queue.try_take(), Ok(Some(1)));
        queue.restart();
        granted.store(0, Ordering::SeqCst);
    }
}

/// Eight threads return a thousand permits each. None is lost.
#[test]
fn concurrent_permit_returns_add_up() {
    let (queue, granted) = queue_with_grant_counter(16_000);
    std::thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| (0..1_000).for_each(|_| queue.skip(1)));
        }
    });
    assert_eq!(granted.load(Ordering::SeqCst), 8_000);
    assert_eq!(queue.status().permits, 16_000);
}

#[test]
fn unreadable_messages_return_their_permits() {
    let (queue, granted) = queue_with_grant_counter(10);
    queue.skip(5);
    queue.skip(5);
    assert_eq!(granted.swap(0, Ordering::SeqCst), 10);
    queue.skip(5);
    assert_eq!(granted.load(Ordering::SeqCst), 5);
}
