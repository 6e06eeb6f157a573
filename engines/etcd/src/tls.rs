//! TLS settings, and the causes of failed handshakes.

use std::error::Error;
use std::path::PathBuf;
use std::{fmt, fs, io};

/// TLS settings. Without an [authority](Self::authority_file), the system's root certificates are
/// trusted.
///
/// Each new connection reads the files again, so certificates can be renewed while brokers run.
/// While a file is missing or invalid, or the key does not match, it uses the last usable contents.
///
/// # Examples
///
/// ```
/// use deedbook_etcd::{Options, Tls};
///
/// let tls = Tls::default()
///     .authority_file("tls/ca.crt")
///     .identity_files("tls/client.crt", "tls/client.key");
/// let options = Options::default().tls(tls);
/// ```
#[derive(Clone, Default)]
pub struct Tls {
    pub(crate) authority: Option<Pem>,
    pub(crate) identity: Option<(Pem, Pem)>,
    pub(crate) server_name: Option<String>,
}

/// The source of certificates or of a key.
#[derive(Clone)]
pub(crate) enum Pem {
    Contents(Vec<u8>),
    File(PathBuf),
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
    #[error("the client certificate is missing or was rejected; check its expiry and its CA")]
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
    /// The certificates or the key cannot be read, are not valid PEM, or do not match.
    #[error("invalid certificate or key; they must be matching PEM files, and readable")]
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
                .or_else(|| cause.downcast_ref().copied())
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
    /// Trusts only server certificates signed by a CA in this PEM file. Default: the system's root
    /// certificates.
    #[must_use]
    pub fn authority_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.authority = Some(Pem::File(path.into()));
        self
    }

    /// Sets the PEM files with the client certificate and its private key, for mutual TLS.
    #[must_use]
    pub fn identity_files(
        mut self,
        certificate: impl Into<PathBuf>,
        key: impl Into<PathBuf>,
    ) -> Self {
        self.identity = Some((Pem::File(certificate.into()), Pem::File(key.into())));
        self
    }

    /// Trusts only server certificates signed by a CA in this PEM data. Unlike an
    /// [`authority_file`](Self::authority_file), it cannot be renewed while the broker runs.
    #[must_use]
    pub fn authority(mut self, pem: impl Into<Vec<u8>>) -> Self {
        self.authority = Some(Pem::Contents(pem.into()));
        self
    }

    /// Sets the client certificate and its private key for mutual TLS, as PEM data. Unlike
    /// [`identity_files`](Self::identity_files), they are never reloaded, so the broker must
    /// restart before the certificate expires.
    #[must_use]
    pub fn identity(mut self, certificate: impl Into<Vec<u8>>, key: impl Into<Vec<u8>>) -> Self {
        self.identity = Some((Pem::Contents(certificate.into()), Pem::Contents(key.into())));
        self
    }

    /// Sets the name to verify in the server's certificate. Default: the host of the endpoint.
    #[must_use]
    pub fn server_name(mut self, name: impl Into<String>) -> Self {
        self.server_name = Some(name.into());
        self
    }
}

impl Pem {
    pub(crate) fn read(&self) -> io::Result<Vec<u8>> {
        match self {
            Self::Contents(bytes) => Ok(bytes.clone()),
            Self::File(path) => fs::read(path),
        }
    }
}

impl fmt::Display for Pem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Contents(_) => f.write_str("the given PEM data"),
            // The supposed path may be a private key.
            Self::File(path) if path.to_string_lossy().contains("-----BEGIN") => {
                f.write_str("PEM data in place of a path")
            }
            Self::File(path) => write!(f, "{}", path.display()),
        }
    }
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls").finish_non_exhaustive()
    }
}
