//! What a compaction leaves in the log, and what the command can tell from it.

use super::{Leader, YEAR, fill, horizon, retained_changes};
use crate::cluster::{Engine, LONG_TTL, ProcessCluster, report_ready};
use crate::{TIMEOUT, child_test, required_env, until};
use deedbook::Channel;
use deedbook::compactor::Policy;
use serde_json::Value;
use std::convert::identity;
use std::time::Duration;

/// The session TTL of the broker that is killed. The takeover waits for this lease, so the log
/// records it in a later second than the crash.
const VICTIM_TTL: Duration = Duration::from_secs(4);

pub fn assert_newest_changes_are_kept<E: Engine>() {
    let mut short = Policy::default();
    short.changes_kept = 1_200;
    for (policy, kept) in [
        (None, 10_000),
        (Some(short), 1_500),
        (Some(Policy::default()), 0),
    ] {
        let server = E::start_server();
        let cluster = E::connect_broker(&server.address(), YEAR);
        fill(&cluster, 25, 500);
        let leader = Leader::start(&cluster, |builder| match policy {
            Some(policy) => builder.compaction(policy),
            None => builder,
        });
        leader.compact_after(|| {});
        assert_eq!(retained_changes(&cluster), kept);
    }
}

/// Runs a broker named `victim` until its process is killed. Call this in a child process.
pub fn run_victim<E: Engine>() {
    let cluster = E::connect_broker(&required_env(E::ADDRESS_VARIABLE), VICTIM_TTL);
    let channel = Channel::join(cluster, "victim".parse().unwrap())
        .start()
        .unwrap();
    assert!(channel.wait_ready(TIMEOUT));
    report_ready();
    loop {
        std::thread::park();
    }
}

/// Kills a broker after quiet hours, and checks that the command can still explain the takeover two
/// compactions later.
///
/// `command` runs `deedbook --json`, which reaches the server at `address`. The test program needs
/// a test `aging::victim` that calls [`run_victim`].
pub fn assert_crash_can_be_explained<E: Engine>(
    server: E,
    address: &str,
    command: impl Fn(&[&str]) -> Value,
) {
    let processes = ProcessCluster::new(server, VICTIM_TTL);
    let cluster = E::connect_broker(&processes.address, YEAR);
    // The history is full, so each compaction removes something.
    fill(&cluster, 101, 100);
    let leader = Leader::start(&cluster, identity);
    let victim = processes.start("victim", &mut child_test("aging::victim"));
    let operator = processes.operator(LONG_TTL);
    let bundle = operator.create_bundles("shop/orders", 2).remove(0);
    let fence = operator.give(&bundle, &"victim".parse().unwrap()).fence;
    leader.compact_after(|| {});

    let status = command(&["cluster", address]);
    let before_crash = status["time"].as_str().unwrap();
    // To the leader, many skips in a row look like an outage, after which takeovers wait. This long
    // skip also ends that wait.
    leader.skip_minutes(180);
    victim.end("KILL");
    until("the leader takes over", || {
        // Listing the members expires sessions, and brokers with long sessions rarely do it.
        cluster.registry().members().unwrap();
        leader.channel.owned().contains(&bundle) && operator.live_owner(&bundle).is_some()
    });
    for _ in 0..2 {
        leader.compact_after(|| fill(&cluster, 1, 100));
    }

    let who = command(&[
        "cluster",
        address,
        "who",
        "shop/orders/0x10",
        "--at",
        before_crash,
    ]);
    assert_eq!(who["bundles"][0]["broker"], "victim", "{who}");
    assert_eq!(who["bundles"][0]["fence"], fence.get());
    assert!(who["history_from"].as_str().unwrap() <= before_crash);

    let status = command(&["cluster", address]);
    let takeover = &status["moves"][0];
    assert_eq!(takeover["from"], "victim", "{status}");
    assert_eq!(takeover["to"], "leader");
    assert_eq!(takeover["why"]["rule"], "died");

    let history = command(&["log", "history", address, &bundle.to_string()]);
    assert_eq!(history["from"], horizon(&cluster).get());
    let is_takeover = |event: &Value| {
        event["before"].to_string().contains("victim")
            && event["after"].to_string().contains("leader")
    };
    assert!(
        history["events"]
            .as_array()
            .unwrap()
            .iter()
            .any(is_takeover),
        "{history}"
    );
}
