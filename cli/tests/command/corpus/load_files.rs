//! Fuzzes the readers of load reports, load topics and metrics, compressed or not.

/// The bytes as the input of `plan`.
pub(crate) fn check(data: &[u8]) {
    let Ok(load) = deedbook_cli::readers::load(data) else {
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
