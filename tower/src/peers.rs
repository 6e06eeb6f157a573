//! Where the other brokers listen.

use deedbook::internal::Forwarding;
use deedbook::{BrokerId, Channel};
use http::Uri;
use http::request::Parts;
use http::uri::{Authority, PathAndQuery, Scheme};
use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

/// A member of the cluster.
#[derive(PartialEq, Eq)]
pub(crate) struct Peer {
    pub(crate) broker: BrokerId,
    pub(crate) address: String,
    authority: Option<Authority>,
}

/// A copy of the member list, so that a request neither waits for a step of the protocol nor parses
/// an address. The lock guards the copy, and is held to read or replace it.
#[derive(Default)]
pub(crate) struct Peers(RwLock<List>);

#[derive(Default)]
struct List {
    version: u64,
    peers: BTreeMap<BrokerId, Arc<Peer>>,
}

impl Peer {
    /// Returns the URL of a request at this peer, or `None` if the peer's address is malformed.
    /// Only the path and query come from the request.
    pub(crate) fn url(&self, scheme: &Scheme, request: &Parts) -> Option<Uri> {
        let path = original_uri(request).path_and_query().cloned();
        let mut parts = http::uri::Parts::default();
        parts.scheme = Some(scheme.clone());
        parts.authority = Some(self.authority.clone()?);
        parts.path_and_query = Some(path.unwrap_or_else(|| PathAndQuery::from_static("/")));
        Uri::from_parts(parts).ok()
    }
}

impl Peers {
    /// Finds a broker, unless it has left the cluster. This also works after the channel has closed.
    pub(crate) fn get<T>(&self, channel: &Channel<T>, broker: &BrokerId) -> Option<Arc<Peer>> {
        // The version is read first, so a list that changes meanwhile is copied again.
        let version = Forwarding::of(channel).members_version();
        let list = self.0.read();
        if list.version >= version {
            return list.peers.get(broker).cloned();
        }
        drop(list);

        let members = channel.members();
        let mut peers = BTreeMap::new();
        for member in members.sessions().values() {
            let address = members.address_of(&member.broker);
            let peer = Peer {
                broker: member.broker.clone(),
                address: address.to_owned(),
                authority: address.parse().ok(),
            };
            peers.insert(member.broker.clone(), Arc::new(peer));
        }
        let found = peers.get(broker).cloned();
        *self.0.write() = List { version, peers };
        found
    }
}

/// Fails if no other host could ever connect to an address. A loopback address passes, because it is
/// right for a cluster on one machine, and so does a host with the default port.
pub(crate) fn check_address(address: &str) -> Result<(), &'static str> {
    let malformed = "it is not of the form HOST:PORT";
    let authority: Authority = address.parse().map_err(|_| malformed)?;
    let host = authority.host();
    let ip = host.trim_matches(['[', ']']).parse::<IpAddr>();
    if host.is_empty() || ip.is_ok_and(|ip| ip.is_unspecified()) {
        return Err("it is a wildcard, which names no host");
    }
    match authority.port_u16() {
        Some(0) => Err("its port is 0"),
        None if host != address => Err(malformed),
        _ => Ok(()),
    }
}

fn original_uri(request: &Parts) -> &Uri {
    #[cfg(feature = "axum")]
    if let Some(axum::extract::OriginalUri(uri)) = request.extensions.get() {
        return uri;
    }
    &request.uri
}
