//! Goal: reservations end, in order, and all memory is released, even if waits were dropped.
//! Method: the limit alone, with futures that are polled by hand, and threads.

use crate::{WakeCounter, poll_once};
use deedbook::receive::{MemoryLimit, Queue};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

/// A reservation that is larger than the whole limit succeeds while the use is at most the limit.
/// The others wait for it.
#[test]
fn reservation_larger_than_the_limit_succeeds_and_blocks_others() {
    let limit = MemoryLimit::new(100);
    let small = limit.try_reserve(100).unwrap();
    let large = limit.try_reserve(1_000).unwrap();
    assert_eq!(limit.usage_percent(), 1_100.0);
    assert!(limit.try_reserve(0).is_none());
    drop(small);
    assert!(limit.try_reserve(1).is_none());
    drop(large);
    assert!(limit.try_reserve(1).is_some());
    assert_eq!(limit.used(), 0);
}

/// No reservation overtakes another: neither a small one a large one, nor a new one at the moment
/// when memory is released.
#[test]
fn waiters_are_served_in_order_regardless_of_size() {
    let limit = MemoryLimit::new(10);
    let held = limit.try_reserve(11).unwrap();
    let mut first = limit.reserve_async(50);
    let mut second = limit.reserve_async(1);
    let mut third = limit.reserve_async(1);
    for waiter in [&mut first, &mut second, &mut third] {
        assert!(poll_once(waiter).is_pending());
    }
    drop(held);
    assert!(
        limit.try_reserve(0).is_none(),
        "the memory is already granted"
    );
    assert!(poll_once(&mut second).is_pending());
    let Poll::Ready(first) = poll_once(&mut first) else {
        panic!("the first one is served first");
    };
    assert_eq!((limit.used(), limit.waiting()), (50, 2));
    drop(first);
    assert!(poll_once(&mut third).is_ready());
    assert!(poll_once(&mut second).is_ready());
    assert_eq!((limit.used(), limit.waiting()), (0, 0));
}

/// A wait that is dropped takes nothing, whether before or after it got its memory.
#[test]
fn cancelled_waiter_reserves_nothing() {
    let limit = MemoryLimit::new(10);
    let held = limit.try_reserve(11).unwrap();
    let mut never = limit.reserve_async(5);
    let mut served = limit.reserve_async(20);
    let mut last = limit.reserve_async(3);
    let wakes = Arc::new(WakeCounter::default());
    let waker = Waker::from(Arc::clone(&wakes));
    for waiter in [&mut never, &mut served, &mut last] {
        let mut context = Context::from_waker(&waker);
        assert!(pin!(waiter).poll(&mut context).is_pending());
    }
    drop(never);
    drop(held);
    assert_eq!((limit.used(), wakes.count()), (20, 1));
    drop(served);
    assert_eq!(
        (limit.used(), wakes.count()),
        (3, 2),
        "the next one gets it"
    );
    assert!(poll_once(&mut last).is_ready());
    assert_eq!((limit.used(), limit.waiting()), (0, 0));
}

#[test]
fn blocked_threads_get_released_memory() {
    let limit = MemoryLimit::new(100);
    let held = limit.try_reserve(101).unwrap();
    assert!(limit.reserve_for(1, Duration::from_millis(1)).is_none());
    assert_eq!((limit.used(), limit.waiting()), (101, 0));
    std::thread::scope(|scope| {
        let waiters: Vec<_> = (0..3)
            .map(|_| scope.spawn(|| limit.reserve_for(1, Duration::MAX)))
            .collect();
        while limit.waiting() < 3 {
            std::thread::yield_now();
        }
        drop(held);
        let got: Vec<_> = waiters
            .into_iter()
            .map(|waiter| waiter.join().unwrap())
            .collect();
        assert!(got.iter().all(Option::is_some));
        assert_eq!(limit.used(), 3);
    });
    assert_eq!(limit.used(), 0);
}

#[test]
fn unlimited_reservations_never_wait() {
    let limit = MemoryLimit::unlimited();
    let _held: Vec<_> = (0..10)
        .map(|_| limit.try_reserve(u64::MAX / 100).unwrap())
        .collect();
    assert_eq!(limit.usage_percent(), 0.0);
    assert!(limit.used() > 0);
}

/// Two queues share a limit. The first one has taken most of the memory for growing. It shrinks in
/// favour of the second one, until both have their share.
#[test]
fn late_queue_gets_its_fair_share() {
    let limit = MemoryLimit::new(100);
    let queue = || {
        Queue::builder()
            .size_max(128)
            .weigh(|_: &()| 1)
            .limit(&limit)
    };
    let early = queue().build();
    let late = queue().build();
    // Fill the queue, then take everything.
    let fill = |queue: &Queue<()>| while queue.try_put(()).is_ok() {};
    let drain = |queue: &Queue<()>| while queue.try_take() != Ok(None) {};
    while early.size() < 64 {
        fill(&early);
        drain(&early);
    }
    let held = limit.try_reserve(11).unwrap();
    fill(&early);
    assert_eq!((limit.used(), late.size()), (75, 1));
    let mut rounds = 0;
    while late.size() < early.size() {
        // The first one is full whenever the second one is filled.
        fill(&late);
        drain(&late);
        let half = early.size() / 2;
        (0..half).for_each(|_| early.try_take().unwrap().unwrap());
        fill(&early);
        rounds += 1;
        assert!(rounds < 100, "{:?} {:?}", early.status(), late.status());
    }
    assert_eq!((early.size(), late.size()), (32, 32));
    drop(held);
}
