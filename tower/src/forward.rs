//! One attempt to send a request to a peer.

use crate::body::Body;
use crate::failure::Failure;
use crate::grpc::is_grpc;
use crate::grpc_stream::{GrpcStream, receives_trailers};
use crate::headers::{self, NOT_OWNER};
use crate::layer::RoutingLayer;
use crate::peers::Peer;
use crate::replay::Replay;
use crate::responses;
use crate::upgrade::{self, Upgrade};
use crate::watchdog::Watchdog;
use deedbook::internal::ForwardOutcome::{Answered, Broken, TimedOut, Unreachable};
use deedbook::internal::Forwarding;
use deedbook::{BrokerId, Topic};
use http::request::Parts;
use http::{Request, Response, StatusCode, Uri, Version};
use http_body::Body as _;
use hyper::body::Incoming;
use hyper_util::client::legacy::Error as ClientError;
use std::error::Error;
use std::sync::Arc;

pub(crate) enum Attempt {
    /// The response for the client. The request must not be sent again.
    Final(Response<Body>),
    /// The request certainly did not run, and can be retried with this body.
    Refused(Failure, Body),
}

impl<T: Send + Sync + 'static> RoutingLayer<T> {
    /// Forwards or redirects a request to another broker.
    pub(crate) async fn send(
        self: &Arc<Self>,
        topic: &Topic,
        broker: &BrokerId,
        head: &Parts,
        body: Body,
    ) -> Attempt {
        let Some(peer) = self.peers.get(&self.channel, broker) else {
            let reason = "the owner is not in the member list";
            return Attempt::Refused(Failure::new(Unreachable, reason), body);
        };
        let Some(url) = peer.url(&self.scheme, head) else {
            let address = &peer.address;
            let reason = format!("the owner's address {address:?} is not of the form HOST:PORT");
            return Attempt::Refused(Failure::new(Unreachable, reason).at(&peer), body);
        };
        let is_upgrade = upgrade::is_requested(head);
        let upgrade = is_upgrade.then(|| Upgrade::of(head)).flatten();
        if self.redirects || (is_upgrade && upgrade.is_none()) {
            body.discard();
            return Attempt::Final(responses::redirect(&url));
        }

        let (replay, body) = Replay::start(body);
        let response = self
            .forwarder
            .send(request(url.clone(), head, body, is_upgrade));
        let mut watchdog = Watchdog::new(self, topic, &peer);
        let result = tokio::select! {
            biased;
            result = response => result,
            () = watchdog.expired() => {
                replay.discard();
                let reason = "the owner lost the topic and did not respond";
                return self.give_up(&Failure::new(TimedOut, reason).at(&peer));
            }
        };
        match result {
            Ok(response) if is_upgrade && upgrade::was_stripped(&response) => {
                replay.discard();
                Attempt::Final(responses::redirect(&url))
            }
            Ok(response) if response.headers().contains_key(&NOT_OWNER) => {
                // The connection is reused only if the response is read.
                Body::new(response.into_body()).discard();
                self.on_refusal(
                    &peer,
                    replay,
                    "the last known owner does not serve the topic",
                )
            }
            Ok(response) => {
                let mut response = self.pass_on(response, upgrade, watchdog);
                if is_grpc(response.headers()) && receives_trailers(head) {
                    response = response.map(|body| Body::new(GrpcStream::new(body, self, &peer)));
                }
                Attempt::Final(response)
            }
            Err(error) => self.on_error(&peer, replay, &error),
        }
    }

    fn pass_on(
        &self,
        mut response: Response<Incoming>,
        upgrade: Option<Upgrade>,
        watchdog: Watchdog<T>,
    ) -> Response<Body> {
        Forwarding::of(&self.channel).count(Answered);
        if let Some(upgrade) = upgrade
            && response.status() == StatusCode::SWITCHING_PROTOCOLS
        {
            return upgrade.join(response, watchdog.watch_tunnel());
        }
        headers::remove_hop_by_hop(response.headers_mut());
        // The server chooses the version, as it does for the response of a handler.
        *response.version_mut() = Version::default();
        response.map(|body| watchdog.watch(body))
    }

    fn on_error(&self, peer: &Arc<Peer>, replay: Replay, error: &ClientError) -> Attempt {
        if error.is_connect() {
            let reason = format!("cannot connect to the owner: {}", root_cause(error));
            return self.on_refusal(peer, replay, &reason);
        }
        replay.discard();
        let cause = error.source().and_then(|cause| cause.downcast_ref());
        let mut reason = format!("forwarding to the owner failed: {}", root_cause(error));
        if cause.is_some_and(hyper::Error::is_parse) {
            reason.push_str("; check that its server accepts HTTP/1.1");
        }
        let failure = Failure::new(Broken, reason).at(peer);
        // A client that breaks off its upload must not fire an alert.
        if cause.is_some_and(hyper::Error::is_user) {
            return Attempt::Final(failure.response());
        }
        self.give_up(&failure)
    }

    fn on_refusal(&self, peer: &Arc<Peer>, replay: Replay, reason: &str) -> Attempt {
        let Some(body) = replay.rewind() else {
            let reason = format!("{reason}, and the body is too large to send again");
            return self.give_up(&Failure::new(Unreachable, reason).at(peer));
        };
        Attempt::Refused(Failure::new(Unreachable, reason).at(peer), body)
    }

    fn give_up(&self, failure: &Failure) -> Attempt {
        failure.report(self);
        Attempt::Final(failure.response())
    }
}

fn request(url: Uri, head: &Parts, body: Body, is_upgrade: bool) -> Request<Body> {
    let has_known_length = body.is_end_stream() || body.size_hint().exact().is_some();
    let mut request = Request::new(body);
    *request.method_mut() = head.method.clone();
    *request.uri_mut() = url;
    *request.headers_mut() = headers::for_peer(head, has_known_length);
    if is_upgrade {
        upgrade::request_from_peer(head, request.headers_mut());
    }
    request
}

pub(crate) fn root_cause(error: &dyn Error) -> String {
    match error.source() {
        Some(source) => root_cause(source),
        None => error.to_string(),
    }
}
