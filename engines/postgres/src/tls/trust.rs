//! Finds a path from a server's certificate to a trusted root.

use super::certificate::{Algorithms, Certificate, Refusal};
use super::restrictions;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, UnixTime};
use std::fmt::Display;
use std::sync::{Arc, OnceLock};
use webpki::{
    BorrowedCertRevocationList, CertRevocationList, EndEntityCert, ExpirationPolicy, KeyUsage,
    RevocationOptionsBuilder, VerifiedPath,
};
use x509_cert::Version;
use x509_cert::crl::CertificateList;
use x509_cert::der::Decode;
use x509_cert::ext::pkix::NameConstraints;

/// The trusted certificates, and the certificate revocation lists (CRLs).
#[derive(Clone, Debug)]
pub(super) struct Trust {
    certificates: Arc<[Certificate]>,
    /// Whether the certificates come from an `sslrootcert` file, rather than from the system's
    /// trust store.
    pub(super) is_private: bool,
    /// The certificate revocation lists; `None` if revocation is not checked.
    pub(super) crls: Option<Vec<CertificateRevocationListDer<'static>>>,
}

impl Trust {
    /// Creates a trust store from the certificates in `sslrootcert`. Returns `None` if none can be
    /// parsed.
    pub(super) fn private(certificates: &[CertificateDer<'_>]) -> Option<Self> {
        let certificates: Arc<[_]> = certificates.iter().flat_map(Certificate::parse).collect();
        (!certificates.is_empty()).then_some(Self {
            certificates,
            is_private: true,
            crls: None,
        })
    }

    /// Returns the system's trust store, or `None` if it is empty. It is loaded only once, because
    /// that takes longer than connecting.
    pub(super) fn system() -> Option<Self> {
        static SYSTEM: OnceLock<Option<Trust>> = OnceLock::new();
        let load = || {
            let mut trust = Self::private(&rustls_native_certs::load_native_certs().certs)?;
            trust.is_private = false;
            Some(trust)
        };
        SYSTEM.get_or_init(load).clone()
    }

    /// Verifies the server's certificate, except for the host name. `sent` is the rest of the
    /// server's chain.
    pub(super) fn verify(
        &self,
        server: &Certificate,
        sent: &[CertificateDer<'_>],
        algorithms: Algorithms,
        now: UnixTime,
    ) -> Result<(), Refusal> {
        let verdict = self.verify_with_webpki(server, sent, algorithms, now);
        if verdict.is_err()
            && let Some(issuers) = self.exceptional_path(server, algorithms, now)
        {
            // Only webpki evaluates these two, so the exception must not bypass them.
            let fault = "cannot be verified with a CRL: it is revoked, has version 1 or is a CA";
            server.require(self.crls.is_none(), fault)?;
            for issuer in &issuers {
                if issuer.extension::<NameConstraints>()?.is_some() {
                    return verdict;
                }
            }
            return restrictions::check(server, &issuers, &[], now);
        }
        verdict
    }

    fn verify_with_webpki(
        &self,
        server: &Certificate,
        sent: &[CertificateDer<'_>],
        algorithms: Algorithms,
        now: UnixTime,
    ) -> Result<(), Refusal> {
        let mut crls = Vec::new();
        let mut crl_contents = Vec::new();
        for der in self.crls.iter().flatten() {
            let crl = BorrowedCertRevocationList::from_der(der).map_err(unusable_crl)?;
            crls.push(CertRevocationList::from(crl));
            crl_contents.push(CertificateList::from_der(der).map_err(unusable_crl)?);
        }
        let crls = Vec::from_iter(&crls);
        let revocation = match RevocationOptionsBuilder::new(&crls) {
            Ok(options) => Some(
                options
                    .with_expiration_policy(ExpirationPolicy::Enforce)
                    .build(),
            ),
            Err(_) if self.crls.is_some() => return Err(unusable_crl("none was found")),
            Err(_) => None,
        };

        // As in libpq, a trusted intermediate helps to build a path but does not end one.
        let (roots, others): (Vec<_>, Vec<_>) = self
            .certificates
            .iter()
            .partition(|trusted| trusted.is_root());
        let others = others.iter().map(|trusted| &trusted.der).chain(sent);
        let intermediates = Vec::from_iter(others.cloned());

        let end_entity = EndEntityCert::try_from(&server.der)?;
        let mut refusal = Refusal::from(webpki::Error::UnknownIssuer);
        // One root at a time, because webpki cannot tell an expired root from its renewal.
        for root in roots {
            let anchors = Vec::from_iter(webpki::anchor_from_trusted_cert(&root.der));
            let usage = KeyUsage::server_auth();
            match end_entity.verify_for_usage(
                algorithms,
                &anchors,
                &intermediates,
                now,
                usage,
                revocation,
                None,
            ) {
                Ok(path) => match self.check_path(server, &path, root, &crl_contents, now) {
                    Ok(()) => return Ok(()),
                    Err(restricted) => refusal = restricted,
                },
                Err(webpki::Error::UnknownIssuer) => {}
                Err(error) => refusal = error.into(),
            }
        }
        Err(refusal)
    }

    fn check_path(
        &self,
        server: &Certificate,
        path: &VerifiedPath<'_>,
        root: &Certificate,
        crls: &[CertificateList],
        now: UnixTime,
    ) -> Result<(), Refusal> {
        let mut intermediates = Vec::new();
        for intermediate in path.intermediate_certificates() {
            let intermediate = Certificate::parse(&intermediate.der())?;
            // OpenSSL prefers a trusted issuer to one that the server sends, even an expired one.
            let issued = intermediates.last().unwrap_or(server);
            if self
                .certificates
                .iter()
                .any(|trusted| issued.names_issuer(trusted))
            {
                let is_trusted = self.certificates.contains(&intermediate);
                intermediate.require(is_trusted, "has an unusable copy in sslrootcert")?;
            }
            intermediates.push(intermediate);
        }
        let mut issuers = Vec::from_iter(&intermediates);
        if root != server {
            issuers.push(root);
        }
        restrictions::check(server, &issuers, crls, now)
    }

    /// Returns the chain of issuers for two kinds of server certificate that webpki rejects, but
    /// that the recipes in PostgreSQL's manual produce: an X.509 version 1 certificate, and a CA
    /// certificate that is itself in `sslrootcert`. Only certificates from `sslrootcert` are used
    /// as issuers.
    fn exceptional_path(
        &self,
        server: &Certificate,
        algorithms: Algorithms,
        now: UnixTime,
    ) -> Option<Vec<&Certificate>> {
        let is_trusted = self.certificates.contains(server);
        let is_issued_version_1 = server.content().version == Version::V1 && !server.is_root();
        if !self.is_private || !(is_trusted || is_issued_version_1) {
            return None;
        }
        let mut issuers = Vec::new();
        let mut issued = server;
        while !issued.is_root() {
            let unused = self
                .certificates
                .iter()
                .filter(|trusted| !issuers.contains(trusted));
            let candidates = unused.filter(|trusted| issued.is_issued_by(trusted, algorithms));
            // The file may hold an expired authority beside its renewal.
            let issuer =
                candidates.max_by_key(|issuer| restrictions::check_any(issuer, now).is_ok())?;
            issuers.push(issuer);
            issued = issuer;
        }
        Some(issuers)
    }
}

fn unusable_crl(error: impl Display) -> Refusal {
    Refusal(format!(
        "sslcrl or root.crl must hold CRLs of version 2 in PEM format: {error}"
    ))
}
