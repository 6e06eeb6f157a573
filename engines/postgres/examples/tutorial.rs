//! From docs/tutorial.md: each process is one broker, and PostgreSQL holds the messages.

use axum::Router;
use axum::extract::{Path, State};
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::post;
use deedbook::{Channel, Cuts, KeyRange, Namespace, Route, Served, Topic};
use deedbook_postgres::{FencedStore, Options};
use std::env;
use std::time::Duration;
use tokio::net::TcpListener;

type Error = Box<dyn std::error::Error + Send + Sync>;

const TIMEOUT: Duration = Duration::from_secs(30);

const CREATE: &str = "create table if not exists postbox (id bigserial, topic text, body text)";
const INSERT: &str = "insert into postbox (topic, body) values ($1, $2)";
const SELECT: &str = "select array_agg(body order by id) from postbox where topic = $1";

#[derive(Clone)]
struct App {
    address: String,
    store: FencedStore,
    channel: Channel,
    namespace: Namespace,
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

async fn publish(
    State(app): State<App>,
    Path(name): Path<String>,
    uri: Uri,
    body: String,
) -> Response {
    let topic = match Topic::in_namespace(&app.namespace, &name) {
        Ok(topic) => topic,
        Err(error) => return (StatusCode::BAD_REQUEST, error.to_string()).into_response(),
    };
    match app.channel.route_within(&topic, TIMEOUT).await {
        Route::Here(served) => match append(&app, &served, &name, &body).await {
            Ok(answer) => answer.into_response(),
            Err(error) => unavailable(error.to_string()),
        },
        Route::Elsewhere { broker } => {
            Redirect::temporary(&format!("http://{broker}{}", uri.path())).into_response()
        }
        Route::NotYet { why, .. } => unavailable(why.to_string()),
    }
}

fn unavailable(reason: String) -> Response {
    (StatusCode::SERVICE_UNAVAILABLE, reason).into_response()
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let database = env::var("DATABASE_URL").map_err(|_| "set DATABASE_URL")?;
    let address = env::args().nth(1).ok_or("pass the address to listen on")?;
    let listener = TcpListener::bind(&address).await?;

    let store = FencedStore::connect(&database, Options::default()).await?;
    store.connection().await?.batch_execute(CREATE).await?;

    // The broker's name is its address, so that others can redirect clients to it.
    let builder = store.join(address.parse()?).await?;
    // Other services may share the database, so take only the bundles of this namespace.
    let namespace = Namespace::new("postbox/topics")?;
    let channel = builder.serves([namespace.clone()]).start()?;
    channel.ready().await?;
    let cuts = Cuts::even(KeyRange::FULL, 4);
    channel.ensure_namespace(&namespace, cuts).result().await?;

    let app = App {
        address: address.clone(),
        store,
        channel: channel.clone(),
        namespace,
    };
    let router = Router::new()
        .route("/topics/{name}", post(publish))
        .with_state(app);
    tokio::spawn(axum::serve(listener, router).into_future());
    println!("ready at http://{address}");

    // The server keeps running during `close`, and redirects clients to the next owners.
    tokio::signal::ctrl_c().await?;
    channel.close(TIMEOUT).await?.into_result()?;
    Ok(())
}
