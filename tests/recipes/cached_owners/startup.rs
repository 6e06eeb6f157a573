//! From the manual: spreading the bundles of a new cluster before clients ask for the map.

use deedbook::state::{Record, View};
use deedbook::{Channel, Cuts, HookError, Namespace};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Places all bundles. At the first start, it waits up to `wait` until `brokers` have joined.
pub(crate) async fn place_all<T>(
    channel: &Channel<T>,
    namespace: &Namespace,
    brokers: usize,
    wait: Duration,
) -> Result<(), HookError> {
    let cuts = Cuts::bundles(32);
    channel.ensure_namespace(namespace, cuts).result().await?;

    let joined = || {
        let members = channel.members();
        // Guests count as draining too.
        let sessions = members.sessions().values();
        sessions.filter(|member| !member.draining).count()
    };
    // A broker that restarts can already own bundles, so it must not keep their clients waiting.
    let is_first_start = || {
        channel.read(|table| {
            let mut rows = table.rows_of(namespace);
            rows.all(|(_, row)| row.record == Record::Free)
        })
    };
    let all_have_joined = async {
        while joined() < brokers && is_first_start() {
            sleep(Duration::from_millis(50)).await;
        }
    };
    let _ = timeout(wait, all_have_joined).await;

    for (bundle, result) in channel.place_namespace(namespace).await? {
        // One broken bundle should not keep the broker from serving the others.
        if let Err(error) = result {
            eprintln!("{bundle} is not served yet: {error}");
        }
    }
    Ok(())
}
