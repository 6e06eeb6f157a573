//! Clients that each send one write, through a proxy that always finds the owner.

use crate::Result;
use crate::cluster::{Cluster, NAMESPACE};
use crate::shard;
use deedbook::Topic;
use deedbook_services::Random;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

const OWNER_TIMEOUT: Duration = Duration::from_secs(2);
const LAST_ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) struct Traffic {
    pub(crate) answers: Vec<Answer>,
    pub(crate) timer_lag: Duration,
}

pub(crate) enum Answer {
    Acknowledged {
        write: i64,
        broker: &'static str,
        latency: Duration,
    },
    Refused,
    Unserved,
}

/// Sends requests at random times, however slow the answers are.
pub(crate) async fn run(cluster: &Arc<Cluster>, is_done: &AtomicBool) -> Result<Traffic> {
    let scenario = &cluster.scenario;
    let namespace = NAMESPACE.parse()?;
    let mut random = Random(!scenario.seed);
    let mut requests = Vec::new();
    let mut due = Instant::now();
    let mut timer_lag = Duration::ZERO;
    for write in (0..).take_while(|_| !is_done.load(Relaxed)) {
        due += Duration::from_secs_f64(random.skewed() / scenario.request_rate());
        sleep_until(due).await;
        timer_lag = timer_lag.max(due.elapsed());
        let topic = Topic::in_namespace(&namespace, &format!("user-{write}"))?;
        let work = scenario.request_time() * (0.75 + random.uniform() / 2.0);
        requests.push(tokio::spawn(request(
            Arc::clone(cluster),
            topic,
            write,
            work,
        )));
    }

    let deadline = Instant::now() + LAST_ANSWER_TIMEOUT;
    let mut answers = Vec::new();
    for request in requests {
        answers.push(
            timeout_at(deadline, request)
                .await
                .unwrap_or(Ok(Answer::Refused))?,
        );
    }
    Ok(Traffic { answers, timer_lag })
}

async fn request(cluster: Arc<Cluster>, topic: Topic, write: i64, work: f64) -> Answer {
    let started = Instant::now();
    let shard = loop {
        match cluster.route(&topic) {
            Some(shard) => break shard,
            None if started.elapsed() > OWNER_TIMEOUT => return Answer::Unserved,
            None => sleep(Duration::from_millis(100)).await,
        }
    };
    let written = match cluster.scenario.cache {
        Some(_) => shard.write_back(write, work).await,
        None => shard::write_through(&shard, write, work).await,
    };
    written.map_or(Answer::Refused, |()| Answer::Acknowledged {
        write,
        broker: shard.instance.name,
        latency: started.elapsed(),
    })
}
