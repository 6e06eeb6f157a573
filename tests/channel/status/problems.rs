//! Background work that fails is listed as a problem, and normal states are not.

use crate::setup::*;
use deedbook::balance::{LoadStore, Reported};
use deedbook::channel::Health;
use deedbook::internal::{Failures, is_load_report_awaited, with_engine_failures};
use deedbook::planner::{BrokerLoad, LoadReport, Placement};
use deedbook::{
    BrokerId, BundleId, Channel, Cluster, Completion, Fence, Origin, OwnershipHandler, Served,
    Strategy,
};
use std::sync::{Arc, mpsc};
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);

fn problems(broker: &Channel) -> String {
    broker.status().problems.join("\n")
}

/// Leaves each `acquire` to the test.
struct ManualAcquire(mpsc::Sender<Completion>);

impl OwnershipHandler for ManualAcquire {
    fn acquire(&self, _: &BundleId, _: Fence, done: Completion) {
        let _ = self.0.send(done);
    }

    fn release(&self, _: &BundleId, _: Fence, _: Option<&BrokerId>, done: Completion) {
        done.done();
    }
}

#[test]
fn keys_behind_a_hook_that_keeps_trying_are_listed_after_the_hook_timeout() {
    let (cluster, clock) = manual_cluster();
    let (sender, acquires) = mpsc::channel();
    let a = start(Channel::join(cluster, name("a")).handler(ManualAcquire(sender)));
    let _placed = a.place(&whole());
    let acquire = acquires.recv_timeout(LIMIT).unwrap();
    for _ in 0..7 {
        assert_eq!(problems(&a), "");
        clock.advance(MINUTE / 6);
        acquire.progress();
        catch_up(&a);
    }
    assert!(problems(&a).contains(&format!("{} has not been served", whole())));
    acquire.done();
    until(|| problems(&a).is_empty());
}

#[test]
fn lasting_problem_is_published_every_ten_seconds_and_its_end_at_once() {
    let (cluster, clock) = manual_cluster();
    let (sender, acquires) = mpsc::channel();
    let a = start(Channel::join(cluster.clone(), name("a")).handler(ManualAcquire(sender)));
    let _placed = a.place(&whole());
    let acquire = acquires.recv_timeout(LIMIT).unwrap();
    let after_a_second = || {
        clock.advance(Duration::from_secs(1));
        catch_up(&a);
        let reports = Health::of_members(&cluster.loads().profiles(), &a.members());
        Some(
            reports
                .get(&name("a"))?
                .unserved
                .first()?
                .unserved_for
                .as_secs(),
        )
    };
    let mut published = Vec::from_iter((0..41).filter_map(|_| after_a_second()));
    published.dedup();
    assert_eq!(published, [1, 2, 3, 4, 5, 6, 7, 8, 9, 19, 29, 39]);
    acquire.done();
    catch_up(&a);
    assert_eq!(after_a_second(), None);
}

struct FailingPrepare;

impl OwnershipHandler for FailingPrepare {
    fn prepare(&self, _: &BundleId, _: &Origin, done: Completion) {
        done.fail("the volume is missing");
    }

    fn acquire(&self, _: &BundleId, _: Fence, done: Completion) {
        done.done();
    }

    fn release(&self, _: &BundleId, _: Fence, _: Option<&BrokerId>, done: Completion) {
        done.done();
    }
}

/// A command waits a second for the report, and ignores a failure that is older than itself.
#[test]
fn repeated_failure_of_a_hook_is_published_within_a_second() {
    let (cluster, clock) = manual_cluster();
    let a = start(Channel::join(cluster.clone(), name("a")));
    a.place(&whole()).wait_result().unwrap();
    let b = start(Channel::join(cluster.clone(), name("b")).handler(FailingPrepare));
    let age_after = |seconds| {
        catch_up(&b);
        clock.advance(Duration::from_secs(seconds));
        catch_up(&b);
        let reports = Health::of_members(&cluster.loads().profiles(), &b.members());
        reports[&name("b")]
            .last_failure
            .as_ref()
            .unwrap()
            .ago
            .as_secs()
    };
    for _ in 0..2 {
        b.transfer(&whole(), &name("b")).wait_result().unwrap_err();
        assert_eq!(age_after(1), 1);
        assert_eq!(age_after(10), 11);
    }
}

#[test]
fn error_of_a_stopping_task_is_listed_for_ten_minutes() {
    let (cluster, clock) = manual_cluster();
    let runtime = runtime();
    let (sender, started) = mpsc::channel();
    let task = move |_, served: Served| {
        let lost = served.lost();
        let _ = sender.send(served.bundle().clone());
        async move {
            lost.await?;
            Err("the checkpoint was refused".into())
        }
    };
    let mut config = deedbook::protocol::Config::default();
    config.request_grace = LIMIT;
    let start_worker = |worker| {
        let builder = Channel::join(cluster.clone(), name(worker)).config(config.clone());
        start(builder.run("shop/emails", 1, runtime.handle().clone(), task.clone()))
    };
    let a = start_worker("a");
    let mut partition = None;
    advance_until(&clock, &[&a], || {
        partition = started.try_recv().ok();
        partition.is_some()
    });
    let b = start_worker("b");
    b.transfer(&partition.unwrap(), &name("b"))
        .wait_result()
        .unwrap();
    clock.advance(9 * MINUTE);
    assert!(problems(&a).contains("the checkpoint was refused"));
    clock.advance(MINUTE);
    assert_eq!(problems(&a), "");
}

#[derive(Debug)]
struct Broken;

impl Placement for Broken {
    fn place(&mut self, _: &BundleId, _: &[BrokerId]) -> Option<BrokerId> {
        panic!("bug in the placement")
    }
}

impl LoadStore for Broken {
    fn publish(&self, _: &BrokerId, _: BrokerLoad) {}

    fn collect(&self) -> Vec<Reported> {
        panic!("bug in the store")
    }
}

#[test]
fn panics_of_callbacks_and_threads_are_listed() {
    let cluster = manual_cluster().0.loads_in(Arc::new(Broken));
    let a = start(Channel::join(cluster, name("a")).placement(Broken));
    a.listen(|_, _| panic!("bug in the listener"));
    a.place(&whole()).wait_result().unwrap();
    a.report(LoadReport::new());
    for culprit in ["placement", "listener", "store"] {
        until(|| problems(&a).contains(&format!("bug in the {culprit}")));
    }
}

/// A handler that prepares forever, and panics when that is cancelled.
struct BrokenCancel(mpsc::Sender<Completion>);

impl OwnershipHandler for BrokenCancel {
    fn acquire(&self, _: &BundleId, _: Fence, done: Completion) {
        done.done();
    }

    fn release(&self, _: &BundleId, _: Fence, _: Option<&BrokerId>, done: Completion) {
        done.done();
    }

    fn prepare(&self, _: &BundleId, _: &Origin, done: Completion) {
        let _ = self.0.send(done);
    }

    fn cancel(&self, _: &BundleId) {
        panic!("bug in cancel")
    }
}

#[test]
fn panic_in_cancel_is_listed() {
    let (cluster, _clock) = manual_cluster();
    let a = start(Channel::join(cluster.clone(), name("a")));
    a.place(&whole()).wait_result().unwrap();
    let (sender, prepares) = mpsc::channel();
    let b = start(Channel::join(cluster, name("b")).handler(BrokenCancel(sender)));

    let _transfer = b.transfer(&whole(), &name("b"));
    let prepare = prepares.recv_timeout(LIMIT).unwrap();
    catch_up(&a);
    a.unload(&whole()).wait_result().unwrap();
    prepare.done();
    until(|| problems(&b).contains("bug in cancel"));
}

#[test]
fn single_failure_of_retried_work_is_not_listed() {
    let failures = Arc::new(Failures::default());
    let cluster = with_engine_failures(manual_cluster().0, Arc::clone(&failures));
    let a = start(Channel::join(cluster, name("a")));
    failures.record_attempt("publish load reports", &Err::<(), _>("connection reset"));
    assert_eq!(problems(&a), "");
}

#[test]
fn broker_that_has_lost_its_name_says_so() {
    let cluster = Cluster::memory();
    let a = start(Channel::join(cluster.clone(), name("a")));
    let later = cluster.registry().register(&name("a")).unwrap();
    until(|| {
        cluster.registry().renew(later).unwrap();
        problems(&a).contains("a later process has this broker's name")
    });
    cluster.registry().leave(later).unwrap();
    until(|| problems(&a).is_empty());
}

#[test]
fn job_that_cannot_be_more_even_is_not_listed() {
    let (cluster, clock) = manual_cluster();
    let runtime = runtime();
    let start_worker = |worker| {
        let builder = Channel::join(cluster.clone(), name(worker)).balance(Strategy::Avg);
        let task = |_, _| std::future::pending();
        start(builder.run("shop/emails", 5, runtime.handle().clone(), task))
    };
    let a = start_worker("a");
    wait_until_leader(&a);
    let b = start_worker("b");
    advance_until(&clock, &[&a, &b], || a.owned().len() * b.owned().len() == 6);
    for _ in 0..30 {
        // The workers are at 90 % and 60 % of their capacity.
        for worker in [&a, &b] {
            let amounts = worker.owned().into_iter().map(|bundle| (bundle, 30.0));
            worker.report(
                LoadReport::new()
                    .amounts("load", amounts)
                    .limit("load", 100.0),
            );
        }
        clock.advance(MINUTE);
        // The first dry run wakes the balancer, and the second waits for its round.
        a.plan_balancing().wait().unwrap();
        a.plan_balancing().wait().unwrap();
        assert_eq!(problems(&a), "");
    }
}

#[test]
fn first_load_report_of_a_leader_is_awaited_for_a_few_minutes_only() {
    let (cluster, clock) = manual_cluster();
    let a = start(Channel::join(cluster.clone(), name("a")).balance(Strategy::Avg));
    wait_until_leader(&a);
    let profiles = || cluster.loads().profiles();
    until(|| !Health::of_members(&profiles(), &a.members()).is_empty());
    let session = *a.members().sessions().keys().next().unwrap();
    let is_awaited = || is_load_report_awaited(&profiles(), &name("a"), session);
    for _ in 0..3 {
        assert!(is_awaited());
        clock.advance(MINUTE);
        catch_up(&a);
    }
    clock.advance(MINUTE);
    catch_up(&a);
    until(|| !is_awaited());
    assert!(!Health::of_members(&profiles(), &a.members()).is_empty());
}
