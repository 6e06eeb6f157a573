//! The URL of a cluster, for commands and configuration files.

use crate::options::Options;
use crate::{Error, EtcdCluster};
use deedbook::pending::Pending;
use std::str::FromStr;
use tokio::runtime::Handle;

/// The endpoints and key prefix of a cluster: `etcd://10.0.0.1:2379,10.0.0.2:2379/brokers/eu-1/`,
/// or `etcds://...` for TLS. Without a prefix, the one in the options applies.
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
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    endpoints: Vec<String>,
    prefix: Option<String>,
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

    /// The URLs of the servers.
    #[must_use]
    pub fn endpoints(&self) -> &[String] {
        &self.endpoints
    }

    /// The prefix of the cluster's keys, if there is one.
    #[must_use]
    pub fn prefix(&self) -> Option<&str> {
        self.prefix.as_deref()
    }

    /// Connects to the cluster, blocking the current thread.
    ///
    /// # Errors
    ///
    /// As [`EtcdCluster::connect`].
    pub fn connect(&self, options: Options) -> Result<EtcdCluster, Error> {
        EtcdCluster::connect(&self.endpoints, self.with_prefix(options))
    }

    /// Connects without blocking. See [`EtcdCluster::connect_on`].
    pub fn connect_on(
        &self,
        runtime: Handle,
        options: Options,
    ) -> Pending<Result<EtcdCluster, Error>> {
        EtcdCluster::connect_on(runtime, &self.endpoints, self.with_prefix(options))
    }

    fn with_prefix(&self, options: Options) -> Options {
        match &self.prefix {
            Some(prefix) => options.prefix(prefix),
            None => options,
        }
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
        if hosts.split(',').any(str::is_empty) {
            return Err(NotAnAddress);
        }
        let endpoints = hosts.split(',').map(|host| format!("{scheme}://{host}"));
        Ok(Self {
            endpoints: endpoints.collect(),
            prefix: (!prefix.is_empty()).then(|| prefix.to_owned()),
        })
    }
}
