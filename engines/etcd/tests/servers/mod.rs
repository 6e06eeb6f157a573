//! Real etcd servers for the tests. They listen on loopback, on ports and in a folder of their own,
//! and are ended by their process ids.
#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "tests may stop at the first surprise"
)]
#![allow(dead_code, reason = "not every test uses every one")]

pub(crate) mod line;
#[path = "../../../postgres/tests/postgres/scratch.rs"]
pub(crate) mod scratch;

use deedbook::clock::{BootClock, Clock};
use deedbook_etcd::{EtcdCluster, Options};
use etcd_client::{Client, GetOptions};
use parking_lot::Mutex;
use std::fs::File;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use tempfile::TempDir;

/// How long a server may take to start.
const START_MAX: Duration = Duration::from_secs(60);

/// An etcd cluster of one or more servers. Dropping it ends them.
pub(crate) struct Etcd {
    /// The scheme of the client endpoints.
    scheme: &'static str,
    folder: TempDir,
    peers: Vec<u16>,
    clients: Vec<u16>,
    arguments: Vec<String>,
    /// Guards the running servers. Held only while one is started or ended.
    running: Mutex<Vec<Option<Child>>>,
}

/// Waits in real time, because other processes measure it.
#[expect(
    clippy::disallowed_methods,
    reason = "leases run by the clock of the server"
)]
pub(crate) fn pass(time: Duration) {
    std::thread::sleep(time);
}

/// Options whose timeouts a busy machine does not reach, and a session that outlasts the test.
pub(crate) fn patient() -> Options {
    let options = Options::default().session_ttl(Duration::from_secs(3_600));
    options.timeout(START_MAX).attempt_timeout(START_MAX / 4)
}

/// Sends a signal to a process that this test has started.
pub(crate) fn signal(pid: u32, name: &str) {
    // The shell's built-in: a minimal system has no program `kill`.
    let kill = format!("kill -s {name} {pid}");
    let sent = Command::new("sh").args(["-c", &kill]).status();
    assert!(sent.unwrap().success());
}

/// A port that is free, and that no other test takes while this process runs. It is below those of
/// outgoing connections, so it also stays free while its server restarts.
pub(crate) fn free_port() -> u16 {
    let reserve = |port: u16| {
        // Tests in all processes mark their ports by holding the same number in UDP.
        let mark = UdpSocket::bind(("127.0.0.1", port)).ok()?;
        TcpListener::bind(("127.0.0.1", port)).ok()?;
        std::mem::forget(mark);
        Some(port)
    };
    // A process does not begin with the ports that the last one has just left.
    let first = 24_000 + 8 * (std::process::id() % 900) as u16;
    (first..32_768).find_map(reserve).expect("a port is free")
}

/// Waits until a condition holds. Returns how long that took.
pub(crate) fn until(what: &str, limit: Duration, mut condition: impl FnMut() -> bool) -> Duration {
    let began = BootClock.now();
    while !condition() {
        let waited = BootClock.now().since(began);
        assert!(waited < limit, "not so after {waited:?}: {what}");
        pass(Duration::from_millis(10));
    }
    BootClock.now().since(began)
}

impl Etcd {
    pub(crate) fn one() -> Self {
        Self::start(1, &[])
    }

    /// A single server whose commits wait for a disk, for measurements.
    pub(crate) fn durable() -> Self {
        let mut etcd = Self::prepare(1, "http", &[]);
        etcd.folder = tempfile::tempdir().unwrap();
        etcd.run(0);
        etcd.wait_ready();
        etcd
    }

    pub(crate) fn start(count: usize, arguments: &[&str]) -> Self {
        let etcd = Self::begin(count, "http", arguments);
        etcd.wait_ready();
        etcd
    }

    /// A single server with TLS for clients. The caller waits for it.
    pub(crate) fn encrypted(arguments: &[&str]) -> Self {
        Self::begin(1, "https", arguments)
    }

    fn begin(count: usize, scheme: &'static str, arguments: &[&str]) -> Self {
        let etcd = Self::prepare(count, scheme, arguments);
        (0..count).for_each(|index| etcd.run(index));
        etcd
    }

    fn prepare(count: usize, scheme: &'static str, arguments: &[&str]) -> Self {
        let ports: Vec<_> = (0..2 * count).map(|_| free_port()).collect();
        let (peers, clients) = ports.split_at(count);
        Self {
            scheme,
            folder: scratch::directory(),
            peers: peers.to_vec(),
            clients: clients.to_vec(),
            arguments: arguments.iter().map(|&argument| argument.into()).collect(),
            running: Mutex::new((0..count).map(|_| None).collect()),
        }
    }

    /// A server of the same cluster that starts from a copied state.
    pub(crate) fn behind(backup: &Path) -> Self {
        let etcd = Self::prepare(1, "http", &[]);
        copy_folder(backup, &etcd.folder.path().join("n0"));
        etcd.run(0);
        etcd.wait_ready();
        etcd
    }

    /// Starts a server, for the first time or again.
    pub(crate) fn run(&self, index: usize) {
        let url = |port: u16| format!("http://127.0.0.1:{port}");
        let (client, peer) = (&self.endpoints()[index], url(self.peers[index]));
        let all = self.peers.iter().enumerate();
        let all: Vec<_> = all
            .map(|(i, &port)| format!("n{i}={}", url(port)))
            .collect();
        let log = self.folder.path().join(format!("n{index}.log"));
        let log = File::options().create(true).append(true).open(log);
        let program = std::env::var_os("ETCD_SERVER").unwrap_or("etcd".into());
        let child = Command::new(program)
            .arg("--name")
            .arg(format!("n{index}"))
            .arg("--data-dir")
            .arg(self.folder.path().join(format!("n{index}")))
            .args([
                "--listen-client-urls",
                client,
                "--advertise-client-urls",
                client,
            ])
            .args([
                "--listen-peer-urls",
                &peer,
                "--initial-advertise-peer-urls",
                &peer,
            ])
            .args(["--initial-cluster", &all.join(",")])
            .args([
                "--initial-cluster-token",
                "own",
                "--initial-cluster-state",
                "new",
            ])
            // Passwords are checked quickly.
            .args(["--bcrypt-cost", "4"])
            .args(&self.arguments)
            .stdout(Stdio::null())
            .stderr(log.unwrap())
            .spawn()
            .expect("etcd is needed; on Debian: apt-get install etcd-server");
        self.running.lock()[index] = Some(child);
    }

    fn wait_ready(&self) {
        let options = || {
            Options::default()
                .prefix("ready/")
                .timeout(Duration::from_secs(5))
        };
        for endpoint in self.endpoints() {
            until("etcd answers", START_MAX, || {
                EtcdCluster::connect([&endpoint], options()).is_ok()
            });
        }
    }

    /// The version of the servers.
    pub(crate) fn version(&self) -> String {
        self.operate(0, |mut client| async move {
            Ok(client.status().await?.version().to_owned())
        })
    }

    pub(crate) fn endpoints(&self) -> Vec<String> {
        let url = |port| format!("{}://127.0.0.1:{port}", self.scheme);
        self.clients.iter().map(url).collect()
    }

    /// Kills a server, like a power failure.
    pub(crate) fn kill(&self, index: usize) {
        if let Some(mut child) = self.running.lock()[index].take() {
            // It may have ended by itself. It only matters that it is gone.
            let _ = child.kill();
            child.wait().unwrap();
        }
    }

    /// Suspends a server, or resumes it.
    pub(crate) fn signal(&self, index: usize, name: &str) {
        signal(self.running.lock()[index].as_ref().unwrap().id(), name);
    }

    /// The server that leads the others.
    pub(crate) fn leader(&self) -> usize {
        let leads = |index: &usize| {
            self.operate(*index, |mut client| async move {
                let status = client.status().await?;
                Ok(status.header().unwrap().member_id() == status.leader())
            })
        };
        let mut leader = None;
        until("a server leads", START_MAX, || {
            leader = (0..self.clients.len()).find(leads);
            leader.is_some()
        });
        leader.unwrap()
    }

    /// Runs an administrative request at one server.
    pub(crate) fn operate<T, F>(&self, index: usize, work: impl FnOnce(Client) -> F) -> T
    where
        F: Future<Output = Result<T, etcd_client::Error>>,
    {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let endpoint = &self.endpoints()[index];
        let done = async { work(Client::connect([endpoint], None).await?).await };
        runtime.block_on(done).unwrap()
    }

    pub(crate) fn connect(&self, options: Options) -> EtcdCluster {
        EtcdCluster::connect(self.endpoints(), options.wait_for_servers(START_MAX)).unwrap()
    }

    /// Writes this many keys without this library, for comparison.
    pub(crate) fn put_plain_keys(&self, count: u64, at_once: usize) {
        self.operate(0, |client| async move {
            let share = count / at_once as u64;
            let writers = (0..at_once).map(|writer| {
                let mut kv = client.kv_client();
                tokio::spawn(async move {
                    for index in 0..share {
                        let key = format!("plain/{writer}-{index}");
                        kv.put(key, vec![7; 100], None).await?;
                    }
                    Ok::<(), etcd_client::Error>(())
                })
            });
            for writer in writers.collect::<Vec<_>>() {
                writer.await.unwrap()?;
            }
            Ok(())
        });
    }

    /// The number of keys.
    pub(crate) fn key_count(&self) -> i64 {
        self.operate(0, |mut client| async move {
            let all = GetOptions::new().with_all_keys().with_count_only();
            Ok(client.get("", Some(all)).await?.count())
        })
    }

    /// How much of the first server's file is in use.
    pub(crate) fn file_mib(&self) -> f64 {
        let bytes = self.operate(0, |mut client| async move {
            Ok(client.status().await?.raft_used_db_size())
        });
        bytes as f64 / f64::from(1 << 20)
    }

    /// A metric of the first server, by the beginning of its line.
    pub(crate) fn metric(&self, name: &str) -> f64 {
        let mut stream = TcpStream::connect(("127.0.0.1", self.clients[0])).unwrap();
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
        let mut metrics = String::new();
        stream.read_to_string(&mut metrics).unwrap();
        let line = metrics.lines().find(|line| line.starts_with(name));
        let (_, value) = line.unwrap().rsplit_once(' ').unwrap();
        value.parse().unwrap()
    }

    /// How much data clients and the first server have exchanged.
    pub(crate) fn traffic_mib(&self) -> f64 {
        let bytes = ["received", "sent"]
            .map(|way| self.metric(&format!("etcd_network_client_grpc_{way}_bytes_total ")));
        bytes.iter().sum::<f64>() / f64::from(1 << 20)
    }

    /// Copies the state that the only server has on disk.
    pub(crate) fn copy_state(&self) -> PathBuf {
        self.kill(0);
        let backup = self.folder.path().join("backup");
        copy_folder(&self.folder.path().join("n0"), &backup);
        self.run(0);
        self.wait_ready();
        backup
    }

    /// Restores that state.
    pub(crate) fn restore_backup(&self, backup: &Path) {
        self.kill(0);
        let state = self.folder.path().join("n0");
        std::fs::remove_dir_all(&state).unwrap();
        copy_folder(backup, &state);
        self.run(0);
        self.wait_ready();
    }
}

fn copy_folder(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let to = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy_folder(&entry.path(), &to);
        } else {
            std::fs::copy(entry.path(), to).unwrap();
        }
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        (0..self.clients.len()).for_each(|index| self.kill(index));
    }
}

/// A process that ends with the test.
pub(crate) struct Running(pub(crate) Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
