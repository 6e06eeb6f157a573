//! The URL of a cluster, for commands and configuration files.

use crate::credentials::{Credentials, redacted_address};
use crate::options::Options;
use crate::{Error, EtcdCluster};
use deedbook::pending::Pending;
use std::fmt;
use std::str::FromStr;
use tokio::runtime::Handle;

/// The endpoints and key prefix of a cluster: `etcd://10.0.0.1:2379,10.0.0.2:2379/brokers/eu-1/`,
/// or `etcds://...` for TLS. Without a prefix, the one in the options applies.
///
/// `user:password@` may precede the first host, with special characters percent-encoded. It applies
/// unless the options have a user. The password is never printed.
///
/// # Examples
///
/// ```
/// use deedbook_etcd::Address;
///
/// let address: Address = "etcds://a:2379,b:2379/brokers/".parse()?;
/// assert_eq!(address.endpoints(), ["https://a:2379", "https://b:2379"]);
/// assert_eq!(address.prefix(), Some("brokers/"));
/// # Ok::<(), deedbook_etcd::NotAnAddress>(())
/// ```
#[derive(Clone, PartialEq, Eq)]
pub struct Address {
    endpoints: Vec<String>,
    prefix: Option<String>,
    credentials: Option<Credentials>,
}

/// The string is not a valid etcd address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid etcd address; expected etcd://host:2379,host:2379/prefix/")]
pub struct NotAnAddress;

impl Address {
    /// Returns `true` if the string has the scheme `etcd://` or `etcds://`.
    #[must_use]
    #[doc(alias = "has_etcd_scheme")]
    pub fn is_meant(text: &str) -> bool {
        text.starts_with("etcd://") || text.starts_with("etcds://")
    }

    /// Returns the URLs of the etcd servers.
    #[must_use]
    pub fn endpoints(&self) -> &[String] {
        &self.endpoints
    }

    /// Returns the prefix of the cluster's keys in etcd, if the address has one.
    #[must_use]
    pub fn prefix(&self) -> Option<&str> {
        self.prefix.as_deref()
    }

    /// Connects to the cluster, blocking the current thread.
    ///
    /// # Errors
    ///
    /// Fails for the same reasons as [`EtcdCluster::connect`].
    pub fn connect(&self, options: Options) -> Result<EtcdCluster, Error> {
        EtcdCluster::connect(&self.endpoints, self.complete(options))
    }

    /// Connects without blocking. See [`EtcdCluster::connect_on`].
    pub fn connect_on(
        &self,
        runtime: Handle,
        options: Options,
    ) -> Pending<Result<EtcdCluster, Error>> {
        EtcdCluster::connect_on(runtime, &self.endpoints, self.complete(options))
    }

    fn complete(&self, mut options: Options) -> Options {
        if let Some(credentials) = self.credentials.clone() {
            credentials.add_to(&mut options);
        }
        match &self.prefix {
            Some(prefix) => options.prefix(prefix),
            None => options,
        }
    }
}

impl fmt::Debug for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(redacted) = self.prefix().and_then(redacted_address) {
            return f.debug_tuple("Address").field(&redacted).finish();
        }
        f.debug_struct("Address")
            .field("endpoints", &self.endpoints)
            .field("prefix", &self.prefix)
            .field("credentials", &self.credentials)
            .finish()
    }
}

impl FromStr for Address {
    type Err = NotAnAddress;

    fn from_str(text: &str) -> Result<Self, NotAnAddress> {
        let (scheme, rest) = text.split_once("://").ok_or(NotAnAddress)?;
        let scheme = match scheme {
            "etcd" => "http",
            "etcds" => "https",
            _ => return Err(NotAnAddress),
        };
        let (hosts, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let mut endpoints = Vec::new();
        let mut credentials = None;
        // With an unescaped `,` or `/`, a part of a password would pass for a host or a prefix, and
        // be printed. So whatever looks like that is refused.
        for host in hosts.split(',') {
            let mut host = host.to_owned();
            let has_login = host.contains('@');
            let found = Credentials::take_from(&mut host);
            if endpoints.is_empty() {
                credentials = found;
            } else if has_login && (found.is_none() || found != credentials) {
                return Err(NotAnAddress);
            }
            if !is_host(&host) {
                return Err(NotAnAddress);
            }
            endpoints.push(format!("{scheme}://{host}"));
        }
        let ends_login = |(_, rest): (&str, &str)| credentials.is_some() || has_port(rest);
        if prefix.rsplit_once('@').is_some_and(ends_login) || rest.contains("password=") {
            return Err(NotAnAddress);
        }
        Ok(Self {
            endpoints,
            prefix: (!prefix.is_empty()).then(|| prefix.to_owned()),
            credentials,
        })
    }
}

/// Whether `text` is a host name or an IP address, with a valid port or none.
fn is_host(text: &str) -> bool {
    !text.is_empty() && (!text.contains(':') || text.ends_with(']') || has_port(text))
}

/// Whether the text before the first `/` ends with a port.
fn has_port(text: &str) -> bool {
    let host = text.split('/').next().unwrap_or_default();
    host.rsplit_once(':')
        .is_some_and(|(_, port)| port.trim().parse::<u16>().is_ok())
}
