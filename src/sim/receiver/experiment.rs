//! Runs the events of all consumers in the order of virtual time.

use super::consumer::{Consumer, Message};
use super::setup::{Outcome, Setup};
use crate::clock::{ManualClock, Tick};
use crate::receive::MemoryLimit;
use crate::sim::event_queue::EventQueue;
use crate::sim::rng::{Rng, Span};
use std::time::Duration;

/// An event of a consumer, or of one of its partitions.
#[derive(Debug)]
enum Event {
    /// A producer's message arrives at the broker.
    Produced {
        partition: usize,
    },
    /// Flow-control permits arrive at the broker, each of which lets it send one message.
    Granted {
        partition: usize,
        permits: usize,
    },
    /// A message arrives at the consumer.
    Arrived {
        partition: usize,
        message: Message,
    },
    /// The consumer is free for the next message.
    Free,
    Paused,
    Resumed,
}

/// A running simulation of receiver queues: the consumers, and their scheduled events.
pub(super) struct Experiment {
    consumers: Vec<Consumer>,
    /// Events, each with the index of its consumer.
    queue: EventQueue<(usize, Event)>,
    time: Duration,
    /// The random generator for the arrival times of messages. The network and the pauses have
    /// their own, so that runs with different queue settings see the same input.
    production: Rng,
    network: Rng,
    pauses: Rng,
}

/// A random duration up to `max`.
fn up_to(rng: &mut Rng, max: Duration) -> Duration {
    let min = Duration::ZERO;
    rng.between(Span { min, max })
}

impl Experiment {
    pub(super) fn new(
        setups: &[Setup],
        limit: Option<&MemoryLimit>,
        seed: u64,
        time: Duration,
    ) -> Self {
        let consumers = setups.iter().map(|setup| Consumer::new(setup, limit));
        let mut experiment = Self {
            consumers: consumers.collect(),
            queue: EventQueue::new(ManualClock::default()),
            time,
            production: Rng::new(seed),
            network: Rng::new(seed.wrapping_add(1)),
            pauses: Rng::new(seed.wrapping_add(2)),
        };
        for (at, setup) in setups.iter().enumerate() {
            for partition in 0..setup.parts.max(1) {
                experiment.produce_next(at, partition, setup);
            }
            experiment.pause_next(at, setup);
            experiment.send_grants(at, setup);
        }
        experiment
    }

    pub(super) fn run(mut self) -> Vec<Outcome> {
        let last = Tick::ZERO.after(self.time.saturating_sub(Duration::from_nanos(1)));
        while let Some((at, event)) = self.queue.next(last) {
            let Some(setup) = self.consumers.get(at).map(|consumer| consumer.setup) else {
                continue;
            };
            self.process(at, &setup, event);
            self.send_grants(at, &setup);
        }
        let consumers = self.consumers.into_iter();
        consumers
            .map(|consumer| consumer.outcome(self.time))
            .collect()
    }

    /// Returns `first` during the first half of the experiment, and `second` afterwards.
    fn for_current_half<T>(&self, [first, second]: [T; 2]) -> T {
        if self.queue.now().since(Tick::ZERO) < self.time / 2 {
            first
        } else {
            second
        }
    }

    fn draw_network_delay(&mut self, setup: &Setup) -> Duration {
        setup.round_trip / 2 + up_to(&mut self.network, setup.jitter)
    }

    /// Schedules the next message of a partition. The time until then is drawn uniformly between
    /// zero and twice the average.
    fn produce_next(&mut self, at: usize, partition: usize, setup: &Setup) {
        let Some(rate) = setup.rate_per_s else { return };
        let partitions = u32::try_from(setup.parts.max(1)).unwrap_or(1);
        let gap_max = Duration::from_secs(2) * partitions / rate.max(1);
        let gap = up_to(&mut self.production, gap_max);
        self.queue
            .schedule(gap, (at, Event::Produced { partition }));
    }

    fn pause_next(&mut self, at: usize, setup: &Setup) {
        let gap = up_to(&mut self.pauses, setup.pause_every * 2);
        self.queue.schedule(gap, (at, Event::Paused));
    }

    fn process(&mut self, at: usize, setup: &Setup, event: Event) {
        let now = self.queue.now();
        let Some(consumer) = self.consumers.get_mut(at) else {
            return;
        };
        match event {
            Event::Produced { partition } => {
                if let Some(partition) = consumer.partitions.get_mut(partition) {
                    partition.waiting.push_back(now);
                }
                self.send(at, partition, setup);
                self.produce_next(at, partition, setup);
            }
            Event::Granted { partition, permits } => {
                if let Some(partition) = consumer.partitions.get_mut(partition) {
                    partition.permits += permits;
                }
                self.send(at, partition, setup);
            }
            Event::Arrived { partition, message } => {
                consumer.receive(partition, message);
                if !consumer.is_busy && !consumer.is_paused {
                    // The consumer was waiting for a message, and needs time to wake up.
                    consumer.is_busy = true;
                    self.queue.schedule(setup.wake, (at, Event::Free));
                }
            }
            Event::Free => {
                consumer.is_busy = false;
                self.take(at, setup);
            }
            Event::Paused => {
                consumer.is_paused = true;
                let length = up_to(&mut self.pauses, setup.pause_max);
                self.queue.schedule(length, (at, Event::Resumed));
            }
            Event::Resumed => {
                consumer.is_paused = false;
                self.pause_next(at, setup);
                self.take(at, setup);
            }
        }
    }

    /// Sends the messages of a partition for which the broker has permits.
    fn send(&mut self, at: usize, index: usize, setup: &Setup) {
        let now = self.queue.now();
        let bytes = self.for_current_half(setup.message_bytes);
        let on_line = Duration::from_secs(1) * u32::try_from(bytes).unwrap_or(u32::MAX)
            / u32::try_from(setup.bytes_per_s).unwrap_or(u32::MAX);
        loop {
            let way = self.draw_network_delay(setup);
            let consumer = self.consumers.get_mut(at);
            let partition = consumer.and_then(|consumer| consumer.partitions.get_mut(index));
            let Some(partition) = partition.filter(|partition| partition.permits > 0) else {
                return;
            };
            let arrived_at = match setup.rate_per_s {
                // Without a rate, the broker has an unlimited backlog.
                None => Some(now),
                Some(_) => partition.waiting.pop_front(),
            };
            let Some(arrived_at) = arrived_at else { return };
            partition.permits -= 1;
            partition.free_at = partition.free_at.max(now).after(on_line);
            // Messages do not overtake each other.
            partition.last_arrival = partition.last_arrival.max(partition.free_at.after(way));
            let message = Message { arrived_at, bytes };
            let arrived = Event::Arrived {
                partition: index,
                message,
            };
            self.queue
                .schedule_at(partition.last_arrival, (at, arrived));
        }
    }

    /// Lets the consumer with index `at` take a message, unless it is busy, paused or has none, and
    /// schedules the end of its work on that message.
    fn take(&mut self, at: usize, setup: &Setup) {
        let now = self.queue.now();
        let consumer = self.consumers.get_mut(at);
        if consumer.is_some_and(|consumer| consumer.take(now)) {
            let work = self.for_current_half(setup.work);
            self.queue.schedule(work, (at, Event::Free));
        }
    }

    /// Sends the permits that the queues have granted to the broker.
    fn send_grants(&mut self, at: usize, setup: &Setup) {
        let granted = self.consumers.get(at).map(Consumer::take_grants);
        for (partition, permits) in granted.into_iter().flatten() {
            let way = self.draw_network_delay(setup);
            let granted = Event::Granted { partition, permits };
            self.queue.schedule(way, (at, granted));
        }
    }
}
