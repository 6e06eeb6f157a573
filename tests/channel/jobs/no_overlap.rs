//! A task may finish its item only while no successor can run. The tests poll the tasks themselves.

use crate::setup::*;
use deedbook::channel::HookTask;
use deedbook::clock::ManualClock;
use deedbook::protocol::Config;
use deedbook::{Channel, Served};
use parking_lot::Mutex;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

const YEAR: Duration = Duration::from_secs(365 * 24 * 3600);

struct Workers {
    a: Channel,
    b: Channel,
    clock: Arc<ManualClock>,
    tasks: Arc<Mutex<Vec<HookTask>>>,
    polled: Arc<Mutex<Vec<Served>>>,
}

impl Workers {
    /// Starts the workers, and leaves the task of the first in the middle of an item.
    fn start() -> Self {
        let (cluster, clock) = manual_cluster();
        let tasks: Arc<Mutex<Vec<HookTask>>> = Arc::default();
        let polled: Arc<Mutex<Vec<Served>>> = Arc::default();
        let mut config = Config::default();
        config.request_grace = YEAR;
        config.hook_limit = 10 * YEAR;
        let start_worker = |broker| {
            let tasks = Arc::clone(&tasks);
            let polled = Arc::clone(&polled);
            let task = move |_, served: Served| {
                assert!(served.lost().get().is_none());
                let polled = Arc::clone(&polled);
                poll_fn(move |_| {
                    polled.lock().push(served.clone());
                    Poll::Pending
                })
            };
            let spawn = move |task: HookTask| tasks.lock().push(task);
            let builder = Channel::join(cluster.clone(), name(broker)).config(config.clone());
            start(builder.run("shop/emails", 1, spawn, task))
        };
        let a = start_worker("a");
        until(|| {
            poll_all(&tasks);
            !polled.lock().is_empty()
        });
        polled.lock().clear();
        let b = start_worker("b");
        Self {
            a,
            b,
            clock,
            tasks,
            polled,
        }
    }

    /// Polls all tasks, and returns the ownerships whose application code ran.
    fn running(&self) -> Vec<Served> {
        poll_all(&self.tasks);
        std::mem::take(&mut *self.polled.lock())
    }
}

fn poll_all(tasks: &Mutex<Vec<HookTask>>) {
    let mut taken = std::mem::take(&mut *tasks.lock());
    let context = &mut Context::from_waker(Waker::noop());
    taken.retain_mut(|task| task.as_mut().poll(context).is_pending());
    tasks.lock().extend(taken);
}

#[test]
fn rejected_fence_cancels_a_task_on_a_busy_runtime() {
    let workers = Workers::start();
    let served = workers.running().remove(0);
    served.fence_rejected();
    catch_up(&workers.a);
    assert!(!workers.running().contains(&served));
}

#[test]
fn rejected_fence_cancels_a_task_during_a_planned_move() {
    let workers = Workers::start();
    let served = workers.running().remove(0);
    let _moved = workers.b.transfer(served.bundle(), &name("b"));
    until(|| served.lost().get().is_some());
    served.fence_rejected();
    catch_up(&workers.a);
    assert!(!workers.running().contains(&served));
}

#[test]
fn forced_transfer_stops_the_task_before_its_successor_starts() {
    let workers = Workers::start();
    let bundle = workers.running()[0].bundle().clone();
    let fence = workers.running()[0].fence();
    let _moved = workers.b.on(&bundle).force_transfer(name("b"));
    advance_until(&workers.clock, &[&workers.a, &workers.b], || {
        workers
            .running()
            .iter()
            .any(|served| served.fence() > fence)
    });
    catch_up(&workers.a);
    let running = workers.running();
    assert_eq!(running.len(), 1, "{running:?}");
}

#[test]
fn every_planned_move_lets_the_task_finish() {
    let moves: [fn(&Workers, &Served); 5] = [
        |workers, served| drop(workers.b.unload(served.bundle())),
        |workers, _| drop(workers.a.close(YEAR)),
        |workers, _| drop(workers.b.on_broker(&name("a")).drain()),
        |workers, served| drop(workers.b.on(served.bundle()).suspend()),
        |workers, served| drop(workers.b.on_namespace(served.bundle().namespace()).delete()),
    ];
    let continues = moves.map(|begin| {
        let workers = Workers::start();
        let served = workers.running().remove(0);
        begin(&workers, &served);
        until(|| served.lost().get().is_some());
        // The grace period that docs/jobs.md suggests.
        for _ in 0..200 {
            workers.clock.advance(Duration::from_millis(100));
            catch_up(&workers.a);
            catch_up(&workers.b);
        }
        workers.running() == [served]
    });
    assert_eq!(continues, [true; 5]);
}
