//! Broker processes that tests kill, suspend and resume. They run this test program again.

use crate::kv::{self, Fences, Load, Node, Shared};
use crate::remote::Remote;
use crate::served::probe;
use crate::servers::{pass, signal, until};
use crate::world::{TIMEOUT, options};
use deedbook::ids::Position;
use deedbook_etcd::EtcdCluster;
use std::io::{BufRead, BufReader, Write};
use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

/// Makes a process a victim. The value holds the servers, the storage, the number of names and its
/// own number, separated by spaces.
const VICTIM_ENV: &str = "DEEDBOOK_VICTIM";

/// A broker in a process of its own. Dropping it ends the process.
pub(crate) struct Victim(Child);

impl Victim {
    /// Starts the broker with this number, and waits until it serves.
    pub(crate) fn serve(
        endpoints: &[String],
        storage: SocketAddr,
        names: usize,
        number: usize,
    ) -> Self {
        let endpoints = endpoints.join(",");
        Self::start("serves", &format!("{endpoints} {storage} {names} {number}"))
    }

    /// Starts a leader that writes half a snapshot and then does nothing, and waits until it has.
    pub(crate) fn write_half_a_snapshot(endpoints: &[String]) -> Self {
        Self::start("writes half", &endpoints.join(","))
    }

    fn start(ready_line: &str, arguments: &str) -> Self {
        let mut child = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "victim::victim", "--ignored", "--nocapture"])
            .env(VICTIM_ENV, arguments)
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let mut lines = lines.map(Result::unwrap);
        assert!(
            lines.any(|line| line.contains(ready_line)),
            "the victim has ended"
        );
        // Read its later output, so that it can keep writing.
        std::thread::spawn(move || lines.for_each(drop));
        Self(child)
    }

    /// Suspends the process.
    pub(crate) fn stop(&self) {
        signal(self.0.id(), "STOP");
    }

    pub(crate) fn wake(&self) {
        signal(self.0.id(), "CONT");
    }

    pub(crate) fn kill(mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

impl Drop for Victim {
    fn drop(&mut self) {
        // The process may have ended already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
#[ignore = "a process that other tests start"]
fn victim() {
    let Ok(arguments) = std::env::var(VICTIM_ENV) else {
        return;
    };
    let arguments: Vec<_> = arguments.split(' ').collect();
    let options = options().wait_for_servers(TIMEOUT);
    let cluster = EtcdCluster::connect(arguments[0].split(','), options).unwrap();
    match arguments.as_slice() {
        [_] => write_half(&cluster),
        [_, storage, names, number] => {
            let names = kv::names(names.parse().unwrap()).unwrap();
            let number: usize = number.parse().unwrap();
            let storage = Remote::connect(storage.parse().unwrap()).unwrap();
            let storage: Arc<dyn Shared> = Arc::new(storage);
            let node = Node::start(names[number].clone(), cluster, storage.clone()).unwrap();
            let probed = node.clone();
            std::thread::spawn(move || probe(&[probed], &*storage, &AtomicBool::new(false)));
            print_line("serves");
            let load = Load {
                seed: number as u64,
                seconds_max: 600,
                late_writes_max: u64::MAX,
                fences: Fences::Checked,
            };
            kv::keep_busy(load, &[node], &names).unwrap();
        }
        _ => panic!("{arguments:?}"),
    }
}

fn write_half(cluster: &EtcdCluster) {
    let registry = cluster.registry();
    let begin = || {
        let session = registry.register(&"half:1".parse().unwrap()).ok()?;
        let epoch = registry.campaign(session).ok()??;
        cluster.log().put_snapshot(Position::new(2), epoch).ok()
    };
    let mut sink = None;
    // The session is short, and is not renewed.
    until("a snapshot begins", TIMEOUT, || {
        sink = begin();
        sink.is_some()
    });
    let mut sink = sink.unwrap();
    for _ in 0..20 {
        sink.write_block(&[7; 1_000]).unwrap();
    }
    print_line("writes half");
    pass(Duration::from_secs(600));
}

fn print_line(line: &str) {
    let mut out = std::io::stdout().lock();
    writeln!(out, "{line}").unwrap();
    out.flush().unwrap();
}
