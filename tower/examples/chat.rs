//! Chat rooms over WebSocket. Set `ADDRESS` to the host and port to listen on, and connect to
//! `ws://ADDRESS/rooms/NAME`. A client should reconnect whenever its connection closes.

use axum::extract::ws::{CloseFrame, Message, WebSocket, WebSocketUpgrade, close_code};
use axum::response::Response;
use axum::routing::get;
use axum::serve::ListenerExt;
use axum::{Extension, Router};
use deedbook::{AsyncHandler, BundleId, Channel, Cluster, Fence, HookError, Served, Topic};
use deedbook::{Cuts, Namespace};
use deedbook_tower::{RoutingLayer, Shutdown, topic_from_path};
use std::collections::HashMap;
use std::time::Duration;
use tokio::sync::{Mutex, broadcast};
use tokio::{net::TcpListener, runtime::Handle, time::timeout};

/// A client that falls this many messages behind is disconnected.
const BACKLOG: usize = 256;
const MESSAGE_BYTES_MAX: usize = 16 * 1024;

type Room = broadcast::Sender<Message>;

/// The rooms of one bundle.
type Rooms = Mutex<HashMap<Topic, Room>>;

struct Hooks;

impl AsyncHandler for Hooks {
    type Value = Rooms;
    const CACHES_WRITES: bool = false;

    async fn acquire(&self, _: &BundleId, _: Fence) -> Result<Rooms, HookError> {
        Ok(Rooms::default())
    }
}

/// Handles a request to enter a room. It runs only on the broker that owns the room, so all of the
/// room's members meet there.
async fn enter(
    Extension(rooms): Extension<Served<Rooms>>,
    Extension(name): Extension<Topic>,
    upgrade: WebSocketUpgrade,
) -> Response {
    let upgrade = upgrade.max_message_size(MESSAGE_BYTES_MAX);
    upgrade.on_upgrade(async move |mut socket| {
        let code = tokio::select! {
            _ = rooms.measure_cpu(chat(&mut socket, &rooms, &name)) => close_code::NORMAL,
            _ = rooms.lost() => close_code::RESTART,
        };
        leave(rooms, &name).await;
        let reason = "".into();
        let close = socket.send(Message::Close(Some(CloseFrame { code, reason })));
        let _ = timeout(Duration::from_secs(1), close).await;
    })
}

async fn chat(
    socket: &mut WebSocket,
    rooms: &Served<Rooms>,
    name: &Topic,
) -> Result<(), HookError> {
    let (room, mut messages) = {
        let mut rooms = rooms.lock().await;
        let room = rooms
            .entry(name.clone())
            .or_insert_with(|| Room::new(BACKLOG));
        (room.clone(), room.subscribe())
    };
    socket.send(Message::text("welcome")).await?;
    loop {
        tokio::select! {
            message = messages.recv() => socket.send(message?).await?,
            message = socket.recv() => match message.transpose()? {
                Some(Message::Text(text)) => {
                    rooms.record_traffic(1, text.len());
                    room.send(Message::Text(text))?;
                }
                Some(_) => {}
                None => return Ok(()),
            },
        }
    }
}

/// Removes the room if it is empty. Dropping the `Served` lets a handover go ahead.
async fn leave(rooms: Served<Rooms>, name: &Topic) {
    let mut rooms = rooms.lock().await;
    if rooms
        .get(name)
        .is_some_and(|room| room.receiver_count() == 0)
    {
        rooms.remove(name);
    }
}

pub(crate) async fn run(
    cluster: Cluster,
    address: &str,
    shutdown: impl Future<Output = Shutdown>,
) -> Result<(), HookError> {
    let listener = TcpListener::bind(address).await?;
    let channel = Channel::join(cluster, address.parse()?)
        .async_handler(Hooks, Handle::current())
        .balance_by_cpu()
        .start()?;
    channel.ready().await?;
    let namespace = Namespace::new("chat/rooms")?;
    let cuts = Cuts::bundles(64);
    channel.ensure_namespace(&namespace, cuts).result().await?;

    let routing = RoutingLayer::new(channel, topic_from_path(namespace, "/rooms"));
    let probe = routing.clone();
    let app = Router::new()
        .route("/rooms/{name}", get(enter))
        .route("/ready", get(async move || probe.readiness()))
        .layer(routing.clone());
    // Without TCP_NODELAY, a forwarded response can wait 40 ms for an acknowledgement.
    let listener = listener.tap_io(|socket| _ = socket.set_nodelay(true));
    let server = axum::serve(listener, app).with_graceful_shutdown(routing.stopped());
    let server = tokio::spawn(server.into_future());

    let shutdown = shutdown.await;
    Ok(routing.shutdown(server, shutdown).await?.into_result()?)
}

#[tokio::main]
async fn main() -> Result<(), HookError> {
    let address = std::env::var("ADDRESS").map_err(|_| "set ADDRESS to HOST:PORT")?;
    // For several processes, use a cluster on PostgreSQL or etcd.
    run(Cluster::memory(), &address, Shutdown::on_signal()?).await
}
