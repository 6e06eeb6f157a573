//! Sends a cancel request as libpq does: it keeps the connection open until the server closes it.
//!
//! tokio-postgres closes it at once, and PgBouncer then drops the request.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpStream, lookup_host};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_postgres::config::Host;
use tokio_postgres::tls::{ChannelBinding, MakeTlsConnect, TlsConnect, TlsStream};
use tokio_postgres::{CancelToken, Config};
use tokio_postgres_rustls::MakeRustlsConnect;

/// How long to try one of the addresses of a host.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// The timeout of a cancel request that runs in the background. It is longer than a pooler's TCP
/// timeout should be.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// Cancels the statement that runs on one connection.
#[derive(Clone)]
pub(crate) struct Canceller {
    pub(crate) token: CancelToken,
    pub(crate) host: Config,
    pub(crate) tls: MakeRustlsConnect,
    /// Limits the number of cancel requests that continue in the background. All connections of a
    /// connector share the limit.
    pub(crate) permits: Arc<Semaphore>,
}

impl Canceller {
    /// Asks the server to cancel the connection's running statement. The server does not report
    /// whether it has cancelled anything.
    ///
    /// The request continues in the background if this future is dropped, unless too many already
    /// do. The reason is that PgBouncer 1.18 to 1.20 can crash if a client disconnects while its
    /// request is being forwarded.
    pub(crate) async fn cancel(&self) {
        let Ok(permit) = Arc::clone(&self.permits).try_acquire_owned() else {
            // Waiting for requests that hang would keep the statement's locks.
            self.connect_and_send().await;
            return;
        };
        let canceller = self.clone();
        let request = async move {
            let _permit = permit;
            timeout(REQUEST_TIMEOUT, canceller.connect_and_send()).await
        };
        let _ = tokio::spawn(request).await;
    }

    async fn connect_and_send(&self) -> Option<()> {
        let port = *self.host.get_ports().first()?;
        match self.host.get_hosts().first()? {
            Host::Tcp(name) => {
                let ip = self.host.get_hostaddrs().first().map(ToString::to_string);
                // The connection leads to one of these. The others ignore the request.
                for address in lookup_host((ip.as_deref().unwrap_or(name), port))
                    .await
                    .ok()?
                {
                    let connected = timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await;
                    if let Ok(Ok(stream)) = connected {
                        self.send(stream, name).await;
                    }
                }
                Some(())
            }
            #[cfg(unix)]
            Host::Unix(directory) => {
                let path = directory.join(format!(".s.PGSQL.{port}"));
                self.send(tokio::net::UnixStream::connect(path).await.ok()?, "")
                    .await
            }
        }
    }

    async fn send<S>(&self, stream: S, name: &str) -> Option<()>
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let tls =
            MakeTlsConnect::<Lingering<S>>::make_tls_connect(&mut self.tls.clone(), name).ok()?;
        let request = self
            .token
            .cancel_query_raw(Lingering(stream), Lingering(tls));
        request.await.ok()
    }
}

/// Wraps a stream so that its shutdown waits for the peer to shut down too, or wraps a TLS
/// connector so that it produces such streams.
struct Lingering<T>(T);

impl<S, T: TlsConnect<S, Future: Send + 'static>> TlsConnect<S> for Lingering<T> {
    type Stream = Lingering<T::Stream>;
    type Error = T::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Stream, T::Error>> + Send>>;

    fn connect(self, stream: S) -> Self::Future {
        let handshake = self.0.connect(stream);
        Box::pin(async move { handshake.await.map(Lingering) })
    }
}

impl<S: TlsStream + Unpin> TlsStream for Lingering<S> {
    fn channel_binding(&self) -> ChannelBinding {
        self.0.channel_binding()
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Lingering<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, buffer)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Lingering<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        // The server sends nothing, so a read ends when it closes the connection.
        self.poll_read(context, &mut ReadBuf::new(&mut [0]))
    }
}
