//! TLS with the parameters and defaults of libpq.

use crate::error::Error;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{self, WebPkiSupportedAlgorithms};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use std::fmt::Display;
use std::sync::Arc;
use tokio_postgres::config::SslMode;
use tokio_postgres_rustls::MakeRustlsConnect;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Level {
    Disable,
    Prefer,
    Require,
    VerifyCa,
    VerifyFull,
}

/// The TLS parameters of an address.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tls {
    level: Option<Level>,
    roots: Option<String>,
    has_system_roots: bool,
    certificate: Option<String>,
    key: Option<String>,
}

impl Tls {
    /// Takes a parameter of the URL. False if it is not about TLS.
    pub(crate) fn set(&mut self, name: &str, value: &str) -> Result<bool, Error> {
        match (name, value) {
            ("sslmode", "disable") => self.level = Some(Level::Disable),
            ("sslmode", "allow" | "prefer") => self.level = Some(Level::Prefer),
            ("sslmode", "require") => self.level = Some(Level::Require),
            ("sslmode", "verify-ca") => self.level = Some(Level::VerifyCa),
            ("sslmode", "verify-full") => self.level = Some(Level::VerifyFull),
            ("sslmode", _) => {
                return Err(Error::address(
                    "sslmode must be disable, prefer, require, verify-ca or verify-full",
                ));
            }
            ("sslrootcert", "system") => {
                self.has_system_roots = true;
                self.level.get_or_insert(Level::VerifyFull);
            }
            ("sslrootcert", _) => self.roots = Some(value.to_owned()),
            ("sslcert", _) => self.certificate = Some(value.to_owned()),
            ("sslkey", _) => self.key = Some(value.to_owned()),
            _ => return Ok(false),
        }
        Ok(true)
    }

    pub(crate) fn mode(&self) -> SslMode {
        match self.level {
            Some(Level::Disable) => SslMode::Disable,
            None | Some(Level::Prefer) => SslMode::Prefer,
            Some(_) => SslMode::Require,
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
            roots: self.trusted()?,
            checks_name: self.level == Some(Level::VerifyFull),
            algorithms: provider.signature_verification_algorithms,
        };
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(unusable("TLS"))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let mut config = match (&self.certificate, &self.key) {
            (None, None) => builder.with_no_client_auth(),
            (Some(certificate), Some(key)) => {
                let private = PrivateKeyDer::from_pem_file(key).map_err(unusable(key))?;
                let config = builder.with_client_auth_cert(certificates(certificate)?, private);
                config.map_err(unusable(key))?
            }
            _ => return Err(Error::address("sslcert and sslkey must be given together")),
        };
        config.alpn_protocols = vec![b"postgresql".to_vec()];
        Ok(MakeRustlsConnect::new(config))
    }

    /// The certificate authorities. None if the server's certificate is not verified.
    fn trusted(&self) -> Result<Option<RootCertStore>, Error> {
        let found = match &self.roots {
            Some(path) => certificates(path)?,
            None if self.level == Some(Level::VerifyFull) => {
                rustls_native_certs::load_native_certs().certs
            }
            // Anyone can get a certificate from a public authority, so the name must be checked.
            None if self.has_system_roots || self.level == Some(Level::VerifyCa) => {
                return Err(Error::address(
                    "use sslmode=verify-full, or name a PEM file in sslrootcert",
                ));
            }
            None => return Ok(None),
        };
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(found);
        if roots.is_empty() {
            return Err(Error::address(
                "no certificate authority was found; name a PEM file in sslrootcert",
            ));
        }
        Ok(Some(roots))
    }
}

fn certificates(path: &str) -> Result<Vec<CertificateDer<'static>>, Error> {
    let found = CertificateDer::pem_file_iter(path).and_then(Iterator::collect);
    found.map_err(unusable(path))
}

fn unusable<E: Display>(what: &str) -> impl Fn(E) -> Error {
    move |error| Error::address(format!("cannot use {what}: {error}"))
}

/// Verifies as much of the server's certificate as `sslmode` asks for.
#[derive(Debug)]
struct Verifier {
    roots: Option<RootCertStore>,
    checks_name: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if let Some(roots) = &self.roots {
            let (parsed, all) = (
                ParsedCertificate::try_from(certificate)?,
                self.algorithms.all,
            );
            verify_server_cert_signed_by_trust_anchor(&parsed, roots, chain, now, all)?;
            if self.checks_name {
                verify_server_name(&parsed, name)?;
            }
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        crypto::verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        crypto::verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
