//! TLS with the parameters and defaults of libpq.

use crate::conninfo::{Environment, Parameters, in_home};
use crate::error::Error;
use crate::verifier::{Trust, Verifier};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, SupportedProtocolVersion, crypto, version};
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio_postgres::config::SslMode;
use tokio_postgres_rustls::MakeRustlsConnect;

static ONLY_TLS_1_3: [&SupportedProtocolVersion; 1] = [&version::TLS13];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Level {
    Disable,
    Allow,
    Prefer,
    Require,
    VerifyCa,
    VerifyFull,
}

/// The TLS parameters of an address.
#[derive(Clone, Debug)]
pub(crate) struct Tls {
    level: Level,
    roots: Option<PathBuf>,
    has_system_roots: bool,
    certificate: Option<PathBuf>,
    key: Option<PathBuf>,
    requires_1_3: bool,
    sends_name: bool,
}

impl Tls {
    pub(crate) fn new(
        parameters: &Parameters,
        environment: Environment<'_>,
    ) -> Result<Self, Error> {
        let is = |name, value| parameters.get(name).is_some_and(|given| given == value);
        let has_system_roots = is("sslrootcert", "system");
        let level = match parameters.get("sslmode").as_deref() {
            None if has_system_roots => Level::VerifyFull,
            Some("disable") => Level::Disable,
            Some("allow") => Level::Allow,
            None | Some("prefer") => Level::Prefer,
            // The second is the spelling of node-postgres.
            Some("require" | "no-verify") => Level::Require,
            Some("verify-ca") => Level::VerifyCa,
            Some("verify-full") => Level::VerifyFull,
            Some(_) => {
                return Err(Error::address(
                    "sslmode must be disable, allow, prefer, require, verify-ca or verify-full",
                ));
            }
        };
        let requires_1_3 = match parameters.get("ssl_min_protocol_version").as_deref() {
            None | Some("TLSv1" | "TLSv1.1" | "TLSv1.2") => false,
            Some("TLSv1.3") => true,
            Some(_) => return Err(Error::invalid("ssl_min_protocol_version")),
        };
        let file = |name, default: &str| {
            let default = in_home(environment, &format!(".postgresql/{default}"));
            let given = parameters.get(name).map(|path| PathBuf::from(&*path));
            let file = given.or_else(|| default.filter(|path| path.exists()));
            file.filter(|_| level != Level::Disable)
        };
        Ok(Self {
            level,
            roots: file("sslrootcert", "root.crt").filter(|_| !has_system_roots),
            has_system_roots,
            certificate: file("sslcert", "postgresql.crt"),
            key: file("sslkey", "postgresql.key"),
            requires_1_3,
            sends_name: !is("sslsni", "0"),
        })
    }

    /// The mode of the first attempt, and of a second one if the server does not accept the first.
    pub(crate) const fn modes(&self) -> (SslMode, Option<SslMode>) {
        match self.level {
            Level::Disable => (SslMode::Disable, None),
            Level::Allow => (SslMode::Disable, Some(SslMode::Require)),
            Level::Prefer => (SslMode::Prefer, Some(SslMode::Disable)),
            _ => (SslMode::Require, None),
        }
    }

    /// Reads the certificate files.
    pub(crate) fn connector(&self) -> Result<MakeRustlsConnect, Error> {
        #[allow(
            deprecated,
            reason = "the engine on etcd uses ring too, and it builds quickly"
        )]
        let provider = Arc::new(crypto::ring::default_provider());
        let verifier = Verifier {
            trust: self.trust()?,
            checks_name: self.level == Level::VerifyFull,
            algorithms: provider.signature_verification_algorithms,
        };
        let versions = if self.requires_1_3 {
            &ONLY_TLS_1_3[..]
        } else {
            rustls::DEFAULT_VERSIONS
        };
        let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(versions)
            .map_err(unusable("TLS".as_ref()))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let mut config = match (&self.certificate, &self.key) {
            (None, _) => builder.with_no_client_auth(),
            (Some(certificate), Some(path)) => {
                let key = PrivateKeyDer::from_pem_file(path).map_err(unusable(path))?;
                let key = provider.key_provider.load_private_key(key);
                // Unlike `with_client_auth_cert`, this takes a certificate of version 1.
                let key =
                    CertifiedKey::new(certificates(certificate)?, key.map_err(unusable(path))?);
                builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(key)))
            }
            _ => return Err(Error::address("sslcert and sslkey must be given together")),
        };
        config.alpn_protocols = vec![b"postgresql".to_vec()];
        config.enable_sni = self.sends_name;
        Ok(MakeRustlsConnect::new(config))
    }

    /// None if the server's certificate is not verified.
    fn trust(&self) -> Result<Option<Trust>, Error> {
        let trust = match &self.roots {
            Some(path) => Trust::only(certificates(path)?),
            None if self.level == Level::VerifyFull => Trust::system(),
            // Anyone can get a certificate from a public authority, so the name must be checked.
            None if self.has_system_roots || self.level == Level::VerifyCa => {
                return Err(Error::address(
                    "use sslmode=verify-full, or name a PEM file in sslrootcert",
                ));
            }
            None => return Ok(None),
        };
        let missing = "no certificate authority was found; name a PEM file in sslrootcert";
        trust.map(Some).ok_or_else(|| Error::address(missing))
    }
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, Error> {
    let found = CertificateDer::pem_file_iter(path).and_then(Iterator::collect);
    found.map_err(unusable(path))
}

fn unusable<E: Display>(what: &Path) -> impl Fn(E) -> Error {
    move |error| Error::address(format!("cannot use {}: {error}", what.display()))
}
