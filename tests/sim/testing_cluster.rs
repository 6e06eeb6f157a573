//! The cluster for the tests of embedders, used as an embedder would: with its own hooks, which
//! open files that must not be open twice, and with all faults.

use crate::cases::{local_or_ci, selected_locally};
use deedbook::channel::{CommandError, Completion, Ignore, OwnershipHandler};
use deedbook::ids::{BrokerId, BundleId, Cuts, Fence, KeyRange, Namespace};
use deedbook::protocol::{Action, Mine, Refused, Request};
use deedbook::testing::{Faults, SimulatedCluster};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(300);

fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn broker(name: &str) -> BrokerId {
    BrokerId::new(name).unwrap()
}

fn namespace() -> Namespace {
    Namespace::new("acme/files").unwrap()
}

fn whole() -> BundleId {
    BundleId::new(namespace(), KeyRange::FULL)
}

/// A call of a hook.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Call {
    Acquire,
    Release,
    Split,
}

/// What a hook does when it is called.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Behaviour {
    Complete,
    /// The hook passes its completion to the test, which ends it.
    Keep,
    FailOnce(Call),
    PanicOnce(Call),
}

/// A reported call: the broker, the call, its fence, and the completion if it was kept.
type Report = (String, Call, Fence, Option<Completion>);

/// The embedder's hooks. They report each call to the test.
struct Files {
    name: &'static str,
    behaviour: Behaviour,
    failed: Arc<AtomicBool>,
    tell: Sender<Report>,
}

impl Files {
    fn called(&self, call: Call, fence: Fence, done: Completion) {
        let kept = match self.behaviour {
            Behaviour::Keep => Some(done),
            Behaviour::FailOnce(which)
                if which == call && !self.failed.swap(true, Ordering::Relaxed) =>
            {
                done.failed();
                None
            }
            Behaviour::PanicOnce(which)
                if which == call && !self.failed.swap(true, Ordering::Relaxed) =>
            {
                self.tell
                    .send((self.name.to_owned(), call, fence, None))
                    .unwrap();
                panic!("a hook panics, as this test wants");
            }
            _ => {
                done.done();
                None
            }
        };
        self.tell
            .send((self.name.to_owned(), call, fence, kept))
            .unwrap();
    }
}

impl OwnershipHandler for Files {
    fn acquire(&self, _: &BundleId, fence: Fence, done: Completion) {
        self.called(Call::Acquire, fence, done);
    }

    fn release(&self, _: &BundleId, fence: Fence, _: Option<&BrokerId>, done: Completion) {
        self.called(Call::Release, fence, done);
    }

    fn split(&self, _: &BundleId, fence: Fence, _: &[BundleId], done: Completion) {
        self.called(Call::Split, fence, done);
    }
}

struct Scene {
    cluster: SimulatedCluster,
    reports: Receiver<Report>,
}

impl Scene {
    /// Brokers with the behaviour of their hooks, and a namespace of one free bundle.
    fn new(brokers: &[(&'static str, Behaviour)]) -> Self {
        let (tell, reports) = mpsc::channel();
        let mut builder = SimulatedCluster::builder(3);
        for &(name, behaviour) in brokers {
            let tell = tell.clone();
            let failed = Arc::new(AtomicBool::new(false));
            builder = builder.handled_by(broker(name), move || Files {
                name,
                behaviour,
                failed: Arc::clone(&failed),
                tell: tell.clone(),
            });
        }
        let mut cluster = builder.build().unwrap();
        assert!(cluster.advance_until_ready(LIMIT).unwrap());
        let create = Request::CreateNamespace {
            namespace: namespace(),
            cuts: None,
            expected: None,
        };
        let first = broker(brokers[0].0);
        cluster.command(&first, create).unwrap().unwrap();
        // All others read it in the log.
        cluster.advance(seconds(1)).unwrap();
        Self { cluster, reports }
    }

    fn ask(&mut self, name: &str, action: Action) {
        self.cluster.ask(&broker(name), request(action));
    }

    fn own(mut self, name: &str) -> Self {
        let answer = self.cluster.command(&broker(name), request(assign(name)));
        answer.unwrap().unwrap();
        // All others read it in the log.
        self.cluster.advance(seconds(1)).unwrap();
        self
    }

    fn reports(&self) -> Vec<(String, Call, Fence)> {
        let reports = self.reports.try_iter();
        reports
            .map(|(name, call, fence, _)| (name, call, fence))
            .collect()
    }

    fn calls(&self) -> Vec<(String, Call)> {
        self.reports()
            .into_iter()
            .map(|(name, call, _)| (name, call))
            .collect()
    }

    fn until_mine(&mut self, name: &str) {
        let name = broker(name);
        let mine = |cluster: &SimulatedCluster| cluster.is_mine(&name, &whole()).is_some();
        assert!(self.cluster.advance_until(LIMIT, mine).unwrap(), "{name}");
    }

    fn mine(&self, name: &str) -> Option<Mine> {
        self.cluster.mine(&broker(name), &whole())
    }
}

fn request(action: Action) -> Request {
    Request::Bundle {
        bundle: whole(),
        expected: None,
        action,
    }
}

fn assign(name: &str) -> Action {
    Action::Assign {
        destination: Some(broker(name)),
    }
}

fn transfer(name: &str) -> Action {
    Action::Transfer {
        destination: broker(name),
    }
}

fn call(name: &str, call: Call) -> (String, Call) {
    (name.to_owned(), call)
}

#[test]
fn ownership_calls_acquire_and_release_once() {
    let complete = Behaviour::Complete;
    let mut scene = Scene::new(&[("a", complete), ("b", complete)]).own("a");
    let moved = scene.cluster.command(&broker("b"), request(transfer("b")));
    moved.unwrap().unwrap();
    scene.until_mine("b");
    let cuts = Cuts::even(KeyRange::FULL, 2).unwrap();
    // `a` reads who owns it.
    scene.cluster.advance(seconds(1)).unwrap();
    let split = scene
        .cluster
        .command(&broker("a"), request(Action::Split { cuts }));
    split.unwrap().unwrap();
    scene.cluster.advance(seconds(5)).unwrap();
    let mut calls = scene.calls();
    let children = calls.split_off(4);
    assert_eq!(
        calls,
        [
            call("a", Call::Acquire),
            call("a", Call::Release),
            call("b", Call::Acquire),
            call("b", Call::Split),
        ]
    );
    let count_of = |which| children.iter().filter(|(_, call)| *call == which).count();
    assert_eq!(
        (count_of(Call::Acquire), count_of(Call::Release)),
        (2, 1),
        "{children:?}"
    );
}

/// A bundle is served only once its acquire hook has completed.
#[test]
fn broker_waits_for_a_slow_hook() {
    let mut scene = Scene::new(&[("a", Behaviour::Keep), ("b", Behaviour::Complete)]);
    scene.ask("b", assign("a"));
    scene.cluster.advance(seconds(20)).unwrap();
    let (name, call, fence, done) = scene.reports.try_recv().unwrap();
    assert_eq!((name.as_str(), call), ("a", Call::Acquire));
    assert!(!matches!(scene.mine("a"), Some(Mine::Yes { .. })));
    done.unwrap().done();
    scene.until_mine("a");
    assert_eq!(scene.mine("a"), Some(Mine::Yes { fence }));
    assert_eq!(scene.calls(), []);
}

/// A hook that never completes ends the broker's session, so that another broker can serve.
#[test]
fn hung_hook_moves_the_bundle_to_another_broker() {
    let mut scene = Scene::new(&[("a", Behaviour::Keep), ("b", Behaviour::Complete)]);
    scene.ask("b", assign("a"));
    scene.until_mine("b");
    let calls = scene.reports();
    let acquired = calls
        .iter()
        .filter(|(name, call, _)| name == "a" && *call == Call::Acquire);
    assert_eq!(
        acquired.count(),
        1,
        "never twice for one ownership: {calls:?}"
    );
    assert!(!matches!(scene.mine("a"), Some(Mine::Yes { .. })));
}

fn after_one_bad_hook(behaviour: Behaviour, which: Call) -> Vec<(String, Call)> {
    let mut scene = Scene::new(&[("a", behaviour), ("b", Behaviour::Complete)]);
    scene.ask("b", assign("a"));
    scene.cluster.advance(seconds(5)).unwrap();
    if which == Call::Release {
        scene.ask("b", transfer("b"));
    }
    if which == Call::Split {
        let cuts = Cuts::even(KeyRange::FULL, 2).unwrap();
        scene.ask("b", Action::Split { cuts });
    }
    scene.cluster.advance(LIMIT).unwrap();
    scene.cluster.quiesce().unwrap();
    scene.calls()
}

/// A broker gives up a bundle that it cannot acquire. There is nothing to release then.
#[test]
fn failed_acquire_gives_up_the_bundle() {
    for behaviour in [
        Behaviour::FailOnce(Call::Acquire),
        Behaviour::PanicOnce(Call::Acquire),
    ] {
        let calls = after_one_bad_hook(behaviour, Call::Acquire);
        assert_eq!(
            calls.first(),
            Some(&call("a", Call::Acquire)),
            "{behaviour:?}"
        );
        let released = calls.iter().any(|(_, call)| *call == Call::Release);
        assert!(!released, "{behaviour:?}: {calls:?}");
    }
}

/// A release that fails counts as done: the next owner does not wait.
#[test]
fn failing_release_does_not_delay_the_next_owner() {
    for behaviour in [
        Behaviour::FailOnce(Call::Release),
        Behaviour::PanicOnce(Call::Release),
    ] {
        let calls = after_one_bad_hook(behaviour, Call::Release);
        let expected = [
            call("a", Call::Acquire),
            call("a", Call::Release),
            call("b", Call::Acquire),
        ];
        assert_eq!(calls, expected, "{behaviour:?}");
    }
}

/// A split that fails is tried again with the same children.
#[test]
fn failed_split_is_retried() {
    for behaviour in [
        Behaviour::FailOnce(Call::Split),
        Behaviour::PanicOnce(Call::Split),
    ] {
        let calls = after_one_bad_hook(behaviour, Call::Split);
        let splits = calls
            .iter()
            .filter(|(_, call)| *call == Call::Split)
            .count();
        assert_eq!(splits, 2, "{behaviour:?}: {calls:?}");
        let acquired = calls
            .iter()
            .filter(|(_, call)| *call == Call::Acquire)
            .count();
        assert_eq!(
            acquired, 3,
            "{behaviour:?}: the parent, then each child once: {calls:?}"
        );
    }
}

#[test]
fn killed_process_fails_over_and_restarts_empty() {
    let complete = Behaviour::Complete;
    let mut scene = Scene::new(&[("a", complete), ("b", complete)]).own("a");
    scene.cluster.crash(&broker("a"));
    scene.until_mine("b");
    scene.cluster.add_broker(&broker("a"));
    assert!(scene.cluster.advance_until_ready(LIMIT).unwrap());
    scene
        .cluster
        .command(&broker("b"), request(transfer("a")))
        .unwrap()
        .unwrap();
    scene.until_mine("a");
    let reports = scene.reports();
    let fences: Vec<Fence> = reports
        .iter()
        .filter(|(_, call, _)| *call == Call::Acquire)
        .map(|(_, _, fence)| *fence)
        .collect();
    assert_eq!(fences.len(), 3, "{reports:?}");
    assert!(fences.is_sorted_by(|one, next| one < next), "{fences:?}");
}

#[test]
fn restarted_process_reclaims_its_bundle_with_a_new_fence() {
    let complete = Behaviour::Complete;
    let mut scene = Scene::new(&[("a", complete)]).own("a");
    let before = scene.reports();
    scene.cluster.restart(&broker("a"));
    let restarted = scene.cluster.now();
    scene.until_mine("a");
    let after = scene.reports();
    assert_eq!(after.len(), 1, "{after:?}");
    assert!(after[0].2 > before[0].2, "{after:?}");
    // The old process may still serve, so the new one waits as any other broker would.
    assert!(scene.cluster.now().since(restarted) >= seconds(6));
}

/// Two processes of one name: the cluster checks after each event that they never both serve.
#[test]
fn zombie_never_serves_together_with_its_successor() {
    let complete = Behaviour::Complete;
    let mut scene = Scene::new(&[("a", complete), ("b", complete)]).own("a");
    scene.cluster.replace(&broker("a"), seconds(60));
    scene.until_mine("a");
    scene.cluster.advance(seconds(120)).unwrap();
    scene.cluster.quiesce().unwrap();
}

#[test]
fn ownership_is_uncertain_after_a_registry_partition_or_a_pause() {
    let complete = Behaviour::Complete;
    for fault in [SimulatedCluster::cut_registry, SimulatedCluster::pause] {
        let mut scene = Scene::new(&[("a", complete), ("b", complete)]).own("a");
        fault(&mut scene.cluster, &broker("a"), seconds(60));
        scene.until_mine("b");
        let answer = scene.mine("a");
        assert!(matches!(answer, None | Some(Mine::Unknown)), "{answer:?}");
        scene.cluster.advance(seconds(120)).unwrap();
        assert!(matches!(scene.mine("a"), Some(Mine::No(_))));
        let calls = scene.calls();
        let released = calls
            .iter()
            .filter(|reported| **reported == call("a", Call::Release))
            .count();
        assert_eq!(released, 1, "the bundle is released once: {calls:?}");
    }
}

/// A broker that is cut off from the log keeps serving, because no broker takes over from a live
/// one. A command to it times out without a known outcome.
#[test]
fn log_partition_keeps_bundles_served_and_outcomes_unknown() {
    let complete = Behaviour::Complete;
    let mut scene = Scene::new(&[("a", complete), ("b", complete)]).own("a");
    scene.cluster.cut_log(&broker("a"), seconds(200));
    let answer = scene
        .cluster
        .command(&broker("a"), request(transfer("b")))
        .unwrap();
    assert!(
        matches!(answer, Err(CommandError::TimedOut { .. })),
        "{answer:?}"
    );
    assert!(matches!(scene.mine("a"), Some(Mine::Yes { .. })));
    scene.cluster.advance(seconds(300)).unwrap();
    scene.cluster.quiesce().unwrap();
}

/// After its machine has slept, a broker is uncertain at once, whatever the registry reports.
#[test]
fn ownership_is_uncertain_after_a_clock_jump() {
    let complete = Behaviour::Complete;
    let mut scene = Scene::new(&[("a", complete), ("b", complete)]).own("a");
    assert!(matches!(scene.mine("a"), Some(Mine::Yes { .. })));
    scene.cluster.jump_clock(&broker("a"), seconds(3_600));
    assert_eq!(scene.mine("a"), Some(Mine::Unknown));
    scene.cluster.advance(LIMIT).unwrap();
    scene.cluster.quiesce().unwrap();
    assert!(scene.cluster.owner(&whole()).is_some());
}

#[test]
fn closing_broker_hands_over_and_impossible_commands_are_refused() {
    let complete = Behaviour::Complete;
    let mut scene = Scene::new(&[("a", complete), ("b", complete)]).own("a");
    let refused = scene
        .cluster
        .command(&broker("b"), request(transfer("c")))
        .unwrap();
    assert!(
        matches!(
            refused,
            Err(CommandError::Refused(Refused::NotADestination { .. }))
        ),
        "{refused:?}"
    );
    scene.cluster.close(&broker("a"), seconds(30));
    scene.until_mine("b");
    scene.cluster.advance(seconds(30)).unwrap();
    assert_eq!(scene.cluster.close_report(&broker("a")).unwrap().left, []);
    let lost = scene
        .cluster
        .command(&broker("a"), request(transfer("b")))
        .unwrap();
    assert_eq!(lost, Err(CommandError::Closed));
}

/// Two runs with equal seeds and calls are identical, and a different seed changes the run.
#[test]
fn run_is_determined_by_its_seed() {
    let run = |seed: u64| {
        let mut builder = SimulatedCluster::builder(seed).faults(Faults::default());
        for name in ["a", "b", "c"] {
            builder = builder.handled_by(broker(name), || Ignore);
        }
        let mut cluster = builder.build().unwrap();
        cluster.advance(seconds(600)).unwrap();
        cluster.quiesce().unwrap();
        let lines: Vec<String> = cluster.trace().lines().map(str::to_owned).collect();
        (lines, cluster.event_count())
    };
    let runs: BTreeMap<u64, _> = (1..=local_or_ci(2, 3))
        .map(|seed| (seed, run(seed)))
        .collect();
    for (seed, first) in selected_locally(&runs) {
        assert_eq!(run(*seed), *first, "seed {seed}");
    }
    assert_ne!(runs[&1], runs[&2]);
}
