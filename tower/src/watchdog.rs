//! Ends the wait for a peer that has lost its topic and is silent.
//!
//! A frozen process never closes its connections, and a fixed timeout would also end slow requests
//! to healthy owners. `Location::moved` is too early a signal: it fires when a handover begins to
//! wait for this very request. So the watchdog waits until another broker serves the topic, and the
//! peer has left the cluster. It polls, which costs a quick request only a timer.

use crate::body::{Body, NextFrame};
use crate::layer::RoutingLayer;
use crate::peers::Peer;
use crate::shutdown::InFlight;
use bytes::Bytes;
use deedbook::{Route, Topic};
use http_body::Body as HttpBody;
use hyper::body::Incoming;
use std::error::Error;
use std::fmt;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::{Instant, Sleep, sleep};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The timeout after which a forwarded request fails if its peer has lost the topic and sends
/// nothing.
const SILENCE_MAX: Duration = Duration::from_secs(2);

/// Decides when a forwarded request stops waiting for a peer that has lost the request's topic.
pub(crate) struct Watchdog<T> {
    layer: Arc<RoutingLayer<T>>,
    topic: Topic,
    peer: Arc<Peer>,
    is_tunnel: bool,
    lost_since: Option<Instant>,
    /// Whether the peer has lost the topic and should have finished. From then on, the request
    /// fails if the peer is silent for [`SILENCE_MAX`].
    is_overdue: bool,
}

impl<T: Send + Sync + 'static> Watchdog<T> {
    pub(crate) fn new(layer: &Arc<RoutingLayer<T>>, topic: &Topic, peer: &Arc<Peer>) -> Self {
        Self {
            layer: Arc::clone(layer),
            topic: topic.clone(),
            peer: Arc::clone(peer),
            is_tunnel: false,
            lost_since: None,
            is_overdue: false,
        }
    }

    pub(crate) async fn expired(&mut self) {
        let mut timer = pin!(sleep(self.interval()));
        poll_fn(|context| self.poll_expired(timer.as_mut(), context)).await;
    }

    /// Wraps the peer's response body, so that the body fails if the watchdog expires.
    pub(crate) fn watch(self, body: Incoming) -> Body {
        let has_length = body.size_hint().exact().is_some();
        Body::new(Watched {
            body,
            timer: None,
            _in_flight: has_length.then(|| self.layer.lifecycle.begin_request()),
            watchdog: self,
        })
    }

    /// Completes when an upgraded connection must end. Traffic does not delay that, because such a
    /// connection might never finish. The owner has [`SILENCE_MAX`] to close it properly.
    pub(crate) async fn watch_tunnel(mut self) {
        self.is_tunnel = true;
        let stopped = self.layer.stopped();
        tokio::select! {
            () = self.expired() => {}
            () = stopped => {}
        }
    }

    fn poll_expired(&mut self, mut timer: Pin<&mut Sleep>, context: &mut Context<'_>) -> Poll<()> {
        loop {
            ready!(timer.as_mut().poll(context));
            if self.is_overdue {
                return Poll::Ready(());
            }
            self.is_overdue = self.check_overdue();
            timer.as_mut().reset(Instant::now() + self.interval());
        }
    }

    fn interval(&self) -> Duration {
        if self.is_overdue {
            SILENCE_MAX
        } else {
            POLL_INTERVAL
        }
    }

    fn check_overdue(&mut self) -> bool {
        let layer = &self.layer;
        let member = |broker: &_| layer.peers.get(&layer.channel, broker);
        let has_successor = match layer.channel.route(&self.topic) {
            Route::Here(_) => true,
            Route::Elsewhere { broker } => match member(&broker) {
                Some(owner) if owner.address == self.peer.address => {
                    self.lost_since = None;
                    return false;
                }
                owner => owner.is_some(),
            },
            Route::NotYet { .. } => false,
        };
        let lost_for = self.lost_since.get_or_insert_with(Instant::now).elapsed();
        if !has_successor {
            // The handover may be waiting for this request, however short the timeout is.
            return lost_for >= layer.timeout.max(layer.request_grace());
        }
        let has_left = member(&self.peer.broker).as_ref() != Some(&self.peer);
        self.is_tunnel || has_left || lost_for >= layer.timeout
    }
}

/// The error of a response on which the watchdog has given up.
#[derive(Debug)]
pub(crate) struct Silent;

impl fmt::Display for Silent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the owner lost the topic and stopped responding")
    }
}

impl Error for Silent {}

/// A peer's response body, which fails with [`Silent`] when its watchdog expires. It has no size
/// hint, because the peer's headers state the length. From a hint, axum would add `Content-Length:
/// 0` to the response to `HEAD`.
struct Watched<T> {
    body: Incoming,
    watchdog: Watchdog<T>,
    /// The watchdog's timer. It is created lazily, because a body that has arrived with its headers
    /// needs none.
    timer: Option<Pin<Box<Sleep>>>,
    /// Makes a shutdown wait for a body of known length. `None` for a stream, which may never end.
    _in_flight: Option<InFlight>,
}

impl<T: Send + Sync + 'static> HttpBody for Watched<T> {
    type Data = Bytes;
    type Error = tower::BoxError;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> NextFrame {
        let Self {
            body,
            watchdog,
            timer,
            ..
        } = self.get_mut();
        if let Poll::Ready(frame) = Pin::new(body).poll_frame(context) {
            if watchdog.is_overdue {
                *timer = None;
            }
            return Poll::Ready(frame).map_err(Into::into);
        }
        let timer = timer.get_or_insert_with(|| Box::pin(sleep(watchdog.interval())));
        ready!(watchdog.poll_expired(timer.as_mut(), context));
        Poll::Ready(Some(Err(Silent.into())))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}
