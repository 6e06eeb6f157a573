//! All requests of a broker share one connection, so a handover opens none.

use deedbook::Channel;
use deedbook::testing::conformance::broker;
use deedbook_etcd::EtcdCluster;
use deedbook_test_support::etcd::{Etcd, endpoint, patient};
use deedbook_test_support::{Proxy, TIMEOUT, until};

#[test]
fn handover_opens_no_connection() {
    let etcd = Etcd::one();
    let proxy = Proxy::start(etcd.port(0));
    let start = |number| {
        let cluster = EtcdCluster::connect([endpoint(proxy.port())], patient()).unwrap();
        let channel = Channel::join(cluster, broker(number)).start().unwrap();
        assert!(channel.wait_ready(TIMEOUT));
        channel
    };
    let mut owner = start(0);
    let namespace = "shop/carts".parse().unwrap();
    owner
        .ensure_namespace(&namespace, None)
        .wait_result()
        .unwrap();
    owner.place_namespace(&namespace).wait().unwrap();

    // On a busy machine a request may time out, which replaces its connection.
    let mut numbers = 1..;
    until("a handover uses only open connections", || {
        let successor = start(numbers.next().unwrap());
        let before = proxy.connections();
        owner.close(TIMEOUT).wait().unwrap();
        until("the successor serves", || successor.served().len() == 1);
        owner = successor;
        proxy.connections() == before
    });
}
