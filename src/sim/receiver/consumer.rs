//! A consumer with its queues, and the broker that feeds them.

use super::setup::{Outcome, Setup};
use crate::clock::Tick;
use crate::receive::{MemoryLimit, Queue};
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// A simulated message: its size, and the time at which it arrived at the broker.
#[derive(Clone, Copy, Debug)]
pub(super) struct Message {
    pub(super) arrived_at: Tick,
    pub(super) bytes: usize,
}

/// A consumer with its queues, and the broker that feeds them.
pub(super) struct Consumer {
    pub(super) setup: Setup,
    pub(super) partitions: Vec<Partition>,
    /// The queue that merges all partitions for the consumer to read. `None` if there is only one
    /// partition, whose queue is read directly.
    merged_queue: Option<Queue<Message>>,
    /// The index of the partition that went first when `merged_queue` was last filled. It rotates,
    /// for fairness.
    turn: usize,
    pub(super) is_busy: bool,
    pub(super) is_paused: bool,
    taken: u64,
    /// The total latency of all consumed messages, each from its arrival at the broker until the
    /// consumer took it.
    delay: Duration,
    items: usize,
    items_max: usize,
    bytes: usize,
    bytes_max: usize,
}

/// A partition: its queue at the consumer, and its messages at the broker.
pub(super) struct Partition {
    queue: Queue<Message>,
    /// The flow-control permits that the queue has granted, but that have not been sent to the
    /// broker yet.
    granted: Arc<AtomicUsize>,
    /// The broker's unused flow-control permits, each of which lets it send one message.
    pub(super) permits: usize,
    /// The arrival times of the messages that the broker has not sent.
    pub(super) waiting: VecDeque<Tick>,
    /// When the broker's connection finishes transmitting the messages sent so far.
    pub(super) free_at: Tick,
    /// When the most recently sent message arrives at the consumer.
    pub(super) last_arrival: Tick,
}

impl Consumer {
    pub(super) fn new(setup: &Setup, limit: Option<&MemoryLimit>) -> Self {
        let (size_min, size_max) = setup.size;
        let builder = || {
            let builder = Queue::builder().weigh(|message: &Message| message.bytes);
            let builder = builder.size_max(size_max).size_min(size_min);
            match limit {
                Some(limit) => builder.limit(limit),
                None => builder,
            }
        };
        let partition = |_| {
            let granted = Arc::new(AtomicUsize::new(0));
            let count = Arc::clone(&granted);
            let remote = builder().remote(move |permits| {
                count.fetch_add(permits, Ordering::Relaxed);
            });
            Partition {
                queue: remote.build(),
                granted,
                permits: 0,
                waiting: VecDeque::new(),
                free_at: Tick::ZERO,
                last_arrival: Tick::ZERO,
            }
        };
        let count = setup.parts.max(1);
        let merged_queue = (count > 1).then(|| builder().size_min(size_min.max(count)).build());
        Self {
            setup: *setup,
            partitions: (0..count).map(partition).collect(),
            merged_queue,
            turn: 0,
            is_busy: false,
            is_paused: false,
            taken: 0,
            delay: Duration::ZERO,
            items: 0,
            items_max: 0,
            bytes: 0,
            bytes_max: 0,
        }
    }

    /// Puts a message that has arrived into the queue of its partition.
    pub(super) fn receive(&mut self, partition: usize, message: Message) {
        let Some(partition) = self.partitions.get(partition) else {
            return;
        };
        let put = partition.queue.try_put(message);
        assert!(put.is_ok(), "a broker sends only as many as it has permits");
        self.items += 1;
        self.items_max = self.items_max.max(self.items);
        self.bytes += message.bytes;
        self.bytes_max = self.bytes_max.max(self.bytes);
        self.fill_merged_queue();
    }

    /// Moves messages from the partitions' queues to the merged queue, while that has room.
    fn fill_merged_queue(&mut self) {
        let Some(merged_queue) = &self.merged_queue else {
            return;
        };
        // Each time another partition comes first, so that none is always last.
        self.turn = (self.turn + 1) % self.partitions.len();
        let (later, first) = self.partitions.split_at(self.turn);
        for partition in first.iter().chain(later) {
            while merged_queue.status().permits > 0
                && let Ok(Some(message)) = partition.queue.try_take()
            {
                let put = merged_queue.try_put(message);
                assert!(put.is_ok(), "it had a permit");
            }
        }
    }

    /// Takes the next message, if there is one and the consumer is free. Returns whether it did.
    pub(super) fn take(&mut self, now: Tick) -> bool {
        self.fill_merged_queue();
        if self.is_busy || self.is_paused {
            return false;
        }
        let first = self.partitions.first().map(|partition| &partition.queue);
        let Some(Ok(Some(message))) = self.merged_queue.as_ref().or(first).map(Queue::try_take)
        else {
            return false;
        };
        self.is_busy = true;
        self.taken += 1;
        self.delay += now.since(message.arrived_at);
        self.items -= 1;
        self.bytes -= message.bytes;
        self.fill_merged_queue();
        true
    }

    /// Takes the flow-control permits that the queues have granted since the last call, as pairs of
    /// partition index and number of permits.
    pub(super) fn take_grants(&self) -> Vec<(usize, usize)> {
        let partitions = self.partitions.iter().enumerate();
        let granted =
            partitions.map(|(at, partition)| (at, partition.granted.swap(0, Ordering::Relaxed)));
        granted.filter(|(_, permits)| *permits > 0).collect()
    }

    pub(super) fn outcome(self, time: Duration) -> Outcome {
        let sizes = self
            .partitions
            .iter()
            .map(|partition| partition.queue.size());
        let sizes: Vec<_> = sizes.collect();
        let first = sizes.first().copied().unwrap_or(0);
        let delay = self.delay.as_nanos() / u128::from(self.taken.max(1));
        Outcome {
            size: self.merged_queue.as_ref().map_or(first, Queue::size),
            part_sizes: self
                .merged_queue
                .as_ref()
                .map(|_| sizes)
                .unwrap_or_default(),
            taken: self.taken,
            rate_per_s: self.taken as f64 / time.as_secs_f64(),
            items_max: self.items_max,
            bytes_max: self.bytes_max,
            delay: Duration::from_nanos(u64::try_from(delay).unwrap_or(u64::MAX)),
        }
    }
}
