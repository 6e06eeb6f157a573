//! A parsed certificate, and the reason for refusing one.

use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm};
use rustls::{CertificateError, OtherError};
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use x509_cert::TbsCertificate;
use x509_cert::der::oid::db::rfc4519::COMMON_NAME;
use x509_cert::der::oid::{AssociatedOid, ObjectIdentifier};
use x509_cert::der::{self, Decode, Encode};
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{AuthorityKeyIdentifier, SubjectAltName, SubjectKeyIdentifier};
use x509_cert::spki::AlgorithmIdentifierOwned;

pub(super) type Algorithms = &'static [&'static dyn SignatureVerificationAlgorithm];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Certificate {
    pub(super) der: CertificateDer<'static>,
    parsed: x509_cert::Certificate,
}

impl Certificate {
    pub(super) fn parse(der: &CertificateDer<'_>) -> Result<Self, Refusal> {
        Ok(Self {
            parsed: x509_cert::Certificate::from_der(der)?,
            der: der.clone().into_owned(),
        })
    }

    pub(super) const fn content(&self) -> &TbsCertificate {
        &self.parsed.tbs_certificate
    }

    /// Returns the certificate's extension of type `T`, if it has one. Fails if the extension is
    /// malformed or repeated.
    pub(super) fn extension<'a, T: Decode<'a> + AssociatedOid>(&'a self) -> der::Result<Option<T>> {
        Ok(self.content().get()?.map(|(_, extension)| extension))
    }

    pub(super) fn alternative_names(&self) -> der::Result<Vec<GeneralName>> {
        Ok(self.extension::<SubjectAltName>()?.unwrap_or_default().0)
    }

    /// Returns the values of one attribute of the certificate's subject.
    pub(super) fn subject(&self, attribute: ObjectIdentifier) -> impl Iterator<Item = &[u8]> {
        let all = self
            .content()
            .subject
            .0
            .iter()
            .flat_map(|part| part.0.iter());
        all.filter(move |found| found.oid == attribute)
            .map(|found| found.value.value())
    }

    /// Whether the certificate's common name matches `host`. As in libpq, the common name counts
    /// only if there is no alternative name of the host's kind.
    pub(super) fn has_common_name(&self, host: &str) -> Result<bool, Refusal> {
        let is_dns = host.parse::<IpAddr>().is_err();
        let is_of_its_kind = |name: &GeneralName| match name {
            GeneralName::DnsName(_) => is_dns,
            GeneralName::IpAddress(_) => !is_dns,
            _ => false,
        };
        if self.alternative_names()?.iter().any(is_of_its_kind) {
            return Ok(false);
        }
        let name = self.subject(COMMON_NAME).next().unwrap_or_default();
        Ok(matches_host(name, host))
    }

    pub(super) fn has_dns_name(&self, host: &str) -> Result<bool, Refusal> {
        Ok(self.alternative_names()?.iter().any(|name| match name {
            GeneralName::DnsName(name) => matches_host(name.as_bytes(), host),
            _ => false,
        }))
    }

    /// Whether this certificate's issuer name and authority key identifier fit `issuer`. This
    /// checks no signature.
    pub(super) fn names_issuer(&self, issuer: &Self) -> bool {
        if self.content().issuer != issuer.content().subject {
            return false;
        }
        let Ok(wanted) = self.extension::<AuthorityKeyIdentifier>() else {
            return false;
        };
        let Ok(key) = issuer.extension::<SubjectKeyIdentifier>() else {
            return false;
        };
        let wanted = wanted.unwrap_or_default();
        let keys = wanted.key_identifier.zip(key);
        let serial = wanted.authority_cert_serial_number;
        keys.is_none_or(|(wanted, key)| wanted == key.0)
            && serial.is_none_or(|serial| serial == issuer.content().serial_number)
    }

    /// Whether the certificate names itself as its issuer. OpenSSL ends a path at the first such
    /// certificate, and at no other.
    pub(super) fn is_root(&self) -> bool {
        self.names_issuer(self)
    }

    pub(super) fn is_issued_by(&self, issuer: &Self, algorithms: Algorithms) -> bool {
        let declared = &self.parsed.signature_algorithm;
        if !self.names_issuer(issuer) || *declared != self.content().signature {
            return false;
        }
        let Ok(message) = self.content().to_der() else {
            return false;
        };
        algorithms.iter().any(|algorithm| {
            is_same_algorithm(declared, &algorithm.signature_alg_id())
                && issuer.has_signed(*algorithm, &message, self.parsed.signature.raw_bytes())
        })
    }

    /// Whether this certificate's key has made the signature.
    pub(super) fn has_signed(
        &self,
        algorithm: &dyn SignatureVerificationAlgorithm,
        message: &[u8],
        signature: &[u8],
    ) -> bool {
        let info = &self.content().subject_public_key_info;
        let key = info.subject_public_key.raw_bytes();
        is_same_algorithm(&info.algorithm, &algorithm.public_key_alg_id())
            && algorithm.verify_signature(key, message, signature).is_ok()
    }

    /// Rejects the certificate unless `holds` is true. `fault` completes a sentence about the
    /// certificate.
    pub(super) fn require(&self, holds: bool, fault: &str) -> Result<(), Refusal> {
        if holds {
            return Ok(());
        }
        let subject = self.content().subject.to_string();
        Err(Refusal(format!("{subject:?} {fault}")))
    }
}

/// Whether a name from a certificate matches `host`, ignoring case. A wildcard stands for the first
/// label of a DNS name.
fn matches_host(name: &[u8], host: &str) -> bool {
    match (name.strip_prefix(b"*."), host.split_once('.')) {
        (Some(domain), Some((_, own))) => {
            let is_dns = host.parse::<IpAddr>().is_err();
            is_dns && !domain.is_empty() && domain.eq_ignore_ascii_case(own.as_bytes())
        }
        _ => name.eq_ignore_ascii_case(host.as_bytes()),
    }
}

/// Whether a parsed algorithm identifier equals one from rustls, which lacks the DER tag and
/// length.
fn is_same_algorithm(parsed: &AlgorithmIdentifierOwned, of_rustls: &[u8]) -> bool {
    parsed
        .to_der()
        .is_ok_and(|der| der.get(2..) == Some(of_rustls))
}

/// Why a server's certificate is not accepted.
#[derive(thiserror::Error)]
#[error("{0}")]
pub(super) struct Refusal(pub(super) String);

// rustls prints errors that are not its own with `Debug`.
impl fmt::Debug for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl From<der::Error> for Refusal {
    fn from(error: der::Error) -> Self {
        Self(format!("malformed certificate: {error}"))
    }
}

impl From<webpki::Error> for Refusal {
    fn from(error: webpki::Error) -> Self {
        let advice = match error {
            webpki::Error::UnknownIssuer => "; sslrootcert must hold the chain's self-signed root",
            webpki::Error::UnknownRevocationStatus => "; every issuer of the chain needs a CRL",
            webpki::Error::UnsupportedCertVersion => "; sslrootcert must hold all of its issuers",
            _ => "",
        };
        Self(format!("{error}{advice}"))
    }
}

impl From<Refusal> for rustls::Error {
    fn from(refusal: Refusal) -> Self {
        CertificateError::Other(OtherError(Arc::new(refusal))).into()
    }
}
