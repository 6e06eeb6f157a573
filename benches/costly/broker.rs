//! One broker process. It answers each command on its standard input with a line about its state.

use crate::scene::{BROKERS, CORES, RATE, Scene, UNUSUAL_TENANTS};
use axum::extract::{Path, State};
use axum::http::{StatusCode, request::Parts};
use axum::routing::post;
use axum::serve::ListenerExt;
use axum::{BoxError, Extension, Router};
use deedbook::balance::{LeaderBalancer, Splitter};
use deedbook::planner::{LoadReport, avg, split};
use deedbook::{AvgShedder, BundleId, Channel, KeyRange, Namespace, Served, Strategy, Topic};
use deedbook_postgres::PostgresCluster;
use deedbook_test_support::{loopback, use_cpu};
use deedbook_tower::RoutingLayer;
use parking_lot::Mutex;
use rustix::time::{ClockId, clock_gettime};
use std::future::pending;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::time::Instant;

#[derive(Default)]
struct Storage {
    fault: OnceLock<Scene>,
    /// Guards the time at which slow storage has worked off its queue.
    free_at: Mutex<Option<Instant>>,
}

impl Storage {
    async fn read(&self, tenant: usize) -> Result<(), StatusCode> {
        match self.fault.get() {
            Some(Scene::Slow) if !self.enqueue() => pending().await,
            Some(Scene::Hangs | Scene::Outage) => pending().await,
            Some(Scene::Fails) => Err(StatusCode::INTERNAL_SERVER_ERROR),
            Some(Scene::Tenants) if tenant < UNUSUAL_TENANTS => Err(StatusCode::BAD_GATEWAY),
            _ => Ok(()),
        }
    }

    /// Queues a request for slow storage, and returns whether the queue had room. Such storage
    /// handles a quarter of a broker's even share of the requests.
    fn enqueue(&self) -> bool {
        let now = Instant::now();
        let mut free_at = self.free_at.lock();
        let start = free_at.unwrap_or(now).max(now);
        let has_room = start <= now + Duration::from_millis(400);
        if has_room {
            *free_at = Some(start + Duration::from_secs_f64(4.0 * BROKERS as f64 / RATE));
        }
        has_room
    }
}

/// Handles a request, whose body is its cost in CPU seconds. A request without a cost is a long
/// poll, which is never answered.
async fn handle(
    State(storage): State<Arc<Storage>>,
    Path((tenant, _key)): Path<(usize, usize)>,
    Extension(served): Extension<Served>,
    cost: String,
) -> Result<(), StatusCode> {
    served.record_traffic(1, 100);
    let Ok(seconds) = cost.parse() else {
        return pending().await;
    };
    storage.read(tenant).await?;
    use_cpu(Duration::from_secs_f64(seconds));
    Ok(())
}

fn namespace(tenant: &str) -> Result<Namespace, BoxError> {
    Ok(format!("shop/t{tenant}").parse()?)
}

fn topic(head: &Parts) -> Result<Option<Topic>, BoxError> {
    let path = head.uri.path().trim_start_matches('/');
    let (tenant, key) = path.split_once('/').ok_or("the path has no key")?;
    Ok(Some(Topic::in_namespace(&namespace(tenant)?, key)?))
}

/// Builds the balancer of a strategy. In scenes with a fault, the leader also splits bundles,
/// because its splitter acts sooner than an owner's.
fn balancer(strategy: &str, scene: Scene) -> Result<LeaderBalancer, BoxError> {
    let balancer: LeaderBalancer = if strategy == "payback" {
        Strategy::Payback.into()
    } else {
        // This is the default of both meters.
        let config = avg::Config {
            message_rate_min: 0.0,
            throughput_min: 0.0,
            ..avg::Config::default()
        };
        AvgShedder::new(config)?.into()
    };
    Ok(match scene.has_fault() {
        true => balancer.splitting(Splitter::new(split::Config::default())?),
        false => balancer,
    })
}

pub(crate) fn run(arguments: &[&str]) -> Result<(), BoxError> {
    let &[database, scene, meter, strategy, speed] = arguments else {
        return Err("a broker takes five arguments".into());
    };
    let scene = Scene::named(scene).ok_or("the scene is unknown")?;
    let runtime = crate::cluster::runtime()?;
    let listener = runtime.block_on(TcpListener::bind(loopback(0)))?;
    let address = listener.local_addr()?.to_string();
    let cluster = PostgresCluster::connect(database, Default::default()).wait_result()?;
    let builder = Channel::join(cluster, address.parse()?)
        .witness_dir(None)
        .balance(balancer(strategy, scene)?)
        .speed_up_balancing(speed.parse()?);
    let channel = match meter {
        "cpu" => builder.balance_by_cpu().start()?,
        _ => builder.balance_by_traffic().start()?,
    };
    channel.report(LoadReport::new().limit("cpu", CORES));
    channel.ready().wait()?;

    let storage = Arc::<Storage>::default();
    runtime.block_on(async {
        let app = Router::new()
            .route("/{tenant}/{key}", post(handle))
            .with_state(Arc::clone(&storage))
            .layer(RoutingLayer::new(channel.clone(), topic));
        let listener = listener.tap_io(|socket| _ = socket.set_nodelay(true));
        tokio::spawn(axum::serve(listener, app).into_future());
    });

    for command in std::io::stdin().lines() {
        let command = command?;
        if let Some(tenant) = command.strip_prefix("take ") {
            let namespace = namespace(tenant)?;
            channel.ensure_namespace(&namespace, None).wait_result()?;
            let bundle = BundleId::new(namespace, KeyRange::FULL);
            let assigned = channel.on(&bundle).assign(channel.status().broker);
            assigned.wait_result()?;
        } else if command == "fault" {
            storage.fault.get_or_init(|| scene);
        }
        let time = Duration::try_from(clock_gettime(ClockId::ProcessCPUTime))?;
        print!("{address} {}", time.as_secs_f64());
        for served in channel.served() {
            print!(" {}@{}", served.bundle(), served.fence());
        }
        println!();
    }
    Ok(())
}
