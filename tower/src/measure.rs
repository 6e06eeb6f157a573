//! Measures the CPU time of the requests that run here, for `Builder::balance_by_cpu`.
//!
//! Over HTTP/2, a response counts as failed if its body still waits when the client has all that it
//! expects, as after a 304 or the last byte of a `Content-Length`.

use crate::body::Body;
use crate::grpc;
use bytes::Bytes;
use deedbook::Served;
use deedbook::internal::{CpuMeasurement, Ownership};
use http::{Response, StatusCode};
use http_body::{Body as HttpBody, Frame, SizeHint};
use std::pin::Pin;
use std::task::{Context, Poll};
use tower::BoxError;

/// The CPU measurement of one request. It is empty for a request without a topic, and on a broker
/// that does not use `balance_by_cpu`. If it is dropped before the response, the request counts as
/// unfinished.
pub(crate) struct MeasuredRequest(Option<CpuMeasurement>);

pin_project_lite::pin_project! {
    struct MeasuredBody<B> {
        #[pin]
        body: B,
        measurement: CpuMeasurement,
        has_failed: bool,
    }
}

impl MeasuredRequest {
    pub(crate) fn new<T>(served: Option<&Served<T>>) -> Self {
        Self(served.and_then(|served| Ownership(served).measure_request()))
    }

    pub(crate) fn run<R>(&mut self, poll: impl FnOnce() -> R) -> R {
        match &mut self.0 {
            Some(measurement) => measurement.run(poll),
            None => poll(),
        }
    }

    /// Records the request's outcome, and wraps the response so that its body is measured too. A
    /// successful request counts as finished from here on. Otherwise all subscribers that reconnect
    /// after a move would count as hanging requests.
    pub(crate) fn respond<B>(self, response: Response<B>) -> Response<Body>
    where
        B: HttpBody<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
    {
        let Some(mut measurement) = self.0 else {
            return response.map(Body::new);
        };
        // Timeout middleware, such as that of tower-http, answers for a slow handler with 408.
        let has_failed = response.status().is_server_error()
            || response.status() == StatusCode::REQUEST_TIMEOUT
            || grpc::is_server_error(response.headers());
        if !has_failed {
            measurement.finish();
        }
        response.map(|body| {
            Body::new(MeasuredBody {
                body,
                measurement,
                has_failed,
            })
        })
    }
}

impl<B: HttpBody> HttpBody for MeasuredBody<B> {
    type Data = B::Data;
    type Error = B::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<B::Data>, B::Error>>> {
        let this = self.project();
        // This stays set if the body panics.
        this.measurement.set_incomplete(true);
        let frame = this.measurement.run(|| this.body.poll_frame(context));
        *this.has_failed |= match &frame {
            Poll::Ready(Some(Ok(frame))) => frame.trailers_ref().is_some_and(grpc::is_server_error),
            Poll::Ready(Some(Err(_))) => true,
            Poll::Ready(None) | Poll::Pending => false,
        };
        // A server may drop a body that is complete without polling it to its end.
        let is_incomplete = *this.has_failed || frame.is_pending();
        this.measurement.set_incomplete(is_incomplete);
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
