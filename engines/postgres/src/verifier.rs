//! Verifies a server's certificate as libpq does.
//!
//! rustls follows the rules of the web, which reject three things that the recipes in PostgreSQL's
//! manual produce: certificates of version 1, a self-signed authority as the server's certificate,
//! and a host name that is only in the common name. They are accepted here, but never on the word
//! of a public authority.

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{self, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, ServerName, SignatureVerificationAlgorithm, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, RootCertStore, SignatureScheme};
use std::sync::{Arc, OnceLock};
use x509_cert::der::oid::db::rfc4519::COMMON_NAME;
use x509_cert::der::{Decode, Encode};
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{BasicConstraints, NameConstraints, SubjectAltName};
use x509_cert::{Certificate, Version};

/// The certificate authorities.
#[derive(Clone, Debug)]
pub(crate) struct Trust {
    roots: Arc<RootCertStore>,
    /// The content of `sslrootcert`; empty for the system's authorities.
    named: Vec<CertificateDer<'static>>,
}

impl Trust {
    /// None if no certificate is usable.
    pub(crate) fn only(named: Vec<CertificateDer<'static>>) -> Option<Self> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(named.iter().cloned());
        let roots = Arc::new(roots);
        (!roots.is_empty()).then_some(Self { roots, named })
    }

    /// Loaded once, because that takes longer than a connection.
    pub(crate) fn system() -> Option<Self> {
        static SYSTEM: OnceLock<Option<Trust>> = OnceLock::new();
        let load = || {
            let roots = Self::only(rustls_native_certs::load_native_certs().certs)?.roots;
            let named = Vec::new();
            Some(Self { roots, named })
        };
        SYSTEM.get_or_init(load).clone()
    }
}

/// Verifies as much of the server's certificate as `sslmode` asks for.
#[derive(Debug)]
pub(crate) struct Verifier {
    pub(crate) trust: Option<Trust>,
    pub(crate) checks_name: bool,
    pub(crate) algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    /// Whether a certificate is current, and is either named itself or is of version 1 and signed
    /// by a named authority.
    fn is_trusted(&self, trust: &Trust, der: &CertificateDer<'_>, now: UnixTime) -> bool {
        let Ok(certificate) = parse(der) else {
            return false;
        };
        let content = &certificate.tbs_certificate;
        let [first, last] = [content.validity.not_before, content.validity.not_after];
        let valid = first.to_unix_duration().as_secs()..=last.to_unix_duration().as_secs();
        let has_signed = |authority: Certificate| {
            let (all, signature) = (self.algorithms.all, certificate.signature.raw_bytes());
            authority.tbs_certificate.subject == content.issuer
                && may_sign_any_name(&authority)
                && (content.to_der())
                    .is_ok_and(|bytes| verifies(&authority, all, &bytes, signature))
        };
        let mut authorities = trust.named.iter().filter_map(|named| parse(named).ok());
        valid.contains(&now.as_secs())
            && (trust.named.iter().any(|named| named == der)
                || content.version == Version::V1 && authorities.any(has_signed))
    }
}

fn parse(der: &CertificateDer<'_>) -> Result<Certificate, rustls::Error> {
    Certificate::from_der(der).map_err(|_| CertificateError::BadEncoding.into())
}

fn may_sign_any_name(authority: &Certificate) -> bool {
    let content = &authority.tbs_certificate;
    let is_authority = matches!(
        content.get(),
        Ok(Some((_, BasicConstraints { ca: true, .. })))
    );
    (is_authority || content.version == Version::V1)
        && matches!(content.get::<NameConstraints>(), Ok(None))
}

/// Whether the signer's key has signed the message with one of these algorithms.
fn verifies(
    signer: &Certificate,
    algorithms: &[&dyn SignatureVerificationAlgorithm],
    message: &[u8],
    signature: &[u8],
) -> bool {
    let key = &signer.tbs_certificate.subject_public_key_info;
    let kind = key.algorithm.to_der().unwrap_or_default();
    algorithms.iter().any(|algorithm| {
        let bytes = key.subject_public_key.raw_bytes();
        // The identifiers of rustls lack the tag and the length.
        kind.get(2..) == Some(algorithm.public_key_alg_id().as_ref())
            && algorithm
                .verify_signature(bytes, message, signature)
                .is_ok()
    })
}

/// The common name counts only if there is no alternative name of the host's kind.
fn has_common_name(certificate: &Certificate, host: &ServerName<'_>) -> bool {
    let content = &certificate.tbs_certificate;
    let is_dns = matches!(host, ServerName::DnsName(_));
    let is_of_its_kind = |name: &GeneralName| match name {
        GeneralName::DnsName(_) => is_dns,
        GeneralName::IpAddress(_) => !is_dns,
        _ => false,
    };
    match content.get::<SubjectAltName>() {
        Ok(None) => {}
        Ok(Some((_, names))) if !names.0.iter().any(is_of_its_kind) => {}
        _ => return false,
    }
    let mut attributes = content.subject.0.iter().flat_map(|part| part.0.iter());
    let Some(common) = attributes.find(|attribute| attribute.oid == COMMON_NAME) else {
        return false;
    };
    let (host, name) = (host.to_str(), common.value.value());
    match (name.strip_prefix(b"*."), host.split_once('.')) {
        (Some(domain), Some((_, own))) => is_dns && domain.eq_ignore_ascii_case(own.as_bytes()),
        _ => name.eq_ignore_ascii_case(host.as_bytes()),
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
        let (parsed, all) = (
            ParsedCertificate::try_from(certificate),
            self.algorithms.all,
        );
        let signed = parsed.as_ref().map_err(Clone::clone).and_then(|parsed| {
            verify_server_cert_signed_by_trust_anchor(parsed, &trust.roots, chain, now, all)
        });
        if signed.is_err() && !self.is_trusted(trust, certificate, now) {
            signed?;
        }
        if self.checks_name {
            let named = match &parsed {
                Ok(parsed) => verify_server_name(parsed, name),
                Err(_) => Err(CertificateError::NotValidForName.into()),
            };
            let is_private = !trust.named.is_empty();
            if named.is_err() && !(is_private && has_common_name(&parse(certificate)?, name)) {
                named?;
            }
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
        let (signer, mut schemes) = (parse(certificate)?, self.algorithms.mapping.iter());
        let is_valid = schemes.any(|(scheme, algorithms)| {
            *scheme == signed.scheme && verifies(&signer, algorithms, message, signed.signature())
        });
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
        let key = parse(certificate)?.tbs_certificate.subject_public_key_info;
        let key = key.to_der().map_err(|_| CertificateError::BadEncoding)?;
        crypto::verify_tls13_signature_with_raw_key(message, &key.into(), signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
