//! The log is deleted, emptied or replaced. Its brokers stop, say why, and write nothing.

use deedbook::Cluster;
use deedbook::ids::{Holder, Position};
use deedbook::log::{Append, AppendError, Guard, ReadError, TailItem};
use deedbook::testing::conformance::{broker, entry_of};
use deedbook_etcd::{EtcdCluster, Options};
use deedbook_test_support::etcd::{Etcd, endpoint, patient};
use deedbook_test_support::lost_log::{Owners, TTL, Writer};
use deedbook_test_support::{Proxy, TIMEOUT, free_port, output, until};
use etcd_client::{DeleteOptions, GetOptions};
use std::process::Command;

const GONE: &str = "the log is gone";
const REPLACED: &str = "positions of one log are not valid in another";

fn connect(etcd: &Etcd) -> Cluster {
    etcd.connect(Options::default().session_ttl(TTL)).into()
}

fn delete(etcd: &Etcd, prefix: &str) {
    let all = DeleteOptions::new().with_prefix();
    etcd.operate(0, |mut client| async move {
        client.delete(prefix, Some(all)).await
    });
}

fn delete_prefix(etcd: &Etcd) {
    delete(etcd, "deedbook/");
}

/// Restarts the server without its data.
fn empty_server(etcd: &Etcd) {
    etcd.set_state_aside();
}

/// Restores a snapshot of the server. Its keys are the same, so only the id of the etcd cluster differs.
fn restore_snapshot(etcd: &Etcd) {
    let directory = tempfile::tempdir().unwrap();
    let etcdctl = |arguments: String| {
        let mut command = Command::new("etcdctl");
        command.args(["--endpoints", &etcd.host()]);
        output(command.args(arguments.split(' ')).current_dir(&directory));
    };
    let peer = endpoint(free_port());
    etcdctl("snapshot save saved".to_owned());
    etcdctl(format!(
        "snapshot restore saved --data-dir restored --name n0 --initial-cluster n0={peer} \
         --initial-advertise-peer-urls {peer} --initial-cluster-token other"
    ));
    etcd.restore_backup(&directory.path().join("restored"));
}

/// Begins a session, and returns its first append.
fn first_append(cluster: &EtcdCluster) -> Append {
    let session = cluster.registry().register(&broker(1)).unwrap();
    Append {
        entry: entry_of(Holder::new(broker(1), session), 1),
        guard: Guard::Session(session),
    }
}

/// Returns each key under the prefix, with the revision of its last write.
fn contents(etcd: &Etcd) -> Vec<(String, i64)> {
    let all = GetOptions::new().with_prefix();
    let found = etcd.operate(0, |mut client| async move {
        client.get("deedbook/", Some(all)).await
    });
    let keys = found.kvs().iter();
    keys.map(|kv| (kv.key_str().unwrap().to_owned(), kv.mod_revision()))
        .collect()
}

fn assert_brokers_stop(lose: fn(&Etcd)) {
    let etcd = Etcd::one();
    let owners = Owners::start(&["a", "b"], || connect(&etcd));
    lose(&etcd);
    owners.assert_stop(GONE);
    owners.assert_close_writes_nothing(|| contents(&etcd));
    assert_eq!(contents(&etcd), []);
}

#[test]
fn brokers_stop_if_the_prefix_is_deleted() {
    assert_brokers_stop(delete_prefix);
}

#[test]
fn brokers_stop_if_etcd_loses_its_data() {
    assert_brokers_stop(empty_server);
}

#[test]
fn brokers_stay_out_of_the_log_that_a_restarted_broker_creates() {
    for lose in [delete_prefix, empty_server] {
        let etcd = Etcd::one();
        let mut owners = Owners::start(&["a", "b", "c"], || connect(&etcd));
        lose(&etcd);
        owners.channels.remove(0);
        let restarted = Owners::start(&["a"], || connect(&etcd));
        owners.assert_stop(REPLACED);
        let members = connect(&etcd).registry().members().unwrap();
        assert!(
            members
                .sessions()
                .values()
                .all(|it| it.broker.as_str() == "a")
        );

        drop((owners, restarted));
        Owners::start(&["a", "b", "c"], || connect(&etcd));
    }
}

#[test]
fn brokers_serve_again_when_etcd_has_its_data_back() {
    let etcd = Etcd::one();
    let owners = Owners::start(&["a", "b"], || connect(&etcd));
    let data = etcd.set_state_aside();
    owners.assert_stop(GONE);
    etcd.restore_backup(&data);
    owners.wait_until_serving();
}

#[test]
fn brokers_stop_if_only_the_records_are_deleted() {
    let etcd = Etcd::one();
    let owners = Owners::start(&["a", "b"], || connect(&etcd));
    delete(&etcd, "deedbook/log/");
    for channel in &owners.channels {
        until("the broker stops", || {
            let problems = channel.status().problems;
            !channel.is_ready() && problems.iter().any(|it| it.contains("is missing"))
        });
        assert!(channel.served().is_empty());
    }
}

#[test]
fn nothing_is_written_under_a_deleted_prefix() {
    let etcd = Etcd::one();
    let writer = Writer::start(etcd.connect(patient()).into());
    writer.assert_writes_nothing_after(|| delete_prefix(&etcd), || contents(&etcd));
}

/// Revisions start again, so the conditions on a session or an epoch hold in the other log too.
#[test]
fn nothing_is_written_to_another_log_that_has_the_same_tokens() {
    let etcd = Etcd::one();
    let start = || {
        empty_server(&etcd);
        Writer::start(etcd.connect(patient()).into())
    };
    let writer = start();
    let replace = || assert_eq!(start().holder, writer.holder);
    writer.assert_writes_nothing_after(replace, || contents(&etcd));
}

#[test]
fn nothing_is_written_to_a_restored_snapshot_once_it_has_answered() {
    let etcd = Etcd::one();
    let writer = Writer::start(etcd.connect(patient()).into());
    writer.assert_writes_nothing_after(|| restore_snapshot(&etcd), || contents(&etcd));
}

#[test]
fn append_that_a_restored_snapshot_has_accepted_is_not_refused() {
    let etcd = Etcd::one();
    let cluster = etcd.connect(patient());
    let append = first_append(&cluster);
    restore_snapshot(&etcd);
    let keys = etcd.key_count();

    let result = cluster.log().append(append).wait().unwrap();
    assert_eq!(etcd.key_count(), keys + 1);
    assert!(matches!(result, Err(AppendError::Unknown(_))), "{result:?}");
}

#[test]
fn reader_returns_no_record_of_the_log_that_replaces_its_own() {
    let etcd = Etcd::one();
    let mut tail = etcd.connect(patient()).log().tail(Position::ZERO).unwrap();
    let item = tail.next(TIMEOUT).unwrap();
    assert!(matches!(item, Some(TailItem::CaughtUp { .. })), "{item:?}");
    delete_prefix(&etcd);
    let other = etcd.connect(patient());
    other.registry().register(&broker(1)).unwrap();
    let found = loop {
        match tail.next(TIMEOUT) {
            Err(ReadError::Unavailable { .. }) => {}
            Err(ReadError::WrongLog { found, .. }) => break found,
            read => panic!("{read:?}"),
        }
    };
    assert_eq!(found, other.log().id());
}

#[test]
fn append_is_not_refused_if_an_earlier_attempt_may_have_reached_the_log() {
    let (good, empty) = (Etcd::one(), Etcd::one());
    let proxy = Proxy::start(good.port(0));
    let cluster = EtcdCluster::connect([endpoint(proxy.port())], patient()).unwrap();
    let append = first_append(&cluster);
    let keys = good.key_count();

    proxy.hold_responses(true);
    let appended = cluster.log().append(append);
    until("the entry is written", || good.key_count() > keys);
    proxy.redirect(empty.port(0));
    proxy.forget_all();
    proxy.disconnect_all();
    proxy.hold_responses(false);
    let result = appended.wait().unwrap();
    assert!(matches!(result, Err(AppendError::Unknown(_))), "{result:?}");
}
