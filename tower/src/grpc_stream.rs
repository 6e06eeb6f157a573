//! Gives a status to a forwarded gRPC response that is cut short.
//!
//! A failing body would reset the stream, which clients report as `INTERNAL`. A client that loses its
//! own connection to the owner reports `UNAVAILABLE`, and that is the code on which they reconnect.
//!
//! A stream that breaks is counted as `broken`, except if the brokers use HTTP/2 between them.

use crate::body::{Body, NextFrame};
use crate::failure::Failure;
use crate::forward::root_cause;
use crate::grpc;
use crate::headers::accepts_trailers;
use crate::layer::RoutingLayer;
use crate::peers::Peer;
use crate::watchdog::Silent;
use bytes::Bytes;
use deedbook::internal::ForwardOutcome::{self, Broken, TimedOut};
use http::request::Parts;
use http_body::{Body as HttpBody, Frame};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tower::BoxError;

/// Returns whether the client receives trailers separately from the body. If it does not, a
/// truncated body must fail, or the client could take its end for a success.
pub(crate) fn receives_trailers(request: &Parts) -> bool {
    // A gRPC-Web proxy asks for trailers, but appends them to the body. There the client would read
    // them as the rest of a cut message.
    accepts_trailers(request) && !request.headers.contains_key("x-grpc-web")
}

pub(crate) struct GrpcStream<T> {
    /// The owner's response body, or `None` once it has ended or a status has been passed on.
    body: Option<Body>,
    exiting: Pin<Box<dyn Future<Output = ()> + Send>>,
    layer: Arc<RoutingLayer<T>>,
    owner: Arc<Peer>,
}

impl<T> GrpcStream<T> {
    pub(crate) fn new(body: Body, layer: &Arc<RoutingLayer<T>>, owner: &Arc<Peer>) -> Self {
        Self {
            body: Some(body),
            exiting: Box::pin(Arc::clone(&layer.lifecycle).exiting()),
            layer: Arc::clone(layer),
            owner: Arc::clone(owner),
        }
    }

    fn on_error(&self, error: &BoxError) -> Frame<Bytes> {
        let reason = format!("the owner's response broke off: {}", root_cause(&**error));
        if error.is::<Silent>() {
            self.fail(TimedOut, &reason)
        } else if error.source().is_some_and(|cause| cause.is::<io::Error>()) {
            self.fail(Broken, &reason)
        } else {
            // hyper also fails the response if the client breaks off its upload, which must not fire
            // an alert.
            grpc::unavailable(&reason)
        }
    }

    fn fail(&self, outcome: ForwardOutcome, reason: &str) -> Frame<Bytes> {
        Failure::new(outcome, reason)
            .at(&self.owner)
            .report(&self.layer);
        grpc::unavailable(reason)
    }
}

impl<T> HttpBody for GrpcStream<T> {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> NextFrame {
        let this = self.get_mut();
        let Some(body) = &mut this.body else {
            return Poll::Ready(None);
        };
        // This comes first, because a busy stream always has another frame.
        let frame = if this.exiting.as_mut().poll(context).is_ready() {
            Some(this.fail(Broken, "the forwarding broker is stopping"))
        } else {
            let next = ready!(Pin::new(body).poll_frame(context));
            next.map(|result| result.unwrap_or_else(|error| this.on_error(&error)))
        };
        if frame.as_ref().is_none_or(Frame::is_trailers) {
            this.body = None;
        }
        Poll::Ready(frame.map(Ok))
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(Body::is_end_stream)
    }
}
