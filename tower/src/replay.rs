//! A request body that can be sent again.
//!
//! A stream is recorded while it is sent, up to a limit. Reading that much in advance would be
//! simpler, but would stall a client that waits for a response before it sends more.

use crate::body::{BUFFER_BYTES_MAX, Body, NextFrame};
use bytes::Bytes;
use http::HeaderMap;
use http_body::{Body as HttpBody, Frame, SizeHint};
use parking_lot::Mutex;
use std::mem;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

/// The copy or recording of a request's body that is kept during an attempt, for a retry.
pub(crate) enum Replay {
    Buffered(Body),
    Streamed(Recording),
}

impl Replay {
    /// Begins an attempt. Returns the `Replay` to keep, and the body to send.
    pub(crate) fn start(body: Body) -> (Self, Body) {
        if let Some(copy) = body.try_clone() {
            return (Self::Buffered(copy), body);
        }
        let (recording, body) = Recording::start(body);
        (Self::Streamed(recording), body)
    }

    /// Returns the whole body for a retry, or `None` if reading it failed or the attempt has read
    /// more than [`BUFFER_BYTES_MAX`].
    pub(crate) fn rewind(self) -> Option<Body> {
        match self {
            Self::Buffered(body) => Some(body),
            Self::Streamed(recording) => recording.rewind(),
        }
    }

    /// Ends the attempt, and [discards](Body::discard) the unread part of the body.
    pub(crate) fn discard(self) {
        if let Some(body) = self.rewind() {
            body.discard();
        }
    }
}

/// A streamed body that records what one attempt reads from it. The HTTP client may keep reading
/// after the response has arrived, so the state is shared. It is `None` after a rewind.
pub(crate) struct Recording(Arc<Mutex<Option<State>>>);

struct State {
    rest: Body,
    /// The part of the body that the attempt has read, or `None` after an error or beyond
    /// [`BUFFER_BYTES_MAX`].
    read: Option<Prefix>,
}

#[derive(Default)]
struct Prefix {
    /// The bytes that have been read. They are copied, because each tiny frame could keep a whole
    /// receive buffer alive.
    data: Vec<u8>,
    trailers: Option<HeaderMap>,
    is_complete: bool,
}

impl Recording {
    fn start(rest: Body) -> (Self, Body) {
        let read = Some(Prefix::default());
        let state = Arc::new(Mutex::new(Some(State { rest, read })));
        (Self(Arc::clone(&state)), Body::new(Self(state)))
    }

    fn rewind(self) -> Option<Body> {
        let State { rest, read } = self.0.lock().take()?;
        match read {
            Some(prefix) if prefix.is_complete || rest.is_end_stream() => {
                let rest = Body::default();
                Some(Body::new(Rewound { prefix, rest }))
            }
            Some(prefix) if prefix.data.is_empty() => Some(rest),
            Some(prefix) => Some(Body::new(Rewound { prefix, rest })),
            None => {
                rest.discard();
                None
            }
        }
    }
}

impl Prefix {
    /// Adds the next frame, or the end of the body. Returns `None` if that exceeds the limit.
    fn with(mut self, frame: Option<&Frame<Bytes>>) -> Option<Self> {
        match frame.and_then(Frame::data_ref) {
            Some(data) if self.data.len() + data.len() > BUFFER_BYTES_MAX => return None,
            Some(data) => self.data.extend_from_slice(data),
            None => self.is_complete = true,
        }
        if let Some(trailers) = frame.and_then(Frame::trailers_ref) {
            self.trailers = Some(trailers.clone());
        }
        Some(self)
    }
}

impl HttpBody for Recording {
    type Data = Bytes;
    type Error = tower::BoxError;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> NextFrame {
        let mut state = self.0.lock();
        let Some(state) = state.as_mut() else {
            // An ordinary end would make the truncated body look complete.
            return Poll::Ready(Some(Err("the request was withdrawn".into())));
        };
        let frame = ready!(Pin::new(&mut state.rest).poll_frame(context)).transpose();
        state.read = match (state.read.take(), &frame) {
            (Some(read), Ok(frame)) => read.with(frame.as_ref()),
            _ => None,
        };
        Poll::Ready(frame.transpose())
    }

    fn is_end_stream(&self) -> bool {
        matches!(&*self.0.lock(), Some(state) if state.rest.is_end_stream())
    }

    fn size_hint(&self) -> SizeHint {
        let hint = self.0.lock().as_ref().map(|state| state.rest.size_hint());
        hint.unwrap_or_default()
    }
}

/// The body for a retry, which yields what the earlier attempt has read, and then the unread part.
struct Rewound {
    prefix: Prefix,
    rest: Body,
}

impl HttpBody for Rewound {
    type Data = Bytes;
    type Error = tower::BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> NextFrame {
        let frame = if !self.prefix.data.is_empty() {
            Frame::data(mem::take(&mut self.prefix.data).into())
        } else if let Some(trailers) = self.prefix.trailers.take() {
            Frame::trailers(trailers)
        } else {
            return Pin::new(&mut self.rest).poll_frame(context);
        };
        Poll::Ready(Some(Ok(frame)))
    }

    fn is_end_stream(&self) -> bool {
        self.prefix.data.is_empty() && self.prefix.trailers.is_none() && self.rest.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        match self.rest.size_hint().exact() {
            // HTTP/1.1 can send trailers only after a body of unknown length.
            Some(rest) if self.prefix.trailers.is_none() => {
                SizeHint::with_exact(rest + self.prefix.data.len() as u64)
            }
            _ => SizeHint::default(),
        }
    }
}
