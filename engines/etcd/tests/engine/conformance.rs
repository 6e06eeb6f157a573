//! The promises of every engine, tested for the engine on etcd with real servers.

use crate::servers::{Etcd, pass};
use deedbook::testing::conformance::Subject;
use deedbook_etcd::Options;
use std::rc::Rc;
use std::time::Duration;

deedbook::conformance_tests!(|| {
    let etcd = Rc::new(Etcd::one());
    let cluster = etcd.connect(Options::default().session_ttl(Duration::from_secs(4)));
    let same = Rc::clone(&etcd);
    Subject::new(cluster.log(), cluster.registry(), pass)
        .with_connections(move || same.connect(Options::default()).log())
        .with_outages(move |time| {
            etcd.kill(0);
            pass(time);
            etcd.run(0);
        })
});
