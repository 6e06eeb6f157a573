//! Identifies the server process of a connection, so that another connection can terminate it.

use crate::sql;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_postgres::CancelToken;
use tokio_postgres::tls::{ChannelBinding, TlsConnect, TlsStream};

/// The code that identifies a cancel request in PostgreSQL's wire protocol. The process ID follows
/// it.
const CANCEL_REQUEST_CODE: [u8; 4] = 80_877_102_u32.to_be_bytes();

/// An SQL expression for the start time of the backend in a row of `pg_stat_activity`, in
/// microseconds since the Unix epoch.
pub(crate) const STARTED: &str = "(extract(epoch from backend_start) * 1e6)::bigint";

/// How to find the server process that runs the statements of a connection.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Backend {
    /// A server process that serves only this connection. Process IDs are reused, so its start time
    /// is needed too.
    Dedicated { pid: i32, started: u64 },
    /// The connection leads to a pooler, which may choose another server process for each
    /// transaction. Each transaction therefore identifies itself by taking an advisory lock with
    /// these random keys. Locks with two keys never conflict with the advisory locks for fencing,
    /// which have one.
    Pooled { keys: [u64; 2] },
}

impl Backend {
    pub(crate) fn pooled() -> Self {
        let keys = [(); 2].map(|()| sql::unique() >> 32);
        Self::Pooled { keys }
    }

    /// Returns the SQL that lets other connections find a pooled transaction, which must run it
    /// before taking any lock. It is empty for a dedicated backend.
    pub(crate) fn mark(self) -> String {
        match self {
            Self::Dedicated { .. } => String::new(),
            Self::Pooled { keys: [high, low] } => {
                format!("select where not pg_try_advisory_xact_lock_shared({high}, {low});")
            }
        }
    }

    pub(crate) const fn is_pooled(self) -> bool {
        matches!(self, Self::Pooled { .. })
    }

    /// Returns the backend's name in the result of [`names_query`].
    pub(crate) fn name(self) -> String {
        match self {
            Self::Dedicated { pid, started } => format!("{pid}@{started}"),
            Self::Pooled { keys: [high, low] } => format!("{high}/{low}"),
        }
    }
}

/// Returns a query for the `pid` and the `name` of all backends. Including pooled ones costs a scan
/// of all locks.
pub(crate) fn names_query(includes_pooled: bool) -> String {
    let mut query =
        format!("select pid, concat(pid, '@', {STARTED}) as name from pg_stat_get_activity(null)");
    if includes_pooled {
        query += " union all select pid, concat(classid, '/', objid) from pg_locks \
            where locktype = 'advisory' and objsubid = 2";
    }
    query
}

/// Returns the process ID that was announced at the login. A pooler makes one up, because it has to
/// route cancel requests itself.
///
/// tokio-postgres reveals it only in a cancel request, so this writes one to memory.
pub(crate) async fn announced_pid(token: &CancelToken) -> Option<i32> {
    let mut bytes = Vec::new();
    let request = token.cancel_query_raw(Recorder(&mut bytes), NoHandshake);
    request.await.ok()?;
    let mut words = bytes.as_chunks().0.iter();
    words.find(|word| **word == CANCEL_REQUEST_CODE)?;
    words.next().copied().map(i32::from_be_bytes)
}

/// A stream that keeps what is written to it, and accepts a request for TLS.
struct Recorder<'a>(&'a mut Vec<u8>);

impl AsyncRead for Recorder<'_> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut b"S".as_slice()).poll_read(context, buffer)
    }
}

impl AsyncWrite for Recorder<'_> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(context, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

impl TlsStream for Recorder<'_> {
    fn channel_binding(&self) -> ChannelBinding {
        ChannelBinding::none()
    }
}

struct NoHandshake;

impl<S: TlsStream + Unpin> TlsConnect<S> for NoHandshake {
    type Stream = S;
    type Error = io::Error;
    type Future = std::future::Ready<io::Result<S>>;

    fn connect(self, stream: S) -> Self::Future {
        std::future::ready(Ok(stream))
    }
}
