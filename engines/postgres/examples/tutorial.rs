//! From docs/tutorial.md: each process is one broker, and PostgreSQL holds the messages.

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::post;
use axum::serve::ListenerExt;
use axum::{Extension, Router};
use deedbook::{Channel, Cuts, Namespace, Served};
use deedbook_postgres::{FencedStore, Options};
use deedbook_tower::{RoutingLayer, Shutdown, topic_from_path};
use std::env;
use tokio::net::TcpListener;

type Error = Box<dyn std::error::Error + Send + Sync>;

/// Creates the table. The advisory lock lets several brokers start at once.
const CREATE: &str = "
    select pg_advisory_xact_lock(hashtext('postbox'));
    create table if not exists postbox (id bigserial, topic text, body text)";
const INSERT: &str = "insert into postbox (topic, body) values ($1, $2)";
const SELECT: &str = "select array_agg(body order by id) from postbox where topic = $1";

#[derive(Clone)]
struct App {
    address: String,
    store: FencedStore,
}

/// Stores a message, and lists all messages of its topic.
async fn append(app: &App, served: &Served, topic: &str, body: &str) -> Result<String, Error> {
    // This fails if a later owner has claimed the bundle.
    let transaction = app.store.begin(served).await?;
    transaction.execute(INSERT, &[&topic, &body]).await?;
    let messages: Vec<String> = transaction.query_one(SELECT, &[&topic]).await?.get(0);
    transaction.commit().await?;
    Ok(format!("{} now has {messages:?}\n", app.address))
}

/// Handles a request to publish. It runs only on the broker that owns the topic.
async fn publish(
    State(app): State<App>,
    Extension(served): Extension<Served>,
    Path(topic): Path<String>,
    body: String,
) -> Result<String, (StatusCode, String)> {
    let appended = append(&app, &served, &topic, &body).await;
    appended.map_err(|error| (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let database = env::var("DATABASE_URL").map_err(|_| "set DATABASE_URL")?;
    let address = env::args().nth(1).ok_or("pass the address to listen on")?;
    let listener = TcpListener::bind(&address).await?;

    let store = FencedStore::connect(&database, Options::default()).await?;
    store.connection().await?.batch_execute(CREATE).await?;

    // The broker's name is its address, so that others can forward requests to it.
    let builder = store.join(address.parse()?).await?;
    // Other services may share the database, so take only the bundles of this namespace.
    let namespace = Namespace::new("postbox/topics")?;
    let channel: Channel = builder.serves([namespace.clone()]).start()?;
    channel.ready().await?;
    let cuts = Cuts::bundles(4);
    channel.ensure_namespace(&namespace, cuts).result().await?;

    let routing = RoutingLayer::new(channel, topic_from_path(namespace, "/topics"));
    let app = App {
        address: address.clone(),
        store,
    };
    let router = Router::new()
        .route("/topics/{name}", post(publish))
        .layer(routing.clone())
        .with_state(app);
    // Without TCP_NODELAY, a forwarded response can wait 40 ms for an acknowledgement.
    let listener = listener.tap_io(|socket| _ = socket.set_nodelay(true));
    let server = axum::serve(listener, router).with_graceful_shutdown(routing.stopped());
    let server = tokio::spawn(server.into_future());
    println!("ready at http://{address}");

    // Hand the bundles over, and finish the requests in flight.
    let shutdown = Shutdown::on_signal()?.await;
    Ok(routing.shutdown(server, shutdown).await?.into_result()?)
}
