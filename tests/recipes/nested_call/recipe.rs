//! From the manual: a request that calls another topic.

use deedbook::{HookError, Served};
use std::time::Duration;
use tokio::time::timeout;

/// The call and the rest of the request must fit into `request_grace`, which is 1 s by default.
const CALL_TIMEOUT: Duration = Duration::from_millis(200);

/// Adds a product to a cart. `fetch_price` looks up the product's topic, and asks its owner.
pub(crate) async fn add_to_cart<T>(
    cart: Served<T>,
    fetch_price: impl Future<Output = Result<u32, HookError>>,
    store_item: impl AsyncFnOnce(&Served<T>, u32) -> Result<(), HookError>,
) -> Result<(), HookError> {
    let Ok(price) = timeout(CALL_TIMEOUT, fetch_price).await else {
        // Nothing has been written yet, so the client can safely retry.
        return Err("the product is unavailable; try again".into());
    };
    store_item(&cart, price?).await
}
