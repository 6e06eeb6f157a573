//! Where the owner of a topic listens.

use deedbook::{BrokerId, Channel, Topic};
use http::Uri;
use http::request::Parts;
use http::uri::{PathAndQuery, Scheme};
use std::time::Duration;

/// The address of the broker that a route has just named, unless it has left the cluster.
pub(crate) fn address<T: Send + Sync + 'static>(
    channel: &Channel<T>,
    topic: &Topic,
    broker: &BrokerId,
) -> Option<String> {
    let lookup = channel.find_owner(topic.namespace(), topic.key(), Duration::ZERO);
    if let Some(Ok(Ok(owner))) = lookup.get() {
        return Some(owner.address().to_owned());
    }
    // This copies the whole list, but also works after the channel has closed.
    let members = channel.members();
    members.session_of(broker)?;
    Some(members.address_of(broker).to_owned())
}

/// The URL of a request at another broker. Only its path and query come from the request.
pub(crate) fn url(scheme: &Scheme, address: &str, request: &Parts) -> http::Result<Uri> {
    let path = original_uri(request).path_and_query().cloned();
    Uri::builder()
        .scheme(scheme.clone())
        .authority(address)
        .path_and_query(path.unwrap_or_else(|| PathAndQuery::from_static("/")))
        .build()
}

fn original_uri(request: &Parts) -> &Uri {
    #[cfg(feature = "axum")]
    if let Some(axum::extract::OriginalUri(uri)) = request.extensions.get() {
        return uri;
    }
    &request.uri
}
