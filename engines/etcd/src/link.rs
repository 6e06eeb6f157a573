//! The gRPC channel to one server.
//!
//! The etcd client could open it, but would tie a login and the certificates to each channel.

use crate::certificates::Certificates;
use crate::fault::Fault;
use crate::options::Options;
use crate::tls::TlsFault;
use etcd_client::{Client, ConnectOptions, Error};
use http::{HeaderValue, Request, Uri};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::transport::{Channel, Endpoint};
use tower::util::BoxCloneSyncService;
use tower::{BoxError, ServiceExt, service_fn};

/// A gRPC channel to one etcd server. It connects lazily, and reconnects after the server has
/// closed the connection.
#[derive(Clone)]
pub(crate) struct Link {
    /// How many links were abandoned before this one.
    pub(crate) turn: usize,
    channel: Channel,
    is_encrypted: bool,
}

impl Link {
    pub(crate) fn new(
        turn: usize,
        endpoint: &str,
        options: &Options,
        certificates: &Arc<Certificates>,
    ) -> Result<Self, Fault> {
        let (is_encrypted, host) = match endpoint.split_once("://") {
            Some(("http", _)) if options.tls.is_some() => return Err(Fault::Tls(TlsFault::Unused)),
            Some(("http", host)) => (false, host),
            Some(("https", host)) => (true, host),
            _ => (options.tls.is_some(), endpoint),
        };
        let uri = |scheme| {
            let uri = format!("{scheme}://{host}").parse::<Uri>();
            uri.map_err(|_| Fault::InvalidRequest)
        };
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_keepalive(Some(Duration::from_secs(15)));
        tcp.set_connect_timeout(Some(options.attempt_timeout));
        // With the scheme `https`, tonic would insist on its own TLS.
        let endpoint = Endpoint::from(uri("http")?)
            // Servers drop connections with more than one ping in 5 seconds, and those with pings
            // while no request is in flight. TCP keepalive covers idle connections.
            .http2_keep_alive_interval(Duration::from_secs(6))
            .keep_alive_timeout(Duration::from_secs(2))
            .keep_alive_while_idle(false);
        let channel = if is_encrypted {
            let uri = uri("https")?;
            let connector = EncryptedConnector {
                tcp,
                name: certificates.server_name(&uri).map_err(Fault::Tls)?,
                uri: uri.clone(),
                certificates: Arc::clone(certificates),
                timeout: options.timeout,
            };
            let connector = service_fn(move |_| connector.clone().connect());
            endpoint.origin(uri).connect_with_connector_lazy(connector)
        } else {
            endpoint.connect_with_connector_lazy(tcp)
        };
        Ok(Self {
            turn,
            channel,
            is_encrypted,
        })
    }

    /// Sends a request once, and waits for its response without a timeout.
    pub(crate) async fn send<T, F>(
        &self,
        token: Option<HeaderValue>,
        request: impl FnOnce(Client) -> F,
    ) -> Result<T, Fault>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let classify = |error| Fault::classify(&error, self.is_encrypted);
        let options = ConnectOptions::new().with_require_leader(true);
        let client = Client::from_channel(self.with_token(token), Some(options)).await;
        request(client.map_err(classify)?).await.map_err(classify)
    }

    fn with_token(&self, token: Option<HeaderValue>) -> etcd_client::Channel {
        let channel = self.channel.clone();
        let Some(token) = token else {
            return etcd_client::Channel::Tonic(channel);
        };
        let channel = channel.map_request(move |mut request: Request<_>| {
            request.headers_mut().insert("token", token.clone());
            request
        });
        etcd_client::Channel::Custom(BoxCloneSyncService::new(channel.map_err(BoxError::from)))
    }
}

#[derive(Clone)]
struct EncryptedConnector {
    tcp: HttpConnector,
    uri: Uri,
    name: ServerName<'static>,
    certificates: Arc<Certificates>,
    timeout: Duration,
}

impl EncryptedConnector {
    async fn connect(self) -> Result<TokioIo<TlsStream<TcpStream>>, BoxError> {
        let stream = self.tcp.oneshot(self.uri).await?.into_inner();
        let config = self.certificates.load().await?;
        let handshake = TlsConnector::from(config).connect(self.name, stream);
        Ok(TokioIo::new(timeout(self.timeout, handshake).await??))
    }
}
