//! Goal: queues and their limit follow the rules, for any order of puts, takes, requests for more,
//! skips, reservations, releases and closings. Method: random steps on real queues that share a
//! real limit, and on a simple model of the rules. After each step everything visible is compared,
//! and the invariants are checked.

use crate::poll_once;
use crate::rules::{BATCH_BYTES, BATCH_COUNT, LIMIT, ModelLimit, ModelQueue, QUEUES};
use deedbook::receive::{Batch, Closed, MemoryLimit, PutError, Queue, Reservation, Reserve};
use deedbook_test_support::fixtures::cases::local_or_ci;
use proptest::prelude::*;
use proptest::test_runner::FileFailurePersistence;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Poll;
use std::time::Duration;

const BATCH: Batch = Batch {
    count_max: BATCH_COUNT,
    bytes_max: BATCH_BYTES,
    wait: Duration::ZERO,
};

#[derive(Clone, Debug)]
enum Op {
    Put(usize, usize),
    /// Polls a put, and drops it if it has to wait.
    AwaitPut(usize, usize),
    Push(usize, usize),
    Force(usize, usize),
    Take(usize),
    Batch(usize),
    /// Polls a complete batch.
    AwaitBatch(usize),
    Skip(usize, usize),
    Restart(usize),
    Finish(usize),
    Close(usize),
    Reserve(usize),
    /// Polls a reservation.
    Await(usize),
    /// Drops the reservation or the wait with this number.
    Release(usize),
    CancelWait(usize),
}

fn op() -> impl Strategy<Value = Op> {
    let queue = || 0..QUEUES;
    let bytes = || prop_oneof![4 => 0_usize..60, 2 => 60_usize..400, 1 => Just(2 * LIMIT)];
    prop_oneof![
        12 => (queue(), bytes()).prop_map(|(queue, bytes)| Op::Put(queue, bytes)),
        4 => (queue(), bytes()).prop_map(|(queue, bytes)| Op::AwaitPut(queue, bytes)),
        2 => (queue(), bytes()).prop_map(|(queue, bytes)| Op::Push(queue, bytes)),
        1 => (queue(), bytes()).prop_map(|(queue, bytes)| Op::Force(queue, bytes)),
        12 => queue().prop_map(Op::Take),
        3 => queue().prop_map(Op::Batch),
        3 => queue().prop_map(Op::AwaitBatch),
        2 => (queue(), 0_usize..4).prop_map(|(queue, count)| Op::Skip(queue, count)),
        1 => queue().prop_map(Op::Restart),
        2 => bytes().prop_map(Op::Reserve),
        2 => bytes().prop_map(Op::Await),
        4 => (0_usize..4).prop_map(Op::Release),
        1 => (0_usize..4).prop_map(Op::CancelWait),
    ]
}

/// Generates a sequence of operations, in which up to two finish or close a queue.
fn history() -> impl Strategy<Value = Vec<Op>> {
    let end = prop_oneof![
        (0..QUEUES).prop_map(Op::Finish),
        (0..QUEUES).prop_map(Op::Close)
    ];
    let ends = prop::collection::vec((end, prop::collection::vec(op(), 0..20)), 0..3);
    (prop::collection::vec(op(), 0..120), ends).prop_map(|(mut ops, ends)| {
        for (end, more) in ends {
            ops.push(end);
            ops.extend(more);
        }
        ops
    })
}

struct World {
    limit: MemoryLimit,
    queues: Vec<Queue<usize>>,
    granted: Vec<Arc<AtomicUsize>>,
    held: VecDeque<Reservation>,
    waits: VecDeque<(usize, Reserve)>,
    model_limit: ModelLimit,
    models: Vec<ModelQueue>,
    waiter: usize,
}

impl World {
    fn new() -> Self {
        let limit = MemoryLimit::new(LIMIT as u64);
        let granted: Vec<_> = (0..QUEUES).map(|_| Arc::new(AtomicUsize::new(0))).collect();
        let count = Arc::clone(&granted[1]);
        let builder = || Queue::builder().weigh(|bytes: &usize| *bytes).limit(&limit);
        let on_grant = move |permits| {
            count.fetch_add(permits, Ordering::SeqCst);
        };
        let queues = vec![
            builder().size_max(16).batch(BATCH).build(),
            builder()
                .size_max(9)
                .size_min(5)
                .batch(BATCH)
                .remote(on_grant)
                .build(),
            builder().size_max(2).batch(BATCH).build(),
        ];
        Self {
            limit,
            queues,
            granted,
            held: VecDeque::new(),
            waits: VecDeque::new(),
            model_limit: ModelLimit::default(),
            models: vec![
                ModelQueue::new(1, 4, 16, false),
                ModelQueue::new(5, 5, 9, true),
                ModelQueue::new(1, 2, 2, false),
            ],
            waiter: 0,
        }
    }

    fn apply(&mut self, op: &Op) {
        match *op {
            Op::Put(queue_index, bytes) => {
                let is_accepted = self.models[queue_index].producer_permits > 0;
                self.put(
                    queue_index,
                    bytes,
                    is_accepted,
                    self.queues[queue_index].try_put(bytes),
                );
            }
            Op::AwaitPut(queue_index, bytes) => self.await_put(queue_index, bytes),
            Op::Push(queue_index, bytes) => {
                let models = &self.models[queue_index];
                let room = models.items.len() < models.max && self.model_limit.may_grow();
                let is_accepted = models.producer_permits > 0 || room;
                self.put(
                    queue_index,
                    bytes,
                    is_accepted,
                    self.queues[queue_index].push(bytes),
                );
            }
            Op::Force(queue_index, bytes) => self.put(
                queue_index,
                bytes,
                true,
                self.queues[queue_index].force(bytes),
            ),
            Op::Take(queue_index) => self.take(queue_index),
            Op::Batch(queue_index) => self.batch(queue_index),
            Op::AwaitBatch(queue_index) => self.await_batch(queue_index),
            Op::Skip(queue_index, count) => {
                self.queues[queue_index].skip(count);
                let models = &mut self.models[queue_index];
                for _ in 0..count.min(models.producer_permits) {
                    models.producer_permits -= 1;
                    models.withheld_permits += 1;
                }
                models.grant();
            }
            Op::Restart(queue_index) => {
                self.queues[queue_index].restart();
                let models = &mut self.models[queue_index];
                models.withheld_permits = 0;
                models.producer_permits = models.size.saturating_sub(models.items.len());
                models.issue_permits(models.producer_permits);
            }
            Op::Finish(queue_index) => {
                self.queues[queue_index].finish();
                self.models[queue_index].open = false;
            }
            Op::Close(queue_index) => {
                self.queues[queue_index].close();
                let models = &mut self.models[queue_index];
                models.open = false;
                let bytes = models.items.drain(..).sum();
                self.model_limit.sub(bytes);
            }
            Op::Reserve(bytes) => {
                let reserved = self.limit.try_reserve(bytes as u64);
                assert_eq!(reserved.is_some(), self.model_limit.used <= LIMIT);
                if reserved.is_some() {
                    self.model_limit.add(bytes);
                }
                self.held.extend(reserved);
            }
            Op::Await(bytes) => self.await_reservation(bytes),
            Op::Release(which) => {
                if let Some(reservation) = self.held.remove(which) {
                    let bytes = usize::try_from(reservation.bytes()).unwrap();
                    drop(reservation);
                    self.model_limit.sub(bytes);
                }
            }
            Op::CancelWait(which) => {
                if let Some((waiter_id, wait)) = self.waits.remove(which) {
                    drop(wait);
                    self.model_limit
                        .waiting
                        .retain(|(waiting, _)| *waiting != waiter_id);
                }
            }
        }
        self.serve();
    }

    fn put(
        &mut self,
        queue_index: usize,
        bytes: usize,
        is_accepted: bool,
        put: Result<(), PutError<usize>>,
    ) {
        let models = &mut self.models[queue_index];
        let expected = match (models.open, is_accepted) {
            (true, true) => Ok(()),
            (true, false) => Err(PutError::Full(bytes)),
            (false, _) => Err(PutError::Closed(bytes)),
        };
        assert_eq!(put, expected);
        if put.is_ok() {
            models.put(bytes, &mut self.model_limit);
        }
    }

    fn await_put(&mut self, queue_index: usize, bytes: usize) {
        let is_accepted = self.models[queue_index].producer_permits > 0;
        match poll_once(&mut self.queues[queue_index].put_async(bytes)) {
            Poll::Ready(put) => self.put(queue_index, bytes, is_accepted, put),
            Poll::Pending => assert!(self.models[queue_index].open && !is_accepted),
        }
    }

    fn take(&mut self, queue_index: usize) {
        let taken = self.queues[queue_index].try_take();
        let models = &mut self.models[queue_index];
        let expected = if !models.items.is_empty() {
            Ok(Some(models.take_items(1, &mut self.model_limit)[0]))
        } else if models.open {
            models.on_demand(&mut self.model_limit);
            Ok(None)
        } else {
            Err(Closed)
        };
        assert_eq!(taken, expected);
    }

    /// Takes the existing part of a batch. If it is incomplete, this is a request for more.
    fn batch(&mut self, queue_index: usize) {
        let taken = self.queues[queue_index].try_batch();
        let models = &mut self.models[queue_index];
        if !models.open && models.items.is_empty() {
            assert_eq!(taken, Err(Closed));
            return;
        }
        if models.batch_is_demand() {
            models.on_demand(&mut self.model_limit);
        }
        let count = models.batch_count();
        assert_eq!(taken, Ok(models.take_items(count, &mut self.model_limit)));
    }

    fn await_batch(&mut self, queue_index: usize) {
        let polled = poll_once(&mut self.queues[queue_index].batch_async());
        let models = &mut self.models[queue_index];
        if !models.open && models.items.is_empty() {
            assert_eq!(polled, Poll::Ready(Err(Closed)));
            return;
        }
        if models.batch_is_demand() {
            models.on_demand(&mut self.model_limit);
        }
        let expected = if models.has_batch() {
            let count = models.batch_count();
            Poll::Ready(Ok(models.take_items(count, &mut self.model_limit)))
        } else {
            Poll::Pending
        };
        assert_eq!(polled, expected);
    }

    fn await_reservation(&mut self, bytes: usize) {
        let mut wait = self.limit.reserve_async(bytes as u64);
        match poll_once(&mut wait) {
            Poll::Ready(reservation) => {
                assert!(self.model_limit.used <= LIMIT);
                self.held.push_back(reservation);
                self.model_limit.add(bytes);
            }
            Poll::Pending => {
                assert!(self.model_limit.used > LIMIT);
                self.model_limit.waiting.push_back((self.waiter, bytes));
                self.waits.push_back((self.waiter, wait));
                self.waiter += 1;
            }
        }
    }

    /// Checks that exactly those waiting reservations have their memory that the model has served.
    fn serve(&mut self) {
        let served = std::mem::take(&mut self.model_limit.served);
        let mut waits = VecDeque::new();
        for (waiter_id, mut wait) in self.waits.drain(..) {
            match poll_once(&mut wait) {
                Poll::Ready(reservation) => {
                    assert!(served.contains(&waiter_id));
                    self.held.push_back(reservation);
                }
                Poll::Pending => {
                    assert!(!served.contains(&waiter_id));
                    waits.push_back((waiter_id, wait));
                }
            }
        }
        self.waits = waits;
    }

    fn compare(&mut self) {
        assert_eq!(self.limit.used(), self.model_limit.used as u64);
        let held: u64 = self.held.iter().map(Reservation::bytes).sum();
        let inside: usize = self.queues.iter().map(|queue| queue.status().bytes).sum();
        assert_eq!(
            self.limit.used(),
            held + inside as u64,
            "nothing else is used"
        );
        assert_eq!(self.limit.waiting(), self.model_limit.waiting.len());
        for (queue_index, (queue, models)) in self.queues.iter().zip(&mut self.models).enumerate() {
            models.apply_memory_pressure(&self.model_limit);
            let status = queue.status();
            let seen = (status.size, status.len, status.bytes, status.was_full);
            let expected = (
                models.size,
                models.items.len(),
                models.bytes(),
                models.was_full,
            );
            assert_eq!(seen, expected, "queue {queue_index}");
            if models.open {
                assert_eq!(
                    status.permits, models.producer_permits,
                    "permits of queue {queue_index}"
                );
            }
            assert!((models.min..=models.max).contains(&status.size));
            let stalled = models.open && status.len == 0 && status.permits == 0;
            assert!(
                !stalled,
                "queue {queue_index} is empty and nothing may come"
            );
            if models.remote {
                let granted = self.granted[queue_index].load(Ordering::SeqCst);
                assert_eq!(granted, models.granted, "granted by queue {queue_index}");
            }
        }
    }
}

/// Returns the settings for proptest, which saves failing seeds beside this file and tries them
/// first.
fn config() -> ProptestConfig {
    let persistence = FileFailurePersistence::WithSource("regressions");
    ProptestConfig {
        cases: local_or_ci(40, 400),
        failure_persistence: Some(Box::new(persistence)),
        ..ProptestConfig::default()
    }
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn queues_and_limit_match_the_model(ops in history()) {
        let mut world = World::new();
        world.compare();
        for op in &ops {
            world.apply(op);
            world.compare();
        }
        // After any steps: when all queues are closed and everything is released, no memory is in
        // use.
        let World { limit, queues, held, waits, .. } = world;
        drop(waits);
        drop(held);
        queues.iter().for_each(Queue::close);
        prop_assert_eq!(limit.used(), 0);
    }
}
