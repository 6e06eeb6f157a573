//! The promises of every engine, tested for the engine on etcd with real servers.

use crate::servers::{Etcd, pass};
use deedbook::testing::conformance::Subject;
use deedbook_etcd::Options;
use std::time::Duration;

deedbook::conformance_tests!(|| {
    let etcd = Etcd::one();
    let cluster = etcd.connect(Options::default().session_ttl(Duration::from_secs(4)));
    Subject::new(cluster.log(), cluster.registry(), move |time| {
        // Keeps the servers alive as long as their clients.
        let _ = &etcd;
        pass(time);
    })
});
