//! Reads the body of an HTTP/2 request while the request waits for its owner.
//!
//! Unread data counts against the flow control window of the whole connection. Requests that wait
//! for one bundle would use that up, and block the requests for all other bundles.

use crate::body::{BUFFER_BYTES_MAX, Body, NextFrame};
use bytes::Bytes;
use http::Version;
use http_body::{Body as HttpBody, Frame, SizeHint};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use tower::BoxError;

/// The maximum size of a chunk into which small frames of a request body are joined while they are
/// read ahead. One large chunk would be in memory twice while it is sent and
/// [recorded](crate::replay).
const CHUNK_BYTES: usize = 16 * 1024;

/// Runs `route` with the body, and meanwhile reads the body's first [`BUFFER_BYTES_MAX`] bytes. Those
/// are the bytes that a retry would keep, so the two buffers share that limit.
pub(crate) async fn read_ahead<F: Future>(
    version: Version,
    body: Body,
    route: impl FnOnce(Body) -> F,
) -> F::Output {
    if version < Version::HTTP_2 || body.is_small() || body.is_end_stream() {
        return route(body).await;
    }
    let (reader, body) = Reader::start(body);
    let mut routed = pin!(route(body));
    poll_fn(|context| {
        reader.0.lock().fill(context);
        routed.as_mut().poll(context)
    })
    .await
}

/// The handle through which a waiting request fills its read-ahead buffer. The HTTP client empties
/// the buffer from another task, so a lock guards it.
struct Reader(Arc<Mutex<Buffer>>);

impl Reader {
    fn start(rest: Body) -> (Self, Body) {
        let length = rest.size_hint().exact();
        let buffer = Arc::new(Mutex::new(Buffer {
            chunks: VecDeque::new(),
            last: None,
            rest,
            budget: BUFFER_BYTES_MAX,
            consumer: None,
        }));
        (
            Self(Arc::clone(&buffer)),
            Body::new(Consumer { buffer, length }),
        )
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        let mut buffer = self.0.lock();
        buffer.budget = 0;
        buffer.wake_consumer();
    }
}

struct Buffer {
    /// The data that has been read ahead. It is copied, because each tiny frame could keep a whole
    /// receive buffer alive.
    chunks: VecDeque<Vec<u8>>,
    /// The trailers or the error that followed the chunks.
    last: Option<Result<Frame<Bytes>, BoxError>>,
    rest: Body,
    /// The number of bytes that remain to be read ahead. A body wakes only the last task that
    /// polled it, so the consumer must not poll `rest` until this is zero.
    budget: usize,
    consumer: Option<Waker>,
}

impl Buffer {
    fn fill(&mut self, context: &mut Context<'_>) {
        while self.budget > 0
            && let Poll::Ready(next) = Pin::new(&mut self.rest).poll_frame(context)
        {
            if let Some(Ok(frame)) = &next
                && let Some(data) = frame.data_ref()
            {
                self.push(data);
            } else {
                // A body must not be polled after its end.
                if next.is_none() {
                    self.rest = Body::default();
                }
                self.last = next;
                self.budget = 0;
            }
            self.wake_consumer();
        }
    }

    fn push(&mut self, data: &[u8]) {
        self.budget = self.budget.saturating_sub(data.len());
        match self.chunks.back_mut() {
            Some(chunk) if chunk.len() + data.len() <= CHUNK_BYTES => chunk.extend_from_slice(data),
            _ => self.chunks.push_back(data.to_vec()),
        }
    }

    fn wake_consumer(&mut self) {
        if let Some(consumer) = self.consumer.take() {
            consumer.wake();
        }
    }
}

/// A request body that yields the data that was read ahead, and then the rest of the original body.
struct Consumer {
    buffer: Arc<Mutex<Buffer>>,
    /// The remaining bytes of the declared length, or `None` if no length was declared. An unknown
    /// length stays unknown, because the headers for the owner may already say so.
    length: Option<u64>,
}

impl HttpBody for Consumer {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> NextFrame {
        let Self { buffer, length } = self.get_mut();
        let mut buffer = buffer.lock();
        let next = if let Some(chunk) = buffer.chunks.pop_front() {
            Poll::Ready(Some(Ok(Frame::data(chunk.into()))))
        } else if buffer.last.is_some() {
            Poll::Ready(buffer.last.take())
        } else if buffer.budget == 0 {
            Pin::new(&mut buffer.rest).poll_frame(context)
        } else {
            buffer.consumer = Some(context.waker().clone());
            Poll::Pending
        };
        if let Poll::Ready(Some(Ok(frame))) = &next
            && let Some(data) = frame.data_ref()
        {
            *length = length.map(|length| length.saturating_sub(data.len() as u64));
        }
        next
    }

    fn is_end_stream(&self) -> bool {
        let buffer = self.buffer.lock();
        buffer.chunks.is_empty() && buffer.last.is_none() && buffer.rest.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.length.map(SizeHint::with_exact).unwrap_or_default()
    }
}
