//! Faults of the application's hooks, as an embedder injects them.

use deedbook::channel::{Completion, OwnershipHandler};
use deedbook::ids::{BrokerId, BundleId, Cuts, Fence, KeyRange};
use deedbook::protocol::{Action, Origin, Request};
use deedbook::testing::{HookFault, HookKind, SimulatedCluster};
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::Duration;

const fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn broker(name: &str) -> BrokerId {
    name.parse().unwrap()
}

fn halves() -> [BundleId; 2] {
    ["t/n/0x00000000_0x80000000", "t/n/0x80000000_0xffffffff"].map(|name| name.parse().unwrap())
}

/// Reports each call as `broker hook`.
struct Recorder(&'static str, Sender<String>);

impl Recorder {
    fn record(&self, hook: &str) {
        self.1.send(format!("{} {hook}", self.0)).unwrap();
    }
}

impl OwnershipHandler for Recorder {
    fn acquire(&self, _: &BundleId, _: Fence, done: Completion) {
        self.record("acquire");
        done.done();
    }

    fn release(&self, _: &BundleId, _: Fence, _: Option<&BrokerId>, done: Completion) {
        self.record("release");
        done.done();
    }

    fn prepare(&self, _: &BundleId, _: &Origin, done: Completion) {
        self.record("prepare");
        done.done();
    }

    fn cancel(&self, _: &BundleId) {
        self.record("cancel");
    }
}

/// The brokers a and b, and two free bundles.
struct Scene {
    cluster: SimulatedCluster,
    calls: Receiver<String>,
}

impl Scene {
    fn new() -> Self {
        let (sender, calls) = mpsc::channel();
        let mut builder = SimulatedCluster::builder(1).rules(2);
        for name in ["a", "b"] {
            let sender = sender.clone();
            builder = builder.handled_by(broker(name), move || Recorder(name, sender.clone()));
        }
        let mut cluster = builder.build().unwrap();
        cluster.advance(seconds(5)).unwrap();
        let create = Request::CreateNamespace {
            namespace: "t/n".parse().unwrap(),
            cuts: Cuts::even(KeyRange::FULL, 2),
            expected: None,
        };
        cluster.command(&broker("a"), create).unwrap().unwrap();
        Self { cluster, calls }
    }

    /// Sends a command, and advances five seconds.
    fn ask(&mut self, bundle: &BundleId, action: Action) {
        let request = Request::Bundle {
            bundle: bundle.clone(),
            expected: None,
            action,
        };
        self.cluster.ask(&broker("a"), request);
        self.cluster.advance(seconds(5)).unwrap();
    }

    fn assign_to_a(&mut self, bundle: &BundleId) {
        let destination = Some(broker("a"));
        self.ask(bundle, Action::Assign { destination });
    }

    fn transfer_to_b(&mut self, bundle: &BundleId) {
        let destination = broker("b");
        self.ask(bundle, Action::Transfer { destination });
    }

    fn server_after(&mut self, time: u64, bundle: &BundleId) -> Option<&'static str> {
        self.cluster.advance(seconds(time)).unwrap();
        let serves = |name: &&str| self.cluster.is_mine(&broker(name), bundle).is_some();
        ["a", "b"].into_iter().find(serves)
    }

    fn calls(&self) -> Vec<String> {
        self.calls.try_iter().collect()
    }
}

/// By default a hook is overdue after a minute, and one that keeps waking up after an hour.
#[test]
fn bundle_of_a_broken_broker_moves_without_a_request() {
    let [bundle, _] = halves();
    let cases = [
        (HookFault::fails(), None, 0),
        (HookFault::panics(), None, 0),
        (HookFault::hangs(), Some(50), 15),
        (HookFault::retries(), Some(3_500), 200),
    ];
    for (fault, unserved_for, served_after) in cases {
        let mut scene = Scene::new();
        let name = fault.to_string();
        scene.cluster.break_hooks(fault.on_broker(broker("a")));
        scene.assign_to_a(&bundle);
        if let Some(time) = unserved_for {
            assert_eq!(scene.server_after(time, &bundle), None, "{name}");
        }
        assert_eq!(
            scene.server_after(served_after, &bundle),
            Some("b"),
            "{name}"
        );
        assert_eq!(scene.calls(), ["b acquire"], "{name}");
        scene.cluster.quiesce().unwrap();
    }
}

#[test]
fn slow_and_temporarily_hung_hooks_are_called_late() {
    let [bundle, _] = halves();
    let hangs = HookFault::hangs().lasting(seconds(40));
    for (fault, time) in [(HookFault::takes(seconds(300)), 300), (hangs, 40)] {
        let mut scene = Scene::new();
        scene.cluster.break_hooks(fault);
        scene.assign_to_a(&bundle);
        assert_eq!(scene.server_after(time - 10, &bundle), None);
        assert!(scene.calls().is_empty());
        assert_eq!(scene.server_after(10, &bundle), Some("a"));
        assert_eq!(scene.calls(), ["a acquire"]);
    }
}

/// The cluster also checks that the hour costs only a few attempts a minute.
#[test]
fn unopenable_bundles_are_retried_while_others_are_served() {
    let ([broken, other], mut scene) = (halves(), Scene::new());
    let some_keys = "t/n/0x00000010_0x00000020".parse().unwrap();
    let fault = HookFault::fails().for_keys_of(some_keys);
    scene.cluster.break_hooks(fault.lasting(seconds(3_600)));
    scene.assign_to_a(&broken);
    scene.assign_to_a(&other);
    assert_eq!(scene.server_after(3_500, &broken), None);
    assert_eq!(scene.server_after(0, &other), Some("a"));
    assert!(scene.server_after(150, &broken).is_some());
}

#[test]
fn bundles_are_served_without_requests_after_a_storage_outage() {
    let ([bundle, _], mut scene) = (halves(), Scene::new());
    scene.cluster.cut_storage(seconds(120));
    scene.assign_to_a(&bundle);
    assert_eq!(scene.server_after(110, &bundle), None);
    assert!(scene.server_after(45, &bundle).is_some());
}

#[test]
fn handler_can_drop_its_state_whichever_hook_fails() {
    let [bundle, _] = halves();
    for (kind, name, expected) in [
        (HookKind::Prepare, "b", &[][..]),
        (
            HookKind::Release,
            "a",
            &["b prepare", "a release", "b acquire"],
        ),
        (
            HookKind::Acquire,
            "b",
            &["b prepare", "a release", "b cancel", "a acquire"],
        ),
    ] {
        let mut scene = Scene::new();
        scene.assign_to_a(&bundle);
        assert_eq!(scene.calls(), ["a acquire"]);
        let fault = HookFault::fails().in_hook(kind).on_broker(broker(name));
        scene.cluster.break_hooks(fault);
        scene.transfer_to_b(&bundle);
        assert_eq!(scene.calls(), expected, "{kind:?}");
    }
}
