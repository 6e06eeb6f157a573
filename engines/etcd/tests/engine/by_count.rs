//! Balancing by count on a real server: by the leader, and by the command.

use crate::servers::{Etcd, patient, until};
use deedbook::balance::{ByCount, Switch};
use deedbook::planner::Constraints;
use deedbook::{
    BrokerId, BundleId, Channel, Completion, Cuts, Fence, KeyRange, Origin, OwnershipHandler,
};
use serde_json::Value;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(60);

/// Counts the acquisitions of all brokers. A sick broker refuses to prepare.
#[derive(Clone, Default)]
struct Hooks {
    acquired: Arc<AtomicUsize>,
    is_sick: bool,
}

impl OwnershipHandler for Hooks {
    fn acquire(&self, _: &BundleId, _: Fence, done: Completion) {
        self.acquired.fetch_add(1, Ordering::SeqCst);
        done.done();
    }

    fn release(&self, _: &BundleId, _: Fence, _: Option<&BrokerId>, done: Completion) {
        done.done();
    }

    fn prepare(&self, _: &BundleId, _: &Origin, done: Completion) {
        if self.is_sick {
            done.fail("no space")
        } else {
            done.done()
        }
    }
}

fn start(etcd: &Etcd, name: &str, hooks: &Hooks, balancer: Option<ByCount>) -> Channel {
    let cluster = etcd.connect(patient().prefix("count/"));
    let mut builder = Channel::join(cluster, name.parse().unwrap()).handler(hooks.clone());
    if let Some(balancer) = balancer {
        builder = builder.balance(balancer);
    }
    let broker = builder.start().unwrap();
    assert!(broker.wait_ready(PATIENCE));
    broker
}

fn run(etcd: &Etcd, args: &[&str]) -> Value {
    let server = etcd.endpoints().remove(0).replace("http://", "etcd://");
    let address = format!("{server}/count/");
    let (mut out, mut err) = (Vec::new(), Vec::new());
    let command = ["deedbook", "--json", "cluster", &address];
    deedbook_cli::run(command.iter().chain(args), &mut out, &mut err);
    assert!(!out.is_empty(), "{}", String::from_utf8_lossy(&err));
    serde_json::from_slice(&out).unwrap()
}

/// Creates a namespace, and lets placement choose the owners of its bundles.
fn fill(broker: &Channel, parts: u32) {
    let whole = BundleId::new("t/n".parse().unwrap(), KeyRange::FULL);
    let cuts = Cuts::even(KeyRange::FULL, parts).unwrap();
    let created = broker.create_namespace(whole.namespace(), Some(cuts.clone()));
    created.wait_result().unwrap();
    let locate = |of: BundleId| broker.locate_key(of.namespace(), of.range().lower(), PATIENCE);
    for pending in whole.children(&cuts).map(locate).collect::<Vec<_>>() {
        pending.wait_result().unwrap();
    }
}

#[test]
fn three_brokers_that_become_five_are_even_after_48_moves() {
    let (etcd, hooks) = (Etcd::one(), Hooks::default());
    let mut by_count = ByCount::default();
    by_count.schedule.interval = Duration::from_secs(1);
    let join = |name| start(&etcd, name, &hooks, Some(by_count.clone()));
    let old = ["a:1", "b:1", "c:1"].map(join);
    // A round between the two arrivals would add moves.
    let switch = |to| old.iter().all(|of| of.switch_balancing(to));
    assert!(switch(Switch::Off));
    let all_list = |count| old.iter().all(|of| of.members().sessions().len() == count);
    until("they know each other", PATIENCE, || all_list(3));
    fill(&old[2], 120);
    let new = ["d:1", "e:1"].map(join);
    until("they know the new ones", PATIENCE, || all_list(5));
    assert!(switch(Switch::On));
    until("each has 24", PATIENCE, || {
        old.iter().chain(&new).all(|of| of.owned().len() == 24)
    });
    assert_eq!(hooks.acquired.load(Ordering::SeqCst), 120 + 48);
}

#[test]
fn the_command_balances_by_count_and_says_who_is_avoided() {
    let (etcd, hooks) = (Etcd::one(), Hooks::default());
    let run = |args: &[&str]| run(&etcd, args);
    let a = start(&etcd, "a:1", &hooks, None);
    fill(&a, 12);
    until("offers are in use", PATIENCE, || {
        a.status().rules_version == 2
    });
    let sick = Hooks {
        is_sick: true,
        ..Hooks::default()
    };
    let (b, _c) = (
        start(&etcd, "b:1", &hooks, None),
        start(&etcd, "c:1", &sick, None),
    );

    let plan = run(&["plan"]);
    assert_eq!(
        (&plan["strategy"], plan["moves"].as_array().unwrap().len()),
        (&"count".into(), 8)
    );
    run(&["balance", "now"]);
    until("a avoids c", PATIENCE, || !a.status().avoided.is_empty());
    assert_eq!(run(&["status"])["problems"][0]["rule"], "avoided");
    let plan = run(&["plan"]);
    let mut brokers = plan["brokers"].as_array().unwrap().iter();
    let c = brokers.find(|of| of["broker"] == "c:1").unwrap();
    assert_eq!(c["stopped"]["rule"], "avoided");
    run(&["balance", "now"]);
    until("the others are even", PATIENCE, || b.owned().len() == 6);
}

#[test]
fn the_command_refuses_a_drain_that_the_brokers_constraints_forbid() {
    let (etcd, hooks) = (Etcd::one(), Hooks::default());
    let a = start(&etcd, "a:1", &hooks, None);
    fill(&a, 2);
    let b = start(&etcd, "b:1", &hooks, None);
    until("a knows b", PATIENCE, || a.members().sessions().len() == 2);
    let mut only_a = Constraints::default();
    let allowed = only_a.allowed.entry("t/n".parse().unwrap()).or_default();
    allowed.primary.insert("a:1".parse().unwrap());
    a.constrain(only_a);
    let refused = run(&etcd, &["drain", "a:1", "--within", "40s"]);
    let text = refused["text"].as_str().unwrap();
    assert!(text.contains("not allowed for the namespace"), "{text}");
    assert_eq!(a.owned().len(), 2);

    a.constrain(Constraints::default());
    assert_eq!(run(&etcd, &["drain", "a:1"])["empty"], true);
    until("b serves both", PATIENCE, || b.owned().len() == 2);
}
