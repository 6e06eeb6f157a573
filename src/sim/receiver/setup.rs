//! The settings and the results of a simulation of receiver queues.

use std::time::Duration;

/// The settings of one simulated consumer, its network and its broker.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Setup {
    /// How many partitions the consumer reads. If there are several, each has its own queue, and
    /// these feed one merged queue that the consumer reads.
    pub parts: usize,
    /// The average number of messages produced per second, over all partitions. `None` gives the
    /// broker an unlimited backlog.
    pub rate_per_s: Option<u32>,
    /// The size of a message in bytes, during the first and the second half of the experiment.
    pub message_bytes: [usize; 2],
    /// How long the consumer works on a message, during the first and the second half of the
    /// experiment.
    pub work: [Duration; 2],
    /// The minimum and the maximum capacity of each queue, in messages.
    pub size: (usize, usize),
    /// The network's round-trip time between the consumer and the broker, without jitter.
    pub round_trip: Duration,
    /// The maximum random delay that is added to each one-way trip over the network.
    pub jitter: Duration,
    /// The maximum number of bytes per second from each partition.
    pub bytes_per_s: u64,
    /// How long a waiting consumer takes to wake up.
    pub wake: Duration,
    /// The average time from the end of one pause of the consumer to the next pause.
    pub pause_every: Duration,
    /// The maximum duration of a pause, during which the consumer takes no messages.
    pub pause_max: Duration,
}

impl Default for Setup {
    /// Returns a setup with messages of 128 bytes, and a network with a 5 ms round trip and 10
    /// Gbit/s. The consumer takes 5 µs per message and 50 µs to wake up, and pauses for up to 30 ms
    /// about twice a second. The queue may grow to a million messages.
    fn default() -> Self {
        Self {
            parts: 1,
            rate_per_s: None,
            message_bytes: [128; 2],
            work: [Duration::from_micros(5); 2],
            size: (1, 1_000_000),
            round_trip: Duration::from_millis(5),
            jitter: Duration::from_millis(1),
            bytes_per_s: 1_250_000_000,
            wake: Duration::from_micros(50),
            pause_every: Duration::from_millis(500),
            pause_max: Duration::from_millis(30),
        }
    }
}

/// The results of one simulated consumer: its throughput, latency, queue sizes and memory use.
#[derive(Clone, Debug, PartialEq)]
pub struct Outcome {
    /// The final capacity, in messages, of the queue that the consumer reads.
    pub size: usize,
    /// The final capacity of each partition's queue, in messages. Empty if there is only one
    /// partition.
    pub part_sizes: Vec<usize>,
    /// The total number of messages that the consumer took.
    pub taken: u64,
    /// The average number of messages that the consumer took per second.
    pub rate_per_s: f64,
    /// The peak number of messages in all the consumer's queues together.
    pub items_max: usize,
    /// The peak number of bytes in all the consumer's queues together.
    pub bytes_max: usize,
    /// The average latency of a message, from its arrival at the broker until the consumer took it.
    pub delay: Duration,
}
