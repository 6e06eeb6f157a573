//! A server whose disk hangs applies no changes, but keeps its watches and reports their progress.

use crate::brokers::Brokers;
use deedbook::channel::Follower;
use deedbook::clock::{BootClock, Clock};
use deedbook::ids::Position;
use deedbook_etcd::{EtcdCluster, Options};
use deedbook_test_support::etcd::{Etcd, endpoint, patient};
use deedbook_test_support::{
    Process, Proxy, TIMEOUT, child_test, eventually, loopback, required_env, until,
};
use std::io;
use std::time::Duration;
use tempfile::NamedTempFile;

const WATCHERS: &str = "etcd_debugging_mvcc_watcher_total ";

#[test]
fn readers_leave_a_following_server() {
    let etcd = Etcd::start(3, &[]);
    readers_leave(&etcd, (etcd.leader() + 1) % 3);
}

#[test]
fn readers_leave_the_leading_server() {
    let etcd = Etcd::start(3, &[]);
    readers_leave(&etcd, etcd.leader());
}

/// Checks that brokers, a follower and the command all leave the server `hung` when its disk hangs.
/// One broker crashes at that moment.
fn readers_leave(etcd: &Etcd, hung: usize) {
    let ports = [0, 1, 2].map(|offset| etcd.port((hung + offset) % 3));
    let endpoints = ports.map(endpoint).to_vec();
    let mut brokers = Brokers::start(vec![endpoints.clone(); 3], &Options::default());
    let cluster = EtcdCluster::connect(endpoints, Options::default()).unwrap();
    let follower = Follower::open(&cluster.into()).unwrap();
    assert!(follower.wait_ready(TIMEOUT));
    let hosts = ports.map(|port| loopback(port).to_string()).join(",");
    let output = NamedTempFile::new().unwrap();
    let _command = Process::spawn(
        child_test("hung_disk::watch_command")
            .env("ADDRESS", format!("etcd://{hosts}/deedbook/"))
            .stdout(output.reopen().unwrap()),
    );
    // Each broker watches the log and the leases.
    until("all of them watch", || {
        let watchers = (0..3).map(|server| etcd.metric_of(server, WATCHERS));
        watchers.sum::<f64>() >= 8.0
    });

    let _disk = etcd.hang_disk(hung);
    let crashed = brokers.channels.pop().unwrap();
    assert!(!crashed.served().is_empty());
    drop(crashed);
    let crashed_at = BootClock.now();
    let survivor = &brokers.channels[0];
    let _write = survivor.create_namespace(&"acme/first".parse().unwrap(), None);
    brokers.wait_until_all_is_served();
    println!("takeover: {:.1?}", BootClock.now().since(crashed_at));

    assert_eq!(brokers.lost_sessions(), 0);
    let later = survivor.create_namespace(&"acme/later".parse().unwrap(), None);
    later.wait_result().unwrap();
    let position = survivor.read(|table| table.next().previous());
    assert!(follower.wait_for(position, TIMEOUT));
    until("the command prints the change", || {
        let printed = std::fs::read_to_string(&output).unwrap();
        printed.contains("acme/later")
    });
    until("no watch is left", || etcd.metric_of(hung, WATCHERS) == 0.0);
}

#[test]
#[ignore = "a process that another test starts"]
fn watch_command() {
    let arguments = ["deedbook", "cluster", &required_env("ADDRESS"), "watch"];
    deedbook_cli::run(arguments, &mut io::stdout(), &mut io::stderr());
}

#[test]
fn readers_report_their_lag_until_the_load_balancer_has_another_server() {
    let etcd = Etcd::start(3, &[]);
    let healthy = etcd.leader();
    let hung = (healthy + 1) % 3;
    let load_balancer = Proxy::start(etcd.port(hung));
    let endpoints = vec![endpoint(load_balancer.port())];
    let brokers = Brokers::start(vec![endpoints.clone()], &Options::default());
    let cluster = EtcdCluster::connect(endpoints, Options::default()).unwrap();
    let follower = Follower::open(&cluster.into()).unwrap();
    until("it is connected", || follower.is_connected());

    let _disk = etcd.hang_disk(hung);
    let direct = EtcdCluster::connect([endpoint(etcd.port(healthy))], Options::default());
    let registry = direct.unwrap().registry();
    registry.register(&"unseen".parse().unwrap()).unwrap();
    let written_at = BootClock.now();
    let claims_to_have_read_it = || {
        let age = BootClock.now().since(written_at);
        brokers.channels[0].status().lag.unwrap() < age
    };
    until("it is disconnected", || {
        assert!(!claims_to_have_read_it());
        !follower.is_connected()
    });

    load_balancer.redirect(etcd.port(healthy));
    until("it has reconnected", || follower.is_connected());
    until("the broker has caught up", claims_to_have_read_it);
}

#[test]
fn reader_leaves_although_its_timeout_is_below_the_attempt_timeout() {
    let etcd = Etcd::start(3, &[]);
    let healthy = etcd.leader();
    let hung = (healthy + 1) % 3;
    let endpoints = [hung, healthy].map(|server| endpoint(etcd.port(server)));
    let writer = EtcdCluster::connect([&endpoints[1]], patient()).unwrap();
    let options = Options::default().timeout(Duration::from_millis(900));
    let cluster = EtcdCluster::connect(endpoints, options.wait_for_servers(TIMEOUT)).unwrap();
    let follower = eventually("it opens", || Follower::open(&cluster.clone().into()).ok());
    assert!(follower.wait_ready(TIMEOUT));

    let _disk = etcd.hang_disk(hung);
    let session = writer.registry().register(&"a:1".parse().unwrap()).unwrap();
    assert!(follower.wait_for(Position::new(session.get()), TIMEOUT));
}

/// The server refuses the token, and hangs at the login that should replace it.
#[test]
fn token_is_renewed_past_the_server_behind_a_load_balancer() {
    let etcd = Etcd::start(3, &[]);
    etcd.enable_auth();
    let healthy = etcd.leader();
    let hung = (healthy + 1) % 3;
    let load_balancer = Proxy::start(etcd.port(hung));
    let options = Options::default().user("root", "secret");
    let cluster = EtcdCluster::connect([endpoint(load_balancer.port())], options).unwrap();
    let registry = cluster.registry();
    etcd.set_password("secret", "secret");
    etcd.operate(hung, |mut client| async move {
        // A linearizable read waits for that change, even if it is refused.
        Ok(client.get("any", None).await.is_ok())
    });
    let _disk = etcd.hang_disk(hung);
    load_balancer.redirect(etcd.port(healthy));
    until("it has a new token", || registry.members().is_ok());
}

/// The login is the first write, so the server answers reads until then.
#[test]
fn login_gets_past_the_server_behind_a_load_balancer() {
    let etcd = Etcd::start(3, &[]);
    etcd.enable_auth();
    let healthy = etcd.leader();
    let hung = (healthy + 1) % 3;
    let load_balancer = Proxy::start(etcd.port(hung));
    let _disk = etcd.hang_disk(hung);
    let endpoints = [endpoint(load_balancer.port())];
    let options = Options::default().user("root", "secret");
    let connecting = std::thread::spawn(|| EtcdCluster::connect(endpoints, options));
    until("it has reached the server", || {
        load_balancer.request_bytes() > 0
    });
    load_balancer.redirect(etcd.port(healthy));
    connecting.join().unwrap().unwrap();
}
