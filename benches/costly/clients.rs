//! Clients that send at a fixed rate, whether or not they get answers.

use crate::scene::{Random, Scene, Tenant, UNUSUAL_TENANTS};
use axum::body::Body;
use axum::http::Request;
use hyper_util::client::legacy::{Client, connect::HttpConnector};
use hyper_util::rt::TokioExecutor;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::time::{interval, sleep, timeout};

const TIMEOUT: Duration = Duration::from_secs(1);

/// The number of topics of each tenant. A bundle with only one could not be split.
const KEYS: usize = 16;

/// The retries or long polls for each request.
const EXTRA_REQUESTS: usize = 4;

pub(crate) struct Clients {
    http: Client<HttpConnector, Body>,
    addresses: Vec<String>,
    pub(crate) fault: OnceLock<Scene>,
    sent: AtomicU64,
    unanswered: AtomicU64,
}

impl Clients {
    pub(crate) fn new(addresses: Vec<String>) -> Self {
        Self {
            http: Client::builder(TokioExecutor::new()).build_http(),
            addresses,
            fault: OnceLock::new(),
            sent: AtomicU64::new(0),
            unanswered: AtomicU64::new(0),
        }
    }

    /// The percentage of requests since the last call that failed or timed out.
    pub(crate) fn take_unanswered(&self) -> u64 {
        100 * self.unanswered.swap(0, Relaxed) / self.sent.swap(0, Relaxed).max(1)
    }

    /// Sends the requests of a tenant until the runtime ends.
    pub(crate) async fn run(self: Arc<Self>, tenant: Tenant, mut random: Random) {
        let period = Duration::from_secs_f64(tenant.rate.recip());
        sleep(period.mul_f64(random.unit())).await;
        let mut ticks = interval(period);
        loop {
            ticks.tick().await;
            let extra = match self.fault.get() {
                Some(Scene::Outage) => vec![Some(tenant.cost); EXTRA_REQUESTS],
                Some(Scene::Polls) if tenant.number < UNUSUAL_TENANTS => vec![None; EXTRA_REQUESTS],
                _ => Vec::new(),
            };
            for cost in extra.into_iter().chain([Some(tenant.cost)]) {
                let address = self.addresses.get(random.below(self.addresses.len()));
                let address = address.expect("the index is in range");
                let url = format!("http://{address}/{}/{}", tenant.number, random.below(KEYS));
                tokio::spawn(Arc::clone(&self).send(url, cost));
            }
        }
    }

    async fn send(self: Arc<Self>, url: String, cost: Option<f64>) {
        let body = cost.map_or_else(Body::empty, |cost| cost.to_string().into());
        let request = Request::post(url).body(body).expect("the URL is valid");
        let answer = timeout(TIMEOUT, self.http.request(request)).await;
        if cost.is_some() {
            let is_answered = matches!(answer, Ok(Ok(response)) if response.status().is_success());
            self.sent.fetch_add(1, Relaxed);
            self.unanswered.fetch_add(u64::from(!is_answered), Relaxed);
        }
    }
}
