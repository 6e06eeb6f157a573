//! What OpenSSL, and so libpq, demands of a certification path and webpki does not.
//!
//! webpki reads only the name, key and name constraints of a root, and ignores key usage and the
//! common name everywhere. These checks run on a path whose signatures are valid. They can only
//! refuse it.

use super::certificate::{Certificate, Refusal};
use rustls::pki_types::UnixTime;
use x509_cert::Version;
use x509_cert::crl::CertificateList;
use x509_cert::der::Decode;
use x509_cert::der::asn1::BitStringRef;
use x509_cert::der::oid::ObjectIdentifier;
use x509_cert::der::oid::db::{rfc3280, rfc4519, rfc5280};
use x509_cert::ext::pkix::constraints::name::GeneralSubtree;
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{BasicConstraints, ExtendedKeyUsage, KeyUsage, NameConstraints};

const NETSCAPE_TYPE: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.16.840.1.113730.1.1");
const NETSCAPE_SERVER_BIT: usize = 1;

/// The certificate extensions that are accepted even if they are marked as critical. libpq asks for
/// no certificate policy, so the policy extensions restrict nothing.
const KNOWN_EXTENSIONS: [ObjectIdentifier; 11] = [
    rfc5280::ID_CE_BASIC_CONSTRAINTS,
    rfc5280::ID_CE_CERTIFICATE_POLICIES,
    rfc5280::ID_CE_CRL_DISTRIBUTION_POINTS,
    rfc5280::ID_CE_EXT_KEY_USAGE,
    rfc5280::ID_CE_INHIBIT_ANY_POLICY,
    rfc5280::ID_CE_KEY_USAGE,
    rfc5280::ID_CE_NAME_CONSTRAINTS,
    rfc5280::ID_CE_POLICY_CONSTRAINTS,
    rfc5280::ID_CE_POLICY_MAPPINGS,
    rfc5280::ID_CE_SUBJECT_ALT_NAME,
    NETSCAPE_TYPE,
];

/// Applies the checks that OpenSSL makes and webpki does not to a certification path. `issuers`
/// ends with the root, and is empty if the server's certificate is the root.
pub(super) fn check(
    server: &Certificate,
    issuers: &[&Certificate],
    crls: &[CertificateList],
    now: UnixTime,
) -> Result<(), Refusal> {
    check_any(server, now)?;
    check_server(server)?;
    check_revocation(server, crls, now)?;
    let mut issued = server;
    for (authorities_below, issuer) in issuers.iter().enumerate() {
        issued.require(!issued.is_root(), "has the same name as its issuer")?;
        issued.require(issued.names_issuer(issuer), "names another issuer key")?;
        check_any(issuer, now)?;
        check_issuer(issuer, authorities_below)?;
        check_revocation(issuer, crls, now)?;
        if let Some(constraints) = issuer.extension()? {
            check_subject(server, constraints)?;
        }
        issued = issuer;
    }
    Ok(())
}

/// Checks what every certificate of a path must satisfy: its validity period, its critical
/// extensions and its extended key usage.
pub(super) fn check_any(certificate: &Certificate, now: UnixTime) -> Result<(), Refusal> {
    let content = certificate.content();
    let start = content.validity.not_before.to_unix_duration().as_secs();
    let end = content.validity.not_after.to_unix_duration().as_secs();
    certificate.require(start <= now.as_secs(), "is not valid yet")?;
    certificate.require(now.as_secs() < end, "has expired")?;

    for extension in content.extensions.iter().flatten() {
        let is_harmless = !extension.critical || KNOWN_EXTENSIONS.contains(&extension.extn_id);
        certificate.require(is_harmless, "has an unknown critical extension")?;
    }
    let purposes = certificate.extension::<ExtendedKeyUsage>()?;
    let is_for_servers = purposes.is_none_or(|all| all.0.contains(&rfc5280::ID_KP_SERVER_AUTH));
    certificate.require(is_for_servers, "is not for servers")
}

fn check_server(server: &Certificate) -> Result<(), Refusal> {
    for extension in server.content().extensions.iter().flatten() {
        if extension.extn_id == NETSCAPE_TYPE {
            let types = BitStringRef::from_der(extension.extn_value.as_bytes())?;
            let is_for_servers = types.bits().nth(NETSCAPE_SERVER_BIT) == Some(true);
            server.require(is_for_servers, "is not for servers")?;
        }
    }
    let allows_tls = server.extension::<KeyUsage>()?.is_none_or(|usage| {
        usage.digital_signature() || usage.key_encipherment() || usage.key_agreement()
    });
    server.require(allows_tls, "has a key usage that excludes TLS")
}

fn check_issuer(issuer: &Certificate, authorities_below: usize) -> Result<(), Refusal> {
    let usage = issuer.extension::<KeyUsage>()?;
    let may_sign = usage.is_none_or(|usage| usage.key_cert_sign());
    issuer.require(may_sign, "may not sign certificates")?;

    let constraints = issuer.extension::<BasicConstraints>()?;
    let is_authority = match &constraints {
        Some(constraints) => constraints.ca,
        None => issuer.is_root() && (usage.is_some() || issuer.content().version == Version::V1),
    };
    issuer.require(is_authority, "is not a certificate authority")?;

    let limit = constraints.and_then(|constraints| constraints.path_len_constraint);
    let is_within_limit = limit.is_none_or(|limit| authorities_below <= usize::from(limit));
    issuer.require(is_within_limit, "allows fewer intermediates")
}

/// Checks that no revocation list (CRL) revokes the certificate, and that the lists that it has
/// issued are usable. webpki consults only the first CRL of each issuer, and none for the root.
fn check_revocation(
    certificate: &Certificate,
    crls: &[CertificateList],
    now: UnixTime,
) -> Result<(), Refusal> {
    let content = certificate.content();
    for crl in crls.iter().map(|crl| &crl.tbs_cert_list) {
        if crl.issuer == content.subject {
            let usage = certificate.extension::<KeyUsage>()?;
            certificate.require(
                usage.is_none_or(|usage| usage.crl_sign()),
                "may not sign CRLs",
            )?;
            let has_begun = crl.this_update.to_unix_duration().as_secs() <= now.as_secs();
            certificate.require(has_begun, "has a CRL that is not valid yet")?;
        }
        if crl.issuer == content.issuer {
            let mut revoked = crl.revoked_certificates.iter().flatten();
            let is_revoked = revoked.any(|entry| entry.serial_number == content.serial_number);
            certificate.require(!is_revoked, "is revoked")?;
        }
    }
    Ok(())
}

/// Applies name constraints to the subject. webpki has applied them to the alternative names.
fn check_subject(server: &Certificate, constraints: NameConstraints) -> Result<(), Refusal> {
    let permitted = constraints.permitted_subtrees.unwrap_or_default();
    let excluded = constraints.excluded_subtrees.unwrap_or_default();

    let is_email = |subtree: &GeneralSubtree| matches!(subtree.base, GeneralName::Rfc822Name(_));
    if permitted.iter().chain(&excluded).any(is_email) {
        let has_email = server.subject(rfc3280::EMAIL_ADDRESS).next().is_some();
        server.require(
            !has_email,
            "has an email address, whose constraints cannot be checked",
        )?;
    }

    let is_dns = |name: &GeneralName| matches!(name, GeneralName::DnsName(_));
    if server.alternative_names()?.iter().any(is_dns) {
        return Ok(());
    }
    let permitted = domains(&permitted);
    let excluded = domains(&excluded);
    let is_host_name = |name: &&[u8]| name.contains(&b'.') && !name.contains(&b' ');
    for name in server.subject(rfc4519::COMMON_NAME).filter(is_host_name) {
        let name = String::from_utf8_lossy(name).to_ascii_lowercase();
        // A final dot must not take a name out of an excluded domain.
        let name = name.trim_end_matches('.');
        let covers = |domain: &String| is_in_domain(name, domain);
        let is_permitted = permitted.is_empty() || permitted.iter().any(covers);
        let is_excluded = excluded.iter().any(covers);
        server.require(
            is_permitted && !is_excluded,
            "violates its issuer's name constraints",
        )?;
    }
    Ok(())
}

fn domains(subtrees: &[GeneralSubtree]) -> Vec<String> {
    let domain = |subtree: &GeneralSubtree| match &subtree.base {
        GeneralName::DnsName(domain) => Some(domain.as_str().to_ascii_lowercase()),
        _ => None,
    };
    subtrees.iter().filter_map(domain).collect()
}

/// Whether `name` lies within the `domain` of a name constraint. An empty domain covers every name,
/// and one with a leading dot only the names below it.
fn is_in_domain(name: &str, domain: &str) -> bool {
    name.strip_suffix(domain).is_some_and(|labels| {
        labels.is_empty() || labels.ends_with('.') || domain.is_empty() || domain.starts_with('.')
    })
}
