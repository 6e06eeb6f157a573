//! Broker processes serve through an outage of etcd. Their fenced data is in PostgreSQL.
#![cfg(test)]
#![cfg(unix)]

use deedbook_etcd::{EtcdCluster, Options};
use deedbook_test_support::Proxy;
use deedbook_test_support::etcd::{Etcd, endpoint};
use deedbook_test_support::outage::{self, DEFAULT_TTL};
use std::time::Duration;

#[test]
#[ignore = "a process that other tests start"]
fn broker_process() {
    outage::service::run::<Etcd>(|address, ttl| {
        let options = Options::default().session_ttl(ttl);
        EtcdCluster::connect([address], options).unwrap().into()
    });
}

#[test]
#[ignore = "takes three minutes, and needs PostgreSQL; part of scripts/verify outage"]
fn long_stop_leaves_no_key_unserved() {
    let outage = Duration::from_secs(120);
    outage::serve_through::<Etcd>(DEFAULT_TTL, outage, |etcd| etcd.kill(0), |etcd| etcd.run(0));
}

#[test]
#[ignore = "needs PostgreSQL; part of scripts/verify outage"]
fn broker_that_serves_while_it_is_cut_off_loses_no_stored_write() {
    let server = Etcd::one();
    let network = Proxy::start(server.port(0));
    outage::cut_off_one(server, DEFAULT_TTL, &network, endpoint(network.port()));
}
