//! Forwards upgrades such as WebSocket.

use crate::body::Body;
use crate::headers::{self, FORWARDED, NOT_OWNER};
use crate::responses;
use http::header::{CONNECTION, UPGRADE};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method, Response, StatusCode, Version};
use hyper::body::Incoming;
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use std::pin::pin;
use std::time::Duration;
use tokio::io::{self, AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::time::timeout;
use tower::BoxError;

/// The value of [`FORWARDED`] in an upgrade. Release 0.6.0 ignores the value.
const MARK: &str = "upgrade";

/// How long the client of a WebSocket has to close its side after the owner. Closing at once could
/// reset the connection, and lose the owner's last messages.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The connection of a client that wants to use it for another protocol.
pub(crate) struct Upgrade(OnUpgrade);

impl Upgrade {
    /// Returns the client's connection if the request has the form of a WebSocket handshake: `GET`
    /// over HTTP/1.1, on a server that supports upgrades.
    pub(crate) fn of(request: &Parts) -> Option<Self> {
        let connection = request.extensions.get::<OnUpgrade>()?;
        let is_handshake = request.method == Method::GET && request.version == Version::HTTP_11;
        is_handshake.then(|| Self(connection.clone()))
    }

    /// Passes the owner's 101 on, and joins the two connections until they close or `end` completes.
    pub(crate) fn join(
        self,
        mut response: Response<Incoming>,
        end: impl Future<Output = ()> + Send + 'static,
    ) -> Response<Body> {
        let owner = hyper::upgrade::on(&mut response);
        let is_websocket =
            protocols(response.headers()).any(|name| name.eq_ignore_ascii_case(b"websocket"));
        let copy = async move {
            let (client, owner) = tokio::try_join!(self.0, owner)?;
            tunnel(client, owner, is_websocket).await?;
            Ok::<_, BoxError>(())
        };
        tokio::spawn(async {
            // After an error, both sides see their connection close.
            tokio::select! {
                _ = copy => {}
                () = end => {}
            }
        });
        let original = response.headers().clone();
        headers::remove_hop_by_hop(response.headers_mut());
        copy_protocols(&original, response.headers_mut());
        response.map(|_| Body::default())
    }
}

async fn tunnel(client: Upgraded, owner: Upgraded, is_websocket: bool) -> io::Result<()> {
    let (from_client, to_client) = io::split(TokioIo::new(client));
    let (from_owner, to_owner) = io::split(TokioIo::new(owner));
    let mut upload = pin!(copy_and_close(from_client, to_owner));
    let mut download = pin!(copy_and_close(from_owner, to_client));
    tokio::select! {
        result = &mut upload => {
            result?;
            download.await
        }
        result = &mut download => {
            result?;
            // Unlike other protocols, a WebSocket is over once its server has closed.
            if is_websocket {
                timeout(CLOSE_TIMEOUT, upload).await?
            } else {
                upload.await
            }
        }
    }
}

async fn copy_and_close(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
) -> io::Result<()> {
    io::copy(&mut from, &mut to).await?;
    to.shutdown().await
}

/// Whether the client wants to use its connection for another protocol.
pub(crate) fn is_requested(request: &Parts) -> bool {
    request.method == Method::CONNECT || protocols(&request.headers).next().is_some()
}

/// Repeats the client's request for an upgrade in the headers for the owner.
pub(crate) fn request_from_peer(request: &Parts, headers: &mut HeaderMap) {
    copy_protocols(&request.headers, headers);
    headers.insert(&FORWARDED, HeaderValue::from_static(MARK));
}

/// Returns a refusal if a forwarded handshake has arrived without its `Upgrade` header, which
/// HTTP/2 or a proxy can remove. The owner has to detect this, because the forwarding broker's
/// hyper-util client does not reveal which HTTP version it will use.
pub(crate) fn refuse_if_stripped(request: &Parts) -> Option<Response<Body>> {
    let is_stripped = request.headers.get(&FORWARDED)? == MARK && !is_requested(request);
    is_stripped.then(|| {
        let reason = "the upgrade was removed between the brokers";
        responses::refusal(responses::text(StatusCode::UPGRADE_REQUIRED, reason))
    })
}

/// Returns whether the response to a forwarded WebSocket handshake shows that the upgrade did not
/// reach the owner: the owner has refused it with status 426, or the connection uses HTTP/2.
pub(crate) fn was_stripped(response: &Response<Incoming>) -> bool {
    let is_refusal = response.status() == StatusCode::UPGRADE_REQUIRED
        && response.headers().contains_key(&NOT_OWNER);
    // An owner of release 0.6.0 does not refuse.
    is_refusal || response.version() == Version::HTTP_2
}

fn copy_protocols(from: &HeaderMap, to: &mut HeaderMap) {
    to.insert(CONNECTION, HeaderValue::from_static("upgrade"));
    for protocol in protocols(from).flat_map(HeaderValue::from_bytes) {
        to.append(UPGRADE, protocol);
    }
}

/// Returns the protocols in the `Upgrade` header, except for HTTP/2 and TLS. Some clients offer
/// those by default and can do without them, and this broker could not route the requests inside
/// such a tunnel.
fn protocols(headers: &HeaderMap) -> impl Iterator<Item = &[u8]> {
    headers::tokens(headers, UPGRADE).filter(|token| {
        let token = token.to_ascii_lowercase();
        token != b"h2c" && !token.starts_with(b"tls/")
    })
}
