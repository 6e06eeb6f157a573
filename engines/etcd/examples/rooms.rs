//! A service with long-lived connections, and its gateway. Any process takes any client, and
//! forwards it to the owner of its room.
//!
//! Start servers with `ETCD=http://127.0.0.1:2379 NAME=pod-1 LISTEN=127.0.0.1:8081 rooms`, and a
//! gateway with `GATEWAY=1` as well. A client sends the name of a room, and then lines, which the
//! room numbers. Its connection is closed when the room moves, and it connects again.

use deedbook::{AsyncHandler, BundleId, Channel, Cuts, Fence, HookError, KeyRange};
use deedbook::{Namespace, Route, balance::ByCount, ids::key_of};
use deedbook_etcd::{EtcdCluster, Options};
use std::{collections::HashMap, env, error::Error, time::Duration};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::{runtime::Handle, select, signal::unix, sync::Mutex};

const TIMEOUT: Duration = Duration::from_secs(15);
const LINE_BYTES_MAX: u64 = 4096;

/// The rooms of one bundle, with the number of lines that each has seen.
type Rooms = Mutex<HashMap<String, u64>>;
type Client = BufReader<TcpStream>;

struct Open;

impl AsyncHandler for Open {
    type Value = Rooms;
    async fn acquire(&self, _: &BundleId, _: Fence) -> Result<Rooms, HookError> {
        Ok(Rooms::default()) // a real service claims the fence, and loads them
    }
}

/// Fails when the client has left.
async fn read_line(client: &mut Client) -> Result<String, HookError> {
    let mut line = String::new();
    client.take(LINE_BYTES_MAX).read_line(&mut line).await?;
    Ok(line.strip_suffix('\n').ok_or("no line")?.trim().to_owned())
}

async fn chat(rooms: &Rooms, room: &str, mut client: Client) -> Result<(), HookError> {
    loop {
        let line = read_line(&mut client).await?;
        let mut rooms = rooms.lock().await;
        let count = rooms.entry(room.to_owned()).or_default();
        *count += 1;
        let answer = format!("{count} {line}\n");
        drop(rooms);
        client.write_all(answer.as_bytes()).await?;
    }
}

async fn forward(address: &str, room: &str, mut client: Client) -> Result<(), HookError> {
    let mut owner = TcpStream::connect(address).await?;
    owner.write_all(format!("{room}\n").as_bytes()).await?;
    copy_bidirectional(&mut client, &mut owner).await?;
    Ok(())
}

async fn accept(
    node: Channel<Rooms>,
    names: Namespace,
    mut client: Client,
) -> Result<(), HookError> {
    let room = read_line(&mut client).await?;
    let key = key_of(&room);
    if let Route::Here(rooms) = node.route_key_within(&names, key, TIMEOUT).await {
        return select! {
            end = chat(&rooms, &room, client) => end,
            _ = rooms.lost() => Ok(()),
        };
    }
    let owner = node.find_owner(&names, key, TIMEOUT).result().await?;
    select! {
        end = forward(owner.address(), &room, client) => end,
        _ = owner.moved() => Ok(()), // also if the owner hangs
    }
}

#[tokio::main]
pub(crate) async fn main() -> Result<(), Box<dyn Error>> {
    let (name, etcd) = (env::var("NAME")?.parse()?, env::var("ETCD")?);
    let ttl = env::var("SESSION_SECONDS").map_or(Ok(10), |seconds| seconds.parse())?;
    let mut terminated = unix::signal(unix::SignalKind::terminate())?;
    // Before it joins, so that a second copy fails without taking the name of the first.
    let listener = TcpListener::bind(env::var("LISTEN")?).await?;
    let options = Options::default().session_ttl(Duration::from_secs(ttl));
    let cluster = EtcdCluster::connect_on(Handle::current(), [etcd], options);
    let (cluster, names) = (cluster.result().await?, Namespace::new("game/rooms")?);

    let builder = match env::var_os("GATEWAY") {
        Some(_) => Channel::guest(cluster, name),
        None => Channel::join(cluster, name).balance(ByCount::default()),
    };
    let builder = builder
        .address(listener.local_addr()?)
        .serves([names.clone()]);
    let node = builder.async_handler(Open, Handle::current()).start()?;
    node.ready().await?;
    let cuts = Cuts::even(KeyRange::FULL, 16);
    node.ensure_namespace(&names, cuts).result().await?;

    let serving = node.clone();
    tokio::spawn(async move {
        loop {
            match listener.accept().await {
                Ok((client, _)) => {
                    let client = BufReader::new(client);
                    tokio::spawn(accept(serving.clone(), names.clone(), client));
                }
                Err(_) => tokio::time::sleep(Duration::from_millis(100)).await, // too many files
            }
        }
    });
    terminated.recv().await;
    node.close(Duration::from_secs(10)).await?;
    Ok(())
}
