//! Sets up and carries out a scenario's event.

use crate::cluster::{Cluster, FIRST, NAMESPACE, SECOND};
use crate::{Result, send};
use deedbook::channel::BulkResult;
use deedbook::{Cuts, KeyRange, Namespace};
use deedbook_services::{Event, Message, Outcome};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout};

const CLOSE_AFTER_DRAIN: Duration = Duration::from_secs(30);
/// How long bundles may remain unserved once the event's command has ended.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(45);

pub(crate) async fn set_up(cluster: &Arc<Cluster>) -> Result {
    let event = cluster.scenario.event;
    cluster.start(FIRST).await?;
    open(cluster, NAMESPACE).await?;
    if !matches!(event, Event::Join | Event::Namespace) {
        cluster.start(SECOND).await?;
    }
    if matches!(event, Event::Crash | Event::Restart) {
        move_half(cluster).await?;
    }
    until_served(cluster, 1).await
}

/// Carries out the scenario's event. Returns the operator's part of the outcome, once all bundles
/// are served again.
pub(crate) async fn run(cluster: &Arc<Cluster>) -> Result<Outcome> {
    let started = Instant::now();
    let limit = Duration::from_secs(cluster.scenario.seconds.into());
    let mut outcome = Outcome::default();
    let mut namespaces = 1;
    match cluster.scenario.event {
        Event::Close => outcome.is_unclean = !close(cluster, limit).await?,
        Event::Drain => {
            outcome.is_unfinished = drain(cluster, limit).await.is_err();
            outcome.is_unclean = !close(cluster, CLOSE_AFTER_DRAIN).await?;
        }
        Event::Join => {
            cluster.start(SECOND).await?;
            outcome.is_unfinished = move_half(cluster).await.is_err();
        }
        Event::Namespace => {
            namespaces += 1;
            outcome.is_unfinished = open(cluster, "shop/new").await.is_err();
        }
        Event::Crash => cluster.exit(FIRST),
        Event::Restart => {
            send(&Message::RestartDatabase)?;
            spawn_blocking(|| std::io::stdin().read_line(&mut String::new())).await??;
        }
    }
    outcome.is_unfinished |= until_served(cluster, namespaces).await.is_err();
    outcome.duration = started.elapsed().as_secs_f64();
    Ok(outcome)
}

async fn open(cluster: &Cluster, namespace: &str) -> Result {
    let broker = cluster.broker(FIRST)?;
    let namespace = Namespace::new(namespace)?;
    let cuts = Cuts::even(KeyRange::FULL, cluster.scenario.bundles);
    broker.ensure_namespace(&namespace, cuts).result().await?;
    all_succeeded(broker.place_namespace(&namespace).await?)
}

async fn move_half(cluster: &Cluster) -> Result {
    let broker = cluster.broker(FIRST)?;
    let half = broker.owned().into_iter().step_by(2);
    all_succeeded(broker.on_all(half).transfer(SECOND.parse()?).await?)
}

async fn drain(cluster: &Cluster, limit: Duration) -> Result {
    let broker = cluster.broker(FIRST)?;
    broker
        .on_broker(&FIRST.parse()?)
        .within(limit)
        .drain()
        .await??;
    Ok(())
}

/// Closes the first broker, and returns whether its report was clean.
async fn close(cluster: &Cluster, limit: Duration) -> Result<bool> {
    let report = cluster.broker(FIRST)?.close(limit).await?;
    cluster.exit(FIRST);
    Ok(report.into_result().is_ok())
}

async fn until_served(cluster: &Cluster, namespaces: usize) -> Result {
    let all_served = async {
        while cluster.served().len() < namespaces * cluster.scenario.bundles as usize {
            sleep(Duration::from_millis(200)).await;
        }
    };
    Ok(timeout(RECOVERY_TIMEOUT, all_served).await?)
}

fn all_succeeded(results: BulkResult) -> Result {
    for (_, result) in results {
        result?;
    }
    Ok(())
}
