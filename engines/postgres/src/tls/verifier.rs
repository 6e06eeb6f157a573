//! The verifier that rustls calls during a handshake.

use super::certificate::{Certificate, Refusal};
use super::trust::Trust;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::crypto::{self, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, SignatureScheme};
use x509_cert::der::Encode;

/// Verifies as much of the server's certificate as `sslmode` asks for.
#[derive(Debug)]
pub(super) struct Verifier {
    pub(super) trust: Option<Trust>,
    pub(super) checks_name: bool,
    /// The host names in the address that end with a dot, in lower case. rustls removes the dot
    /// before it calls the verifier, which restores it from this list.
    pub(super) absolute_hosts: Vec<String>,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    fn verify_name(
        &self,
        server: &Certificate,
        host: &ServerName<'_>,
        trust: &Trust,
    ) -> Result<(), rustls::Error> {
        let name = host.to_str().to_ascii_lowercase();
        let absolute = format!("{}.", name.trim_end_matches('.'));
        let is_absolute = self.absolute_hosts.contains(&absolute);
        let name = if is_absolute { absolute } else { name };
        // Public authorities no longer vouch for the common name.
        if trust.is_private && server.has_common_name(&name)? {
            return Ok(());
        }
        if is_absolute {
            // libpq compares the final dot too, while webpki ignores names that have one.
            let fault = format!("is not valid for {name:?}; the final dot must match too");
            return Ok(server.require(server.has_dns_name(&name)?, &fault)?);
        }
        match ParsedCertificate::try_from(&server.der) {
            Ok(parsed) => verify_server_name(&parsed, host),
            Err(_) => Err(CertificateError::NotValidForName.into()),
        }
    }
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
        let Some(trust) = &self.trust else {
            return Ok(ServerCertVerified::assertion());
        };
        let server = Certificate::parse(certificate)?;
        trust.verify(&server, chain, self.algorithms.all, now)?;
        if self.checks_name {
            self.verify_name(&server, name, trust)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        if ParsedCertificate::try_from(certificate).is_ok() {
            return crypto::verify_tls12_signature(message, certificate, signed, &self.algorithms);
        }
        // rustls cannot read the key from a certificate of version 1.
        let signer = Certificate::parse(certificate)?;
        let is_valid = self
            .algorithms
            .mapping
            .iter()
            .filter(|(scheme, _)| *scheme == signed.scheme)
            .flat_map(|(_, algorithms)| *algorithms)
            .any(|algorithm| signer.has_signed(*algorithm, message, signed.signature()));
        let valid = is_valid.then(HandshakeSignatureValid::assertion);
        valid.ok_or_else(|| CertificateError::BadSignature.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        if ParsedCertificate::try_from(certificate).is_ok() {
            return crypto::verify_tls13_signature(message, certificate, signed, &self.algorithms);
        }
        let signer = Certificate::parse(certificate)?;
        let key = &signer.content().subject_public_key_info;
        let key = key.to_der().map_err(Refusal::from)?;
        crypto::verify_tls13_signature_with_raw_key(message, &key.into(), signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
