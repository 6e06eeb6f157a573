//! A broker that counts requests in a storage that checks fences and is slow to open a bundle.
//!
//! It uses only what release 0.1.0 has, so that `scripts/upgrade` can build it with that release.
//! It answers like `examples/tokio_axum.rs`, and drains itself for `POST /drain`.

use crate::kv::Shared;
use crate::remote::Remote;
use deedbook::channel::{Builder, Channel, Completion, OwnershipHandler};
use deedbook::ids::{BrokerId, BundleId, Fence, Topic};
use deedbook::protocol::Mine;
use deedbook_etcd::{EtcdCluster, Options};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::time::Duration;
use std::{env, thread};
use tokio::signal::unix::{SignalKind, signal};

pub(crate) const NAMESPACE: &str = "shop/counts";

/// The count of each key of a bundle.
type Counts = BTreeMap<u32, u64>;

/// The bundles of one process.
#[derive(Clone)]
pub(crate) struct Bundles {
    storage: Arc<Remote>,
    /// Guards the bundles that are loaded, and not acquired yet.
    pub(crate) loaded: Arc<Mutex<BTreeSet<BundleId>>>,
    /// Guards the served bundles. Held during a write, so `release` waits for that.
    served: Arc<Mutex<BTreeMap<BundleId, (Fence, Counts)>>>,
}

impl Bundles {
    /// The slow part of opening a bundle, which needs no fence.
    #[expect(clippy::disallowed_methods, reason = "real pauses are measured")]
    pub(crate) fn load(then: impl FnOnce() + Send + 'static) {
        thread::spawn(|| {
            thread::sleep(millis("OPEN_MS"));
            then();
        });
    }

    /// Counts a key, if this broker serves it and storage takes the write.
    fn count(&self, channel: &Channel, key: u32) -> Option<u64> {
        let mut served = self.served.lock();
        let (bundle, (fence, counts)) = served
            .iter_mut()
            .find(|(bundle, _)| bundle.range().contains(key))?;
        if channel.is_mine(bundle) != (Mine::Yes { fence: *fence }) {
            return None;
        }
        let count = counts.entry(key).or_default();
        self.storage.write(key, *count + 1, *fence).ok()?;
        *count += 1;
        Some(*count)
    }
}

impl OwnershipHandler for Bundles {
    fn acquire(&self, bundle: &BundleId, fence: Fence, done: Completion) {
        let is_loaded = self.loaded.lock().remove(bundle);
        let bundles = self.clone();
        let bundle = bundle.clone();
        let take = move || {
            let counts = bundles.storage.open(bundle.range(), fence);
            bundles.served.lock().insert(bundle, (fence, counts));
            done.done();
        };
        if is_loaded { take() } else { Self::load(take) }
    }

    fn release(&self, bundle: &BundleId, _: Fence, _: Option<&BrokerId>, done: Completion) {
        self.served.lock().remove(bundle);
        done.done();
    }
}

/// Serves until SIGTERM. Exits with 1 if it could not hand all bundles over.
pub(crate) fn run(join: impl FnOnce(EtcdCluster, BrokerId, Bundles) -> Builder) -> ! {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_io().build().unwrap();
    let mut terminated = runtime.block_on(async { signal(SignalKind::terminate()).unwrap() });
    let ttl = Duration::from_secs(setting("SESSION_SECONDS").parse().unwrap());
    let options = Options::default().session_ttl(ttl);
    let cluster = EtcdCluster::connect([setting("ETCD")], options).unwrap();
    let bundles = Bundles {
        storage: Arc::new(Remote::connect(setting("STORAGE").parse().unwrap()).unwrap()),
        loaded: Arc::default(),
        served: Arc::default(),
    };
    let name: BrokerId = setting("BROKER").parse().unwrap();
    let channel = join(cluster, name.clone(), bundles.clone())
        .start()
        .unwrap();
    assert!(channel.wait_ready(Duration::from_secs(60)));
    let listener = TcpListener::bind(name.to_string()).unwrap();
    let server = Server {
        name,
        channel: channel.clone(),
        bundles,
    };
    thread::spawn(move || {
        for connection in listener.incoming().flatten() {
            let server = server.clone();
            // A client that is gone needs no answer.
            thread::spawn(move || drop(server.serve(&connection)));
        }
    });
    runtime.block_on(terminated.recv());
    let report = channel.close(millis("CLOSE_MS")).wait().unwrap();
    std::process::exit(i32::from(!report.left.is_empty()))
}

#[derive(Clone)]
struct Server {
    name: BrokerId,
    channel: Channel,
    bundles: Bundles,
}

impl Server {
    fn serve(&self, mut connection: &TcpStream) -> io::Result<()> {
        connection.set_nodelay(true)?;
        for line in BufReader::new(connection).lines() {
            if let ["POST", path, _] = line?.split(' ').collect::<Vec<_>>()[..] {
                let (head, body) = self.answer(path);
                let length = body.len();
                let answer = format!("HTTP/1.1 {head}\r\ncontent-length: {length}\r\n\r\n{body}");
                connection.write_all(answer.as_bytes())?;
            }
        }
        Ok(())
    }

    /// Handles a request. Returns the HTTP status with any further headers, and the body.
    fn answer(&self, path: &str) -> (String, String) {
        if path == "/drain" {
            self.channel.drain(&self.name).wait().unwrap().unwrap();
            return ("200 OK".into(), self.channel.owned().len().to_string());
        }
        let topic = topic(path);
        if let Some(count) = self.bundles.count(&self.channel, topic.key()) {
            return ("200 OK".into(), count.to_string());
        }
        let owner = self.channel.locate(&topic, Duration::from_secs(2));
        let head = match owner.wait().ok().and_then(|owner| owner.ok()?.broker) {
            Some(owner) => format!("307 Temporary Redirect\r\nlocation: http://{owner}{path}"),
            None => "503 Service Unavailable".into(),
        };
        (head, String::new())
    }
}

/// The topic of a request.
pub(crate) fn topic(path: &str) -> Topic {
    format!("persistent://{NAMESPACE}{path}").parse().unwrap()
}

fn setting(name: &str) -> String {
    env::var(name).expect(name)
}

fn millis(name: &str) -> Duration {
    Duration::from_millis(setting(name).parse().unwrap())
}
