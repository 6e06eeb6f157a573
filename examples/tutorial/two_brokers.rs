//! From docs/tutorial.md: a second broker joins, takes a bundle over, and crashes.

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

    println!("-- blue joins");
    let blue = start(&cluster, "blue", &namespace).await?;
    publish(&blue, &orders, "pears").await;

    println!("-- red hands its bundle over");
    let bundle = red.owner_of(&orders).result().await?.bundle;
    red.transfer(&bundle, &"blue".parse()?).result().await?;
    publish(&blue, &orders, "pears").await;

    println!("-- blue crashes");
    let lookup = red.find_owner(&namespace, orders.key(), TIMEOUT);
    let owner = lookup.result().await?;
    drop(blue); // Without `close`, this is the same as a crash.
    owner.moved().await?;
    publish(&red, &orders, "plums").await;

    red.close(TIMEOUT).await?.into_result()?;
    Ok(())
}
