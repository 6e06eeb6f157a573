//! Balancing by count on a real server: by the leader, and by the command.

use deedbook::balance::{ByCount, Switch};
use deedbook::clock::{BootClock, Clock};
use deedbook::planner::Constraints;
use deedbook::{
    BrokerId, BundleId, Channel, Completion, Cuts, Fence, KeyRange, Origin, OwnershipHandler,
};
use deedbook_test_support::etcd::{Etcd, patient};
use deedbook_test_support::{TIMEOUT, until};
use parking_lot::Mutex;
use serde_json::Value;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

/// Counts the acquisitions of all brokers. A sick broker refuses to prepare, and a slow one leaves
/// that to the test.
#[derive(Clone, Default)]
struct Hooks {
    acquired: Arc<AtomicUsize>,
    is_sick: bool,
    is_slow: bool,
    preparing: Arc<Mutex<Vec<Completion>>>,
    preparing_max: Arc<AtomicUsize>,
}

impl Hooks {
    fn slow() -> Self {
        Self {
            is_slow: true,
            ..Self::default()
        }
    }

    fn until_preparing(&self, count: usize) {
        until("prepares begin", || self.preparing.lock().len() >= count);
    }

    fn finish_newest_prepare(&self) {
        let newest = self.preparing.lock().pop();
        newest.unwrap().done();
    }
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
        } else if self.is_slow {
            let mut all = self.preparing.lock();
            all.push(done);
            self.preparing_max.fetch_max(all.len(), Ordering::SeqCst);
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
    assert!(broker.wait_ready(TIMEOUT));
    broker
}

fn run(etcd: &Etcd, args: &[&str]) -> Value {
    let server = format!("etcd://{}", etcd.host());
    let address = format!("{server}/count/");
    let mut out = Vec::new();
    let mut err = Vec::new();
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
    let locate =
        |bundle: BundleId| broker.locate_key(bundle.namespace(), bundle.range().lower(), TIMEOUT);
    for pending in whole.children(&cuts).map(locate).collect::<Vec<_>>() {
        pending.wait_result().unwrap();
    }
}

/// Starts `a:1` with all bundles, and `b:1` with these hooks.
fn full_and_empty(etcd: &Etcd, parts: u32, hooks: &Hooks) -> (Channel, Channel) {
    let a = start(etcd, "a:1", &Hooks::default(), None);
    fill(&a, parts);
    let b = start(etcd, "b:1", hooks, None);
    until("a can offer bundles to b", || {
        a.status().rules_version == 2 && a.members().sessions().len() == 2
    });
    (a, b)
}

fn only_a() -> Constraints {
    let mut only_a = Constraints::default();
    let allowed = only_a.allowed.entry("t/n".parse().unwrap()).or_default();
    allowed.primary.insert("a:1".parse().unwrap());
    only_a
}

/// No round is scheduled, so the arrivals alone start the moves. `--nocapture` shows their time.
#[test]
fn scaling_from_three_to_five_brokers_takes_48_moves() {
    let etcd = Etcd::one();
    let hooks = Hooks::default();
    let mut by_count = ByCount::default();
    by_count.schedule.interval = Duration::from_secs(3600);
    let join = |name| start(&etcd, name, &hooks, Some(by_count.clone()));
    let old = ["a:1", "b:1", "c:1"].map(join);
    // A round between the two arrivals would add moves.
    let switch = |to| old.iter().all(|broker| broker.switch_balancing(to));
    assert!(switch(Switch::Off));
    let all_list = |count| {
        old.iter()
            .all(|broker| broker.members().sessions().len() == count)
    };
    until("they know each other", || all_list(3));
    fill(&old[2], 120);
    let began = BootClock.now();
    let new = ["d:1", "e:1"].map(join);
    until("they know the new ones", || all_list(5));
    assert!(switch(Switch::On));
    until("each has 24", || {
        old.iter()
            .chain(&new)
            .all(|broker| broker.owned().len() == 24)
    });
    println!("even after {:.1?}", BootClock.now().since(began));
    assert_eq!(hooks.acquired.load(Ordering::SeqCst), 120 + 48);
}

#[test]
fn balance_command_evens_counts_and_lists_avoided_brokers() {
    let etcd = Etcd::one();
    let hooks = Hooks::default();
    let run = |args: &[&str]| run(&etcd, args);
    let (a, b) = full_and_empty(&etcd, 12, &hooks);
    let sick = Hooks {
        is_sick: true,
        ..Hooks::default()
    };
    let c = start(&etcd, "c:1", &sick, None);

    let plan = run(&["plan"]);
    assert_eq!(
        (&plan["strategy"], plan["moves"].as_array().unwrap().len()),
        (&"count".into(), 8)
    );
    run(&["balance", "now"]);
    until("a avoids c", || !a.status().avoided.is_empty());
    assert_eq!(run(&["status"])["problems"][0]["rule"], "avoided");
    let plan = run(&["plan"]);
    let mut brokers = plan["brokers"].as_array().unwrap().iter();
    let verdict = brokers.find(|verdict| verdict["broker"] == "c:1").unwrap();
    assert_eq!(verdict["stopped"]["rule"], "avoided");
    run(&["balance", "now"]);
    until("the others are even", || b.owned().len() == 6);

    // The log still has the failures, but they belong to the previous session.
    c.close(TIMEOUT).wait().unwrap();
    let _c = start(&etcd, "c:1", &hooks, None);
    assert_eq!(run(&["plan"])["moves"].as_array().unwrap().len(), 4);
}

/// Two manual transfers are in flight, so four more moves even out twelve bundles.
#[test]
fn balance_command_counts_moves_in_flight_and_refills_promptly() {
    let etcd = Etcd::one();
    let hooks = Hooks::slow();
    let (a, b) = full_and_empty(&etcd, 12, &hooks);
    let bundles: Vec<_> = a.read(|table| table.rows().map(|row| row.0.clone()).collect());
    for bundle in &bundles[..2] {
        drop(a.on(bundle).transfer("b:1".parse().unwrap()));
    }
    hooks.until_preparing(2);
    let balance = |limit, within| {
        let args = [
            "balance",
            "now",
            "--moves-at-once",
            limit,
            "--within",
            within,
        ];
        let changes = run(&etcd, &args)["changes"].take();
        let text = |note: &Value| note["text"].as_str().unwrap().to_owned();
        Vec::from_iter(changes.as_array().unwrap().iter().map(text))
    };
    let no_slot = "it was not started: other moves are still in flight";
    assert_eq!(balance("2", "100ms"), [no_slot; 4]);
    thread::scope(|scope| {
        let command = scope.spawn(|| balance("4", "1m"));
        for preparing in [4, 4, 4, 3, 2, 1] {
            hooks.until_preparing(preparing);
            hooks.finish_newest_prepare();
        }
        assert_eq!(command.join().unwrap(), ["b:1 has it"; 4]);
    });
    until("both are even", || b.owned().len() == 6);
    assert_eq!(hooks.preparing_max.load(Ordering::SeqCst), 4);
}

#[test]
fn drain_command_is_refused_if_constraints_forbid_it() {
    let etcd = Etcd::one();
    let hooks = Hooks::default();
    let (a, b) = full_and_empty(&etcd, 2, &hooks);
    a.constrain(only_a());
    let refused = run(&etcd, &["drain", "a:1", "--within", "40s"]);
    let text = refused["text"].as_str().unwrap();
    assert!(text.contains("not allowed for the namespace"), "{text}");
    assert_eq!(a.owned().len(), 2);

    a.constrain(Constraints::default());
    assert_eq!(run(&etcd, &["drain", "a:1"])["empty"], true);
    until("b serves both", || b.owned().len() == 2);
}

#[test]
fn drain_command_explains_a_stuck_drain() {
    let etcd = Etcd::one();
    let hooks = Hooks::slow();
    let (a, _b) = full_and_empty(&etcd, 2, &hooks);
    let drain = || run(&etcd, &["drain", "a:1", "--within", "1m"]);
    let first = thread::scope(|scope| {
        let command = scope.spawn(drain);
        hooks.until_preparing(2);
        a.constrain(only_a());
        hooks.preparing.lock().clear();
        command.join().unwrap()
    });
    for output in [first, drain()] {
        let expected = "a:1 still has 2 bundles: no other broker may take \
                        t/n/0x00000000_0x80000000: the first candidate is not allowed for the \
                        namespace. It keeps serving them, and the drain continues until `undrain`.";
        assert_eq!(output["text"], expected);
    }
    assert_eq!(a.owned().len(), 2);
}
