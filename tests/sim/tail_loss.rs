//! A store that loses the tail of its log: fences never repeat, no key has two owners, and the
//! brokers rejoin by themselves.

use crate::cases::{selected, selected_locally};
use deedbook::ids::{BrokerId, BundleId, KeyRange};
use deedbook::protocol::{Action, Config, Request};
use deedbook::sim::{Failure, SimulatedCluster, Span, Workload};
use std::time::Duration;

/// Runs a cluster that twice loses up to 8 seconds of its log. One broker is cut off at each loss,
/// and so keeps serving what it got in the lost part.
fn run(seed: u64, hold: Duration) -> Result<(), Box<Failure>> {
    let brokers = ["a", "b", "c"].map(|name| BrokerId::new(name).unwrap());
    let mut workload = Workload::new(2);
    workload.closing_per_mille = 0;
    let builder = SimulatedCluster::builder(seed).workload(workload);
    let builder = builder.compactions(Span::millis(1_000, 10_000));
    let builder = brokers
        .iter()
        .cloned()
        .fold(builder, |all, broker| all.broker(broker));
    let mut cluster = builder.build()?;
    for unaware in &brokers[..2] {
        cluster.advance(Duration::from_secs(20))?;
        let surviving = cluster.table().clone();
        cluster.advance(Duration::from_secs(1 + seed % 8))?;
        cluster.cut_log(unaware, Duration::from_secs(15));
        cluster.cut_registry(unaware, Duration::from_secs(15));
        cluster.lose_tail(surviving, hold)?;
    }
    cluster.quiesce()?;
    assert_eq!(cluster.members().sessions().len(), 3, "seed {seed}");
    Ok(())
}

#[test]
fn hold_of_one_lease_keeps_every_invariant() {
    let config = Config::default();
    for seed in selected_locally([96].into_iter().chain(selected(0..8))) {
        if let Err(failure) = run(seed, config.session_ttl.mul_f64(1.0 + config.drift)) {
            panic!("{failure}");
        }
    }
}

/// `b` gets a bundle of `a` in the lost part, and does not learn of the loss.
#[test]
fn former_owner_reclaims_its_bundle_without_the_hold() {
    let run = |hold| {
        let [a, b] = ["a", "b"].map(|name| BrokerId::new(name).unwrap());
        let builder = SimulatedCluster::builder(1)
            .broker(a.clone())
            .broker(b.clone());
        let mut cluster = builder.build()?;
        cluster.advance(Duration::from_secs(5))?;
        let bundle = BundleId::new("t/n".parse().unwrap(), KeyRange::FULL);
        let namespace = bundle.namespace().clone();
        let expected = None;
        let create = Request::CreateNamespace {
            namespace,
            cuts: None,
            expected,
        };
        let change = |action| Request::Bundle {
            bundle: bundle.clone(),
            expected,
            action,
        };
        let destination = Some(a.clone());
        cluster.command(&a, create)?.unwrap();
        cluster
            .command(&a, change(Action::Assign { destination }))?
            .unwrap();
        let surviving = cluster.table().clone();
        let destination = b.clone();
        cluster
            .command(&b, change(Action::Transfer { destination }))?
            .unwrap();
        cluster.cut_log(&b, Duration::from_secs(15));
        cluster.cut_registry(&b, Duration::from_secs(15));
        cluster.lose_tail(surviving, hold)?;
        cluster.quiesce()
    };
    run(Duration::from_millis(10_100)).unwrap();
    let failure = run(Duration::ZERO).unwrap_err().to_string();
    assert!(failure.lines().last().unwrap().contains("I3"), "{failure}");
}
