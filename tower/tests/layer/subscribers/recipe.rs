//! From docs/http.md: subscriptions that do not delay a handover.

use axum::extract::ws::{Message, WebSocket};
use deedbook::Served;
use futures_util::{Stream, StreamExt, stream};
use tonic::Status;

/// Returns the messages of a gRPC response. It keeps only `lost()`, and drops the `Served`.
pub(crate) fn subscribe<T, M>(
    served: Served<T>,
    updates: impl Stream<Item = M>,
) -> impl Stream<Item = Result<M, Status>> {
    // Without an error at the end, the client would take the stream for complete.
    let end = stream::iter([Err(Status::unavailable("subscribe again"))]);
    updates.take_until(served.lost()).map(Ok).chain(end)
}

/// Runs in the task of a WebSocket. All sending happens inside the `select!`.
pub(crate) async fn push<T>(
    served: Served<T>,
    updates: impl Stream<Item = Message>,
    socket: WebSocket,
) {
    tokio::select! {
        _ = updates.map(Ok).forward(socket) => {}
        _ = served.lost() => {}
    }
}
