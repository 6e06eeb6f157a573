//! Certificates that change while brokers run.

use crate::brokers::Brokers;
use deedbook_etcd::{Error, EtcdCluster, Options, Tls, TlsFault};
use deedbook_test_support::etcd::Etcd;
use deedbook_test_support::{
    LOOPBACK, Process, Proxy, TIMEOUT, child_test, loopback, output, until,
};
use std::fs::{self, File};
use std::process::Command;
use tempfile::TempDir;

/// The authorities `old` and `new`, and the files that servers and clients use.
struct Files(TempDir);

impl Files {
    /// Creates both authorities, and puts only `old` in use.
    fn new() -> Self {
        let files = Self(tempfile::tempdir().unwrap());
        for authority in ["old", "new"] {
            output(&mut files.openssl(authority));
        }
        files.replace_all("old");
        files
    }

    fn path(&self, name: &str) -> String {
        self.0.path().join(name).to_str().unwrap().to_owned()
    }

    fn read(&self, name: &str) -> Vec<u8> {
        fs::read(self.path(name)).unwrap()
    }

    fn options(&self) -> Options {
        let tls = Tls::default().authority_file(self.path("trusted.pem"));
        let tls = tls.identity_files(self.path("client.pem"), self.path("client.key"));
        Options::default().tls(tls)
    }

    fn start_servers(&self, count: usize) -> Etcd {
        let certificate = format!("--cert-file={}", self.path("server.pem"));
        let key = format!("--key-file={}", self.path("server.key"));
        let trusted = format!("--trusted-ca-file={}", self.path("trusted.pem"));
        Etcd::encrypted(count, &["--client-cert-auth", &certificate, &key, &trusted])
    }

    fn replace_all(&self, authority: &str) {
        self.trust(&[authority]);
        self.issue("server", authority);
        self.issue("client", authority);
    }

    fn trust(&self, authorities: &[&str]) {
        let read = |name| self.read(&format!("{name}.pem"));
        let all = Vec::from_iter(authorities.iter().flat_map(read));
        fs::write(self.path("trusted.pem"), all).unwrap();
    }

    fn issue(&self, name: &str, authority: &str) {
        output(
            self.openssl(name)
                .args(["-CA", &format!("{authority}.pem")])
                .args(["-CAkey", &format!("{authority}.key")])
                .args(["-addext", "basicConstraints=CA:FALSE"])
                .args(["-addext", &format!("subjectAltName=IP:{LOOPBACK}")]),
        );
    }

    fn openssl(&self, name: &str) -> Command {
        let mut command = Command::new("openssl");
        command
            .current_dir(&self.0)
            .args(["req", "-x509", "-nodes", "-subj", &format!("/CN={name}")])
            .args(["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"])
            .args(["-keyout", &format!("{name}.key")])
            .args(["-out", &format!("{name}.pem")]);
        command
    }
}

fn wait_for_problem(brokers: &Brokers, text: &str) {
    let problems = || brokers.channels[0].status().problems;
    until(text, || problems().concat().contains(text));
}

#[test]
fn sessions_survive_replacing_the_authority_and_all_certificates_at_once() {
    let files = Files::new();
    let etcd = files.start_servers(3);
    let brokers = Brokers::start(vec![etcd.endpoints(); 3], &files.options());
    files.replace_all("new");
    (0..3).for_each(|server| etcd.restart(server, "KILL"));
    assert_eq!(brokers.lost_sessions(), 0);
}

/// This test follows the steps for replacing an authority in docs/etcd.md.
#[test]
fn sessions_survive_replacing_the_authority_in_steps() {
    let files = Files::new();
    let etcd = files.start_servers(3);
    let brokers = Brokers::start(vec![etcd.endpoints(); 3], &files.options());
    let restart_all = || (0..3).for_each(|server| etcd.restart(server, "TERM"));
    files.trust(&["old", "new"]);
    restart_all();
    files.issue("server", "new");
    files.issue("client", "new");
    files.trust(&["new"]);
    restart_all();
    assert_eq!(brokers.lost_sessions(), 0);
}

#[test]
fn unusable_files_cost_no_session() {
    let files = Files::new();
    let etcd = files.start_servers(1);
    let proxy = Proxy::start(etcd.port(0));
    let endpoints = vec![format!("https://{}", loopback(proxy.port()))];
    let brokers = Brokers::start(vec![endpoints], &files.options());
    let reconnect = || {
        proxy.disconnect_all();
        assert_eq!(brokers.lost_sessions(), 0);
        // A new client has no earlier contents to fall back on.
        let error = EtcdCluster::connect(etcd.endpoints(), files.options()).unwrap_err();
        assert!(matches!(error, Error::Insecure { reason, .. } if reason == TlsFault::Unreadable));
    };
    for name in ["trusted.pem", "client.pem", "client.key"] {
        let whole = files.read(name);
        fs::remove_file(files.path(name)).unwrap();
        reconnect();
        for length in [0, whole.len() / 2] {
            fs::write(files.path(name), &whole[..length]).unwrap();
            reconnect();
        }
        // Without one of its lines, the file is still valid PEM.
        let mut lines = Vec::from_iter(whole.split_inclusive(|&byte| byte == b'\n'));
        lines.remove(1);
        fs::write(files.path(name), lines.concat()).unwrap();
        reconnect();
        fs::write(files.path(name), whole).unwrap();
    }
    fs::copy(files.path("server.key"), files.path("client.key")).unwrap();
    until("a lasting mismatch is reported", || {
        reconnect();
        let problems = brokers.channels[0].status().problems;
        problems.concat().contains("client.key")
    });
}

#[test]
fn heartbeat_reconnects_while_the_blocking_pool_is_full() {
    let files = Files::new();
    let etcd = files.start_servers(1);
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let runtime = builder
        .max_blocking_threads(1)
        .enable_all()
        .build()
        .unwrap();
    let options = files.options().session_ttl(TIMEOUT).timeout(TIMEOUT);
    let cluster = EtcdCluster::connect_on(runtime.handle().clone(), etcd.endpoints(), options);
    let registry = cluster.wait().unwrap().unwrap().registry();
    let session = registry.register(&"a:1".parse().unwrap()).unwrap();
    let renewed = runtime.spawn_blocking(move || {
        etcd.restart(0, "KILL");
        registry.renew(session)
    });
    assert_eq!(runtime.block_on(renewed).unwrap(), Ok(()));
}

#[test]
fn connection_error_names_the_unusable_file_but_never_a_key() {
    let files = Files::new();
    let etcd = files.start_servers(1);
    let assert_names = |options, text| {
        let error = EtcdCluster::connect(etcd.endpoints(), options)
            .unwrap_err()
            .to_string();
        assert!(error.contains(text) && !error.contains("BEGIN"), "{error}");
    };
    for name in ["trusted.pem", "client.pem", "client.key"] {
        let whole = files.read(name);
        fs::remove_file(files.path(name)).unwrap();
        assert_names(files.options(), name);
        fs::write(files.path(name), &whole[..whole.len() / 2]).unwrap();
        assert_names(files.options(), name);
        fs::write(files.path(name), whole).unwrap();
    }
    let key = String::from_utf8(files.read("client.key")).unwrap();
    let tls = Tls::default().authority_file(files.path("trusted.pem"));
    let tls = tls.identity_files(files.path("client.pem"), key);
    assert_names(Options::default().tls(tls), "in place of a path");
}

#[test]
fn problem_names_the_certificate_until_it_is_replaced() {
    let files = Files::new();
    let etcd = files.start_servers(1);
    let brokers = Brokers::start(vec![etcd.endpoints()], &files.options());
    for (name, cause) in [
        ("server", "certificate is signed by an unknown CA"),
        ("client", "client certificate is missing or was rejected"),
    ] {
        files.issue(name, "new");
        etcd.restart(0, "KILL");
        wait_for_problem(&brokers, cause);
        files.issue(name, "old");
        until("the problems are gone", || {
            brokers.channels[0].status().problems.is_empty()
        });
        brokers.wait_until_all_is_served();
    }
}

#[test]
fn command_reads_renewed_certificates() {
    let files = Files::new();
    let etcd = files.start_servers(1);
    let registry = etcd.connect(files.options()).registry();
    let _command = Process::spawn(
        child_test("hung_disk::watch_command")
            .env("ADDRESS", format!("etcds://{}/deedbook/", etcd.host()))
            .env("ETCDCTL_CACERT", files.path("trusted.pem"))
            .env("ETCDCTL_CERT", files.path("client.pem"))
            .env("ETCDCTL_KEY", files.path("client.key"))
            .stdout(File::create(files.path("output")).unwrap()),
    );
    until("it watches", || {
        etcd.metric("etcd_debugging_mvcc_watcher_total ") > 0.0
    });
    files.replace_all("new");
    etcd.restart(0, "KILL");
    registry.register(&"newcomer".parse().unwrap()).unwrap();
    until("it prints the change", || {
        String::from_utf8_lossy(&files.read("output")).contains("newcomer")
    });
}
