//! A connection that notices a failed network, also while it sends.
//!
//! TCP keepalive pauses while data is unacknowledged, and Linux retransmits that for 15 minutes.
//! `TCP_USER_TIMEOUT` would also end an upload whose handler is slow to read. So a connection that
//! has sent data and receives nothing [probes](crate::probes) its peer. An idle one is left to
//! keepalive, because an overloaded peer can fail a probe while its connections still work.

use crate::probes::Probes;
use hyper_util::client::legacy::connect::{Connected, Connection};
use std::io::{self, ErrorKind, IoSlice};
use std::mem;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Sleep, sleep};

/// How often a connection checks whether it should probe its peer. Detecting a failure takes up to
/// two intervals and a probe, which is 45 s.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

pub(crate) struct ProbedStream {
    stream: TcpStream,
    peer: SocketAddr,
    probes: Arc<Probes>,
    state: State,
    /// Whether a write was attempted since the last probe began. A blocked write counts too.
    has_sent: bool,
    /// Whether a read has completed since the current wait or probe began.
    has_received: bool,
}

enum State {
    Waiting(Pin<Box<Sleep>>),
    Probing(Pin<Box<dyn Future<Output = bool> + Send>>),
    Failed,
}

impl State {
    fn waiting() -> Self {
        Self::Waiting(Box::pin(sleep(CHECK_INTERVAL)))
    }
}

impl ProbedStream {
    pub(crate) fn new(stream: TcpStream, probes: Arc<Probes>) -> io::Result<Self> {
        Ok(Self {
            peer: stream.peer_addr()?,
            stream,
            probes,
            state: State::waiting(),
            has_sent: false,
            has_received: false,
        })
    }

    /// Drives the timer and the probes, and returns an error once the peer is unreachable. Reads
    /// and writes share one waker here, which works because hyper and the tunnel each do both in
    /// one task.
    fn poll_failure(&mut self, context: &mut Context<'_>) -> Poll<io::Error> {
        loop {
            self.state = match &mut self.state {
                State::Waiting(timer) => {
                    ready!(timer.as_mut().poll(context));
                    if !self.has_received && mem::take(&mut self.has_sent) {
                        let probes = Arc::clone(&self.probes);
                        let peer = self.peer;
                        State::Probing(Box::pin(async move { probes.is_unreachable(peer).await }))
                    } else {
                        State::waiting()
                    }
                }
                State::Probing(probe) => {
                    if ready!(probe.as_mut().poll(context)) && !self.has_received {
                        State::Failed
                    } else {
                        State::waiting()
                    }
                }
                State::Failed => {
                    let reason = "its host cannot be reached";
                    return Poll::Ready(io::Error::new(ErrorKind::TimedOut, reason));
                }
            };
            self.has_received = false;
        }
    }
}

impl AsyncRead for ProbedStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let result = Pin::new(&mut self.stream).poll_read(context, buffer);
        if result.is_pending() {
            return self.poll_failure(context).map(Err);
        }
        self.has_received = true;
        result
    }
}

impl AsyncWrite for ProbedStream {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(data)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        data: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.has_sent = true;
        let stream = Pin::new(&mut self.stream);
        let result = match data {
            // `send` costs the kernel less than `writev`.
            [data] => stream.poll_write(context, data),
            _ => stream.poll_write_vectored(context, data),
        };
        if result.is_pending() {
            return self.poll_failure(context).map(Err);
        }
        result
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

impl Connection for ProbedStream {
    // Middleware outside the layer can read the peer's address from the response's `HttpInfo`.
    fn connected(&self) -> Connected {
        self.stream.connected()
    }
}
