//! What the command `deedbook` tells a script about a change: done, refused, or open.

use deedbook::channel::Builder;
use deedbook::protocol::Config;
use deedbook::protocol::signals::is_balancing_off;
use deedbook::state::State;
use deedbook::{BrokerId, BundleId, Channel, Completion, Cuts, Fence, OwnershipHandler};
use deedbook_cli::Status;
use deedbook_test_support::postgres::{Postgres, options};
use deedbook_test_support::{TIMEOUT, until};
use serde_json::Value;
use std::sync::mpsc::{self, Sender};
use std::time::Duration;

const LOWER: &str = "t/n/0x00000000_0x80000000";
const UPPER: &str = "t/n/0x80000000_0xffffffff";

/// Leaves every `release` to the test.
struct ManualRelease(Sender<Completion>);

impl OwnershipHandler for ManualRelease {
    fn acquire(&self, _: &BundleId, _: Fence, done: Completion) {
        done.done();
    }

    fn release(&self, _: &BundleId, _: Fence, _: Option<&BrokerId>, done: Completion) {
        let _ = self.0.send(done);
    }
}

struct World(Postgres);

impl World {
    fn join(&self, name: &str) -> Builder {
        let cluster = self.0.connect(options().session_ttl(TIMEOUT));
        Channel::join(cluster, name.parse().unwrap()).witness_dir(None)
    }

    /// Runs `deedbook cluster ADDRESS`, and returns its status and its JSON.
    fn run(&self, arguments: &[&str]) -> (Status, Value) {
        let command = ["deedbook", "--json", "cluster", &self.0.url()];
        let mut out = Vec::new();
        let status = deedbook_cli::run(command.iter().chain(arguments), &mut out, &mut Vec::new());
        (status, serde_json::from_slice(&out).unwrap_or_default())
    }

    /// Makes a change, checks its outcome and its exit status, and returns its part of the JSON.
    #[track_caller]
    fn change(&self, arguments: &[&str], outcome: &str) -> Value {
        let (status, output) = self.run(arguments);
        let change = output.pointer("/changes/0").unwrap_or(&output);
        let is_done = outcome == "done";
        let expected = if is_done { Status::Good } else { Status::False };
        assert_eq!(status, expected, "{arguments:?}: {output}");
        assert_eq!(change["outcome"], outcome, "{arguments:?}: {output}");
        let done = change.get("done").unwrap_or(&change["empty"]);
        assert_eq!(*done, is_done, "{arguments:?}: {output}");
        change.clone()
    }
}

/// Starts a broker that serves [`LOWER`]. [`UPPER`] is free.
fn start(builder: Builder) -> Channel {
    let broker = builder.start().unwrap();
    assert!(broker.wait_ready(TIMEOUT));
    until("the protocol version is raised", || {
        broker.read(|table| table.facts().rules_version > 1)
    });
    let created = broker.ensure_namespace(&"t/n".parse().unwrap(), Cuts::bundles(2));
    created.wait_result().unwrap();
    broker.place(&LOWER.parse().unwrap()).wait_result().unwrap();
    broker
}

fn state(broker: &Channel, bundle: &str) -> State {
    broker.row(&bundle.parse().unwrap()).unwrap().record.state()
}

#[test]
fn timeout_is_open_and_says_whether_the_change_continues() {
    let world = World(Postgres::start());
    let (sender, releases) = mpsc::channel();
    let broker = start(world.join("a").handler(ManualRelease(sender)));
    let text = |arguments: &[&str]| {
        let change = world.change(&[arguments, &["--within", "500ms"]].concat(), "open");
        change["text"].as_str().unwrap().to_owned()
    };

    assert!(!text(&["unload", LOWER]).contains("does not continue"));
    let release = releases.recv_timeout(TIMEOUT).unwrap();
    world.change(&["split", LOWER], "refused");
    for arguments in [
        &["suspend", LOWER][..],
        &["resume", LOWER],
        &["transfer", LOWER, "--to", "a", "--force"],
        &["unload", LOWER, "--force"],
    ] {
        let text = text(arguments);
        let advises = text.contains("does not continue") && text.contains("Repeat the command");
        assert!(advises, "{arguments:?}: {text}");
    }

    release.done();
    until("the unload has continued", || {
        state(&broker, LOWER) == State::Free
    });
    world.change(&["suspend", LOWER], "done");
}

#[test]
fn move_whose_release_timed_out_has_taken_effect_but_fails() {
    let world = World(Postgres::start());
    let (sender, _releases) = mpsc::channel();
    let mut config = Config::default();
    config.hook_limit = Duration::from_secs(1);
    let builder = world.join("a").config(config);
    let _broker = start(builder.handler(ManualRelease(sender)));

    let (status, output) = world.run(&["unload", LOWER]);
    assert_eq!(status, Status::False);
    assert_eq!(output["changes"][0]["outcome"], "done");
    assert_eq!(output["changes"][0]["done"], false);
}

#[test]
fn repeated_change_is_done_and_changes_no_bundle() {
    let world = World(Postgres::start());
    let _a = start(world.join("a"));
    let _b = start(world.join("b"));
    let quarters = ["t/n/0x00000000_0x40000000", "t/n/0x40000000_0x80000000"];
    let bundles = || {
        let mut found = world.run(&["who", "t/n"]).1;
        let bundles = found["bundles"].as_array_mut().unwrap().iter_mut();
        Vec::from_iter(bundles.map(|row| ["bundle", "state", "broker"].map(|key| row[key].take())))
    };
    for arguments in [
        &["unload", UPPER, LOWER][..],
        &["transfer", LOWER, "--to", "b"],
        &["transfer", LOWER, "--to", "a", "--force"],
        &["split", LOWER],
        &["merge", quarters[1], quarters[0]],
        &["split", "t/n/0x10", "--at", "0x20000000"],
        &["merge", "t/n/0x10", "t/n/0x30000000"],
        &["suspend", LOWER],
        &["unload", LOWER],
        &["resume", LOWER],
        &["drain", "a"],
        &["undrain", "a"],
        &["unload", LOWER, "--force"],
        &["balance", "off"],
        &["balance", "on"],
    ] {
        world.change(arguments, "done");
        let before = bundles();
        world.change(arguments, "done");
        assert_eq!(bundles(), before, "{arguments:?}");
    }
}

#[test]
fn split_or_merge_that_only_resembles_an_earlier_one_is_not_done() {
    let world = World(Postgres::start());
    let _broker = start(world.join("a"));
    world.change(&["split", LOWER], "done");
    let first = "t/n/0x00000000_0x40000000";

    world.change(&["merge", first, first], "refused");
    world.change(&["split", "t/n/0x10", "--at", "0x80000000"], "refused");
    for arguments in [
        &["split", LOWER, "--parts", "4"][..],
        &["split", "t/n/0x10000000_0x80000000", "--at", "0x40000000"],
        &["merge", first, "t/n/0x00000000_0x04000000"],
        &["split", "t/n/0x00000000_0xffffffff"],
        &[
            "merge",
            "t/n/0x00000000_0x01000000",
            "t/n/0x02000000_0x03000000",
        ],
    ] {
        assert_eq!(world.run(arguments).0, Status::Unusable, "{arguments:?}");
    }
}

#[test]
fn drain_and_deletion_tell_a_refusal_from_an_open_outcome() {
    let world = World(Postgres::start());
    let (sender, releases) = mpsc::channel();
    let a = start(world.join("a").handler(ManualRelease(sender)));
    world.change(&["drain", "a"], "refused");
    world.change(&["delete", "t/n"], "refused");

    let _b = start(world.join("b"));
    world.change(&["drain", "a", "--within", "500ms"], "open");
    let release = releases.recv_timeout(TIMEOUT).unwrap();
    world.change(&["delete", "t/n", "--force", "--within", "500ms"], "open");
    let repeated = world.change(&["delete", "t/n", "--within", "500ms"], "open");
    let text = repeated["text"].as_str().unwrap();
    assert!(text.contains("not deleted yet"), "{text}");
    release.done();
    until("the deletion has continued", || {
        a.read(|table| table.row_count() == 0)
    });
}

#[test]
fn balancing_is_switched_without_a_running_broker() {
    let world = World(Postgres::start());
    let closed = start(world.join("a")).close(TIMEOUT).wait();
    closed.unwrap().into_result().unwrap();

    for switch in ["off", "on", "on", "off", "off", "on", "off"] {
        let switched = world.change(&["balance", switch], "done");
        assert_eq!(switched["balancing"], switch);
        let status = world.run(&[]).1;
        assert_eq!(status["balancing"], switch == "on");
        assert_eq!(status["leader"], Value::Null);
        assert_eq!(status["operators"], Value::Array(Vec::new()));
    }

    let broker = start(world.join("a"));
    until("the broker leads", || broker.status().epoch.is_some());
    assert!(broker.read(is_balancing_off));
}
