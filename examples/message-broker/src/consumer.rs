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
const TOPIC_LOST: &str = "this broker no longer serves the topic";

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
        bundle: bundle.clone(),
        topic,
        cursor,
        queue: queue.clone(),
    };
    let reader = tokio::spawn(bundle.measure_cpu(reader.run()));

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
            _ = lost => Err(TOPIC_LOST.into()),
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
        let lost = self.bundle.lost();
        let mut bodies = VecDeque::from(bodies);
        while let Some(body) = bodies.pop_front() {
            // `select!` can stop this loop only while it waits. On a busy machine, encoding a whole
            // batch can take longer than a handover waits for requests.
            if lost.get().is_some() {
                return Err(TOPIC_LOST.into());
            }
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::{MemoryStore, Store};
    use crate::topics::{self, Hooks};
    use deedbook::{Channel, Cluster, Cuts, Route};
    use serde_json::Value;
    use std::sync::Arc;
    use std::time::Duration;
    use tokio::runtime::Handle;

    #[tokio::test]
    async fn reader_stops_in_the_middle_of_a_batch_when_the_bundle_is_lost() -> Result<(), Error> {
        let timeout = Duration::from_secs(60);
        let store = Arc::new(Store::Memory(MemoryStore::default()));
        let channel = Channel::join(Cluster::memory(), "a".parse()?)
            .async_handler(Hooks { store }, Handle::current())
            .start()?;
        channel.ready().await?;
        let namespace = "demo/topics".parse()?;
        let created = channel.ensure_namespace(&namespace, Cuts::bundles(1));
        created.result().await?;
        let Route::Here(bundle) = channel.route_key_within(&namespace, 0, timeout).await else {
            panic!("the only broker does not serve the bundle");
        };
        for body in ["first", "second", "third"] {
            topics::append(bundle.clone(), "orders".into(), None, body.into()).await?;
        }

        // The queue has room for all messages. The ownership ends when it weighs the first one.
        let owner = bundle.clone();
        let end_ownership = move |line: &String| {
            owner.fence_rejected();
            line.len()
        };
        let queue = Queue::builder().size_min(8).weigh(end_ownership).build();
        let reader = Reader {
            bundle,
            topic: "orders".into(),
            cursor: Cursor::default(),
            queue: queue.clone(),
        };
        reader.run().await;

        let mut lines = Vec::<Value>::new();
        while let Ok(line) = queue.take_async().await {
            lines.push(serde_json::from_str(&line)?);
        }
        assert_eq!(lines.len(), 2, "{lines:?}");
        assert_eq!(lines[0]["body"], "first");
        assert_eq!(lines[1]["resume_from"], 1);
        Ok(())
    }
}
