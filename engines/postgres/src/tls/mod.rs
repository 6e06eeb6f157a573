//! TLS with the parameters and defaults of libpq.
//!
//! webpki verifies the server's chain (`trust`), and `restrictions` then refuses what only OpenSSL
//! would refuse. The test module `certificates` compares the result with `psql`.
//!
//! Without a root file, libpq refuses `verify-full` before it sees a certificate. The engine uses
//! the system's authorities then, as libpq does for `sslrootcert=system`. Deployed brokers may rely
//! on that, and would stop after an upgrade if the engine refused it.
//!
//! ring is the fallback provider, so an application with the default features of rustls has two,
//! and must choose. Each alternative would break applications that work today:
//!
//! - With aws-lc-rs as the fallback, applications that enable `ring` would have two providers, and
//!   panic instead.
//! - If the engines installed a provider, the application's own later `install_default` would fail.
//! - A provider from another crate needs no feature of rustls, but applications that rely on the
//!   engines to enable `ring` would have none.

mod certificate;
mod restrictions;
mod trust;
mod verifier;

use crate::conninfo::{Environment, Parameters, in_home};
use crate::error::Error;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, SupportedProtocolVersion, version};
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio_postgres::config::SslMode;
use tokio_postgres_rustls::MakeRustlsConnect;
use trust::Trust;
use verifier::Verifier;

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
    crls: Option<PathBuf>,
    /// The path of `root.crl`, the default certificate revocation list. It is used whenever it
    /// exists, so that the first revocation needs no restart.
    default_crls: Option<PathBuf>,
    versions: Vec<&'static SupportedProtocolVersion>,
    sends_name: bool,
    /// The host names in the address that end with a dot, in lower case. The verifier needs them
    /// because rustls removes that dot.
    absolute_hosts: Vec<String>,
}

impl Tls {
    pub(crate) fn new(
        parameters: &Parameters,
        environment: Environment<'_>,
    ) -> Result<Self, Error> {
        let has_system_roots = parameters.get("sslrootcert").as_deref() == Some("system");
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
        let directory = if cfg!(windows) {
            environment("APPDATA").map(|path| Path::new(&path).join("postgresql"))
        } else {
            in_home(environment, ".postgresql")
        };
        let file = |name, default: &str| {
            let default = directory.as_ref().map(|directory| directory.join(default));
            let given = parameters.get(name).map(|path| PathBuf::from(&*path));
            let file = given.or_else(|| default.filter(|path| path.exists()));
            file.filter(|_| level != Level::Disable)
        };
        let hosts = parameters.get("host").unwrap_or_default();
        let absolute_hosts = hosts
            .split(',')
            .map(str::trim)
            .filter(|host| host.ends_with('.'));
        Ok(Self {
            level,
            roots: file("sslrootcert", "root.crt").filter(|_| !has_system_roots),
            has_system_roots,
            certificate: file("sslcert", "postgresql.crt"),
            key: file("sslkey", "postgresql.key"),
            crls: parameters.get("sslcrl").map(|path| PathBuf::from(&*path)),
            default_crls: directory.map(|directory| directory.join("root.crl")),
            versions: versions(parameters)?,
            sends_name: parameters.get("sslsni").as_deref() != Some("0"),
            absolute_hosts: absolute_hosts.map(str::to_ascii_lowercase).collect(),
        })
    }

    /// Returns the TLS mode of the first attempt to connect, and of a second one if the server does
    /// not accept the first.
    pub(crate) const fn modes(&self) -> (SslMode, Option<SslMode>) {
        match self.level {
            Level::Disable => (SslMode::Disable, None),
            Level::Allow => (SslMode::Disable, Some(SslMode::Require)),
            Level::Prefer => (SslMode::Prefer, Some(SslMode::Disable)),
            _ => (SslMode::Require, None),
        }
    }

    /// Whether the server's certificate must name the host.
    pub(crate) fn checks_name(&self) -> bool {
        self.level == Level::VerifyFull
    }

    /// Builds a TLS connector from the current contents of the certificate files.
    pub(crate) fn connector(&self) -> Result<MakeRustlsConnect, Error> {
        let provider = provider();
        let verifier = Verifier {
            trust: self.trust()?,
            checks_name: self.checks_name(),
            absolute_hosts: self.absolute_hosts.clone(),
            algorithms: provider.signature_verification_algorithms,
        };
        let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&self.versions)
            .map_err(unusable("TLS".as_ref()))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let mut config = match (&self.certificate, &self.key) {
            (None, _) => builder.with_no_client_auth(),
            (Some(certificate), Some(path)) => {
                let key = PrivateKeyDer::from_pem_file(path).map_err(unusable(path))?;
                let key = provider.key_provider.load_private_key(key);
                // Unlike `with_client_auth_cert`, this takes a certificate of version 1.
                let key = CertifiedKey::new(read_pem(certificate)?, key.map_err(unusable(path))?);
                builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(key)))
            }
            _ => return Err(Error::address("sslcert and sslkey must be given together")),
        };
        config.alpn_protocols = vec![b"postgresql".to_vec()];
        config.enable_sni = self.sends_name;
        Ok(MakeRustlsConnect::new(config))
    }

    /// Loads the trusted certificates and the revocation lists. Returns `None` if the server's
    /// certificate is not to be verified.
    fn trust(&self) -> Result<Option<Trust>, Error> {
        let trust = match &self.roots {
            Some(path) => Trust::private(&read_pem(path)?),
            None if self.level == Level::VerifyFull => Trust::system(),
            // Anyone can get a certificate from a public authority, so the name must be checked.
            None if self.has_system_roots || self.level == Level::VerifyCa => {
                return Err(Error::address(
                    "use sslmode=verify-full, or name a PEM file in sslrootcert",
                ));
            }
            None if self.crls.is_some() && self.level != Level::Disable => {
                return Err(Error::address(
                    "sslcrl needs sslrootcert or sslmode=verify-full",
                ));
            }
            None => return Ok(None),
        };
        let missing = "no certificate authority was found; name a PEM file in sslrootcert";
        let mut trust = trust.ok_or_else(|| Error::address(missing))?;
        let default_crls = self
            .default_crls
            .as_deref()
            .filter(|path| trust.is_private && path.exists());
        if let Some(path) = self.crls.as_deref().or(default_crls) {
            trust.crls = Some(read_pem(path)?);
        }
        Ok(Some(trust))
    }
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

fn versions(parameters: &Parameters) -> Result<Vec<&'static SupportedProtocolVersion>, Error> {
    let minor = |name, default| match parameters
        .get(name)
        .map(|value| value.to_lowercase())
        .as_deref()
    {
        None => Ok(default),
        Some("tlsv1") => Ok(0),
        Some("tlsv1.1") => Ok(1),
        Some("tlsv1.2") => Ok(2),
        Some("tlsv1.3") => Ok(3),
        Some(_) => Err(Error::invalid(name)),
    };
    let allowed = minor("ssl_min_protocol_version", 2)?..=minor("ssl_max_protocol_version", 3)?;
    let mut versions = Vec::new();
    for (minor, version) in [(3, &version::TLS13), (2, &version::TLS12)] {
        if allowed.contains(&minor) {
            versions.push(version);
        }
    }
    if versions.is_empty() {
        return Err(Error::address(
            "ssl_max_protocol_version must be at least TLSv1.2, and not below the minimum",
        ));
    }
    Ok(versions)
}

fn read_pem<T: PemObject>(path: &Path) -> Result<Vec<T>, Error> {
    let found = T::pem_file_iter(path).and_then(Iterator::collect);
    found.map_err(unusable(path))
}

fn unusable<E: Display>(what: &Path) -> impl Fn(E) -> Error {
    move |error| Error::address(format!("cannot use {}: {error}", what.display()))
}

#[cfg(test)]
mod tests {
    use crate::Address;

    #[test]
    fn settings_that_cannot_be_honoured_are_errors() {
        for (variable, value, cause) in [
            ("PGSSLCRL", "revoked.pem", "sslcrl needs sslrootcert"),
            ("PGSSLCRLDIR", "revoked", "PGSSLCRLDIR"),
            ("PGSSLCERTMODE", "require", "PGSSLCERTMODE"),
            ("PGSSLMAXPROTOCOLVERSION", "TLSv1.1", "at least TLSv1.2"),
        ] {
            let environment = |name: &str| (name == variable).then(|| value.to_owned());
            let address = Address::parse("host=db", &environment);
            let error = address.and_then(|address| address.tls.connector()).err();
            assert!(error.unwrap().to_string().contains(cause), "{variable}");
        }
    }

    #[test]
    #[cfg(unix)]
    fn default_crl_applies_as_soon_as_it_exists() {
        let home = tempfile::tempdir().unwrap();
        let directory = home.path().join(".postgresql");
        std::fs::create_dir(&directory).unwrap();
        let root = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../etcd/tests/tls/authority.pem"
        );
        std::fs::copy(root, directory.join("root.crt")).unwrap();
        let environment = |name: &str| (name == "HOME").then(|| home.path().display().to_string());
        let tls = Address::parse("host=db", &environment).unwrap().tls;
        let checks_revocation = || tls.trust().unwrap().unwrap().crls.is_some();

        assert!(!checks_revocation());
        std::fs::write(directory.join("root.crl"), "").unwrap();
        assert!(checks_revocation());
    }
}
