//! Fuzzes the readers of load reports, load topics and metrics, compressed or not.

use deedbook::planner::ClusterLoad;

/// Reads `data` as the input of `plan`, and checks that all traffic is valid and no bundle has two
/// owners.
pub fn check<E>(data: &[u8], read: fn(&[u8]) -> Result<ClusterLoad, E>) {
    let Ok(load) = read(data) else {
        return;
    };
    let mut owned = std::collections::BTreeSet::new();
    for broker in load.brokers.values() {
        assert!(broker.traffic.is_sound());
        for (bundle, known) in &broker.bundles {
            assert!(owned.insert(bundle), "{bundle} has two owners");
            assert!(known.is_none_or(|known| known.short_term.is_sound()));
        }
    }
}
