//! Finding a request's topic in its path.

use deedbook::{Namespace, Topic};
use http::request::Parts;
use percent_encoding::percent_decode_str;
use tower::BoxError;

/// Returns a function for [`RoutingLayer::new`](crate::RoutingLayer::new) that takes the topic from
/// the path segment after `prefix`. With the prefix `/carts`, both `/carts/ann` and
/// `/carts/ann/items` have the topic `ann`, while `/carts` and `/ready` have none.
///
/// The segment is percent-decoded, so that all spellings of a name reach the same owner. A name
/// that starts or ends with `/`, or contains `://`, gets status 400, because
/// [`Topic::in_namespace`] would change it to the name of another topic.
pub fn topic_from_path(
    namespace: Namespace,
    prefix: &str,
) -> impl Fn(&Parts) -> Result<Option<Topic>, BoxError> + use<> {
    let prefix = format!("{}/", prefix.trim_end_matches('/'));
    move |request| {
        let rest = request.uri.path().strip_prefix(&prefix);
        let Some(rest) = rest.filter(|rest| !rest.is_empty()) else {
            return Ok(None);
        };
        let segment = rest.split_once('/').map_or(rest, |(first, _)| first);
        let name = percent_decode_str(segment).decode_utf8()?;
        let topic = Topic::in_namespace(&namespace, &name)?;
        // Only a name with a slash can change, and checking that first is quicker.
        if name.contains('/') && topic.name() != name {
            return Err("a name must not start or end with `/`, or contain `://`".into());
        }
        Ok(Some(topic))
    }
}
