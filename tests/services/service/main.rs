//! Runs one scenario with real brokers, and reports what their clients saw.
//!
//! `scripts/services` also builds this with earlier releases, so it uses only the API of 0.5.0.

mod clients;
mod cluster;
mod event;
mod hooks;
mod own_pool;
mod shard;
mod storage;

use clients::{Answer, Traffic};
use cluster::{Cluster, FIRST};
use deedbook::HookError;
use deedbook_services::{Event, Message, Outcome, Scenario};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use tokio::time::{sleep, timeout};

type Result<T = ()> = std::result::Result<T, HookError>;

/// The timeout of a whole run. It is longer than any event may take, and only ends a hang.
const RUN_TIMEOUT: Duration = Duration::from_secs(450);

#[tokio::main(worker_threads = 1)]
async fn main() -> Result {
    let arguments: Vec<_> = std::env::args().collect();
    let [_, url, scenario] = arguments.as_slice() else {
        return Err("usage: seeded-service URL SCENARIO; see scripts/services --help".into());
    };
    let cluster = Cluster::new(url, serde_json::from_str(scenario)?);
    let outcome = timeout(RUN_TIMEOUT, run(&cluster)).await??;
    send(&Message::Done(outcome))?;
    // Dropping the brokers would flush every bundle.
    std::process::exit(0)
}

async fn run(cluster: &Arc<Cluster>) -> Result<Outcome> {
    let scenario = &cluster.scenario;
    storage::create_table(&cluster.url).await?;
    event::set_up(cluster).await?;
    cluster.is_running.store(true, Relaxed);

    let is_done = AtomicBool::new(false);
    let (traffic, mut outcome) = tokio::try_join!(clients::run(cluster, &is_done), async {
        // An overload needs time to build its queue.
        let warm_up = if scenario.is_overloaded() { 12 } else { 4 };
        sleep(Duration::from_secs(warm_up)).await;
        let outcome = event::run(cluster).await;
        sleep(Duration::from_secs(2)).await;
        is_done.store(true, Relaxed);
        outcome
    })?;
    outcome.failed_timer_flushes = cluster.failed_timer_flushes.load(Relaxed);

    // Caches come first, because a timer flush may still move writes from there to the table.
    let mut kept: BTreeSet<_> = cluster
        .served()
        .iter()
        .flat_map(|shard| shard.cached())
        .collect();
    kept.extend(storage::stored_writes(&cluster.url).await?);
    count_answers(scenario, traffic, &kept, outcome)
}

fn count_answers(
    scenario: &Scenario,
    traffic: Traffic,
    kept: &BTreeSet<i64>,
    mut outcome: Outcome,
) -> Result<Outcome> {
    let loses_first_cache = scenario.event == Event::Crash && scenario.cache.is_some();
    let mut latencies = Vec::new();
    for answer in traffic.answers {
        match answer {
            Answer::Acknowledged {
                write,
                broker,
                latency,
            } => {
                let is_excused = loses_first_cache && broker == FIRST;
                outcome.acknowledged += 1;
                outcome.lost += u32::from(!is_excused && !kept.contains(&write));
                latencies.push(latency);
            }
            Answer::Refused => outcome.refused += 1,
            Answer::Unserved => outcome.unserved += 1,
        }
    }
    latencies.sort();
    let p99 = latencies.get(latencies.len() * 99 / 100);
    outcome.p99 = p99.ok_or("no write was acknowledged")?.as_secs_f64();
    outcome.timer_lag = traffic.timer_lag.as_secs_f64();
    Ok(outcome)
}

fn send(message: &Message) -> Result {
    println!("{}", serde_json::to_string(message)?);
    Ok(())
}
