//! Idle bundles that come and go beside those of the scene, like the rooms of a chat service.
//!
//! They arrive in batches, and each batch is a namespace. A bundle is served for 20 s, so few
//! reports list it. The cluster has twice as many such bundles as lasting ones.

use deedbook::Cuts;
use deedbook::ids::Namespace;
use deedbook::protocol::{Action, Request};
use deedbook::state::View;
use deedbook::table::Table;

/// The seconds between two batches.
pub(super) const BATCH_INTERVAL: f64 = 20.0;

/// Returns the requests that create the batch with this number, assign the previous batch, and
/// delete the one before that. `lasting` is the number of bundles in the scene.
pub(super) fn requests(batch: i32, lasting: usize, table: &Table) -> Vec<Request> {
    let namespace = |age| Namespace::new(format!("rooms/r{}", batch - age)).unwrap();
    let mut requests = vec![Request::CreateNamespace {
        namespace: namespace(0),
        cuts: Cuts::bundles(2 * lasting as u32),
        expected: None,
    }];
    for (bundle, _) in table.rows_of(&namespace(1)) {
        requests.push(Request::Bundle {
            bundle: bundle.clone(),
            expected: None,
            action: Action::Assign { destination: None },
        });
    }
    if batch >= 2 {
        requests.push(Request::DeleteNamespace {
            namespace: namespace(2),
            expected: None,
        });
    }
    requests
}
