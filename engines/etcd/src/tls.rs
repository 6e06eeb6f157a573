//! TLS settings, and the causes of failed handshakes.

use etcd_client::{Certificate, Identity, TlsOptions};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use std::error::Error;
use std::fmt;
use std::io;

/// TLS settings, as the contents of PEM files. Without an [`authority`](Self::authority), the
/// system's root certificates are trusted.
#[derive(Clone, Default)]
pub struct Tls {
    authority: Option<Vec<u8>>,
    identity: Option<(Vec<u8>, Vec<u8>)>,
    server_name: Option<String>,
}

/// Why a TLS connection failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TlsFault {
    /// The server's certificate is not signed by a trusted certificate authority (CA).
    #[error("the server's certificate is signed by an unknown CA; provide the CA certificate")]
    UnknownAuthority,
    /// The server's certificate is not valid for the host name.
    #[error("the server's certificate is not valid for this host name")]
    OtherName,
    /// The server's certificate has expired, or is not valid yet.
    #[error("the server's certificate has expired, or is not valid yet; also check the clocks")]
    Expired,
    /// The server's certificate is invalid for another reason.
    #[error("the server's certificate is invalid")]
    InvalidCertificate,
    /// The server requires a client certificate, and none was given or it was rejected.
    #[error("the client certificate is missing or was rejected")]
    ClientRefused,
    /// The server does not use TLS.
    #[error("the server does not use TLS; connect with http:// or etcd://")]
    ServerPlain,
    /// The server closes plaintext connections.
    #[error("the server closed the connection; if it uses TLS, connect with https:// or etcds://")]
    ClientPlain,
    /// TLS settings were given for a plaintext endpoint.
    #[error("certificates were given for a plaintext endpoint; connect with https:// or etcds://")]
    Unused,
    /// The certificates or the key are not valid PEM, or do not match.
    #[error("invalid certificate or key; they must be matching PEM files")]
    Unreadable,
    /// No CA was given, and the system has no root certificates.
    #[error("no root certificates found; install ca-certificates, or provide a CA certificate")]
    NoAuthority,
}

impl TlsFault {
    /// Finds a TLS fault among the causes of a failed request.
    pub(crate) fn from_error(error: &(dyn Error + 'static)) -> Option<Self> {
        let mut causes = std::iter::successors(Some(error), |error| (*error).source());
        causes.find_map(|cause| {
            let inner = cause
                .downcast_ref::<io::Error>()
                .and_then(io::Error::get_ref);
            let inner = inner.and_then(|inner| inner.downcast_ref::<rustls::Error>());
            inner
                .or_else(|| cause.downcast_ref())
                .map(Self::from_rustls)
        })
    }

    fn from_rustls(error: &rustls::Error) -> Self {
        use rustls::CertificateError as CertError;
        match error {
            rustls::Error::InvalidCertificate(found) => match found {
                CertError::UnknownIssuer => Self::UnknownAuthority,
                CertError::NotValidForName | CertError::NotValidForNameContext { .. } => {
                    Self::OtherName
                }
                CertError::Expired
                | CertError::ExpiredContext { .. }
                | CertError::NotValidYet
                | CertError::NotValidYetContext { .. } => Self::Expired,
                _ => Self::InvalidCertificate,
            },
            rustls::Error::AlertReceived(_) => Self::ClientRefused,
            rustls::Error::InvalidMessage(_) => Self::ServerPlain,
            _ => Self::Unreadable,
        }
    }
}

impl Tls {
    /// Trusts only server certificates signed by this CA. Default: the system's root certificates.
    #[must_use]
    pub fn authority(mut self, pem: impl Into<Vec<u8>>) -> Self {
        self.authority = Some(pem.into());
        self
    }

    /// The client certificate and its private key, for mutual TLS.
    #[must_use]
    pub fn identity(mut self, certificate: impl Into<Vec<u8>>, key: impl Into<Vec<u8>>) -> Self {
        self.identity = Some((certificate.into(), key.into()));
        self
    }

    /// The name to verify in the server's certificate. Default: the host of the endpoint.
    #[must_use]
    pub fn server_name(mut self, name: impl Into<String>) -> Self {
        self.server_name = Some(name.into());
        self
    }

    pub(crate) fn client_options(&self) -> Result<TlsOptions, TlsFault> {
        let mut options = match &self.authority {
            Some(pem) if CertificateDer::from_pem_slice(pem).is_err() => {
                return Err(TlsFault::Unreadable);
            }
            Some(pem) => TlsOptions::new().ca_certificate(Certificate::from_pem(pem)),
            None => TlsOptions::new().with_native_roots(),
        };
        if let Some((certificate, key)) = &self.identity {
            options = options.identity(Identity::from_pem(certificate, key));
        }
        Ok(match &self.server_name {
            Some(name) => options.domain_name(name),
            None => options,
        })
    }

    /// The likely fault if the client has rejected these certificates.
    pub(crate) const fn likely_fault(&self) -> TlsFault {
        if self.authority.is_none() && self.identity.is_none() {
            TlsFault::NoAuthority
        } else {
            TlsFault::Unreadable
        }
    }
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls").finish_non_exhaustive()
    }
}
