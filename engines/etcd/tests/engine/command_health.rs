//! `deedbook cluster` never claims that keys are served while a hook keeps them from it.

use crate::servers::{Etcd, Running, patient, until};
use deedbook::clock::{BootClock, Clock};
use deedbook::{BrokerId, BundleId, Channel, Completion, Cuts, Fence, KeyRange, OwnershipHandler};
use deedbook_cli::Status;
use deedbook_etcd::EtcdCluster;
use serde_json::Value;
use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::Duration;
use std::{env, thread};

const PATIENCE: Duration = Duration::from_secs(60);
const BUNDLE: &str = "t/n/0x00000000_0xffffffff";

/// Fails every `acquire`, or leaves it to the test.
struct Opens(Option<Sender<Completion>>);

impl OwnershipHandler for Opens {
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
        assert!(broker.wait_ready(PATIENCE));
        let created = broker.ensure_namespace(&"t/n".parse().unwrap(), None);
        created.wait_result().unwrap();
        broker
    }

    fn slow(&self, name: &str) -> (Channel, Receiver<Completion>) {
        let (sender, acquires) = mpsc::channel();
        (self.join(name, Opens(Some(sender))), acquires)
    }

    fn run(&self, args: &[&str]) -> (String, Status) {
        let address = self.0.endpoints()[0].replace("http://", "etcd://");
        let (mut out, mut err) = (Vec::new(), Vec::new());
        let command = ["deedbook", "cluster", &address];
        let status = deedbook_cli::run(command.iter().chain(args), &mut out, &mut err);
        (String::from_utf8([out, err].concat()).unwrap(), status)
    }

    fn status(&self) -> Value {
        serde_json::from_str(&self.run(&["--json"]).0).unwrap()
    }
}

#[test]
fn a_bundle_whose_acquire_hangs_is_owned_but_not_served() {
    let world = World(Etcd::one());
    let (_broker, acquires) = world.slow("a:1");
    let (said, status) = world.run(&["transfer", BUNDLE, "--to", "a:1", "--within", "3s"]);
    assert!(
        status == Status::False && said.starts_with("NOT DONE"),
        "{said}"
    );
    let acquire = acquires.recv_timeout(PATIENCE).unwrap();
    until("it is reported", PATIENCE, || {
        world.status()["problems"][0]["rule"] == "unserved"
    });
    assert_eq!(world.status()["brokers"][0]["unserved"], 1);
    for args in [&["status"][..], &["who", BUNDLE]] {
        let (said, _) = world.run(args);
        assert!(said.contains("a:1 is still opening it"), "{said}");
        assert!(
            !said.contains("serves") && !said.contains("All is well"),
            "{said}"
        );
    }
    let again = |within| world.run(&["transfer", BUNDLE, "--to", "a:1", "--within", within]);
    assert_eq!(again("1s").1, Status::False);

    acquire.done();
    until("it is served", PATIENCE, || {
        world.run(&[]).0.starts_with("All is well")
    });
    assert!(world.run(&["who", BUNDLE]).0.starts_with("a:1 serves"));
    assert_eq!(again("1m").1, Status::Good);
}

#[test]
fn a_failing_hook_is_named_with_its_broker_and_its_error() {
    let world = World(Etcd::one());
    let _broken = world.join("broken:1", Opens(None));
    let (said, status) = world.run(&["transfer", BUNDLE, "--to", "broken:1", "--within", "3s"]);
    assert!(
        status == Status::False && said.starts_with("NOT DONE"),
        "{said}"
    );
    until("the bundle is reported", PATIENCE, || {
        let unserved = world.status()["unserved"][0].take();
        unserved["error_broker"] == "broken:1" && unserved["error"] == "disk full\nAll is well"
    });
    let (said, status) = world.run(&[]);
    assert!(
        status == Status::False && said.contains("disk full"),
        "{said}"
    );
    assert!(
        !said.lines().any(|line| line.starts_with("All is well")),
        "{said}"
    );

    // A healthy broker takes the bundle over, and the broken one is still named.
    let (_healthy, acquires) = world.slow("a:1");
    acquires.recv_timeout(PATIENCE).unwrap().done();
    until("it is served", PATIENCE, || {
        world.run(&["who", BUNDLE]).0.starts_with("a:1 serves")
    });
    until("the failed hook is listed", PATIENCE, || {
        let failed = world.status()["failed_hooks"][0].take();
        failed["broker"] == "broken:1" && failed["hook"] == "acquire"
    });
}

/// Leaves every `release` to the test.
struct Flushes(Sender<Completion>);

impl OwnershipHandler for Flushes {
    fn acquire(&self, _: &BundleId, _: Fence, done: Completion) {
        done.done();
    }

    fn release(&self, _: &BundleId, _: Fence, _: Option<&BrokerId>, done: Completion) {
        self.0.send(done).unwrap();
    }
}

#[test]
fn status_blames_the_source_for_a_stuck_release_and_lists_a_suspended_bundle() {
    let (world, bundle) = (World(Etcd::one()), BUNDLE.parse().unwrap());
    let (sender, releases) = mpsc::channel();
    let source = world.join("a:1", Flushes(sender));
    source.place(&bundle).wait_result().unwrap();
    let _destination = world.join("b:1", Tells);
    drop(source.transfer(&bundle, &"b:1".parse().unwrap()));
    let _stuck = releases.recv_timeout(PATIENCE).unwrap();
    until("it is reported", PATIENCE, || {
        let unserved = world.status()["unserved"][0].clone();
        unserved["broker"] == "a:1" && unserved["hook"] == "release"
    });
    let (said, _) = world.run(&["status"]);
    assert!(
        said.contains("a:1 is still releasing it") && said.contains("--force"),
        "{said}"
    );

    let succeeds = |args: &[&str]| {
        let (said, status) = world.run(args);
        assert!(status == Status::Good, "{args:?}: {said}");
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
struct Tells;

impl OwnershipHandler for Tells {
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
    let (Ok(name), Ok(etcd)) = (env::var("BROKER"), env::var("ETCD")) else {
        return;
    };
    let cluster = EtcdCluster::connect([etcd], patient()).unwrap();
    let builder = Channel::join(cluster, name.parse().unwrap());
    let broker = match name.as_str() {
        "broken:1" => builder.handler(Opens(None)).start().unwrap(),
        _ => builder.handler(Tells).start().unwrap(),
    };
    until("all have joined", PATIENCE, || {
        broker.members().sessions().len() == 3
    });
    if name == "a:1" {
        assert!(broker.wait_ready(PATIENCE));
        let (namespace, cuts) = ("t/n".parse().unwrap(), Cuts::even(KeyRange::FULL, 24));
        broker
            .ensure_namespace(&namespace, cuts)
            .wait_result()
            .unwrap();
        println!("\nasking");
        // One request for each bundle, and no retry.
        let keys = (0..24).map(|part| part * (u32::MAX / 24) + 1000);
        let routes = keys.map(|key| broker.route_key_within(&namespace, key, PATIENCE));
        for route in Vec::from_iter(routes) {
            drop(route.wait());
        }
    }
    loop {
        thread::park();
    }
}

#[test]
fn three_processes_serve_all_keys_although_one_cannot_open_any() {
    let world = World(Etcd::one());
    let (sender, lines) = mpsc::channel();
    let _processes = ["a:1", "b:1", "broken:1"].map(|name| {
        let mut process = Command::new(env::current_exe().unwrap())
            .args([
                "--exact",
                "command_health::broker",
                "--ignored",
                "--nocapture",
            ])
            .envs([("BROKER", name), ("ETCD", &world.0.endpoints()[0])])
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let (said, sender) = (
            BufReader::new(process.stdout.take().unwrap()),
            sender.clone(),
        );
        thread::spawn(move || {
            said.lines()
                .try_for_each(|line| sender.send(line.ok()?).ok())
        });
        Running(process)
    });
    let (mut served, mut began) = (BTreeSet::new(), BootClock.now());
    while served.len() < 24 {
        match lines.recv_timeout(PATIENCE).unwrap() {
            line if line == "asking" => began = BootClock.now(),
            line => served.extend(line.strip_prefix("serving ").map(str::to_owned)),
        }
    }
    println!(
        "all keys are served after {:?}",
        BootClock.now().since(began)
    );
    until("status names the broker and its error", PATIENCE, || {
        let (said, _) = world.run(&[]);
        let names = |line: &str| line.contains("hook of broken:1") && line.contains("disk full");
        said.lines().any(names) && !said.contains("not served")
    });
}
