//! Broker processes that tests kill, suspend and resume. They run this test program again.

use crate::kv::{self, Fences, Load, Node, Shared};
use crate::remote::Remote;
use crate::served::probe;
use crate::workload::{TIMEOUT, options};
use deedbook::ids::Position;
use deedbook_etcd::EtcdCluster;
use deedbook_test_support::cluster::{ProcessCluster, report_ready};
use deedbook_test_support::etcd::Etcd;
use deedbook_test_support::{Process, child_test, eventually, required_env, sleep};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

/// Starts broker `number` of a cluster of `count`, and waits until it serves.
pub(crate) fn serve(
    cluster: &ProcessCluster<Etcd>,
    storage: SocketAddr,
    count: usize,
    number: usize,
) -> Process {
    let mut command = child_test("victim::broker_process");
    command.env("STORAGE", storage.to_string());
    command.env("BROKER_COUNT", count.to_string());
    cluster.start(kv::names(count).unwrap()[number].as_str(), &mut command)
}

/// Starts a leader, and waits until it hangs in the middle of writing a snapshot.
pub(crate) fn write_half_a_snapshot(cluster: &ProcessCluster<Etcd>) -> Process {
    cluster.start("half:1", &mut child_test("victim::snapshot_process"))
}

fn connect() -> EtcdCluster {
    let options = options().wait_for_servers(TIMEOUT);
    EtcdCluster::connect(required_env("ETCD").split(','), options).unwrap()
}

#[test]
#[ignore = "a process that other tests start"]
fn broker_process() {
    let names = kv::names(required_env("BROKER_COUNT").parse().unwrap()).unwrap();
    let name = required_env("BROKER");
    let number = names.iter().position(|it| it.as_str() == name).unwrap();
    let storage = Remote::connect(required_env("STORAGE").parse().unwrap()).unwrap();
    let storage: Arc<dyn Shared> = Arc::new(storage);
    let node = Node::start(names[number].clone(), connect(), storage.clone()).unwrap();
    let probed = node.clone();
    std::thread::spawn(move || probe(&[probed], &*storage, &AtomicBool::new(false)));
    report_ready();
    let load = Load {
        seed: number as u64,
        seconds_max: 600,
        late_writes_max: u64::MAX,
        fences: Fences::Checked,
    };
    kv::keep_busy(load, &[node], &names).unwrap();
}

#[test]
#[ignore = "a process that other tests start"]
fn snapshot_process() {
    let cluster = connect();
    let registry = cluster.registry();
    let begin = || {
        let session = registry
            .register(&required_env("BROKER").parse().unwrap())
            .ok()?;
        let epoch = registry.campaign(session).ok()??;
        cluster.log().put_snapshot(Position::new(2), epoch).ok()
    };
    // The session is short, and is not renewed.
    let mut sink = eventually("a snapshot begins", begin);
    for _ in 0..20 {
        sink.write_block(&[7; 1_000]).unwrap();
    }
    report_ready();
    sleep(Duration::from_secs(600));
}
