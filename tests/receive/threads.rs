//! Goal: on real threads no item is lost, duplicated or overtaken, and all memory is released.
//! Method: producers and consumers that count, with small queues, so that they wait for each other
//! all the time. (`tests/concurrency` tests many schedules of a few threads.)

use crate::builder;
use deedbook::receive::{Batch, MemoryLimit, Queue};
use std::collections::BTreeMap;
use std::thread;
use std::time::Duration;

const PER_PRODUCER: usize = 2_000;

/// Takes items until the queue ends. `form` selects the method: 0 is `take`, 1 is `take_for`, and
/// any other is `take_batch`.
fn consume(queue: &Queue<usize>, form: usize) -> Vec<usize> {
    let mut received = Vec::new();
    match form {
        0 => received.extend(std::iter::from_fn(|| queue.take().ok())),
        1 => {
            while let Ok(item) = queue.take_for(Duration::from_secs(60)) {
                received.extend(item);
            }
        }
        _ => {
            while let Ok(batch) = queue.take_batch() {
                received.extend(batch);
            }
        }
    }
    received
}

#[test]
fn items_are_delivered_once_and_in_order() {
    for (producers, consumers, size_max) in [(1, 1, 1), (3, 1, 2), (1, 3, 64), (3, 3, 1_000)] {
        let limit = MemoryLimit::new(1 << 30);
        let batch = Batch {
            count_max: 5,
            wait: Duration::from_millis(1),
            ..Batch::default()
        };
        let queue = builder()
            .limit(&limit)
            .batch(batch)
            .size_max(size_max)
            .build();
        let received: Vec<Vec<usize>> = thread::scope(|scope| {
            let taking: Vec<_> = (0..consumers)
                .map(|form| {
                    scope.spawn({
                        let queue = queue.clone();
                        move || consume(&queue, form)
                    })
                })
                .collect();
            let putting: Vec<_> = (0..producers)
                .map(|producer| {
                    scope.spawn({
                        let queue = queue.clone();
                        move || {
                            for count in 0..PER_PRODUCER {
                                queue.put(producer * PER_PRODUCER + count).unwrap();
                            }
                        }
                    })
                })
                .collect();
            putting
                .into_iter()
                .for_each(|putting| putting.join().unwrap());
            queue.finish();
            taking
                .into_iter()
                .map(|taking| taking.join().unwrap())
                .collect()
        });
        for items in &received {
            let mut last = BTreeMap::new();
            for item in items {
                let before = last.insert(item / PER_PRODUCER, *item);
                assert!(before < Some(*item), "items of one producer stay in order");
            }
        }
        let mut all: Vec<_> = received.concat();
        all.sort_unstable();
        assert!(all.iter().copied().eq(0..producers * PER_PRODUCER));
        assert_eq!(limit.used(), 0);
        assert!(queue.size() <= size_max);
    }
}
