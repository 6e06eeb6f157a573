//! A service with long-lived connections. Any process takes any client, and forwards it to the
//! owner of its room. The processes balance their connections.
//!
//! Start any number: `ETCD=http://127.0.0.1:2379 NAME=pod-1 LISTEN=127.0.0.1:8081 rooms`. A client
//! sends the name of a room, and then lines, which the room numbers. Its connection is closed when
//! the room moves, and it connects again.

use deedbook::{AsyncHandler, BundleId, Channel, Cuts, Fence, HookError};
use deedbook::{Namespace, Origin, Route, ids::key_of};
use deedbook_etcd::{EtcdCluster, Options};
use parking_lot::Mutex;
use std::{collections::HashMap, env, error::Error, sync::Arc, time::Duration};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::{runtime::Handle, select, signal::unix, time::sleep};

const TIMEOUT: Duration = Duration::from_secs(15);
const LINE_BYTES_MAX: u64 = 4096;

type Client = BufReader<TcpStream>;

/// The rooms of one bundle.
#[derive(Default)]
struct Rooms {
    /// How many lines each room has seen.
    lines: Mutex<HashMap<String, u64>>,
    /// Counts the open connections, each of which holds a clone.
    connections: Arc<()>,
}

impl Rooms {
    fn connections(&self) -> f64 {
        (Arc::strong_count(&self.connections) - 1) as f64
    }

    async fn chat(&self, room: &str, mut client: Client) -> Result<(), HookError> {
        let _connection = Arc::clone(&self.connections);
        loop {
            let line = read_line(&mut client).await?;
            let answer = format!("{} {line}\n", self.count_line(room));
            client.write_all(answer.as_bytes()).await?;
        }
    }

    fn count_line(&self, room: &str) -> u64 {
        let mut lines = self.lines.lock();
        let count = lines.entry(room.to_owned()).or_default();
        *count += 1;
        *count
    }
}

struct Open;

impl AsyncHandler for Open {
    type Value = Rooms;
    const CACHES_WRITES: bool = false;

    // Runs while the current owner still serves.
    async fn prepare(&self, _: &BundleId, _: &Origin) -> Result<Option<Rooms>, HookError> {
        Ok(Some(Rooms::default())) // a real service loads them
    }

    async fn activate(&self, rooms: Rooms, _: &BundleId, _: Fence) -> Result<Rooms, HookError> {
        Ok(rooms) // a real service claims the fence, and reads what has changed since
    }

    // For bundles that are free, or whose owner is dead.
    async fn acquire(&self, _: &BundleId, _: Fence) -> Result<Rooms, HookError> {
        Ok(Rooms::default()) // a real service claims the fence, and loads them
    }
}

/// Reads one line, and trims it. Fails if the client has left, or if the line is too long.
async fn read_line(client: &mut Client) -> Result<String, HookError> {
    let mut line = String::new();
    client.take(LINE_BYTES_MAX).read_line(&mut line).await?;
    Ok(line.strip_suffix('\n').ok_or("no line")?.trim().to_owned())
}

async fn forward(address: &str, room: &str, mut client: Client) -> Result<(), HookError> {
    let mut owner = TcpStream::connect(address).await?;
    owner.set_nodelay(true)?;
    owner.write_all(format!("{room}\n").as_bytes()).await?;
    copy_bidirectional(&mut client, &mut owner).await?;
    Ok(())
}

async fn serve(node: Channel<Rooms>, names: Namespace, socket: TcpStream) -> Result<(), HookError> {
    socket.set_nodelay(true)?; // Without it, a small write can wait 40 ms.
    let mut client = BufReader::new(socket);
    let room = read_line(&mut client).await?;
    let key = key_of(&room);
    let owner = node.find_owner(&names, key, TIMEOUT).result().await?;
    match node.route_key(&names, key) {
        Route::Here(rooms) => select! {
            end = rooms.chat(&room, client) => end,
            _ = rooms.lost() => Ok(()),
        },
        _ => select! {
            end = forward(owner.address(), &room, client) => end,
            _ = owner.moved() => Ok(()), // also if the owner hangs
        },
    }
}

#[tokio::main]
pub(crate) async fn main() -> Result<(), Box<dyn Error>> {
    let name = env::var("NAME")?.parse()?;
    let etcd = env::var("ETCD")?;
    let ttl = env::var("SESSION_SECONDS").map_or(Ok(10), |seconds| seconds.parse())?;
    let options = Options::default().session_ttl(Duration::from_secs(ttl));
    let names = Namespace::new("game/rooms")?;
    let cuts = Cuts::bundles(16);
    let mut terminated = unix::signal(unix::SignalKind::terminate())?;
    // Bind before joining, so that a second copy fails without taking the name of the first.
    let listener = TcpListener::bind(env::var("LISTEN")?).await?;
    let address = listener.local_addr()?;

    let builder = Channel::join(EtcdCluster::connect([etcd], options)?, name).address(address);
    let builder = builder.serves([names.clone()]);
    let builder = builder.async_handler(Open, Handle::current());
    let node = builder.balance_by(|rooms| rooms.connections()).start()?;
    node.ready().await?;
    node.ensure_namespace(&names, cuts).result().await?;

    let serving = node.clone();
    tokio::spawn(async move {
        loop {
            match listener.accept().await {
                Ok((client, _)) => _ = tokio::spawn(serve(serving.clone(), names.clone(), client)),
                Err(_) => sleep(Duration::from_millis(100)).await, // too many open files
            }
        }
    });
    terminated.recv().await;
    node.close(Duration::from_secs(10)).await?.into_result()?; // hands its bundles over first
    Ok(())
}
