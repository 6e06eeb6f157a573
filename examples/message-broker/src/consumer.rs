//! Delivers the messages of a topic to one client.
//!
//! A task reads ahead from the store into a receiver queue, and the response takes from that queue
//! as fast as the client reads. The queue starts with room for one message, and doubles whenever it
//! limits the client. So a client that is catching up gets large reads, while thousands of idle
//! clients cost little memory.

use super::Error;
use super::topics::Topics;
use axum::body::Body;
use deedbook::Served;
use deedbook::receive::{MemoryLimit, PutError, Queue};
use futures_util::stream;
use serde::Deserialize;
use serde_json::json;
use std::collections::VecDeque;
use std::convert::Infallible;
use tokio::task::JoinHandle;

const QUEUE_SIZE_MAX: usize = 256;

/// What a client wants to read next.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Cursor {
    /// The offset of the next message.
    from: u64,
    /// Whether to wait for new messages at the end of the topic.
    follow: bool,
}

/// Starts to read a topic, and returns the body of the response.
pub(super) fn start(
    bundle: Served<Topics>,
    topic: String,
    cursor: Cursor,
    memory: &MemoryLimit,
) -> Body {
    let queue = Queue::builder()
        .size_max(QUEUE_SIZE_MAX)
        .limit(memory)
        .weigh(String::len)
        .build();
    let reader = Reader {
        bundle,
        topic,
        cursor,
        queue: queue.clone(),
    };
    let reader = tokio::spawn(reader.run());

    let lines = stream::unfold(Consumer { queue, reader }, |consumer| async move {
        let line = consumer.queue.take_async().await.ok()?;
        Some((Ok::<_, Infallible>(line), consumer))
    });
    Body::from_stream(lines)
}

/// The receiving end of the queue. It is dropped when the response ends or the client disconnects.
struct Consumer {
    queue: Queue<String>,
    reader: JoinHandle<()>,
}

impl Drop for Consumer {
    fn drop(&mut self) {
        self.reader.abort();
        self.queue.close();
    }
}

/// Fills the queue with lines of JSON.
struct Reader {
    bundle: Served<Topics>,
    topic: String,
    cursor: Cursor,
    queue: Queue<String>,
}

impl Reader {
    async fn run(mut self) {
        // Stop when the bundle moves: new messages will go to its next owner, and the handover
        // waits until this task has dropped the bundle.
        let lost = self.bundle.lost();
        let result = tokio::select! {
            result = self.fill_queue() => result,
            _ = lost => Err("this broker no longer serves the topic".into()),
        };
        if let Err(error) = result {
            let line = json!({ "error": error.to_string(), "resume_from": self.cursor.from });
            let _ = self.queue.force(format!("{line}\n"));
        }
        self.queue.finish();
    }

    async fn fill_queue(&mut self) -> Result<(), Error> {
        loop {
            // Subscribe before reading, or a message that arrives in between would be missed.
            let mut appended = self.bundle.appended.subscribe();
            let store = &self.bundle.store;
            // Read what the queue has room for, and one message with which to wait for more room.
            let limit = self.queue.status().permits + 1;
            let bodies = store.read(&self.topic, self.cursor.from, limit).await?;
            let end = self.cursor.from + bodies.len() as u64;
            let has_read_all = bodies.len() < limit;
            self.enqueue(bodies).await?;

            if has_read_all && self.cursor.from == end {
                if !self.cursor.follow {
                    return Ok(());
                }
                // Wait for this topic. An error means that we missed announcements, so read again.
                while appended.recv().await.is_ok_and(|topic| topic != self.topic) {}
            }
        }
    }

    /// Adds messages to the queue, up to the first one that has to wait for room.
    async fn enqueue(&mut self, bodies: Vec<String>) -> Result<(), Error> {
        let mut bodies = VecDeque::from(bodies);
        while let Some(body) = bodies.pop_front() {
            let bytes = body.len();
            let line = encode(self.cursor.from, body);
            match self.queue.try_put(line) {
                Err(PutError::Full(line)) => {
                    // The client may never read on, and the memory limit counts only what is in
                    // the queue. So drop the other messages, and read them again later.
                    bodies.clear();
                    self.queue.put_async(line).await?;
                }
                result => result?,
            }
            self.bundle.record_traffic(1, bytes);
            self.cursor.from += 1;
        }
        Ok(())
    }
}

fn encode(offset: u64, body: String) -> String {
    let mut line = json!({ "offset": offset, "body": body }).to_string();
    line.push('\n');
    // The queue weighs a line by its length.
    line.shrink_to_fit();
    line
}
