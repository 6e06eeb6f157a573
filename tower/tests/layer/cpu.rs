//! What the layer measures for `balance_by_cpu`.

use crate::setup::{bundle, namespace, until};
use axum::body::{Body, to_bytes};
use axum::routing::get;
use axum::{Extension, Router};
use deedbook::clock::{Clock, ManualClock};
use deedbook::ids::LogId;
use deedbook::log::MemoryLog;
use deedbook::{Channel, Cluster, Served};
use deedbook_test_support::use_cpu;
use deedbook_tower::{RoutingLayer, topic_from_path};
use futures_util::{FutureExt, stream};
use http::{Request, StatusCode};
use std::sync::Arc;
use std::time::Duration;
use tower::ServiceExt;

/// The default time between two reports. Each covers two of these.
const INTERVAL: Duration = Duration::from_secs(30);

/// Loads are compared in whole units of CPU time, which is far above the error of a measurement.
const UNIT: Duration = Duration::from_millis(40);

/// A broker with a clock that the test advances.
struct Service {
    clock: Arc<ManualClock>,
    cluster: Cluster,
    channel: Channel,
    app: Router,
}

/// Works for one unit each in the handler, on another thread and in the body.
async fn work(Extension(served): Extension<Served>) -> Body {
    use_cpu(UNIT);
    let part = tokio::task::spawn_blocking(move || served.measure_cpu_sync(|| use_cpu(UNIT)));
    part.await.unwrap();
    Body::from_stream(stream::once(async {
        use_cpu(UNIT);
        std::io::Result::Ok("done")
    }))
}

impl Service {
    async fn start() -> Self {
        let clock = Arc::new(ManualClock::default());
        let log = Arc::new(MemoryLog::new(LogId::new(7), clock.clone()));
        let cluster = Cluster::embedded(log, clock.clone(), 1_000_000 * INTERVAL);
        let builder = Channel::join(cluster.clone(), "owner:80".parse().unwrap());
        let channel = builder.balance_by_cpu().start().unwrap();
        channel.ready().await.unwrap();
        let created = channel.ensure_namespace(&namespace(), None);
        created.result().await.unwrap();
        channel.place_namespace(&namespace()).await.unwrap();
        let topics = topic_from_path(namespace(), "/carts");
        let app = Router::new()
            .route("/carts/works", get(work))
            .route("/carts/hangs", get(std::future::pending::<()>))
            .route("/carts/503", get(async || StatusCode::SERVICE_UNAVAILABLE))
            .route("/carts/404", get(async || StatusCode::NOT_FOUND))
            .route("/carts/unavailable", get(async || [("grpc-status", "14")]))
            .route("/carts/not-found", get(async || [("grpc-status", "5")]))
            .layer(RoutingLayer::new(channel.clone(), topics));
        let service = Self {
            clock,
            cluster,
            channel,
            app,
        };
        until(|| {
            service.clock.advance(INTERVAL / 100);
            service.wake();
            let reports = service.cluster.loads().collect();
            reports.iter().any(|it| !it.load.bundles.is_empty())
        })
        .await;
        service.units().await;
        service
    }

    /// The broker's threads sleep in real time, so they need an event to see the clock.
    fn wake(&self) {
        self.channel.constrain(Default::default());
    }

    async fn request(&self, name: &str) {
        let request = Request::get(format!("/carts/{name}")).body(Body::empty());
        let response = self.app.clone().oneshot(request.unwrap()).await.unwrap();
        to_bytes(response.into_body(), usize::MAX).await.unwrap();
    }

    /// Returns the bundle's load since the last call.
    async fn units(&self) -> f64 {
        let (loads, broker) = (self.cluster.loads(), self.channel.status().broker);
        for _ in 0..2 {
            self.clock.advance(INTERVAL);
            until(|| {
                self.wake();
                let mut reports = loads.collect().into_iter();
                reports.any(|it| it.broker == broker && it.at == self.clock.now())
            })
            .await;
        }
        let cores = loads.profiles()[&broker].metrics["load"].bundles[&bundle()];
        (cores * (2 * INTERVAL).div_duration_f64(UNIT)).round()
    }
}

#[tokio::test]
async fn request_that_fails_or_is_dropped_counts_like_a_whole_finished_one() {
    let service = Service::start().await;
    service.request("works").await;
    assert_eq!(service.units().await, 3.0);
    for name in ["503", "unavailable"] {
        service.request(name).await;
        assert_eq!(service.units().await, 3.0, "{name}");
    }
    assert_eq!(service.request("hangs").now_or_never(), None);
    assert_eq!(service.units().await, 3.0);
    assert_eq!(service.units().await, 0.0);
}

#[tokio::test]
async fn error_of_the_client_counts_with_its_own_time() {
    let service = Service::start().await;
    for name in ["works", "404", "not-found"] {
        service.request(name).await;
    }
    assert_eq!(service.units().await, 3.0);
}
