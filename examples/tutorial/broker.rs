//! The broker of the first steps of docs/tutorial.md. It keeps messages in its own memory.

use deedbook::{AsyncHandler, BrokerId, BundleId, Channel, Cluster, Fence, HookError};
use deedbook::{Cuts, Namespace, Route, Served, Topic};
use std::collections::HashMap;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::Mutex;

pub(crate) type Error = Box<dyn std::error::Error>;

pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);

/// The messages of all topics in one bundle.
type Messages = Mutex<HashMap<Topic, Vec<String>>>;

struct Hooks {
    name: BrokerId,
}

impl AsyncHandler for Hooks {
    type Value = Messages;

    async fn acquire(&self, bundle: &BundleId, fence: Fence) -> Result<Messages, HookError> {
        println!("{} acquires {bundle} with fence {fence}", self.name);
        Ok(Messages::default())
    }

    async fn release(
        &self,
        served: Served<Messages>,
        _next_owner: Option<BrokerId>,
    ) -> Result<(), HookError> {
        println!("{} releases {}", self.name, served.bundle());
        Ok(())
    }
}

/// Joins the cluster, and creates the namespace unless another broker has done so.
pub(crate) async fn start(
    cluster: &Cluster,
    name: &str,
    namespace: &Namespace,
) -> Result<Channel<Messages>, Error> {
    let name = BrokerId::new(name)?;
    let channel = Channel::join(cluster.clone(), name.clone())
        .async_handler(Hooks { name }, Handle::current())
        .start()?;
    channel.ready().await?;

    let cuts = Cuts::bundles(4);
    channel.ensure_namespace(namespace, cuts).result().await?;
    Ok(channel)
}

/// Handles a client's request to append a message to a topic.
pub(crate) async fn publish(channel: &Channel<Messages>, topic: &Topic, body: &str) {
    let name = channel.status().broker;
    match channel.route_within(topic, TIMEOUT).await {
        Route::Here(served) => {
            let mut topics = served.lock().await;
            let messages = topics.entry(topic.clone()).or_default();
            messages.push(body.to_owned());
            println!("{name} now has {messages:?}");
        }
        Route::Elsewhere { broker } => println!("{name} redirects the client to {broker}"),
        Route::NotYet { why, .. } => println!("{name} asks the client to retry: {why}"),
    }
}
