//! The command `deedbook` beside brokers that prepare handovers and merge.

use deedbook::{
    BrokerId, BundleId, Channel, Completion, Cuts, Fence, KeyRange, Origin, OwnershipHandler,
};
use deedbook_cli::Status;
use deedbook_etcd::Options;
use deedbook_test_support::etcd::{Etcd, patient};
use deedbook_test_support::{TIMEOUT, until};
use serde_json::Value;
use std::sync::mpsc::{self, Sender};

/// A key in each of three quarters.
const KEYS: [&str; 3] = ["t/n/0x1", "t/n/0x40000001", "t/n/0x80000001"];

/// Leaves it to the test to end each preparation.
struct ManualPrepare(Sender<Completion>);

impl OwnershipHandler for ManualPrepare {
    fn acquire(&self, _: &BundleId, _: Fence, done: Completion) {
        done.done();
    }

    fn release(&self, _: &BundleId, _: Fence, _: Option<&BrokerId>, done: Completion) {
        done.done();
    }

    fn prepare(&self, _: &BundleId, _: &Origin, done: Completion) {
        self.0.send(done).unwrap();
    }
}

fn run(args: &[&str], expected: Status) -> Value {
    let mut out = Vec::new();
    let mut err = Vec::new();
    let status = deedbook_cli::run(
        ["deedbook", "--json"].iter().chain(args),
        &mut out,
        &mut err,
    );
    let found = serde_json::from_slice(&out).unwrap_or_default();
    assert_eq!(
        status,
        expected,
        "{found} {}",
        String::from_utf8_lossy(&err)
    );
    found
}

/// Runs a command that must not complete, and checks the reason that it gives.
fn assert_not_done(args: &[&str], reason: &str) {
    let found = run(args, Status::False);
    assert!(
        found["changes"][0]["text"]
            .as_str()
            .unwrap()
            .contains(reason),
        "{found}"
    );
}

fn options() -> Options {
    patient().prefix("live/")
}

/// The broker `a:1`, which owns three quarters of a namespace, and the address of its cluster.
fn start(etcd: &Etcd, rules: u32) -> (Channel, String) {
    let a = Channel::join(etcd.connect(options()), "a:1".parse().unwrap())
        .rules(rules)
        .start()
        .unwrap();
    assert!(a.wait_ready(TIMEOUT));
    let created = a.create_namespace(&"t/n".parse().unwrap(), Cuts::even(KeyRange::FULL, 4));
    created.wait_result().unwrap();
    let address = format!("etcd://{}/live/", etcd.host());
    run(
        &[&["cluster", &address, "transfer", "--to", "a:1"][..], &KEYS].concat(),
        Status::Good,
    );
    (a, address)
}

#[test]
fn merge_command_merges_only_neighbours() {
    let etcd = Etcd::one();
    let (_a, address) = start(&etcd, 2);
    assert_not_done(
        &["cluster", &address, "merge", KEYS[0], KEYS[2]],
        "not adjacent",
    );
    let merged = run(
        &["cluster", &address, "merge", KEYS[1], KEYS[0]],
        Status::Good,
    );
    let found = run(&["cluster", &address, "who", KEYS[0]], Status::Good);
    assert_eq!(found["bundles"][0]["bundle"], "t/n/0x00000000_0x80000000");
    assert_eq!(
        found["bundles"][0]["position"],
        merged["changes"][0]["position"]
    );
}

#[test]
fn merge_command_names_a_broker_with_an_older_protocol() {
    let etcd = Etcd::one();
    let (_a, address) = start(&etcd, 1);
    assert_not_done(
        &["cluster", &address, "merge", KEYS[0], KEYS[1]],
        "version 2",
    );
    let status = run(&["cluster", &address], Status::Good);
    assert_eq!([&status["rules"], &status["brokers"][0]["rules"]], [1, 1]);
}

#[test]
fn offer_is_shown_and_copied_until_its_preparation_fails() {
    let etcd = Etcd::one();
    let (a, address) = start(&etcd, 2);
    let (sender, preparations) = mpsc::channel();
    let b = Channel::join(etcd.connect(options()), "b:1".parse().unwrap());
    let b = b.handler(ManualPrepare(sender)).start().unwrap();
    assert!(b.wait_ready(TIMEOUT));
    std::thread::scope(|scope| {
        scope.spawn(|| {
            assert_not_done(
                &["cluster", &address, "transfer", KEYS[0], "--to", "b:1"],
                "was cancelled",
            )
        });
        let preparation = preparations.recv_timeout(TIMEOUT).unwrap();
        until("the guest announces its rules too", || {
            let members = a.members();
            members
                .sessions()
                .keys()
                .map(|session| members.rules_of(*session))
                .eq([2; 3])
        });
        let status = run(&["cluster", &address], Status::Good);
        let offer = &status["offers"][0];
        assert_eq!([&offer["to"], &offer["why"]["rule"]], ["b:1", "operator"]);
        let dump = run(&["log", "dump", &address], Status::Good);
        assert!(dump.to_string().contains("is offered to b:1"), "{dump}");

        let directory = tempfile::tempdir().unwrap();
        let files = directory.path().join("copy");
        let back = format!("etcd://{}/back/", etcd.host());
        run(
            &["log", "copy", &address, files.to_str().unwrap()],
            Status::Good,
        );
        run(
            &["log", "copy", files.to_str().unwrap(), &back],
            Status::Good,
        );
        let stat = run(&["log", "stat", &back], Status::Good);
        assert_eq!([&stat["rules"], &stat["offers"]], [2, 1]);
        preparation.fail("no room");
    });
}
