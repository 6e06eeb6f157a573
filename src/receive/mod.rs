//! Auto-scaling receiver queues, and the memory limit that they share.
//!
//! A consumer reads through a [`Queue`]. The queue starts small. It doubles, up to its maximum
//! size, when (a) it was full after a put, and then (b) a consumer finds it empty, with no put in
//! between that left space. Permits tell the producer how many items it may send. New ones are
//! granted when half of the size has been consumed or the size has grown. Any number of queues and
//! producers share a [`MemoryLimit`]: queues may grow only while less than 75 % of it is used, and
//! halve their size when more than 95 % is used. The permits of remote producers count in advance.
//!
//! The decisions are made by state machines without threads or clocks (`flow`, `state`,
//! `memory_waiters`). The other modules add locks and waiting. Memory usage under a limit is
//! counted without a lock (`usage`).
//!
//! [The receiver queue](crate::guide::receiver_queue) has a complete program, and the limits.
//!
//! # Examples
//!
//! ```
//! use deedbook::receive::{MemoryLimit, Queue};
//! use std::time::Duration;
//!
//! let limit = MemoryLimit::new(64 << 20);
//! let queue = Queue::builder()
//!     .size_max(10_000)
//!     .memory_limit(&limit, |message: &Vec<u8>| message.len())
//!     .build();
//! let producer = queue.clone();
//! let sender = std::thread::spawn(move || {
//!     for length in 0..100 {
//!         producer.put(vec![0; length])?; // waits for a permit
//!     }
//!     producer.finish();
//!     Ok::<(), deedbook::receive::PutError<_>>(())
//! });
//! let mut lengths = Vec::new();
//! while let Ok(Some(message)) = queue.take_for(Duration::from_secs(10)) {
//!     lengths.push(message.len());
//! }
//! assert_eq!(lengths, (0..100).collect::<Vec<_>>());
//! assert_eq!(limit.used(), 0);
//! sender.join().unwrap()?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod account;
mod batch;
mod builder;
mod commitment;
mod flow;
mod limit;
mod listen;
mod memory_waiters;
mod put;
mod queue;
mod state;
mod take;
mod usage;
mod waiters;

pub use account::RESERVE_BYTES_MAX;
pub use batch::{BATCH_BYTES_MAX, BATCH_COUNT_MAX, Batch};
pub use builder::{QUEUE_SIZE_MAX, QueueBuilder};
pub use limit::{MemoryLimit, Reservation, Reserve};
pub use listen::{Ended, Listener};
pub use put::{Put, PutError};
pub use queue::{Closed, Queue, QueueStatus};
pub use take::{Take, TakeBatch};
pub use usage::{GROWTH_STOPS_PERCENT, SHRINK_STARTS_PERCENT};
