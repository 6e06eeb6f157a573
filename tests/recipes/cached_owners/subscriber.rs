//! From the manual: a subscriber that stays connected through splits and merges.

use deedbook::{Channel, Namespace, Route, Served};
use std::time::Duration;

/// Runs `deliver` for each bundle that holds the key here. Disconnect the client afterwards.
pub(crate) async fn serve_subscriber<T: Send + Sync + 'static, F: Future>(
    channel: &Channel<T>,
    namespace: &Namespace,
    key: u32,
    mut deliver: impl FnMut(Served<T>) -> F,
) {
    let timeout = Duration::from_secs(2);
    while let Route::Here(served) = channel.route_key_within(namespace, key, timeout).await {
        let lost = served.lost();
        tokio::select! {
            _ = deliver(served) => return, // The client has left.
            _ = lost => {}
        }
    }
}
