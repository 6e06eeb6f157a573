//! An HTTP server with a task for each connection, so that no client can delay another.

use crate::interrupt;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::{TokioIo, TokioTimer};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};

/// How often to check for Ctrl-C.
const PAUSE: Duration = Duration::from_millis(200);

/// A connection that sends no complete request for this long is closed.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// A function that answers a request without reading its body. The function may block.
type Handler = Arc<dyn Fn(&Request<()>) -> Response<String> + Send + Sync>;

/// Serves the HTTP connections of `listener` with `handler`, until the user presses Ctrl-C.
pub(super) fn serve(listener: std::net::TcpListener, handler: Handler) -> io::Result<()> {
    listener.set_nonblocking(true)?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let served = runtime.block_on(async {
        let listener = TcpListener::from_std(listener)?;
        while !interrupt::flag().is_set() {
            match timeout(PAUSE, listener.accept()).await {
                Ok(Ok((stream, _))) => {
                    tokio::spawn(serve_connection(stream, Arc::clone(&handler)));
                }
                // The client has left, or no file descriptor is free until another one does.
                Ok(Err(_)) => sleep(PAUSE).await,
                Err(_elapsed) => {}
            }
        }
        Ok(())
    });
    // A handler may be waiting for a cluster that does not answer.
    runtime.shutdown_background();
    served
}

async fn serve_connection(stream: TcpStream, handler: Handler) {
    let service = service_fn(move |request| {
        let request = request.map(drop);
        let handler = Arc::clone(&handler);
        tokio::task::spawn_blocking(move || handler(&request))
    });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(REQUEST_TIMEOUT)
        // For scripts that pipe a request through `nc`, or search the headers with `grep`.
        .half_close(true)
        .title_case_headers(true)
        .serve_connection(TokioIo::new(stream), service);
    // A browser that is gone needs no answer.
    let _ = connection.await;
}
