//! The chat example, with a client that follows no redirects.

#[path = "../../examples/chat.rs"]
#[allow(dead_code, reason = "`main` runs a single broker")]
mod example;

use crate::setup::{in_time, send, until};
use crate::websockets::{Socket, connect, next_text};
use deedbook::Cluster;
use deedbook_test_support::{Process, free_address, recipes};
use deedbook_tower::Shutdown;
use futures_util::{SinkExt, StreamExt};
use http::Request;
use std::net::TcpStream;
use std::process::Command;
use std::thread::{self, JoinHandle};
use std::time::Duration;
use tokio::runtime::Builder;
use tokio::sync::oneshot;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;

/// A broker on a runtime of its own, whose end closes all connections as an exit would.
struct Broker {
    stop: oneshot::Sender<Shutdown>,
    thread: JoinHandle<()>,
}

impl Broker {
    async fn start(cluster: &Cluster, address: &str) -> Self {
        let (stop, stopped) = oneshot::channel();
        let cluster = cluster.clone();
        let own_address = address.to_owned();
        let thread = thread::spawn(move || {
            let runtime = Builder::new_current_thread().enable_all().build().unwrap();
            let shutdown = async { stopped.await.unwrap_or_else(|_| without_delay()) };
            runtime
                .block_on(example::run(cluster, &own_address, shutdown))
                .unwrap();
        });
        until(|| TcpStream::connect(address).is_ok()).await;
        send(Request::get(format!("http://{address}/ready")), "")
            .text()
            .await;
        Self { stop, thread }
    }

    fn stop(self, timing: Shutdown) -> JoinHandle<()> {
        self.stop.send(timing).unwrap();
        self.thread
    }
}

fn without_delay() -> Shutdown {
    let mut timing = Shutdown::default();
    timing.delay = Duration::ZERO;
    timing
}

/// The handshake must succeed. `None` means that the room moved just after it.
async fn enter(address: &str, room: usize) -> Option<Socket> {
    let mut socket = connect(address, &format!("/rooms/{room}")).await.unwrap();
    assert_eq!(next_text(&mut socket).await?, "welcome");
    Some(socket)
}

/// Returns `None` if a connection has closed. Members at different owners would wait forever.
async fn talk(members: &mut [Socket]) -> Option<()> {
    members.first_mut()?.send("hello".into()).await.ok()?;
    for member in members {
        assert_eq!(next_text(member).await?, "hello");
    }
    Some(())
}

#[tokio::test]
async fn members_meet_through_any_broker_and_are_told_to_reconnect() {
    let cluster = Cluster::memory();
    let addresses = [free_address(), free_address()];
    let owner = Broker::start(&cluster, &addresses[0]).await;
    let direct = enter(&addresses[0], 0).await.unwrap();
    let _other = Broker::start(&cluster, &addresses[1]).await;
    let mut members = [direct, enter(&addresses[1], 0).await.unwrap()];
    talk(&mut members).await.unwrap();

    let exit = owner.stop(without_delay());
    for member in &mut members {
        let message = in_time(member.next()).await.unwrap().unwrap();
        assert!(matches!(message, Message::Close(Some(frame)) if frame.code == CloseCode::Restart));
    }
    exit.join().unwrap();
    talk(&mut [enter(&addresses[1], 0).await.unwrap()])
        .await
        .unwrap();
}

#[tokio::test]
#[ignore = "slow; scripts/verify load-balancer runs it"]
async fn rooms_survive_a_rolling_restart_behind_haproxy() {
    let cluster = Cluster::memory();
    let [front, addresses @ ..] = [(); 4].map(|()| free_address());
    let mut brokers = Vec::new();
    for address in &addresses {
        brokers.push(Broker::start(&cluster, address).await);
    }
    let page = recipes::page("deploying.md");
    let (_, recipe) = page.split_once("```haproxy\n").unwrap();
    let config = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&config, recipe.split_once("```").unwrap().0).unwrap();
    let _haproxy = Process::spawn(
        Command::new("haproxy")
            .args(["-db", "-n", "400", "-f"])
            .arg(config.path())
            .env("LISTEN", &front)
            .envs(
                ["BROKER_1", "BROKER_2", "BROKER_3"]
                    .into_iter()
                    .zip(&addresses),
            ),
    );
    until(|| TcpStream::connect(&front).is_ok()).await;

    let mut rooms: [Vec<Socket>; 10] = Default::default();
    // Returns how many rooms had to reconnect.
    let mut talk_in_all_rooms = async || {
        let mut reconnected = 0;
        for (room, members) in rooms.iter_mut().enumerate() {
            while talk(members).await.is_none() {
                reconnected += 1;
                members.clear();
                while members.len() < 3 {
                    members.extend(enter(&front, room).await);
                }
            }
        }
        reconnected
    };
    in_time(talk_in_all_rooms()).await;
    let mut pace = tokio::time::interval(Duration::from_millis(50));
    for address in &addresses {
        let exit = brokers.remove(0).stop(Shutdown::default());
        let mut reconnected = 0;
        in_time(async {
            while !exit.is_finished() {
                pace.tick().await;
                reconnected += talk_in_all_rooms().await;
            }
        })
        .await;
        exit.join().unwrap();
        brokers.push(Broker::start(&cluster, address).await);
        reconnected += in_time(talk_in_all_rooms()).await;
        assert!(reconnected > 0);
    }
}
