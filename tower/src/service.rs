//! Decides where each request runs.

use crate::body::{Body, DiscardOnDrop};
use crate::failure::{Failure, Retrying};
use crate::forward::Attempt;
use crate::headers::FORWARDED;
use crate::layer::RoutingLayer;
use crate::measure::MeasuredRequest;
use crate::read_ahead::read_ahead;
use crate::{grpc, responses, upgrade};
use bytes::Bytes;
use deedbook::channel::NotServed;
use deedbook::internal::ForwardOutcome;
use deedbook::{Route, Served, Topic};
use http::header::CONNECTION;
use http::request::Parts;
use http::{HeaderValue, Request, Response, StatusCode, Version};
use http_body::Body as HttpBody;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tower::{BoxError, Layer, Service, ServiceExt};

/// How long a request that a peer has forwarded here waits for a bundle in flight. The peer can
/// learn that this broker is the new owner before this broker does. After the timeout the request
/// is refused, and the peer, which knows its deadline, decides whether to retry.
const FORWARDED_TIMEOUT: Duration = Duration::from_millis(500);

const BACKOFF_MIN: Duration = Duration::from_millis(5);
const BACKOFF_MAX: Duration = Duration::from_millis(250);

/// The service that a [`RoutingLayer`] creates.
#[derive(Debug)]
pub struct RoutingService<S, T = ()> {
    inner: S,
    layer: Arc<RoutingLayer<T>>,
}

enum Decision<T> {
    /// Call the inner service. A request without a topic has no bundle.
    Run(Option<Served<T>>, Body),
    Respond(Response<Body>),
}

impl<S, T> Layer<S> for RoutingLayer<T> {
    type Service = RoutingService<S, T>;

    fn layer(&self, inner: S) -> Self::Service {
        let layer = Arc::new(self.clone());
        RoutingService { inner, layer }
    }
}

impl<S: Clone, T> Clone for RoutingService<S, T> {
    fn clone(&self) -> Self {
        Self {
            inner: self.inner.clone(),
            layer: Arc::clone(&self.layer),
        }
    }
}

impl<S, T, In, Out> Service<Request<In>> for RoutingService<S, T>
where
    S: Service<Request<Body>, Response = Response<Out>, Future: Send> + Clone + Send + 'static,
    T: Send + Sync + 'static,
    In: HttpBody<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
    Out: HttpBody<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Body>, S::Error>> + Send>>;

    // Only requests that run here wait for the inner service. If forwarded ones reserved its
    // capacity, two busy brokers could wait for each other forever.
    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<In>) -> Self::Future {
        let Self { mut inner, layer } = self.clone();
        let (mut head, body) = request.into_parts();
        let body = Body::new(body);
        Box::pin(async move {
            let _in_flight = layer.lifecycle.begin_request();
            let is_forwarded = head.headers.contains_key(&FORWARDED);
            let is_http1 = head.version <= Version::HTTP_11;
            let mut response = match layer.decide(&mut head, body, is_forwarded).await {
                Decision::Respond(mut response) => {
                    if grpc::is_grpc(&head.headers) {
                        grpc::translate_error(&mut response);
                    }
                    response
                }
                // Holding the bundle delays a handover, even if the handler drops the extension.
                Decision::Run(served, body) => {
                    let mut measured = MeasuredRequest::new(served.as_ref());
                    let mut call = pin!((&mut inner).oneshot(Request::from_parts(head, body)));
                    let answer = poll_fn(|context| measured.run(|| call.as_mut().poll(context)));
                    let mut response = answer.await?;
                    responses::remove_false_refusal(&mut response);
                    measured.respond(response)
                }
            };
            // Both peers and load balancers send gRPC calls over HTTP/1.1.
            if is_http1 {
                response = grpc::declare_trailers(response);
            }
            // A TCP load balancer can send a client to another broker only if it reconnects.
            if is_http1 && !is_forwarded && layer.lifecycle.is_stopping() {
                let close = HeaderValue::from_static("close");
                response.headers_mut().entry(CONNECTION).or_insert(close);
            }
            Ok(response)
        })
    }
}

impl<T: Send + Sync + 'static> RoutingLayer<T> {
    // The slower paths are boxed, so that the future of a request at its owner stays small.
    async fn decide(
        self: &Arc<Self>,
        head: &mut Parts,
        mut body: Body,
        is_forwarded: bool,
    ) -> Decision<T> {
        let topic = match (self.topic_of)(head) {
            Ok(Some(topic)) => topic,
            Ok(None) => return Decision::Run(None, body),
            Err(error) => return reject(body, responses::text(StatusCode::BAD_REQUEST, error)),
        };
        if is_forwarded && let Some(refusal) = upgrade::refuse_if_stripped(head) {
            return reject(body, refusal);
        }
        // Read the body before taking the bundle, so that a slow client cannot outlast a handover.
        if body.is_small() {
            body = match Box::pin(body.buffer()).await {
                Ok(body) => body,
                Err(error) => {
                    return Decision::Respond(responses::text(StatusCode::BAD_REQUEST, error));
                }
            };
        } else if is_forwarded && !body.is_end_stream() {
            // The handler may respond early, for example with 413, while the peer is still sending.
            body = Body::new(DiscardOnDrop(body));
        }
        let decision = match self.channel.route(&topic) {
            Route::Here(served) => Decision::Run(Some(served), body),
            _ if is_forwarded => {
                let accept = |body| self.accept_from_peer(&topic, body);
                Box::pin(read_ahead(head.version, body, accept)).await
            }
            route => {
                let reach = |body| self.reach_owner(route, &topic, head, body);
                Box::pin(read_ahead(head.version, body, reach)).await
            }
        };
        if let Decision::Run(Some(served), _) = &decision {
            head.headers.remove(&FORWARDED);
            head.extensions.insert(served.clone());
            head.extensions.insert(topic);
        }
        decision
    }

    async fn accept_from_peer(&self, topic: &Topic, body: Body) -> Decision<T> {
        match self.channel.route_within(topic, FORWARDED_TIMEOUT).await {
            Route::Here(served) => Decision::Run(Some(served), body),
            _ => reject(body, responses::not_owner()),
        }
    }

    /// Routes a request until an owner accepts it, or the timeout expires.
    async fn reach_owner(
        self: &Arc<Self>,
        mut route: Route<T>,
        topic: &Topic,
        head: &Parts,
        mut body: Body,
    ) -> Decision<T> {
        let start = Instant::now();
        let time_left = || self.timeout.saturating_sub(start.elapsed());
        let mut backoff = BACKOFF_MIN;
        let mut retrying = Retrying {
            layer: self,
            last_failure: None,
        };
        let decision = loop {
            if matches!(route, Route::NotYet { .. }) {
                route = self.channel.route_within(topic, time_left()).await;
            }
            let (failure, may_clear) = match route {
                Route::Here(served) => break Decision::Run(Some(served), body),
                Route::Elsewhere { broker } => match self.send(topic, &broker, head, body).await {
                    Attempt::Final(response) => break Decision::Respond(response),
                    Attempt::Refused(failure, kept) => {
                        body = kept;
                        (failure, true)
                    }
                },
                Route::NotYet { why, retry_after } => {
                    let mut failure = Failure::new(ForwardOutcome::NoOwner, why.to_string());
                    failure.retry_after = retry_after;
                    // A lookup ends early while no broker can take the bundle, but one may start.
                    let may_clear = matches!(
                        why,
                        NotServed::Free | NotServed::OnItsWay | NotServed::NoBroker
                    );
                    (failure, may_clear)
                }
            };
            if !may_clear || time_left().is_zero() {
                failure.report(self);
                break reject(body, failure.response());
            }
            retrying.last_failure = Some(failure);
            sleep(backoff.min(time_left())).await;
            backoff = BACKOFF_MAX.min(backoff * 2);
            route = self.channel.route(topic);
        };
        retrying.last_failure = None;
        decision
    }
}

fn reject<T>(body: Body, response: Response<Body>) -> Decision<T> {
    body.discard();
    Decision::Respond(response)
}
