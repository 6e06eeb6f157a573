//! Brokers while etcd servers are down or cut off.

use crate::servers::{Etcd, pass, patient};
use deedbook::channel::Channel;
use deedbook_etcd::{Error, EtcdCluster, Options};
use std::io::{self, ErrorKind};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(60);

/// A load balancer: new connections go to the server `target`, and old ones stay where they are.
fn start_load_balancer(etcd: &Etcd, target: &Arc<AtomicUsize>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let (servers, target) = (etcd.endpoints(), Arc::clone(target));
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let server = &servers[target.load(Ordering::Relaxed)];
            let Ok(server) = TcpStream::connect(server.trim_start_matches("http://")) else {
                continue;
            };
            let back = (server.try_clone().unwrap(), client.try_clone().unwrap());
            for (mut from, mut to) in [(client, server), back] {
                thread::spawn(move || io::copy(&mut from, &mut to));
            }
        }
    });
    endpoint
}

#[test]
fn broker_behind_a_load_balancer_keeps_its_session_when_its_server_is_cut_off() {
    // A busy machine may cost a session once. A broker that does not move loses it every time.
    assert!((0..3).any(|_| keeps_its_session()));
}

fn keeps_its_session() -> bool {
    // Shorter than the 8 s after which HTTP/2 pings would close the connection.
    let ttl = Duration::from_secs(7);
    let etcd = Etcd::start(3, &[]);
    let healthy = etcd.leader();
    let cut_off = (healthy + 1) % 3;
    let target = Arc::new(AtomicUsize::new(cut_off));
    let options = Options::default()
        .session_ttl(ttl)
        .wait_for_servers(TIMEOUT);
    let cluster = EtcdCluster::connect([start_load_balancer(&etcd, &target)], options).unwrap();
    let name = "a:1".parse().unwrap();
    let broker = Channel::join(cluster, "a:1".parse().unwrap())
        .start()
        .unwrap();
    assert!(broker.wait_ready(TIMEOUT));
    let direct = EtcdCluster::connect([&etcd.endpoints()[healthy]], patient()).unwrap();
    let session = || direct.registry().members().unwrap().session_of(&name);
    let before = session();

    target.store(healthy, Ordering::Relaxed);
    etcd.signal(cut_off, "STOP");
    pass(ttl + Duration::from_secs(1));
    let created = broker.create_namespace(&"a/b".parse().unwrap(), None);
    created.wait_result().is_ok() && before.is_some() && session() == before
}

#[test]
fn connect_can_wait_for_a_restarting_server() {
    let etcd = Etcd::one();
    etcd.kill(0);
    let connect =
        |wait| EtcdCluster::connect(etcd.endpoints(), Options::default().wait_for_servers(wait));
    for too_short in [Duration::ZERO, Duration::from_millis(300)] {
        let error = connect(too_short).unwrap_err();
        let refused = ErrorKind::ConnectionRefused;
        assert!(matches!(error, Error::Unreachable { kind, .. } if kind == refused));
    }
    // The server opens its port only some time after its process has started.
    etcd.run(0);
    connect(TIMEOUT).unwrap();
}
