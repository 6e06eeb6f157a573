//! Brokers while etcd servers are down or cut off.

use deedbook::channel::{Channel, Follower};
use deedbook_etcd::{Error, EtcdCluster, Options};
use deedbook_test_support::etcd::{Etcd, endpoint, patient};
use deedbook_test_support::{
    Process, Proxy, TIMEOUT, child_test, loopback, required_env, sleep, until,
};
use std::io::{self, ErrorKind};
use std::time::Duration;
use tempfile::NamedTempFile;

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
    let load_balancer = Proxy::start(etcd.port(cut_off));
    let options = Options::default()
        .session_ttl(ttl)
        .wait_for_servers(TIMEOUT);
    let cluster = EtcdCluster::connect([endpoint(load_balancer.port())], options).unwrap();
    let name = "a:1".parse().unwrap();
    let broker = Channel::join(cluster, "a:1".parse().unwrap())
        .start()
        .unwrap();
    assert!(broker.wait_ready(TIMEOUT));
    let direct = EtcdCluster::connect([&etcd.endpoints()[healthy]], patient()).unwrap();
    let session = || direct.registry().members().unwrap().session_of(&name);
    let before = session();

    load_balancer.redirect(etcd.port(healthy));
    etcd.signal(cut_off, "STOP");
    sleep(ttl + Duration::from_secs(1));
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

/// A frozen server closes no connection, so the follower sees only silence.
#[test]
fn follower_reports_a_frozen_server_and_its_return() {
    let etcd = Etcd::one();
    let follower = Follower::open(&etcd.connect(patient()).into()).unwrap();
    assert!(follower.wait_ready(TIMEOUT));
    until("it is connected", || follower.is_connected());

    etcd.signal(0, "STOP");
    until("it has lost etcd", || !follower.is_connected());
    etcd.signal(0, "CONT");
    until("it has reconnected", || follower.is_connected());
    assert_eq!(follower.error(), None);
}

#[test]
fn watch_says_when_it_is_cut_off_and_misses_nothing() {
    let etcd = Etcd::one();
    let broker = Channel::join(etcd.connect(patient()), "a:1".parse().unwrap());
    let broker = broker.start().unwrap();
    assert!(broker.wait_ready(TIMEOUT));
    let proxy = Proxy::start(etcd.port(0));
    let output = NamedTempFile::new().unwrap();
    let _command = Process::spawn(
        child_test("outages::watch_command")
            .env(
                "ADDRESS",
                format!("etcd://{}/deedbook/", loopback(proxy.port())),
            )
            .stdout(output.reopen().unwrap()),
    );
    let printed = |text| {
        std::fs::read_to_string(&output)
            .unwrap()
            .matches(text)
            .count()
    };
    let create = |name: &str| {
        let created = broker.create_namespace(&name.parse().unwrap(), None);
        created.wait_result().unwrap();
    };
    let mut names = (0..).map(|number| format!("early/{number}"));
    until("it prints changes", || {
        create(&names.next().unwrap());
        printed("early/") > 0
    });

    proxy.hold(true);
    create("acme/meanwhile");
    until("it warns", || printed("the log is not responding") > 0);
    proxy.hold(false);
    until("it continues", || {
        printed("acme/meanwhile") > 0 && printed("responding again") > 0
    });
    assert_eq!(printed("warning"), 1);
}

#[test]
#[ignore = "a process that another test starts"]
fn watch_command() {
    let arguments = ["deedbook", "cluster", &required_env("ADDRESS"), "watch"];
    deedbook_cli::run(arguments, &mut io::stdout(), &mut io::stdout());
}
