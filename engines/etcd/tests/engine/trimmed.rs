//! The command on a log that was trimmed, or is trimmed while it reads.

use deedbook_test_support::etcd::{Etcd, patient};
use deedbook_test_support::trimmed::{History, Operator};
use deedbook_test_support::{Proxy, loopback};
use std::time::Duration;

#[test]
fn commands_tell_the_truth_after_and_during_a_trim() {
    let etcd = Etcd::one();
    // Without its history, etcd cannot deliver the rest of a snapshot that was replaced.
    let options = patient().prefix("trimmed/").compact_etcd();
    let cluster = etcd.connect(options.session_ttl(Duration::from_secs(3600)));
    let history = History::new(cluster.embedded_log());
    let proxy = Proxy::start(etcd.port(0));
    let operator = Operator {
        main: |args, out, err| deedbook_cli::run(args, out, err) as u8,
        address: format!("etcd://{}/trimmed/", loopback(proxy.port())),
    };
    operator.assert_server_is_read_across_trims(history, &proxy);
}
