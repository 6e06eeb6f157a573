//! Retries must not keep servers busy. Logins cost them the most, because of bcrypt.

use crate::brokers::Brokers;
use deedbook::ids::Position;
use deedbook::log::{Append, Guard};
use deedbook::testing::conformance::entry;
use deedbook_etcd::{EtcdCluster, Options};
use deedbook_test_support::etcd::{Etcd, endpoint, patient};
use deedbook_test_support::{Proxy, TIMEOUT, until};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

const LOGINS: &str = "grpc_server_started_total{grpc_method=\"Authenticate\"";

fn with_user(options: Options) -> Options {
    options.user("root", "secret")
}

/// Proxies for one client, which count how often it sends its password.
struct LoginCounter {
    proxies: [Proxy; 3],
    count: Arc<AtomicUsize>,
}

impl LoginCounter {
    fn start(etcd: &Etcd) -> Self {
        let count = Arc::new(AtomicUsize::new(0));
        let proxies = [0, 1, 2].map(|server| Proxy::start(etcd.port(server)));
        for proxy in &proxies {
            let count = Arc::clone(&count);
            proxy.filter_requests(move |bytes| {
                let logins = String::from_utf8_lossy(bytes).matches("secret").count();
                count.fetch_add(logins, SeqCst);
                ControlFlow::Continue(())
            });
        }
        Self { proxies, count }
    }

    fn endpoints(&self) -> Vec<String> {
        self.proxies.iter().map(|it| endpoint(it.port())).collect()
    }
}

/// A server forgets its tokens when it restarts, so at some point all brokers log in at once.
#[test]
fn twenty_brokers_with_passwords_survive_a_rolling_restart() {
    // This is etcd's default, which other tests lower.
    let etcd = Etcd::start(3, &["--bcrypt-cost", "10"]);
    etcd.enable_auth();
    let counters = [(); 20].map(|()| LoginCounter::start(&etcd));
    let endpoints = counters.iter().map(LoginCounter::endpoints).collect();
    let brokers = Brokers::start(endpoints, &with_user(Options::default()));

    (0..3).for_each(|server| etcd.restart(server, "TERM"));

    let lost = brokers.lost_sessions();
    let logins = counters.each_ref().map(|it| it.count.load(SeqCst));
    println!("lost sessions: {lost}; logins, including the first: {logins:?}");
    assert!(logins.iter().all(|count| (1..=10).contains(count)));
    assert_eq!(lost, 0);
}

#[test]
fn switching_servers_takes_no_login() {
    let etcd = Etcd::start(3, &[]);
    etcd.enable_auth();
    let counter = LoginCounter::start(&etcd);
    let cluster = EtcdCluster::connect(counter.endpoints(), with_user(patient())).unwrap();
    let [first, _second, _third] = counter.proxies;
    drop(first);
    cluster.registry().members().unwrap();
    assert_eq!(counter.count.load(SeqCst), 1);
}

/// Each login takes several seconds, while the server answers other requests.
#[test]
fn slow_login_is_not_repeated_and_serves_all_requests() {
    let etcd = Etcd::start(1, &["--bcrypt-cost", "15"]);
    etcd.enable_auth();
    let log = etcd.connect(with_user(Options::default())).log();
    assert_eq!(etcd.metric(LOGINS), 1.0);

    // The server forgets the token, and its metrics.
    etcd.restart(0, "KILL");
    let append = |counter| {
        let (entry, guard) = (entry(9, counter), Guard::None);
        log.append(Append { entry, guard })
    };
    until("appends succeed", || {
        let appends = Vec::from_iter((1..=20).map(append));
        appends.into_iter().all(|it| it.wait().unwrap().is_ok())
    });
    assert!(etcd.metric(LOGINS) <= 1.0);
}

#[test]
fn refused_password_is_not_sent_with_each_request() {
    let etcd = Etcd::one();
    etcd.enable_auth();
    let registry = etcd.connect(with_user(patient())).registry();
    etcd.set_password("secret", "changed");
    let before = etcd.metric(LOGINS);
    for _ in 0..100 {
        let error = registry.members().unwrap_err().to_string();
        assert!(error.contains("permission denied"), "{error}");
    }
    assert!(etcd.metric(LOGINS) - before < 10.0);

    etcd.set_password("changed", "secret");
    until("it logs in again", || registry.members().is_ok());
}

/// Only the first connection reaches the server, and its response comes after the next attempt.
#[test]
fn late_response_is_used() {
    let etcd = Etcd::one();
    let [slow, dead] = [(); 2].map(|()| Proxy::start(etcd.port(0)));
    dead.hold(true);
    let options = Options::default().timeout(TIMEOUT);
    let cluster = EtcdCluster::connect([endpoint(slow.port())], options).unwrap();
    slow.redirect(dead.port());
    slow.hold_responses(true);
    let (entry, guard) = (entry(9, 1), Guard::None);
    let appended = cluster.log().append(Append { entry, guard });
    until("it tries again", || dead.connections() > 0);
    slow.hold_responses(false);
    assert!(!appended.wait().unwrap().unwrap().already);
}

/// A server neither accepts nor refuses a token from a Raft index that it has not reached.
#[test]
fn token_is_not_kept_forever_after_a_restore() {
    let etcd = Etcd::one();
    let options = with_user(Options::default()).timeout(Duration::from_secs(1));
    let log = etcd.connect(options).log();
    etcd.enable_auth();
    let backup = etcd.copy_state();
    (0..20).for_each(|_| etcd.set_password("secret", "secret"));
    until("it has a token", || log.tail(Position::ZERO).is_ok());
    etcd.restore_backup(&backup);
    until("it has a new token", || log.tail(Position::ZERO).is_ok());
}
