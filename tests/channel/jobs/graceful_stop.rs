//! When a task may finish its item, and when it is cancelled.

use crate::setup::*;
use deedbook::channel::CommandResult;
use deedbook::clock::ManualClock;
use deedbook::pending::{self, Completer, Pending};
use deedbook::protocol::Config;
use deedbook::{Channel, HookError, Served};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::time::Duration;
use tokio::runtime::Runtime;

const YEAR: Duration = Duration::from_secs(365 * 24 * 3600);

/// An item that a task has begun. It runs until the test finishes it.
struct Item {
    served: Served,
    finish: Completer<()>,
    checkpoint: Receiver<()>,
}

impl Item {
    #[track_caller]
    fn assert_cancelled(self) {
        drop(self.served);
        let checkpoint = self.checkpoint.recv_timeout(LIMIT);
        assert_eq!(checkpoint, Err(RecvTimeoutError::Disconnected));
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Task {
    ChecksBetweenItems,
    NeverChecks,
}

async fn work(task: Task, served: Served, items: Sender<Item>) -> Result<(), HookError> {
    while task == Task::NeverChecks || served.lost().get().is_none() {
        let (finish, finished) = pending::channel();
        let (save, checkpoint) = mpsc::channel();
        let _ = items.send(Item {
            served: served.clone(),
            finish,
            checkpoint,
        });
        finished.await?;
        save.send(())?;
    }
    Ok(())
}

/// Two workers, of which the first is in the middle of an item of the only partition.
struct Workers {
    a: Channel,
    b: Channel,
    clock: Arc<ManualClock>,
    items: Receiver<Item>,
    _runtime: Runtime,
}

impl Workers {
    fn start(task: Task, grace: Duration) -> (Self, Item) {
        let (cluster, clock) = manual_cluster();
        let runtime = runtime();
        let (sender, items) = mpsc::channel();
        let mut config = Config::default();
        config.request_grace = grace;
        config.hook_limit = 10 * YEAR;
        let start_worker = |broker| {
            let sender = sender.clone();
            let task = move |_, served| work(task, served, sender.clone());
            let builder = Channel::join(cluster.clone(), name(broker)).config(config.clone());
            start(builder.run("shop/emails", 1, runtime.handle().clone(), task))
        };
        let a = start_worker("a");
        let item = items.recv_timeout(LIMIT).unwrap();
        let b = start_worker("b");
        let workers = Self {
            a,
            b,
            clock,
            items,
            _runtime: runtime,
        };
        (workers, item)
    }

    /// Begins a planned move, and waits until the task has been asked to stop.
    fn begin_move(&self, item: &Item) -> Pending<CommandResult> {
        let moved = self.b.transfer(item.served.bundle(), &name("b"));
        assert!(item.served.lost().wait_for(LIMIT).is_some());
        catch_up(&self.a);
        catch_up(&self.b);
        moved
    }
}

#[test]
fn planned_move_waits_until_the_item_is_finished() {
    let (workers, item) = Workers::start(Task::ChecksBetweenItems, YEAR);
    let moved = workers.begin_move(&item);
    drop(item.served);
    catch_up(&workers.a);
    assert!(workers.items.try_recv().is_err());

    item.finish.complete(());
    assert_eq!(item.checkpoint.recv_timeout(LIMIT), Ok(()));
    moved.wait_result().unwrap();
    assert!(workers.items.recv_timeout(LIMIT).is_ok());
    assert_eq!(workers.a.status().problems, [""; 0]);
}

#[test]
fn last_worker_finishes_its_item_when_it_closes() {
    let (workers, item) = Workers::start(Task::ChecksBetweenItems, YEAR);
    workers.b.close(LIMIT).wait().unwrap();
    let closed = workers.a.close(YEAR);
    assert!(item.served.lost().wait_for(LIMIT).is_some());
    drop(item.served);
    item.finish.complete(());
    assert_eq!(item.checkpoint.recv_timeout(LIMIT), Ok(()));
    assert_eq!(closed.wait().unwrap().left, []);
}

#[test]
fn failed_last_checkpoint_makes_the_close_unclean() {
    let (workers, item) = Workers::start(Task::ChecksBetweenItems, YEAR);
    let partition = item.served.bundle().clone();
    let closed = workers.a.close(YEAR);
    assert!(item.served.lost().wait_for(LIMIT).is_some());
    drop(item.served);
    drop(item.checkpoint);
    item.finish.complete(());
    assert_eq!(closed.wait().unwrap().left, [partition]);
}

#[test]
fn item_is_cancelled_after_the_grace_period() {
    let (workers, item) = Workers::start(Task::ChecksBetweenItems, Duration::from_millis(10));
    let moved = workers.begin_move(&item);
    item.assert_cancelled();
    moved.wait_result().unwrap();
}

#[test]
fn task_that_never_checks_does_not_delay_a_move() {
    let (workers, item) = Workers::start(Task::NeverChecks, YEAR);
    let moved = workers.b.transfer(item.served.bundle(), &name("b"));
    item.assert_cancelled();
    moved.wait_result().unwrap();
}

#[test]
fn expired_lease_cancels_the_item_even_during_a_planned_move() {
    for is_moving in [false, true] {
        let (workers, item) = Workers::start(Task::ChecksBetweenItems, YEAR);
        let _moved = is_moving.then(|| workers.begin_move(&item));
        workers.clock.advance(2 * YEAR);
        catch_up(&workers.a);
        item.assert_cancelled();
    }
}

#[test]
fn rejected_fence_cancels_the_item() {
    let (_workers, item) = Workers::start(Task::ChecksBetweenItems, YEAR);
    item.served.fence_rejected();
    item.assert_cancelled();
}

#[test]
fn dropping_the_worker_cancels_an_item_that_is_being_finished() {
    let (workers, item) = Workers::start(Task::ChecksBetweenItems, YEAR);
    let _moved = workers.begin_move(&item);
    drop(workers.a);
    item.assert_cancelled();
}
