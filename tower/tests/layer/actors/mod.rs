//! The manual's recipe for work outside the handler, with two tenants that differ tenfold.

mod recipe;

use crate::metered::{MeteredBroker, UNIT};
use crate::setup::{in_time, read, until};
use axum::body::Body;
use axum::routing::{MethodRouter, post};
use axum::{Extension, Router};
use deedbook::{BundleId, Fence, HookError, KeyRange, Served, Topic};
use deedbook_test_support::use_cpu;
use deedbook_tower::RoutingLayer;
use http::{Request, Response, StatusCode};
use recipe::{Actors, Mailbox};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};
use tokio::task::spawn_blocking;
use tower::ServiceExt;

/// The namespace of each tenant, and the body of its request.
const TENANTS: [(&str, &str); 2] = [("costly/texts", "abcdefghij"), ("cheap/texts", "a")];

/// Computes for one unit per letter.
fn render(text: &str) -> String {
    use_cpu(UNIT * text.len() as u32);
    text.to_uppercase()
}

struct Index;

impl Index {
    async fn open(_: &BundleId, _: Fence) -> Result<Self, HookError> {
        Ok(Self)
    }

    async fn search(&mut self, query: &str) -> String {
        render(query)
    }
}

fn bundles() -> [BundleId; 2] {
    TENANTS.map(|(namespace, _)| BundleId::new(namespace.parse().unwrap(), KeyRange::FULL))
}

async fn start(handler: MethodRouter) -> (MeteredBroker<Mailbox>, Router) {
    let bundles = bundles();
    let broker = MeteredBroker::start(&bundles, |it| it.async_handler(Actors, Handle::current()));
    let broker = broker.await;
    let layer = RoutingLayer::new(broker.channel.clone(), |request| {
        let namespace = request.headers["x-tenant"].to_str()?.parse()?;
        Ok(Some(Topic::in_namespace(&namespace, "all")?))
    });
    (broker, Router::new().route("/", handler).layer(layer))
}

async fn send(app: &Router, (tenant, text): (&str, &'static str)) -> Response<Body> {
    let request = Request::post("/").header("x-tenant", tenant);
    let response = app.clone().oneshot(request.body(Body::from(text)).unwrap());
    in_time(response).await.unwrap()
}

/// Sends one request for each tenant, and returns the units that the broker reports for them.
async fn reported_units(handler: MethodRouter) -> [f64; 2] {
    let (broker, app) = start(handler).await;
    for tenant @ (_, text) in TENANTS {
        let body = send(&app, tenant).await.into_body();
        assert_eq!(read(body).await, text.to_uppercase());
    }
    broker.end_interval().await;
    assert_eq!(broker.channel.status().problems, [""; 0]);
    bundles().map(|bundle| broker.units(&bundle))
}

#[tokio::test]
async fn work_of_an_actor_counts_for_its_bundle() {
    assert_eq!(reported_units(post(recipe::search)).await, [10.0, 1.0]);
}

#[tokio::test]
async fn work_on_a_blocking_thread_counts_for_its_bundle() {
    assert_eq!(reported_units(post(recipe::preview)).await, [10.0, 1.0]);
}

#[tokio::test]
async fn tenants_look_equal_if_the_actor_does_not_measure() {
    let (mailbox, mut messages) = mpsc::channel::<(String, oneshot::Sender<String>)>(1);
    tokio::spawn(async move {
        while let Some((query, reply)) = messages.recv().await {
            reply.send(Index.search(&query).await).unwrap();
        }
    });
    let search = async move |query: String| {
        let (reply, response) = oneshot::channel();
        mailbox.send((query, reply)).await.unwrap();
        response.await.unwrap()
    };
    let [costly, cheap] = reported_units(post(search)).await;
    assert_eq!(costly, cheap);
}

#[tokio::test]
async fn tenants_look_equal_if_only_the_wait_for_the_thread_is_measured() {
    let preview = async |served: Extension<Served<Mailbox>>, text: String| {
        let task = spawn_blocking(move || render(&text));
        served.measure_cpu(task).await.unwrap()
    };
    let [costly, cheap] = reported_units(post(preview)).await;
    assert_eq!(costly, cheap);
}

#[tokio::test]
async fn actors_end_when_their_bundles_leave() {
    let (broker, app) = start(post(recipe::search)).await;
    assert_eq!(send(&app, TENANTS[1]).await.status(), StatusCode::OK);
    let tasks = || Handle::current().metrics().num_alive_tasks();
    assert_eq!(tasks(), TENANTS.len());

    broker.channel.on_all(bundles()).unload().await.unwrap();
    until(|| tasks() == 0).await;
    assert!(!broker.channel.status().may_have_lost_writes);
}

#[tokio::test]
async fn handler_that_names_another_value_type_fails_at_run_time() {
    let (_broker, app) = start(post(async |_: Extension<Served>| ())).await;
    let status = send(&app, TENANTS[1]).await.status();
    assert_eq!(status, StatusCode::INTERNAL_SERVER_ERROR);
}
