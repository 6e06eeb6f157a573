//! A closing broker has free bundles assigned to other brokers.

use deedbook::protocol::Config;
use deedbook::{AsyncHandler, BundleId, Channel, Cluster, Cuts, Fence, HookError};
use deedbook::{KeyRange, Namespace, Route};
use deedbook_test_support::TIMEOUT;
use tokio::runtime::Handle;

struct Hooks;

impl AsyncHandler for Hooks {
    type Value = ();

    async fn acquire(&self, _: &BundleId, _: Fence) -> Result<(), HookError> {
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn closing_broker_routes_new_keys_to_another() -> Result<(), HookError> {
    let cluster = Cluster::memory();
    let mut config = Config::default();
    config.request_grace = TIMEOUT;
    config.bundles_on_demand = Some(2);
    let closing = Channel::join(cluster.clone(), "closing".parse()?)
        .config(config)
        .async_handler(Hooks, Handle::current())
        .start()?;
    closing.ready().await?;
    let existing = Namespace::new("shop/existing")?;
    let halves = Cuts::even(KeyRange::FULL, 2);
    closing.ensure_namespace(&existing, halves).result().await?;
    // This request keeps `close` from finishing.
    let Route::Here(request) = closing.route_key_within(&existing, 0, TIMEOUT).await else {
        panic!("the only broker must serve the key");
    };
    let staying = Channel::join(cluster, "staying".parse()?).start()?;
    staying.ready().await?;

    let report = closing.close(TIMEOUT);
    request.lost().await?;
    for namespace in [existing, Namespace::new("shop/on-demand")?] {
        let route = closing.route_key_within(&namespace, u32::MAX, TIMEOUT);
        let broker = staying.status().broker;
        assert_eq!(route.await, Route::Elsewhere { broker });
    }
    drop(request);
    Ok(report.await?.into_result()?)
}
