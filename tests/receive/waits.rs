//! Goal: every wait for a queue ends, and a dropped wait loses no wake-up. Method: futures polled
//! by hand, one wake-up at a time.

use crate::{WakeCounter, builder, poll_once};
use deedbook::receive::{Closed, Ended, PutError, Queue};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

fn poll<F: Future + Unpin>(future: &mut F, wakes: &Arc<WakeCounter>) -> Poll<F::Output> {
    let waker = Waker::from(Arc::clone(wakes));
    std::pin::Pin::new(future).poll(&mut Context::from_waker(&waker))
}

#[test]
fn put_wakes_one_waiting_task() {
    let queue = builder().size_min(4).build();
    let first_wakes = Arc::default();
    let second_wakes = Arc::default();
    let mut first = queue.take_async();
    let mut second = queue.take_async();
    assert!(poll(&mut first, &first_wakes).is_pending());
    assert!(
        poll(&mut first, &first_wakes).is_pending(),
        "polled twice, it waits once"
    );
    assert!(poll(&mut second, &second_wakes).is_pending());
    assert_eq!(queue.status().takers, 2);
    queue.try_put(5).unwrap();
    assert_eq!((first_wakes.count(), second_wakes.count()), (1, 0));
    assert_eq!(poll(&mut first, &first_wakes), Poll::Ready(Ok(5)));
    queue.try_put(6).unwrap();
    assert_eq!(poll(&mut second, &second_wakes), Poll::Ready(Ok(6)));
}

/// A task was woken for an item and is dropped before taking it. The next task is woken.
#[test]
fn cancelled_take_passes_its_wakeup_on() {
    let queue = builder().size_min(4).build();
    let first_wakes = Arc::default();
    let second_wakes = Arc::default();
    let mut first = queue.take_async();
    let mut second = queue.take_async();
    assert!(poll(&mut first, &first_wakes).is_pending());
    assert!(poll(&mut second, &second_wakes).is_pending());
    queue.try_put(5).unwrap();
    assert_eq!(second_wakes.count(), 0);
    drop(first);
    assert_eq!(second_wakes.count(), 1);
    assert_eq!(poll(&mut second, &second_wakes), Poll::Ready(Ok(5)));
    assert_eq!(queue.status().takers, 0);
}

/// A task was woken for a permit and is dropped before using it. The next task is woken.
#[test]
fn cancelled_put_passes_its_wakeup_on() {
    let queue = builder().build();
    queue.try_put(1).unwrap();
    let first_wakes = Arc::default();
    let second_wakes = Arc::default();
    let mut first = queue.put_async(2);
    let mut second = queue.put_async(3);
    assert!(poll(&mut first, &first_wakes).is_pending());
    assert!(poll(&mut second, &second_wakes).is_pending());
    assert_eq!(queue.status().putters, 2);
    assert_eq!(queue.try_take(), Ok(Some(1)));
    assert_eq!((first_wakes.count(), second_wakes.count()), (1, 0));
    drop(first);
    assert_eq!(second_wakes.count(), 1);
    assert_eq!(poll(&mut second, &second_wakes), Poll::Ready(Ok(())));
    assert_eq!((queue.try_take(), queue.status().putters), (Ok(Some(3)), 0));
}

/// A producer that waits can continue once the queue has grown.
#[test]
fn growth_wakes_producers() {
    let queue = builder().build();
    queue.try_put(1).unwrap();
    assert_eq!(queue.try_take(), Ok(Some(1)));
    queue.try_put(2).unwrap();
    let wakes = Arc::default();
    let mut put = queue.put_async(3);
    assert!(poll(&mut put, &wakes).is_pending());
    assert_eq!(queue.try_take(), Ok(Some(2)));
    assert_eq!(poll(&mut put, &wakes), Poll::Ready(Ok(())));
    assert_eq!(queue.try_take(), Ok(Some(3)));
    assert_eq!(queue.try_take(), Ok(None));
    assert_eq!(queue.size(), 2);
}

#[test]
fn closing_ends_every_wait() {
    for end in [Queue::finish, Queue::close] {
        let queue = builder().build();
        queue.try_put(1).unwrap();
        let wakes = Arc::default();
        let mut put = queue.put_async(2);
        assert!(poll(&mut put, &wakes).is_pending());
        end(&queue);
        assert_eq!(wakes.count(), 1);
        assert_eq!(
            poll(&mut put, &wakes),
            Poll::Ready(Err(PutError::Closed(2)))
        );

        let queue: Queue<usize> = builder().build();
        let mut one = queue.take_async();
        let mut batch = queue.batch_async();
        assert!(poll(&mut one, &wakes).is_pending());
        assert!(poll(&mut batch, &wakes).is_pending());
        end(&queue);
        assert_eq!(wakes.count(), 3);
        assert_eq!(poll(&mut one, &wakes), Poll::Ready(Err(Closed)));
        assert_eq!(poll(&mut batch, &wakes), Poll::Ready(Err(Closed)));
    }
}

/// The items of a finished queue can be taken. Those of a closed one are gone.
#[test]
fn finish_keeps_items_and_close_drops_them() {
    let queue = builder().build();
    queue.try_put(1).unwrap();
    queue.finish();
    assert_eq!(queue.try_put(2), Err(PutError::Closed(2)));
    assert_eq!(queue.take(), Ok(1));
    assert_eq!(queue.take(), Err(Closed));
    assert_eq!(queue.take_for(Duration::MAX), Err(Closed));

    let queue = builder().build();
    queue.try_put(1).unwrap();
    queue.close();
    assert_eq!((queue.len(), queue.take()), (0, Err(Closed)));
}

#[test]
fn timed_out_wait_reports_its_timeout() {
    let queue = builder().build();
    assert_eq!(queue.take_for(Duration::from_millis(1)), Ok(None));
    queue.try_put(1).unwrap();
    let late = queue.put_for(2, Duration::from_millis(1));
    assert_eq!(late, Err(PutError::Full(2)));
    assert_eq!(queue.status().takers + queue.status().putters, 0);
}

#[test]
fn listener_reports_its_panic() {
    let queue = builder().size_min(4).build();
    let listener = queue
        .listen(|item| assert_ne!(item, 2, "injected panic"))
        .unwrap();
    (1..4).for_each(|item| queue.put(item).unwrap());
    assert_eq!(listener.wait(), Ended::Panicked);
    assert_eq!(queue.try_take(), Ok(Some(3)));
}

/// A listener that waits for an item is stopped. It takes no later item.
#[test]
fn stopped_listener_takes_no_more_items() {
    let queue = builder().build();
    let (sender, received) = std::sync::mpsc::channel();
    let listener = queue
        .listen(move |item| sender.send(item).unwrap())
        .unwrap();
    queue.put(1).unwrap();
    assert_eq!(received.recv(), Ok(1));
    assert_eq!(listener.stop(), Ended::Stopped);
    queue.put(2).unwrap();
    assert!(received.recv().is_err());
    assert_eq!(queue.try_take(), Ok(Some(2)));
    assert!(poll_once(&mut queue.take_async()).is_pending());
}

#[test]
fn cancelled_waits_are_unregistered() {
    let queue = builder().build();
    let mut one = queue.take_async();
    let mut batch = queue.batch_async();
    assert!(poll_once(&mut one).is_pending() && poll_once(&mut batch).is_pending());
    assert_eq!(queue.status().takers, 2);
    drop(one);
    drop(batch);
    assert_eq!(queue.status().takers, 0);
}
