//! A request that calls another topic while the bundle of both topics is being handed over.

mod recipe;

use crate::setup::{join, manual_cluster, start, until, virtual_runtime};
use deedbook::channel::Ignore;
use deedbook::clock::{BootClock, Clock};
use deedbook::protocol::Config;
use deedbook::{Channel, HookError, Namespace, Route, Served, Topic};
use deedbook_test_support::{TIMEOUT, eventually};
use tokio::time::Instant;

/// Waits for the product's owner, as any request does. All products have the same price.
async fn fetch_price(channel: &Channel, product: &Topic) -> Result<u32, HookError> {
    match channel.route_within(product, TIMEOUT).await {
        Route::Here(_) | Route::Elsewhere { .. } => Ok(7),
        Route::NotYet { why, .. } => Err(why.into()),
    }
}

async fn add_to_cart(channel: &Channel, cart: Served, product: &Topic) -> Result<(), HookError> {
    recipe::add_to_cart(cart, fetch_price(channel, product), async |_, _| Ok(())).await
}

fn namespace() -> Namespace {
    "shop/all".parse().unwrap()
}

fn topic(name: &str) -> Topic {
    Topic::in_namespace(&namespace(), name).unwrap()
}

/// Waits until the broker serves the cart.
fn cart_on(broker: &Channel) -> Served {
    eventually("the cart is served", || {
        match broker.route(&topic("cart")) {
            Route::Here(served) => Some(served),
            _ => None,
        }
    })
}

/// Starts two brokers. The first owns the only bundle.
fn pair() -> [Channel; 2] {
    let (cluster, _) = manual_cluster();
    // A broker without a handler has no writes to lose.
    let old = start(join(&cluster, "old").handler(Ignore));
    let created = old.ensure_namespace(&namespace(), None);
    created.wait_result().unwrap();
    old.place_namespace(&namespace()).wait().unwrap();
    let new = start(join(&cluster, "new"));
    until("both have joined", || old.members().sessions().len() == 2);
    [old, new]
}

/// Admits a request, and returns its `Served` once a handover is waiting for it.
fn admit_before_handover(old: &Channel) -> Served {
    let cart = cart_on(old);
    drop(old.transfer(cart.bundle(), &"new".parse().unwrap()));
    cart.lost().wait_for(TIMEOUT).unwrap().unwrap();
    cart
}

#[test]
fn call_times_out_so_that_the_handover_is_clean_and_a_retry_succeeds() {
    let (runtime, product) = (virtual_runtime(), topic("apple"));
    let grace = Config::default().request_grace;
    // A broker measures the grace in real time, so a run in which the machine stalls is repeated.
    let ([old, new], result) = eventually("a request ends within the grace", || {
        let [old, new] = pair();
        let began = BootClock.now();
        let cart = admit_before_handover(&old);
        let (result, virtual_time) = runtime.block_on(async {
            let began = Instant::now();
            (add_to_cart(&old, cart, &product).await, began.elapsed())
        });
        cart_on(&new);
        (BootClock.now().since(began) + virtual_time < grace).then_some(([old, new], result))
    });
    assert!(result.unwrap_err().to_string().ends_with("try again"));
    assert!(!old.status().may_have_lost_writes);

    let retry = add_to_cart(&new, cart_on(&new), &product);
    runtime.block_on(retry).unwrap();
}

#[tokio::test]
async fn without_a_timeout_the_request_outlasts_the_grace() {
    let [old, new] = pair();
    let cart = admit_before_handover(&old);
    fetch_price(&old, &topic("apple")).await.unwrap();
    // The request has yet to write, and its bundle already has another owner.
    assert!(cart_on(&new).fence() > cart.fence());
    assert!(old.status().may_have_lost_writes);
}
