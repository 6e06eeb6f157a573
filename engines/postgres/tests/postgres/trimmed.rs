//! The command on a log that was trimmed, or is trimmed while it reads.

use deedbook::ids::Position;
use deedbook_test_support::Proxy;
use deedbook_test_support::postgres::{Postgres, options, url};
use deedbook_test_support::trimmed::{History, Operator};
use std::time::Duration;

#[test]
fn commands_tell_the_truth_after_and_during_a_trim() {
    let server = Postgres::start();
    let cluster = server.connect(options().session_ttl(Duration::from_secs(3600)));
    let history = History::new(cluster.embedded_log(Position::ZERO).unwrap().unwrap());
    let proxy = Proxy::start(server.port);
    let operator = Operator {
        main: |args, out, err| deedbook_cli::run(args, out, err) as u8,
        address: url(&[proxy.port()]),
    };
    operator.assert_server_is_read_across_trims(history, &proxy);
}
