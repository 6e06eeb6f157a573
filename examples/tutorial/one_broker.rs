//! From docs/tutorial.md: one broker serves a topic.

mod broker;

use broker::{Error, TIMEOUT, publish, start};
use deedbook::{Cluster, Namespace, Topic};

#[tokio::main]
async fn main() -> Result<(), Error> {
    let cluster = Cluster::memory();
    let namespace = Namespace::new("postbox/topics")?;
    let orders = Topic::in_namespace(&namespace, "orders")?;

    let red = start(&cluster, "red", &namespace).await?;
    publish(&red, &orders, "apples").await;
    publish(&red, &orders, "pears").await;

    red.close(TIMEOUT).await?.into_result()?;
    Ok(())
}
