//! Hooks in a simulated cluster: a broker dies, and the other one opens its bundle. Minutes pass in
//! virtual time, on one thread, and the same seed gives the same run. Tests of your own crate need
//! the feature `test-util`.

use deedbook::protocol::{Config, Request};
use deedbook::state::RULES_VERSION;
use deedbook::testing::SimulatedCluster;
use deedbook::{BrokerId, BundleId, Completion, Fence, OwnershipHandler};
use std::time::Duration;

/// The hooks under test.
struct Topics(BrokerId);

impl OwnershipHandler for Topics {
    fn acquire(&self, bundle: &BundleId, fence: Fence, done: Completion) {
        println!("{} opens {bundle} with fence {fence}", self.0);
        done.done();
    }
    fn release(&self, bundle: &BundleId, _: Fence, _: Option<&BrokerId>, done: Completion) {
        println!("{} closes {bundle}", self.0);
        done.done();
    }
}

pub(crate) fn main() -> Result<(), Box<dyn std::error::Error>> {
    let seed = 1;
    let timeout = Duration::from_secs(120);
    let a = BrokerId::new("a")?;
    let b = BrokerId::new("b")?;

    // Let the first lookup create the namespace, with one bundle.
    let mut config = Config::default();
    config.bundles_on_demand = Some(1);

    // Without `rules`, the brokers would behave as in release 0.1.0.
    let mut builder = SimulatedCluster::builder(seed)
        .rules(RULES_VERSION)
        .config(config);
    for name in [a.clone(), b.clone()] {
        builder = builder.handled_by(name.clone(), move || Topics(name.clone()));
    }
    let mut cluster = builder.build()?;

    // Time passes only when the test asks for it.
    assert!(cluster.advance_until_ready(timeout)?);

    let namespace = "acme/orders".parse()?;
    let found = cluster.look_up(&a, Request::Locate { namespace, key: 0 })??;
    let owner = found.broker.ok_or("the bundle has no owner")?;
    cluster.crash(&owner);

    let other = if owner == a { b } else { a };
    let serves = |cluster: &SimulatedCluster| cluster.is_mine(&other, &found.bundle).is_some();
    assert!(cluster.advance_until(timeout, serves)?);
    println!("{owner} died, and {other} serves");
    Ok(())
}
