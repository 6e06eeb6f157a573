//! Measures the CPU time of the requests that run here, for `Builder::balance_by_cpu`.

use crate::body::Body;
use crate::grpc;
use bytes::Bytes;
use deedbook::Served;
use deedbook::internal::{CpuMeasurement, Ownership};
use http::Response;
use http_body::{Body as HttpBody, Frame, SizeHint};
use std::pin::Pin;
use std::task::{Context, Poll};
use tower::BoxError;

/// It does nothing for a request without a topic, or on a broker with another meter. If it is
/// dropped before the response, the request counts as unfinished.
pub(crate) struct MeasuredRequest(Option<CpuMeasurement>);

pin_project_lite::pin_project! {
    struct MeasuredBody<B> {
        #[pin]
        body: B,
        measurement: CpuMeasurement,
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

    /// Records the outcome, and goes on to measure the body.
    pub(crate) fn respond<B>(self, response: Response<B>) -> Response<Body>
    where
        B: HttpBody<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
    {
        let Some(mut measurement) = self.0 else {
            return response.map(Body::new);
        };
        if !response.status().is_server_error() && !grpc::is_server_error(response.headers()) {
            measurement.finish();
        }
        response.map(|body| Body::new(MeasuredBody { body, measurement }))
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
        this.measurement.run(|| this.body.poll_frame(context))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
