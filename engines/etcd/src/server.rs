//! One server of etcd, and the client that has logged in there.

use crate::fault::Fault;
use crate::options::Options;
use crate::tls::{Tls, TlsFault};
use etcd_client::{Client, Error};
use std::io::ErrorKind;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio::time::timeout;

/// How long to wait for a port to refuse a connection before assuming that a server listens there.
const PORT_CHECK_MAX: Duration = Duration::from_millis(250);

pub(crate) struct Server {
    endpoint: String,
    /// Created when it is first needed, because that may take a request. Held while logging in.
    login: Mutex<Option<Login>>,
    /// How many connections were abandoned.
    abandoned: AtomicU64,
}

/// A client that has logged in, if there is a user and etcd asks for one.
#[derive(Clone)]
pub(crate) struct Login {
    pub(crate) client: Client,
    /// How often it has logged in again.
    renewals: u64,
    /// How many connections were abandoned before this one.
    generation: u64,
}

impl Server {
    pub(crate) fn new(endpoint: String) -> Self {
        let login = Mutex::default();
        let abandoned = AtomicU64::new(0);
        Self {
            endpoint,
            login,
            abandoned,
        }
    }

    /// Host and port.
    pub(crate) fn host(&self) -> &str {
        let host = self.endpoint.split_once("://");
        host.map_or(&self.endpoint, |(_, host)| host)
    }

    /// Whether connections to the port are refused.
    pub(crate) async fn is_port_closed(&self) -> bool {
        let connecting = timeout(PORT_CHECK_MAX, TcpStream::connect(self.host())).await;
        matches!(connecting, Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused)
    }

    /// Logs in, unless that was done before.
    pub(crate) async fn login(&self, options: &Options) -> Result<Login, Fault> {
        let mut cached = self.login.lock().await;
        let generation = self.abandoned.load(Ordering::Relaxed);
        if let Some(login) = cached
            .as_ref()
            .filter(|login| login.generation == generation)
        {
            return Ok(login.clone());
        }
        let connecting = options.connect_options(&self.endpoint)?;
        let connecting = Client::connect([&self.endpoint], Some(connecting)).await;
        let mut client = connecting.map_err(|error| match error {
            // Nothing was sent yet, so the client has rejected the certificates.
            Error::TransportError(_) => Fault::Tls(certificate_fault(options)),
            error => Fault::from_client_error(&error),
        })?;
        self.log_in(&mut client, options).await?;
        let renewals = 0;
        let login = Login {
            client,
            renewals,
            generation,
        };
        *cached = Some(login.clone());
        Ok(login)
    }

    /// Abandons a connection that does not respond, so that the next request opens a new one.
    ///
    /// The address may be a load balancer's. It sends new connections to a healthy server, but
    /// leaves this one with a server that may be partitioned permanently.
    pub(crate) fn abandon(&self, login: &Login) {
        self.abandoned
            .fetch_max(login.generation + 1, Ordering::Relaxed);
    }

    /// Gets a new token, unless another request has done so since `login`.
    pub(crate) async fn refresh_token(
        &self,
        login: &Login,
        options: &Options,
    ) -> Result<(), Fault> {
        if options.user.is_none() {
            return Err(Fault::Denied);
        }
        let mut cached = self.login.lock().await;
        if let Some(cached) = cached.as_mut()
            && (cached.generation, cached.renewals) == (login.generation, login.renewals)
        {
            self.log_in(&mut cached.client, options).await?;
            cached.renewals += 1;
        }
        Ok(())
    }

    /// Gets a token for the user, if there is one. While authentication is off, none is needed.
    async fn log_in(&self, client: &mut Client, options: &Options) -> Result<(), Fault> {
        let Some(user) = &options.user else {
            return Ok(());
        };
        match client.update_user(Some(user.clone())).await {
            // An earlier token would be refused.
            Err(error) if Fault::is_auth_disabled(&error) => client.update_user(None).await,
            logged_in => logged_in,
        }
        .map_err(|error| self.classify_error(&error, options))
    }

    /// Why a request to this server failed.
    pub(crate) fn classify_error(&self, error: &Error, options: &Options) -> Fault {
        let is_encrypted = self.endpoint.starts_with("https://") || options.tls.is_some();
        Fault::classify(error, is_encrypted)
    }
}

fn certificate_fault(options: &Options) -> TlsFault {
    options
        .tls
        .as_ref()
        .map_or(TlsFault::NoAuthority, Tls::likely_fault)
}
