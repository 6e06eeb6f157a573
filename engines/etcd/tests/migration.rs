//! Migrates a log from etcd to PostgreSQL and back.
#![cfg(test)]

use deedbook::testing::conformance::broker;
use deedbook::{BundleId, Channel, Cluster, KeyRange};
use deedbook_test_support::TIMEOUT;
use deedbook_test_support::etcd::{Etcd, patient};
use deedbook_test_support::postgres::{self, Postgres};

#[test]
#[ignore = "needs PostgreSQL; `scripts/verify postgres` runs it"]
fn fences_increase_across_migration_between_engines() {
    let server = Postgres::start();
    let etcd = Etcd::one();
    let on_etcd = |prefix| format!("etcd://{}/{prefix}/", etcd.host());
    let addresses = [on_etcd("first"), server.url(), on_etcd("last")];
    let bundle = BundleId::new("tenant/space".parse().unwrap(), KeyRange::FULL);
    let mut fences = Vec::new();
    for (index, address) in addresses.iter().enumerate() {
        if let Some(source) = index.checked_sub(1).map(|before| &addresses[before]) {
            let copy = ["deedbook", "log", "copy", source, address];
            let status = deedbook_cli::run(copy, &mut std::io::stdout(), &mut std::io::stderr());
            assert_eq!(status, deedbook_cli::Status::Good);
        }
        let cluster: Cluster = match address.parse::<deedbook_etcd::Address>() {
            Ok(address) => address.connect(patient()).unwrap().into(),
            Err(_) => server
                .connect(postgres::options().session_ttl(TIMEOUT))
                .into(),
        };
        let channel = Channel::join(cluster, broker(0)).start().unwrap();
        assert!(channel.wait_ready(TIMEOUT));
        if index == 0 {
            channel
                .create_namespace(bundle.namespace(), None)
                .wait_result()
                .unwrap();
        }
        fences.push(channel.place(&bundle).wait_result().unwrap().fence.unwrap());
        channel.unload(&bundle).wait_result().unwrap();
        channel.close(TIMEOUT).wait().unwrap();
    }
    assert!(fences.is_sorted_by(|a, b| a < b), "{fences:?}");
}
