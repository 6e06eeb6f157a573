//! A task that waits for a timeout looks healthy until it fails.

use super::scene::*;
use deedbook::ids::BundleId;
use deedbook::sim::SimulatedCluster;
use std::sync::Arc;
use tokio::sync::Notify;

/// The worker `good`, which starts with all partitions, and workers whose tasks fail on command.
struct Workers {
    cluster: SimulatedCluster,
    partitions: Vec<BundleId>,
    timeouts: Arc<Notify>,
}

impl Workers {
    fn with_failing(names: &[&str]) -> Self {
        let timeouts = Arc::new(Notify::new());
        let mut builder = seeded(1).configured_by(broker("good"), |worker, runtime| {
            worker.run("shop/outbox", 3, runtime, |_, _| std::future::pending())
        });
        for name in names {
            let timeouts = Arc::clone(&timeouts);
            builder = builder.configured_by(broker(name), move |worker, runtime| {
                let timeouts = Arc::clone(&timeouts);
                worker.run("shop/outbox", 3, runtime, move |_, _| {
                    let timeouts = Arc::clone(&timeouts);
                    async move {
                        timeouts.notified().await;
                        Err("connection timed out".into())
                    }
                })
            });
        }
        let mut cluster = builder.build().unwrap();
        cluster.advance(seconds(5)).unwrap();
        let partitions = Vec::from_iter(cluster.table().rows().map(|(bundle, _)| bundle.clone()));
        let mut workers = Self {
            cluster,
            partitions,
            timeouts,
        };
        workers.send(3, "good");
        workers
    }

    fn send(&mut self, count: usize, worker: &str) {
        for partition in &self.partitions[..count] {
            change(&mut self.cluster, "good", partition, transfer(worker));
        }
    }

    fn fail_after(&mut self, elapsed: u64) {
        self.cluster.advance(seconds(elapsed)).unwrap();
        self.timeouts.notify_waiters();
    }

    fn has_first_partition(&self, worker: &str) -> bool {
        let fence = self.cluster.is_mine(&broker(worker), &self.partitions[0]);
        fence.is_some()
    }
}

#[test]
fn partition_tries_each_slowly_failing_worker_at_most_once() {
    let mut workers = Workers::with_failing(&["bad-1", "bad-2"]);
    workers.send(1, "bad-1");
    // A worker gives a partition up after five failures.
    for _ in 0..2 * 5 + 1 {
        workers.fail_after(90);
    }
    assert!(workers.has_first_partition("good"));
}

#[test]
fn quick_failure_does_not_let_a_slow_one_pass_for_a_success() {
    let mut workers = Workers::with_failing(&["bad"]);
    workers.send(3, "bad");
    for elapsed in [90, 90, 90, 90, 10, 10] {
        workers.fail_after(elapsed);
    }
    assert!(workers.has_first_partition("good"));

    workers.send(1, "bad");
    workers.cluster.advance(seconds(80)).unwrap();
    assert!(workers.has_first_partition("bad"));
    let protocol = workers.cluster.protocol(&broker("good")).unwrap();
    let now = workers.cluster.clock_of(&broker("good")).unwrap();
    assert_eq!(protocol.avoided(now).len(), 1);
}

#[test]
fn partition_that_failed_elsewhere_is_not_blamed_for_later_crashes() {
    let names = ["a", "b", "c", "d", "good"];
    let mut workers = Workers::with_failing(&names[..4]);
    workers.send(1, "a");
    for _ in 0..5 {
        workers.fail_after(20);
    }
    let owner = |workers: &Workers| {
        names
            .into_iter()
            .find(|name| workers.has_first_partition(name))
    };

    // No task fails from here on. A partition that is blamed twice waits for another session TTL.
    for _ in 0..3 {
        workers.cluster.advance(seconds(240)).unwrap();
        let victim = owner(&workers).unwrap();
        workers.cluster.crash(&broker(victim));
        workers
            .cluster
            .advance(config().session_ttl + seconds(4))
            .unwrap();
        assert!(owner(&workers).is_some_and(|next| next != victim));
    }
}
