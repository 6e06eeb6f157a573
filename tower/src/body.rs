//! The body type of the layer.

use bytes::Bytes;
use http_body::{Body as HttpBody, Frame, SizeHint};
use http_body_util::BodyExt;
use http_body_util::combinators::UnsyncBoxBody;
use std::fmt;
use std::future::ready;
use std::mem;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::runtime::Handle;
use tower::BoxError;

/// The most bytes of a request's body that are held in memory for a retry.
pub(crate) const BUFFER_BYTES_MAX: usize = 1024 * 1024;

/// How long an unwanted body is read before its connection is closed.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) type NextFrame = Poll<Option<Result<Frame<Bytes>, BoxError>>>;

/// The body of the requests and responses that the layer passes on.
#[derive(Default)]
pub struct Body(Content);

// A service that logs its requests must not log their content, which may hold secrets.
impl fmt::Debug for Body {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Body").finish_non_exhaustive()
    }
}

enum Content {
    Buffered(Bytes),
    Streamed(UnsyncBoxBody<Bytes, BoxError>),
}

impl Default for Content {
    fn default() -> Self {
        Self::Buffered(Bytes::new())
    }
}

impl Body {
    pub(crate) fn new<B>(body: B) -> Self
    where
        B: HttpBody<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
    {
        // An empty body needs no box. The hint matters in a response to `HEAD`.
        if body.is_end_stream() && body.size_hint().exact() == Some(0) {
            return Self::default();
        }
        Self(Content::Streamed(body.map_err(Into::into).boxed_unsync()))
    }

    /// Returns a clone that shares the content, or `None` if the body is streamed.
    pub(crate) fn try_clone(&self) -> Option<Self> {
        match &self.0 {
            Content::Buffered(data) => Some(Self(Content::Buffered(data.clone()))),
            Content::Streamed(_) => None,
        }
    }

    /// Whether the body has content, and declares a length that fits in the buffer.
    pub(crate) fn is_small(&self) -> bool {
        let length = self.size_hint().exact();
        length.is_some_and(|length| (1..=BUFFER_BYTES_MAX as u64).contains(&length))
    }

    /// Reads a [small](Self::is_small) body into memory. It is copied only if it comes in several
    /// frames, because each of those could keep a whole receive buffer alive.
    pub(crate) async fn buffer(mut self) -> Result<Self, BoxError> {
        let length = self.size_hint().lower() as usize;
        let mut data = Bytes::new();
        let mut joined = Vec::new();
        let mut trailers = None;
        while let Some(frame) = self.frame().await {
            match frame?.into_data() {
                Ok(first) if data.is_empty() && joined.is_empty() => data = first,
                Ok(next) => {
                    joined.reserve(length.saturating_sub(joined.len()));
                    joined.extend_from_slice(&mem::take(&mut data));
                    joined.extend_from_slice(&next);
                }
                Err(frame) => trailers = frame.into_trailers().ok(),
            }
        }
        if !joined.is_empty() {
            data = joined.into();
        }
        let body = Self(Content::Buffered(data));
        Ok(match trailers {
            Some(trailers) => Self::new(body.with_trailers(ready(Some(Ok(trailers))))),
            None => body,
        })
    }

    /// Reads and drops the rest of the body in the background. Closing a connection with unread
    /// data would reset it, and the sender might never see our response.
    pub(crate) fn discard(mut self) {
        if matches!(&self.0, Content::Streamed(body) if !body.is_end_stream())
            && let Ok(runtime) = Handle::try_current()
        {
            let read = async move { while let Some(Ok(_)) = self.frame().await {} };
            runtime.spawn(tokio::time::timeout(DISCARD_TIMEOUT, read));
        }
    }
}

impl HttpBody for Body {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> NextFrame {
        match &mut self.0 {
            Content::Buffered(data) if data.is_empty() => Poll::Ready(None),
            Content::Buffered(data) => Poll::Ready(Some(Ok(Frame::data(mem::take(data))))),
            Content::Streamed(body) => Pin::new(body).poll_frame(context),
        }
    }

    fn is_end_stream(&self) -> bool {
        match &self.0 {
            Content::Buffered(data) => data.is_empty(),
            Content::Streamed(body) => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.0 {
            Content::Buffered(data) => SizeHint::with_exact(data.len() as u64),
            Content::Streamed(body) => body.size_hint(),
        }
    }
}

/// A body whose unread part is [discarded](Body::discard) when the body is dropped.
pub(crate) struct DiscardOnDrop(pub(crate) Body);

impl Drop for DiscardOnDrop {
    fn drop(&mut self) {
        mem::take(&mut self.0).discard();
    }
}

impl HttpBody for DiscardOnDrop {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> NextFrame {
        let frame = Pin::new(&mut self.0).poll_frame(context);
        // A body must not be polled after its end.
        if matches!(frame, Poll::Ready(None)) {
            self.0 = Body::default();
        }
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.0.size_hint()
    }
}
