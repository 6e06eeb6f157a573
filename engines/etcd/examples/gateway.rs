//! A gateway for the example `rooms`: it owns nothing, and forwards each client to the owner of its
//! room. It closes the connection when the room moves, and the client connects again.
//!
//! Start any number: `ETCD=http://127.0.0.1:2379 NAME=gateway-1 LISTEN=127.0.0.1:8080 gateway`.

use deedbook::{Channel, HookError, Namespace, ids::key_of};
use deedbook_etcd::{EtcdCluster, Options};
use std::{env, error::Error, time::Duration};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::{select, time::sleep};

const TIMEOUT: Duration = Duration::from_secs(15);
const LINE_BYTES_MAX: u64 = 4096;

async fn serve(gateway: Channel, client: TcpStream) -> Result<(), HookError> {
    client.set_nodelay(true)?; // Without it, a small write can wait 40 ms.
    let mut client = BufReader::new(client);
    let mut line = String::new();
    let mut first_line = (&mut client).take(LINE_BYTES_MAX);
    first_line.read_line(&mut line).await?;
    let rooms = Namespace::new("game/rooms")?;
    let key = key_of(line.trim());

    let owner = gateway.find_owner(&rooms, key, TIMEOUT).result().await?;
    let forward = async {
        let mut server = TcpStream::connect(owner.address()).await?;
        server.set_nodelay(true)?;
        server.write_all(line.as_bytes()).await?;
        copy_bidirectional(&mut client, &mut server).await?;
        Ok(())
    };
    select! {
        end = forward => end,
        _ = owner.moved() => Ok(()), // also if the owner hangs
    }
}

#[tokio::main]
pub(crate) async fn main() -> Result<(), Box<dyn Error>> {
    let name = env::var("NAME")?.parse()?;
    let etcd = env::var("ETCD")?;
    // Bind before joining, so that a second copy fails without taking the name of the first.
    let listener = TcpListener::bind(env::var("LISTEN")?).await?;
    let cluster = EtcdCluster::connect([etcd], Options::default())?;
    let gateway = Channel::guest(cluster, name).start()?;
    loop {
        select! {
            accepted = listener.accept() => match accepted {
                Ok((client, _)) => _ = tokio::spawn(serve(gateway.clone(), client)),
                Err(_) => sleep(Duration::from_millis(100)).await, // too many open files
            },
            _ = gateway.closed() => return Err("the channel has ended".into()),
        }
    }
}
