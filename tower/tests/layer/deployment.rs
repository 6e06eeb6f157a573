//! Brokers that exit like processes, and the manual's load balancer.

use crate::setup::{send, until};
use deedbook::{Cluster, HookError};
use deedbook_test_support::{Process, recipes};
use deedbook_tower::Shutdown;
use futures_util::future::BoxFuture;
use http::Request;
use std::net::TcpStream;
use std::process::Command;
use std::thread::{self, JoinHandle};
use std::time::Duration;
use tokio::runtime::Builder;
use tokio::sync::oneshot;

/// Completes when a service must shut down.
pub(crate) type Signal = BoxFuture<'static, Shutdown>;

/// A broker on a runtime of its own, whose end closes all connections as an exit would.
pub(crate) struct Instance {
    stop: oneshot::Sender<Shutdown>,
    thread: JoinHandle<()>,
}

impl Instance {
    pub(crate) async fn start(
        cluster: &Cluster,
        address: &str,
        run: impl AsyncFnOnce(Cluster, &str, Signal) -> Result<(), HookError> + Send + 'static,
    ) -> Self {
        let (stop, stopped) = oneshot::channel();
        let cluster = cluster.clone();
        let own_address = address.to_owned();
        let thread = thread::spawn(move || {
            let runtime = Builder::new_current_thread().enable_all().build().unwrap();
            let shutdown = async { stopped.await.unwrap_or_else(|_| without_delay()) };
            runtime
                .block_on(run(cluster, &own_address, Box::pin(shutdown)))
                .unwrap();
        });
        until(|| TcpStream::connect(address).is_ok()).await;
        send(Request::get(format!("http://{address}/ready")), "")
            .text()
            .await;
        Self { stop, thread }
    }

    pub(crate) fn stop(self, timing: Shutdown) -> JoinHandle<()> {
        self.stop.send(timing).unwrap();
        self.thread
    }
}

pub(crate) fn without_delay() -> Shutdown {
    let mut timing = Shutdown::default();
    timing.delay = Duration::ZERO;
    timing
}

/// Runs the recipe of docs/deploying.md, with further options for each server.
pub(crate) async fn haproxy(front: &str, brokers: &[String; 3], options: &str) -> Process {
    let page = recipes::page("deploying.md");
    assert!(page.contains(options));
    let (_, rest) = page.split_once("```haproxy\n").unwrap();
    let (recipe, _) = rest.split_once("```").unwrap();
    let config = tempfile::NamedTempFile::new().unwrap();
    let text = format!("defaults\n    default-server {options}\n{recipe}");
    std::fs::write(&config, text).unwrap();
    let names = ["BROKER_1", "BROKER_2", "BROKER_3"];
    let process = Process::spawn(
        Command::new("haproxy")
            .args(["-db", "-n", "400", "-f"])
            .arg(config.path())
            .env("LISTEN", front)
            .envs(names.into_iter().zip(brokers)),
    );
    until(|| TcpStream::connect(front).is_ok()).await;
    process
}
