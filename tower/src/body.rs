//! The body type of the layer.

use bytes::Bytes;
use http_body::{Body as HttpBody, Frame, SizeHint};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full};
use std::future::ready;
use std::mem;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::runtime::Handle;
use tower::BoxError;

/// How much of a request's body is held in memory.
pub(crate) const BUFFER_BYTES_MAX: usize = 1024 * 1024;

/// How long an unwanted body is read before its connection is closed.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) type NextFrame = Poll<Option<Result<Frame<Bytes>, BoxError>>>;

/// The body of the requests and responses that the layer passes on.
#[derive(Debug, Default)]
pub struct Body(UnsyncBoxBody<Bytes, BoxError>);

impl Body {
    pub(crate) fn new<B>(body: B) -> Self
    where
        B: HttpBody<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
    {
        Self(body.map_err(Into::into).boxed_unsync())
    }

    /// Whether the body has content, and declares a length that fits in the buffer.
    pub(crate) fn is_small(&self) -> bool {
        let length = self.size_hint().exact();
        length.is_some_and(|length| (1..=BUFFER_BYTES_MAX as u64).contains(&length))
    }

    /// Reads the whole body into memory.
    pub(crate) async fn buffer(self) -> Result<Self, BoxError> {
        let collected = self.collect().await?;
        let trailers = collected.trailers().cloned();
        let data = Full::new(collected.to_bytes());
        Ok(match trailers {
            Some(trailers) => Self::new(data.with_trailers(ready(Some(Ok(trailers))))),
            None => Self::new(data),
        })
    }

    /// Reads the rest in the background. Closing a connection with unread data would reset it, and
    /// the sender might never see our response.
    pub(crate) fn discard(mut self) {
        if !self.is_end_stream()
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
        Pin::new(&mut self.0).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.0.size_hint()
    }
}

/// A body whose unread rest is [discarded](Body::discard).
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
