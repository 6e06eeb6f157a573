//! The readiness probe and the graceful shutdown.

use crate::layer::RoutingLayer;
use deedbook::pending::Abandoned;
use deedbook::protocol::CloseReport;
use http::StatusCode;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

/// How long the server keeps listening after the handover, for peers that learn of it late and for
/// clients that they have just redirected.
const LINGER: Duration = Duration::from_secs(1);

/// The maximum time for which a shutdown keeps the server listening after a possible loss of
/// writes, so that monitoring can scrape the broker's metrics once more.
const LAST_SCRAPE: Duration = Duration::from_secs(30);

/// The time that is reserved at the end of `response_timeout` for ending forwarded gRPC streams
/// with a status. Ending them sooner would fail calls that can still finish.
const LAST_STATUS: Duration = Duration::from_millis(250);

const DRAIN_CHECK_INTERVAL: Duration = Duration::from_millis(500);
const IDLE_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The timing of [`RoutingLayer::shutdown`], which takes at most the sum of these three durations
/// and one more second: 44 s by default.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Shutdown {
    /// How long the load balancer needs to notice that the readiness probe fails. Default: 8 s,
    /// which covers three checks at intervals of 2 s.
    pub delay: Duration,
    /// How long handing the bundles over, and waiting for requests in flight, may take. Default:
    /// 30 s. Make it at least twice the [`request_grace`](deedbook::protocol::Config::request_grace),
    /// or it may cut the grace short.
    pub handover_timeout: Duration,
    /// How long the server may take to finish its last responses. This time begins once the server
    /// has stopped listening and the wait for requests in flight has ended. Default: 5 s.
    pub response_timeout: Duration,
}

impl Default for Shutdown {
    fn default() -> Self {
        Self {
            delay: Duration::from_secs(8),
            handover_timeout: Duration::from_secs(30),
            response_timeout: Duration::from_secs(5),
        }
    }
}

impl Shutdown {
    /// Returns a future that waits for SIGTERM or Ctrl-C, and yields the timing for that signal.
    /// SIGTERM, which supervisors send, gives the default timing. Ctrl-C omits the
    /// [`delay`](Self::delay), and gives the last responses only 1 s.
    ///
    /// # Errors
    ///
    /// If the signal handlers cannot be installed.
    pub fn on_signal() -> io::Result<impl Future<Output = Self>> {
        #[cfg(unix)]
        let (mut interrupt, terminated) = {
            use tokio::signal::unix::{SignalKind, signal};
            let mut terminate = signal(SignalKind::terminate())?;
            let terminated = async move { terminate.recv().await };
            (signal(SignalKind::interrupt())?, terminated)
        };
        #[cfg(windows)]
        let (mut interrupt, terminated) = (
            tokio::signal::windows::ctrl_c()?,
            std::future::pending::<()>(),
        );

        Ok(async move {
            tokio::select! {
                _ = terminated => Self::default(),
                _ = interrupt.recv() => Self {
                    delay: Duration::ZERO,
                    // A stream that this broker forwards does not end with the handover.
                    response_timeout: Duration::from_secs(1),
                    ..Self::default()
                },
            }
        })
    }

    /// Returns the timeout of the drain that begins the handover in a shutdown. `close` then moves
    /// the remaining bundles.
    ///
    /// A drain moves one trial bundle before the others, and each of these stages can wait for the
    /// whole `request_grace`. `close` starts all moves within a third of its timeout, so twice the
    /// grace is enough for it. The drain gets the rest of `handover_timeout`, clamped to between a
    /// thirtieth and a third of that timeout. The minimum gives a drain that meets no slow request
    /// a chance to finish.
    fn drain_timeout(self, grace: Duration) -> Duration {
        let total = self.handover_timeout;
        let spare = total.saturating_sub(grace.saturating_mul(2));
        spare.clamp(total / 30, total / 3)
    }
}

/// A guard that a request holds, so that the shutdown waits for it.
pub(crate) type InFlight = Arc<()>;

/// The progress of the shutdown, and the count of requests in flight.
#[derive(Default)]
pub(crate) struct Lifecycle {
    is_stopping: AtomicBool,
    is_stopped: watch::Sender<bool>,
    is_exiting: watch::Sender<bool>,
    requests: InFlight,
}

impl Lifecycle {
    pub(crate) fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::Relaxed)
    }

    pub(crate) fn begin_request(&self) -> InFlight {
        Arc::clone(&self.requests)
    }

    /// Completes just before the shutdown gives up on the remaining responses.
    pub(crate) async fn exiting(self: Arc<Self>) {
        let mut is_exiting = self.is_exiting.subscribe();
        let _ = is_exiting.wait_for(|is_exiting| *is_exiting).await;
    }

    async fn wait_for_server<R>(&self, mut server: JoinHandle<R>, limit: Duration) {
        let reserve = LAST_STATUS.min(limit / 2);
        if timeout(limit - reserve, &mut server).await.is_ok() {
            return;
        }
        self.is_exiting.send_replace(true);
        // A client that has stopped reading must not keep the process alive.
        if timeout(reserve, &mut server).await.is_err() {
            server.abort();
        }
    }

    /// Waits until no request is in flight, for at most `limit`. It polls, because a notification
    /// would cost every request a lock.
    async fn wait_for_requests(&self, limit: Duration) {
        let idle = async {
            while Arc::strong_count(&self.requests) > 1 {
                sleep(IDLE_CHECK_INTERVAL).await;
            }
        };
        let _ = timeout(limit, idle).await;
    }
}

/// # Readiness and shutdown
impl<T> RoutingLayer<T> {
    /// Returns the status for a load balancer's probe. It is 200 while the broker is
    /// [ready](deedbook::Channel::ready) or still serves bundles, as it may in an outage of the
    /// engine. Otherwise, and from the start of the [shutdown](Self::shutdown), it is 503.
    #[must_use]
    pub fn readiness(&self) -> StatusCode {
        let can_serve = self.channel.is_ready() || !self.channel.served().is_empty();
        if can_serve && !self.lifecycle.is_stopping() {
            StatusCode::OK
        } else {
            StatusCode::SERVICE_UNAVAILABLE
        }
    }

    /// Completes when the [shutdown](Self::shutdown) wants the server to stop listening and to
    /// finish its requests. Pass it to axum's `with_graceful_shutdown`.
    pub fn stopped(&self) -> impl Future<Output = ()> + Send + use<T> {
        let lifecycle = Arc::clone(&self.lifecycle);
        async move {
            let mut is_stopped = lifecycle.is_stopped.subscribe();
            let _ = is_stopped.wait_for(|is_stopped| *is_stopped).await;
        }
    }

    /// Shuts the broker down without failing requests:
    ///
    /// 1. Fails the [readiness probe](Self::readiness), and keeps answering until the load
    ///    balancer has noticed.
    /// 2. Hands the bundles over. If that [may have lost writes](deedbook::Status::may_have_lost_writes),
    ///    the broker keeps answering for the rest of the handover timeout, up to 30 s, so that its
    ///    metrics are scraped once more. A [`delay`](Shutdown::delay) of zero omits that wait.
    /// 3. Completes [`stopped`](Self::stopped), and closes the forwarded WebSockets.
    ///    Waits for the requests in flight, and then for the task `server` to finish. Forwarded
    ///    gRPC streams that do not finish in time end as `UNAVAILABLE`.
    /// 4. Returns the report of [`close`](deedbook::Channel::close). Check that with
    ///    [`into_result`](CloseReport::into_result).
    ///
    /// # Errors
    ///
    /// If the broker has panicked, and so has released nothing.
    pub async fn shutdown<R>(
        &self,
        server: JoinHandle<R>,
        timing: Shutdown,
    ) -> Result<CloseReport, Abandoned> {
        let grace = self.request_grace();
        self.lifecycle.is_stopping.store(true, Ordering::Relaxed);
        sleep(timing.delay).await;

        // A closed channel no longer follows the log, so a drain is better for the last requests.
        // But only `close` copes with an outage, a slow `prepare` or the lack of another broker.
        let start = Instant::now();
        let time_left = || timing.handover_timeout.saturating_sub(start.elapsed());
        let drained = timeout(timing.drain_timeout(grace), self.drain(time_left)).await;
        let close_timeout = time_left();
        let needs_scrape = || !timing.delay.is_zero() && self.channel.status().may_have_lost_writes;
        if drained != Ok(true) || needs_scrape() {
            // The call below returns the same report.
            let report = self.channel.close(close_timeout).await;
            // Only this process knows of a failed `release`, so no alert would fire if it exited
            // now. A loss from before the shutdown is not in the report, and needs no wait.
            if report.is_ok_and(|report| !report.left.is_empty()) && needs_scrape() {
                sleep(LAST_SCRAPE.min(time_left())).await;
            }
        }

        sleep(LINGER.min(timing.delay)).await;
        self.lifecycle.is_stopped.send_replace(true);
        // A request may wait for one grace while its bundle moves, and then run for another.
        let stopped_at = Instant::now();
        let limit = grace.saturating_mul(2).min(time_left());
        self.lifecycle.wait_for_requests(limit).await;
        let close_timeout = close_timeout.saturating_sub(stopped_at.elapsed());
        self.lifecycle
            .wait_for_server(server, timing.response_timeout)
            .await;
        self.channel.close(close_timeout).await
    }

    /// Drains this broker, and returns whether other brokers now serve all its bundles.
    async fn drain(&self, time_left: impl Fn() -> Duration) -> bool {
        let status = self.channel.status();
        // A drain would keep waiting if all other brokers began to stop too. Repeating the command
        // joins the drain in progress, and is refused in that case.
        while let Some(session) = status.session.filter(|_| self.channel.is_ready()) {
            // The session protects a replacement that has already taken over the name.
            let drain = self
                .channel
                .on_broker(&status.broker)
                .expecting(session)
                .within(time_left())
                .drain();
            if let Ok(result) = timeout(DRAIN_CHECK_INTERVAL, drain.result()).await {
                return result.is_ok();
            }
        }
        false
    }
}
