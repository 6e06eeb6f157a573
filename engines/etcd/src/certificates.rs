//! Loads the certificates for each new connection.

use crate::tls::{Pem, Tls, TlsFault};
use deedbook::internal::Failures;
use http::Uri;
use parking_lot::Mutex;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use std::fmt::Display;
use std::sync::Arc;
use std::thread;
use tokio::sync::{Semaphore, oneshot};
use tower::BoxError;

pub(crate) struct Certificates {
    tls: Tls,
    /// Guards the last TLS configuration that loaded successfully. Held only to copy or replace it.
    last_usable: Mutex<Option<Arc<ClientConfig>>>,
    /// Guards the error of the last attempt to load the certificates. Held to copy or replace it.
    last_error: Mutex<Option<String>>,
    /// Allows one load at a time, so that threads do not pile up on a hung file system.
    loading: Arc<Semaphore>,
    failures: Arc<Failures>,
}

#[derive(Debug, thiserror::Error)]
enum LoadError {
    #[error("{}", TlsFault::NoAuthority)]
    NoAuthority,
    #[error("{0}")]
    Unusable(String),
}

impl Certificates {
    pub(crate) fn new(tls: Tls, failures: Arc<Failures>) -> Self {
        Self {
            tls,
            last_usable: Mutex::default(),
            last_error: Mutex::default(),
            loading: Arc::new(Semaphore::new(1)),
            failures,
        }
    }

    /// Returns the name that the certificate of this server must have.
    pub(crate) fn server_name(&self, server: &Uri) -> Result<ServerName<'static>, TlsFault> {
        let host = server.host().unwrap_or_default().trim_matches(['[', ']']);
        let name = self.tls.server_name.as_deref().unwrap_or(host);
        ServerName::try_from(name.to_owned()).map_err(|_| TlsFault::OtherName)
    }

    /// Returns which certificate or key file the last load could not use, and why.
    pub(crate) fn file_error(&self) -> Option<String> {
        let has_files = matches!(self.tls.authority, Some(Pem::File(_)))
            || matches!(self.tls.identity, Some((Pem::File(_), _)));
        self.last_error.lock().clone().filter(|_| has_files)
    }

    /// Loads the TLS configuration, reading its files on a new thread. The runtime may be the
    /// application's, and heartbeats must not wait for room in its blocking pool.
    pub(crate) async fn load(self: Arc<Self>) -> Result<Arc<ClientConfig>, BoxError> {
        let permit = Arc::clone(&self.loading).acquire_owned().await?;
        let (sender, loaded) = oneshot::channel();
        let builder = thread::Builder::new().name("deedbook-tls".to_owned());
        builder.spawn(move || {
            // The connection may have been given up.
            let _ = sender.send(self.load_blocking());
            drop(permit);
        })?;
        Ok(loaded.await??)
    }

    /// Loads the TLS configuration. Falls back to the last usable one on an error, because
    /// certificate files are not replaced atomically.
    fn load_blocking(&self) -> Result<Arc<ClientConfig>, TlsFault> {
        let loaded = self.client_config();
        self.failures
            .record_attempt("load the certificates for etcd", &loaded);
        *self.last_error.lock() = loaded.as_ref().err().map(LoadError::to_string);
        let mut last_usable = self.last_usable.lock();
        match loaded {
            Ok(config) => Ok(Arc::clone(last_usable.insert(Arc::new(config)))),
            Err(LoadError::NoAuthority) => last_usable.clone().ok_or(TlsFault::NoAuthority),
            Err(LoadError::Unusable(_)) => last_usable.clone().ok_or(TlsFault::Unreadable),
        }
    }

    fn client_config(&self) -> Result<ClientConfig, LoadError> {
        let builder = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(unusable("the cryptography provider"))?
            .with_root_certificates(self.roots()?);
        let mut config = match &self.tls.identity {
            Some((chain, key)) => builder
                .with_client_auth_cert(read_certificates(chain)?, read_key(key)?)
                .map_err(unusable(format!("{chain} with {key}")))?,
            None => builder.with_no_client_auth(),
        };
        config.alpn_protocols = vec![b"h2".to_vec()];
        Ok(config)
    }

    fn roots(&self) -> Result<RootCertStore, LoadError> {
        let certificates = match &self.tls.authority {
            Some(authority) => read_certificates(authority)?,
            None => rustls_native_certs::load_native_certs().certs,
        };
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates);
        match &self.tls.authority {
            _ if !roots.is_empty() => Ok(roots),
            Some(authority) => Err(unusable(authority)("no valid certificate")),
            None => Err(LoadError::NoAuthority),
        }
    }
}

fn read_certificates(source: &Pem) -> Result<Vec<CertificateDer<'static>>, LoadError> {
    let bytes = source.read().map_err(unusable(source))?;
    match CertificateDer::pem_slice_iter(&bytes).collect::<Result<Vec<_>, _>>() {
        Ok(found) if !found.is_empty() => Ok(found),
        // The parser's errors show lines as lists of numbers.
        _ => Err(unusable(source)("incomplete, or not a PEM certificate")),
    }
}

fn read_key(source: &Pem) -> Result<PrivateKeyDer<'static>, LoadError> {
    let bytes = source.read().map_err(unusable(source))?;
    // The parser's error can quote a line of the key.
    PrivateKeyDer::from_pem_slice(&bytes).map_err(|_| unusable(source)("no valid private key"))
}

fn unusable<E: Display>(what: impl Display) -> impl FnOnce(E) -> LoadError {
    move |error| LoadError::Unusable(format!("{what}: {error}"))
}

/// Returns the cryptography provider that the application has installed, or else ring. It installs
/// none, because the application may still want to.
#[cfg(not(deedbook_no_ring))]
#[allow(deprecated, reason = "ring builds quickly, and is only the fallback")]
fn provider() -> Arc<CryptoProvider> {
    let installed = CryptoProvider::get_default().cloned();
    installed.unwrap_or_else(|| Arc::new(rustls::crypto::ring::default_provider()))
}

/// Returns the cryptography provider that the application has installed, or has chosen with a
/// feature of rustls.
#[cfg(deedbook_no_ring)]
#[allow(deprecated, reason = "only this call applies those features")]
fn provider() -> Arc<CryptoProvider> {
    Arc::clone(ClientConfig::builder().crypto_provider())
}
