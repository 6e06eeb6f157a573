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
    let names: [BrokerId; 2] = ["a:8080".parse()?, "b:8080".parse()?];
    let mut config = Config::default();
    config.bundles_on_demand = Some(1);
    // The version that `Channel::join` runs. The default is 1, which has no prepared handovers.
    let mut builder = SimulatedCluster::builder(1)
        .rules(RULES_VERSION)
        .config(config);
    for name in names.clone() {
        builder = builder.handled_by(name.clone(), move || Topics(name.clone()));
    }
    let mut cluster = builder.build()?;
    assert!(cluster.advance_until_ready(Duration::from_secs(10))?);
    let is_current =
        |cluster: &SimulatedCluster| cluster.table().facts().rules_version == RULES_VERSION;
    assert!(cluster.advance_until(Duration::from_secs(120), is_current)?);

    let (namespace, key) = ("acme/orders".parse()?, 0);
    let owner = cluster.look_up(&names[0], Request::Locate { namespace, key })??;
    let dead = owner.broker.ok_or("the bundle has no owner")?;
    cluster.crash(&dead);

    let other = names
        .iter()
        .find(|name| **name != dead)
        .ok_or("no other broker")?;
    let serves = |cluster: &SimulatedCluster| cluster.is_mine(other, &owner.bundle).is_some();
    assert!(cluster.advance_until(Duration::from_secs(120), serves)?);
    println!("{dead} died, and {other} serves");
    Ok(())
}
