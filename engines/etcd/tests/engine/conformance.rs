//! The engine contract, tested on real etcd servers.

use deedbook::testing::conformance::Subject;
use deedbook_test_support::etcd::{Etcd, patient};
use deedbook_test_support::sleep;
use std::rc::Rc;
use std::time::Duration;

fn subject(ttl_seconds: u64) -> Subject {
    let etcd = Rc::new(Etcd::one());
    let cluster = etcd.connect(patient().session_ttl(Duration::from_secs(ttl_seconds)));
    let same = Rc::clone(&etcd);
    Subject::new(cluster.log(), cluster.registry(), sleep)
        .with_connections(move || same.connect(patient()).log())
        .with_outages(move |time| {
            etcd.kill(0);
            sleep(time);
            etcd.run(0);
        })
}

deedbook::conformance_tests!(|| subject(3_600), || subject(10));
