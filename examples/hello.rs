//! The smallest service on tokio: one broker that counts the requests to each of its bundles.

use deedbook::{AsyncHandler, BundleId, Channel, Cluster, Fence, HookError};
use deedbook::{Cuts, Namespace, Route, Topic};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::runtime::Handle;

struct Counters;

impl AsyncHandler for Counters {
    type Value = AtomicU64;

    // Runs when this broker becomes the owner of a bundle.
    async fn acquire(&self, bundle: &BundleId, fence: Fence) -> Result<AtomicU64, HookError> {
        println!("opening {bundle} with fencing token {fence}");
        Ok(AtomicU64::new(0))
    }
}

#[tokio::main]
pub(crate) async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let timeout = Duration::from_secs(30);
    let channel = Channel::join(Cluster::memory(), "broker-1:8080".parse()?)
        .async_handler(Counters, Handle::current())
        .start()?;
    channel.ready().await?;

    // Divide the keys into 16 bundles. Each gets an owner at its first request.
    let namespace = Namespace::new("shop/carts")?;
    let cuts = Cuts::bundles(16);
    channel.ensure_namespace(&namespace, cuts).result().await?;

    // For each request, ask who owns the thing that it is about.
    let cart = Topic::in_namespace(&namespace, "alice")?;
    match channel.route_within(&cart, timeout).await {
        Route::Here(counter) => println!("request {}", counter.fetch_add(1, Ordering::Relaxed)),
        Route::Elsewhere { broker } => println!("redirect to {broker}"),
        Route::NotYet { why, .. } => println!("try again later: {why}"),
    }

    channel.close(timeout).await?.into_result()?;
    Ok(())
}
