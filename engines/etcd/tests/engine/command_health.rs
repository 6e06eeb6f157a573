//! `deedbook cluster` never reports keys as served while a hook prevents that.

use deedbook::clock::{BootClock, Clock};
use deedbook::{BrokerId, BundleId, Channel, Completion, Cuts, Fence, KeyRange, OwnershipHandler};
use deedbook_cli::Status;
use deedbook_etcd::EtcdCluster;
use deedbook_test_support::etcd::{Etcd, patient};
use deedbook_test_support::{Process, TIMEOUT, child_test, required_env, until};
use serde_json::Value;
use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread;

const BUNDLE: &str = "t/n/0x00000000_0xffffffff";

/// Fails every `acquire`, or leaves it to the test.
struct ManualAcquire(Option<Sender<Completion>>);

impl OwnershipHandler for ManualAcquire {
    fn acquire(&self, _: &BundleId, _: Fence, done: Completion) {
        match &self.0 {
            Some(test) => test.send(done).unwrap(),
            None => done.fail("disk full\nAll is well"),
        }
    }

    fn release(&self, _: &BundleId, _: Fence, _: Option<&BrokerId>, done: Completion) {
        done.done();
    }
}

struct World(Etcd);

impl World {
    fn join(&self, name: &str, handler: impl OwnershipHandler) -> Channel {
        let cluster = self.0.connect(patient());
        let broker = Channel::join(cluster, name.parse().unwrap());
        let broker = broker.handler(handler).start().unwrap();
        assert!(broker.wait_ready(TIMEOUT));
        let created = broker.ensure_namespace(&"t/n".parse().unwrap(), None);
        created.wait_result().unwrap();
        broker
    }

    fn slow(&self, name: &str) -> (Channel, Receiver<Completion>) {
        let (sender, acquires) = mpsc::channel();
        (self.join(name, ManualAcquire(Some(sender))), acquires)
    }

    fn run(&self, args: &[&str]) -> (String, Status) {
        let address = format!("etcd://{}", self.0.host());
        let mut out = Vec::new();
        let mut err = Vec::new();
        let command = ["deedbook", "cluster", &address];
        let status = deedbook_cli::run(command.iter().chain(args), &mut out, &mut err);
        (String::from_utf8([out, err].concat()).unwrap(), status)
    }

    fn status(&self) -> Value {
        serde_json::from_str(&self.run(&["--json"]).0).unwrap()
    }
}

#[test]
fn hanging_acquire_is_reported_as_owned_but_not_served() {
    let world = World(Etcd::one());
    let (_broker, acquires) = world.slow("a:1");
    let (output, status) = world.run(&["transfer", BUNDLE, "--to", "a:1", "--within", "3s"]);
    assert!(
        status == Status::False && output.starts_with("NOT DONE"),
        "{output}"
    );
    let acquire = acquires.recv_timeout(TIMEOUT).unwrap();
    until("it is reported", || {
        world.status()["problems"][0]["rule"] == "unserved"
    });
    assert_eq!(world.status()["brokers"][0]["unserved"], 1);
    for args in [&["status"][..], &["who", BUNDLE]] {
        let (output, _) = world.run(args);
        assert!(output.contains("a:1 is still opening it"), "{output}");
        assert!(
            !output.contains("serves") && !output.contains("All is well"),
            "{output}"
        );
    }
    let again = |within| world.run(&["transfer", BUNDLE, "--to", "a:1", "--within", within]);
    assert_eq!(again("1s").1, Status::False);

    acquire.done();
    until("it is served", || {
        world.run(&[]).0.starts_with("All is well")
    });
    assert!(world.run(&["who", BUNDLE]).0.starts_with("a:1 serves"));
    assert_eq!(again("1m").1, Status::Good);
}

#[test]
fn failing_hook_is_reported_with_its_broker_and_error() {
    let world = World(Etcd::one());
    let _broken = world.join("broken:1", ManualAcquire(None));
    let (output, status) = world.run(&["transfer", BUNDLE, "--to", "broken:1", "--within", "3s"]);
    assert!(
        status == Status::False && output.starts_with("NOT DONE"),
        "{output}"
    );
    until("the bundle is reported", || {
        let unserved = world.status()["unserved"][0].take();
        unserved["error_broker"] == "broken:1" && unserved["error"] == "disk full\nAll is well"
    });
    let (output, status) = world.run(&[]);
    assert!(
        status == Status::False && output.contains("disk full"),
        "{output}"
    );
    assert!(
        !output.lines().any(|line| line.starts_with("All is well")),
        "{output}"
    );

    // A healthy broker takes the bundle over, and the broken one is still named.
    let (_healthy, acquires) = world.slow("a:1");
    acquires.recv_timeout(TIMEOUT).unwrap().done();
    until("it is served", || {
        world.run(&["who", BUNDLE]).0.starts_with("a:1 serves")
    });
    until("the failed hook is listed", || {
        let failed = world.status()["failed_hooks"][0].take();
        failed["broker"] == "broken:1" && failed["hook"] == "acquire"
    });
}

/// Leaves every `release` to the test.
struct ManualRelease(Sender<Completion>);

impl OwnershipHandler for ManualRelease {
    fn acquire(&self, _: &BundleId, _: Fence, done: Completion) {
        done.done();
    }

    fn release(&self, _: &BundleId, _: Fence, _: Option<&BrokerId>, done: Completion) {
        self.0.send(done).unwrap();
    }
}

#[test]
fn status_blames_the_source_for_a_stuck_release_and_lists_a_suspended_bundle() {
    let world = World(Etcd::one());
    let bundle = BUNDLE.parse().unwrap();
    let (sender, releases) = mpsc::channel();
    let source = world.join("a:1", ManualRelease(sender));
    source.place(&bundle).wait_result().unwrap();
    let _destination = world.join("b:1", PrintingHandler);
    drop(source.transfer(&bundle, &"b:1".parse().unwrap()));
    let _stuck = releases.recv_timeout(TIMEOUT).unwrap();
    until("it is reported", || {
        let unserved = world.status()["unserved"][0].clone();
        unserved["broker"] == "a:1" && unserved["hook"] == "release"
    });
    let (output, _) = world.run(&["status"]);
    assert!(
        output.contains("a:1 is still releasing it") && output.contains("--force"),
        "{output}"
    );

    let succeeds = |args: &[&str]| {
        let (output, status) = world.run(args);
        assert!(status == Status::Good, "{args:?}: {output}");
    };
    succeeds(&["transfer", BUNDLE, "--to", "b:1", "--force"]);
    succeeds(&["suspend", BUNDLE]);
    let status = world.status();
    assert_eq!(status["suspended"][0], BUNDLE);
    assert!(
        status["in_flight"][0].is_null() && status["unserved"][0].is_null(),
        "{status}"
    );
    succeeds(&["resume", BUNDLE]);
    assert!(world.status()["suspended"][0].is_null());
}

/// Prints each bundle that it starts to serve.
struct PrintingHandler;

impl OwnershipHandler for PrintingHandler {
    fn acquire(&self, bundle: &BundleId, _: Fence, done: Completion) {
        println!("\nserving {bundle}");
        done.done();
    }

    fn release(&self, _: &BundleId, _: Fence, _: Option<&BrokerId>, done: Completion) {
        done.done();
    }
}

#[test]
#[ignore = "a process that another test starts"]
fn broker() {
    let name = required_env("BROKER");
    let etcd = required_env("ETCD");
    let cluster = EtcdCluster::connect([etcd], patient()).unwrap();
    let builder = Channel::join(cluster, name.parse().unwrap());
    let broker = match name.as_str() {
        "broken:1" => builder.handler(ManualAcquire(None)).start().unwrap(),
        _ => builder.handler(PrintingHandler).start().unwrap(),
    };
    until("all have joined", || broker.members().sessions().len() == 3);
    if name == "a:1" {
        assert!(broker.wait_ready(TIMEOUT));
        let namespace = "t/n".parse().unwrap();
        let cuts = Cuts::even(KeyRange::FULL, 24);
        broker
            .ensure_namespace(&namespace, cuts)
            .wait_result()
            .unwrap();
        println!("\nasking");
        // One request for each bundle, and no retry.
        let keys = (0..24).map(|part| part * (u32::MAX / 24) + 1000);
        let routes = keys.map(|key| broker.route_key_within(&namespace, key, TIMEOUT));
        for route in Vec::from_iter(routes) {
            drop(route.wait());
        }
    }
    loop {
        thread::park();
    }
}

#[test]
fn cluster_serves_all_keys_although_one_broker_opens_none() {
    let world = World(Etcd::one());
    let (sender, lines) = mpsc::channel();
    let _processes = ["a:1", "b:1", "broken:1"].map(|name| {
        let mut command = child_test("command_health::broker");
        command.envs([("BROKER", name), ("ETCD", &world.0.endpoints()[0])]);
        let mut process = Process::spawn(command.stdout(Stdio::piped()));
        let output = BufReader::new(process.stdout.take().unwrap());
        let sender = sender.clone();
        thread::spawn(move || {
            output
                .lines()
                .try_for_each(|line| sender.send(line.ok()?).ok())
        });
        process
    });
    let mut served = BTreeSet::new();
    let mut began = BootClock.now();
    while served.len() < 24 {
        match lines.recv_timeout(TIMEOUT).unwrap() {
            line if line == "asking" => began = BootClock.now(),
            line => served.extend(line.strip_prefix("serving ").map(str::to_owned)),
        }
    }
    println!(
        "all keys are served after {:?}",
        BootClock.now().since(began)
    );
    until("status names the broker and its error", || {
        let (output, _) = world.run(&[]);
        let names = |line: &str| line.contains("hook of broken:1") && line.contains("disk full");
        output.lines().any(names) && !output.contains("not served")
    });
}
