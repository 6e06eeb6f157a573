//! Follows the log of a cluster without being one of its brokers, as a proxy or a tool does, and
//! prints each change.

use deedbook::channel::SubscriptionConfig;
use deedbook::table::RowChange;
use deedbook::{Channel, Cluster, Follower, Update};
use std::time::Duration;

fn print(change: &RowChange) {
    match &change.after {
        Some(row) => println!("{}: {}", change.bundle, row.record),
        None => println!("{}: removed", change.bundle),
    }
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let limit = Duration::from_secs(10);
    let cluster = Cluster::memory();
    let follower = Follower::open(&cluster)?;
    follower.ready().wait()?;
    let changes = follower.subscribe(&SubscriptionConfig::default());

    // A broker, so that there is something to see.
    let broker = Channel::join(cluster, "broker-1:8080".parse()?).start()?;
    assert!(broker.wait_ready(limit));
    let namespace = "acme/orders".parse()?;
    broker.create_namespace(&namespace, None).wait_result()?;
    let topic = "persistent://acme/orders/eu".parse()?;
    broker.locate(&topic, limit).wait_result()?;
    broker.close(limit).wait()?.into_result()?;

    // Ends after a second without a change.
    while let Some(update) = changes.next_for(Duration::from_secs(1))? {
        match update {
            Update::Changed(change) => print(&change),
            // This reader fell behind: it gets the net change of each bundle.
            Update::Lagged { changes, .. } => changes.iter().for_each(print),
        }
    }
    Ok(())
}
