//! Ends the wait for a peer that has lost its topic and is silent.
//!
//! A frozen process never closes its connections, and a fixed timeout would also end slow requests
//! to healthy owners. `Location::moved` is too early a signal: it fires when a handover begins to
//! wait for this very request. So the watchdog waits until another broker serves the topic, and the
//! peer has left the cluster. It polls, which costs a quick request only a timer.

use crate::body::{Body, NextFrame};
use crate::owner;
use bytes::Bytes;
use deedbook::{BrokerId, Channel, Route, Topic};
use http_body::Body as HttpBody;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::{Instant, Sleep, sleep};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// How long a former owner may be silent.
const SILENCE_MAX: Duration = Duration::from_secs(2);

/// Completes when it is time to give up on a peer.
pub(crate) struct Watchdog {
    /// `None` once the peer has lost the topic.
    ownership: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
    silence: Option<Pin<Box<Sleep>>>,
}

impl Watchdog {
    /// A peer that is still a member, or has no successor, gets `timeout` to finish its request.
    pub(crate) fn new<T: Send + Sync + 'static>(
        channel: Channel<T>,
        topic: Topic,
        peer: BrokerId,
        address: String,
        timeout: Duration,
    ) -> Self {
        let ownership = async move {
            let is_member = || {
                let members = channel.members();
                members.session_of(&peer).is_some() && members.address_of(&peer) == address
            };
            let mut lost_since = None;
            loop {
                sleep(POLL_INTERVAL).await;
                let has_successor = match channel.route(&topic) {
                    Route::Here(_) => true,
                    Route::Elsewhere { broker } => {
                        let current = owner::address(&channel, &topic, &broker);
                        if current.as_ref() == Some(&address) {
                            lost_since = None;
                            continue;
                        }
                        current.is_some()
                    }
                    Route::NotYet { .. } => false,
                };
                let is_overdue = lost_since.get_or_insert(Instant::now()).elapsed() >= timeout;
                if is_overdue || (has_successor && !is_member()) {
                    return;
                }
            }
        };
        Self {
            ownership: Some(Box::pin(ownership)),
            silence: None,
        }
    }

    /// Keeps watching while the response streams.
    pub(crate) fn watch(mut self, body: Body) -> Body {
        self.silence = None;
        Body::new(Watched {
            body,
            watchdog: self,
        })
    }
}

impl Future for Watchdog {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        if let Some(ownership) = &mut self.ownership {
            ready!(ownership.as_mut().poll(context));
            self.ownership = None;
        }
        let start = || Box::pin(sleep(SILENCE_MAX));
        let silence = self.silence.get_or_insert_with(start);
        silence.as_mut().poll(context)
    }
}

/// It has no size hint, because the peer's headers state the length. From a hint, axum would add
/// `Content-Length: 0` to the response to `HEAD`.
struct Watched {
    body: Body,
    watchdog: Watchdog,
}

impl HttpBody for Watched {
    type Data = Bytes;
    type Error = tower::BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> NextFrame {
        if let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(context) {
            self.watchdog.silence = None;
            return Poll::Ready(frame);
        }
        ready!(Pin::new(&mut self.watchdog).poll(context));
        let reason = "the owner lost the topic and stopped responding";
        Poll::Ready(Some(Err(reason.into())))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}
