//! The input and the result of the experiment.

use std::time::Duration;

/// A consumer, its network and its broker.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Setup {
    /// How many partitions the consumer reads. If there are several, each has a queue of its own,
    /// and these fill the queue that is read.
    pub parts: usize,
    /// The messages per second of all partitions together; `None` if there are always more than it
    /// takes.
    pub rate_per_s: Option<u32>,
    /// The size of a message in the first half of the time, and in the second.
    pub message_bytes: [usize; 2],
    /// How long the consumer works on a message, in the first half of the time and in the second.
    pub work: [Duration; 2],
    /// The smallest and the largest size of each queue.
    pub size: (usize, usize),
    /// The time from the consumer to the broker and back.
    pub round_trip: Duration,
    /// How much longer each way may take.
    pub jitter: Duration,
    /// The maximum number of bytes per second from each partition.
    pub bytes_per_s: u64,
    /// How long a waiting consumer takes to wake up.
    pub wake: Duration,
    /// The average time from the end of one pause of the consumer to the next pause.
    pub pause_every: Duration,
    /// The longest pause.
    pub pause_max: Duration,
}

impl Default for Setup {
    /// Messages of 128 bytes over a network of 5 ms and 10 Gbit/s. The consumer takes 5 µs for each
    /// and 50 µs to wake up, and pauses for up to 30 ms twice a second. The queue may grow to a
    /// million.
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

/// How a consumer and its queues did.
#[derive(Clone, Debug, PartialEq)]
pub struct Outcome {
    /// The size of the queue that is read, at the end.
    pub size: usize,
    /// The sizes of the partitions' queues at the end, if there are several.
    pub part_sizes: Vec<usize>,
    /// How many messages were taken.
    pub taken: u64,
    /// How many messages were taken a second.
    pub rate_per_s: f64,
    /// The maximum number of messages in all of its queues at once.
    pub items_max: usize,
    /// The maximum number of bytes in all of its queues at once.
    pub bytes_max: usize,
    /// The average time of a message from its arrival at the broker until it was taken.
    pub delay: Duration,
}
