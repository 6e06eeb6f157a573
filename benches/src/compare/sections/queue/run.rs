//! Runs an identical workload on each of the compared channels.

use crate::compare::{Figure, Unit};
use std::thread;

/// How many items fit into each queue.
pub(super) const SIZE: usize = 1024;

/// How many queues share a limit.
pub(super) const QUEUES: usize = 8;

/// Puts an item into the channel; waits if there is no room.
pub(super) type Put = Box<dyn FnMut(u64) + Send>;

/// The two sides of a channel.
pub(super) struct Endpoints {
    /// Makes another producer.
    pub(super) put: Box<dyn Fn() -> Put + Send>,
    /// Takes an item; none once all producers are gone.
    pub(super) take: Box<dyn FnMut() -> Option<u64> + Send>,
}

/// Lets each producer put `count` numbers, and the consumer add them all.
pub(super) fn produce_and_consume(endpoints: Endpoints, producers: usize, count: usize) {
    let Endpoints { put, mut take } = endpoints;
    let puts: Vec<_> = (0..producers).map(|_| put()).collect();
    drop(put);
    let total = producers * count;
    let sum: u64 = thread::scope(|scope| {
        for mut put in puts {
            scope.spawn(move || (0..count as u64).for_each(&mut put));
        }
        (0..total).map(|_| take().unwrap()).sum()
    });
    let count = count as u64;
    assert_eq!(
        sum,
        producers as u64 * (count * count.saturating_sub(1) / 2)
    );
}

/// The part of its work that the slowest pair had done when the first pair was done.
pub(super) fn slowest_share(value: f64) -> Figure {
    ("slowest share", Unit::Count, value)
}
