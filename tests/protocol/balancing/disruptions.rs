//! Balancing through deploys, crash loops, changed constraints and hooks that fail.

use super::scene::*;
use crate::leader_loop::Input;
use deedbook::balance::{BalanceCommand, ByCount, LeaderBalancer, Reported, Transfer};
use deedbook::ids::{BundleId, Cuts, KeyRange, Namespace};
use deedbook::planner::{Allowed, BrokerLoad, Constraints, Strategy};
use deedbook::protocol::{Request, Ticket};
use deedbook::sim::{HookFault, HookKind, Outcome, SimulatedCluster};

/// A cluster whose leader `a` balances, without waiting for its moves.
struct Scene {
    cluster: SimulatedCluster,
    balancer: LeaderBalancer,
    asked: Vec<(Ticket, BundleId)>,
}

impl Scene {
    fn new(others: &[&str], owners: &[&str], balancer: impl Into<LeaderBalancer>) -> Self {
        let mut cluster = cluster(&["a"]);
        others
            .iter()
            .for_each(|name| cluster.add_broker(&broker(name)));
        cluster.advance(seconds(1)).unwrap();
        let mut scene = Self {
            cluster: own(cluster, owners),
            balancer: balancer.into(),
            asked: Vec::new(),
        };
        scene.run(1);
        scene
    }

    /// Runs the balancer once a second for `time` seconds, and returns the moves that it starts.
    fn run(&mut self, time: u64) -> Vec<Transfer> {
        let leader = broker("a");
        let mut moves = Vec::new();
        for _ in 0..time {
            self.cluster.advance(seconds(1)).unwrap();
            let now = self.cluster.clock_of(&leader).unwrap();
            self.asked.retain(|(ticket, bundle)| {
                let Some(Outcome::Answered(answer)) = self.cluster.outcome(*ticket) else {
                    return true;
                };
                self.balancer.on_answer(now, bundle, answer.clone());
                false
            });
            let reports = self.cluster.running_brokers().map(|name| Reported {
                broker: name.clone(),
                load: BrokerLoad {
                    bundles: self
                        .held(name.as_str())
                        .map(|bundle| (bundle, None))
                        .collect(),
                    ..BrokerLoad::default()
                },
                at: now,
            });
            let input = Input(self.cluster.protocol(&leader).unwrap(), reports.collect());
            self.balancer.run(now, &input);
            for command in self.balancer.due() {
                let ticket = self.cluster.ask(&leader, command.request());
                self.asked.push((ticket, command.bundle().clone()));
                if let BalanceCommand::Move(transfer) = command {
                    moves.push(transfer);
                }
            }
        }
        moves
    }

    fn held(&self, name: &str) -> impl Iterator<Item = BundleId> {
        let held = self.cluster.protocol(&broker(name)).unwrap().held();
        held.map(|(bundle, _)| bundle.clone())
    }

    fn count(&self, name: &str) -> usize {
        self.held(name).count()
    }

    /// Creates a second namespace, assigns its bundles to a broker, and returns a bundle ID that
    /// covers the whole namespace.
    fn add_namespace(&mut self, parts: u32, owner: &str) -> BundleId {
        let namespace: Namespace = "acme/new".parse().unwrap();
        let cuts = Cuts::even(KeyRange::FULL, parts).unwrap();
        let create = Request::CreateNamespace {
            namespace: namespace.clone(),
            cuts: Some(cuts.clone()),
            expected: None,
        };
        answer(&mut self.cluster, "a", create);
        for bundle in new_namespace().children(&cuts) {
            ask(&mut self.cluster, "a", &bundle, assign(owner));
        }
        new_namespace()
    }

    fn confine(&mut self, namespace: &Namespace, primary: &[&str], secondary: &[&str]) {
        let allowed = Allowed {
            primary: primary.iter().map(|name| broker(name)).collect(),
            secondary: secondary.iter().map(|name| broker(name)).collect(),
            primaries_min: 1,
        };
        let mut constraints = Constraints::default();
        constraints.allowed.insert(namespace.clone(), allowed);
        for name in Vec::from_iter(self.cluster.running_brokers().cloned()) {
            self.cluster.constrain(&name, constraints.clone());
        }
    }

    /// Starts a broker, and kills it after `up` seconds. Returns how many bundles it lost.
    fn crash_after(&mut self, name: &str, up: u64) -> usize {
        self.cluster.add_broker(&broker(name));
        self.run(up);
        let lost = self.count(name);
        self.cluster.crash(&broker(name));
        lost
    }
}

fn new_namespace() -> BundleId {
    BundleId::new("acme/new".parse().unwrap(), KeyRange::FULL)
}

fn by_count_every(interval: u64) -> ByCount {
    let mut by_count = ByCount::default();
    by_count.schedule.interval = seconds(interval);
    by_count
}

/// The first new broker may be a scale-out, so it is filled.
#[test]
fn surge_deploy_pauses_balancing_after_its_first_departure() {
    let owners = ["a", "b", "c", "d"].repeat(5);
    let mut scene = Scene::new(&["b", "c", "d"], &owners, ByCount::default());
    let moves = ["b", "c", "d"].map(|old| {
        scene.cluster.add_broker(&broker(&format!("new-{old}")));
        let while_starting = scene.run(5).len();
        scene.cluster.close(&broker(old), seconds(30));
        while_starting + scene.run(5).len()
    });
    assert_eq!(moves, [4, 0, 0]);
    scene.run(70);
    let counts = ["a", "new-b", "new-c", "new-d"].map(|name| scene.count(name));
    assert_eq!(counts, [5; 4]);
}

/// Whatever a new broker gets before an old one leaves may have to move again. Each pod takes two
/// minutes to start, which is longer than the pause.
#[test]
fn slow_deploy_moves_a_tenth_of_the_bundles_only_once() {
    let owners = ["a", "b", "c"].repeat(40);
    let mut scene = Scene::new(&["b", "c"], &owners, ByCount::default());
    let moves = ["b", "c"].map(|old| {
        scene.cluster.add_broker(&broker(&format!("new-{old}")));
        let while_starting = scene.run(15).len();
        scene.cluster.close(&broker(old), seconds(30));
        scene.run(120);
        while_starting
    });
    assert_eq!(moves, [12, 0]);
    let counts = ["a", "new-b", "new-c"].map(|name| scene.count(name));
    assert_eq!(counts, [40; 3]);
}

/// One new broker may be the surge of a deploy. Two new brokers in a cluster of three are too many
/// for a surge.
#[test]
fn scale_out_waits_for_one_pause_unless_it_is_large() {
    for (added, expected) in [(&["d"][..], [12, 30]), (&["d", "e"], [24, 24])] {
        let owners = ["a", "b", "c"].repeat(40);
        let mut scene = Scene::new(&["b", "c"], &owners, by_count_every(3600));
        for name in added {
            scene.cluster.add_broker(&broker(name));
        }
        let counts = [15, 55].map(|time| {
            scene.run(time);
            scene.count("d")
        });
        assert_eq!(counts, expected);
    }
}

#[test]
fn rolling_restart_pauses_balancing_during_a_crash_loop() {
    let owners = ["a", "b", "c"].repeat(4);
    let mut scene = Scene::new(&["b", "c"], &owners, ByCount::default());
    for _ in 0..2 {
        scene.crash_after("flaky", 10);
        scene.run(90);
    }
    let moves = ["b", "c"].map(|name| {
        scene.cluster.close(&broker(name), seconds(30));
        scene.run(5);
        scene.cluster.add_broker(&broker(name));
        scene.run(20).len()
    });
    assert_eq!(moves, [4, 0]);
}

#[test]
fn crash_loop_does_not_keep_a_new_broker_empty() {
    let mut scene = Scene::new(&["b"], &["a", "b"].repeat(6), ByCount::default());
    for crash in 0..6 {
        if crash == 5 {
            scene.cluster.add_broker(&broker("new"));
        }
        scene.crash_after("flaky", 10);
        scene.run(15);
    }
    assert_eq!(scene.count("new"), 4);
}

/// The flaky broker's sessions lasted about 30 s, including the lease. So it gets nothing for a
/// minute, and has its whole share after three.
#[test]
fn broker_that_kept_crashing_earns_its_share_gradually() {
    let mut scene = Scene::new(&["b"], &["a", "b"].repeat(12), by_count_every(10));
    let lost = [(); 4].map(|()| {
        let lost = scene.crash_after("flaky", 20);
        scene.run(90);
        lost
    });
    assert_eq!(lost, [8, 8, 0, 0]);
    scene.cluster.add_broker(&broker("flaky"));
    scene.run(15);
    let verdict = &scene.balancer.last().unwrap().plan.brokers[&broker("flaky")];
    assert_eq!(verdict.stopped.as_ref().unwrap().rule(), "on_hold");
    let counts = [35, 70, 90].map(|time| {
        scene.run(time);
        scene.count("flaky")
    });
    assert!(matches!(counts, [0, 2..=5, 8]), "{counts:?}");
}

#[test]
fn bundles_are_not_sent_again_to_brokers_that_cannot_open_their_namespace() {
    let owners = ["a", "b", "canary"].repeat(4);
    let mut scene = Scene::new(&["b", "canary"], &owners, by_count_every(10));
    for old in ["a", "b"] {
        let fault = HookFault::fails().in_hook(HookKind::Acquire);
        let fault = fault.for_keys_of(new_namespace()).on_broker(broker(old));
        scene.cluster.break_hooks(fault);
    }
    let new = scene.add_namespace(12, "canary");
    scene.run(100);
    // In these 20 rounds each old broker gets one trial.
    let moves = scene.run(200);
    let mut tried: Vec<_> = moves
        .iter()
        .filter(|transfer| transfer.bundle.overlaps(&new))
        .map(|transfer| transfer.to.as_ref().unwrap().as_str())
        .collect();
    tried.sort_unstable();
    assert_eq!(tried, ["a", "b"], "{moves:?}");
    scene.run(5);
    assert_eq!(
        ["a", "b", "canary"].map(|name| scene.count(name)),
        [6, 6, 12]
    );
}

#[test]
fn unopenable_bundles_do_not_block_other_moves() {
    let mut scene = Scene::new(&["broken"], &["a"; 8], by_count_every(2));
    scene.confine(new_namespace().namespace(), &["broken"], &[]);
    scene
        .cluster
        .break_hooks(HookFault::fails().on_broker(broker("broken")));
    scene.run(10);
    scene.cluster.end_faults();
    let fault = HookFault::fails().for_keys_of(new_namespace());
    scene.cluster.break_hooks(fault);
    scene.add_namespace(16, "broken");
    let before = scene.count("a");
    scene.cluster.add_broker(&broker("new"));
    scene.run(10);
    assert_eq!(scene.count("new"), before / 2);
}

#[test]
fn every_strategy_moves_bundles_off_brokers_that_may_no_longer_have_them() {
    for strategy in Strategy::all().chain([Strategy::Count]) {
        let mut scene = Scene::new(&["b", "c"], &["a", "b", "c"].repeat(2), strategy);
        scene.confine(&namespace(), &["b", "c"], &[]);
        assert_eq!(scene.run(130).len(), 2, "{strategy}");
        assert_eq!(
            ["a", "b", "c"].map(|name| scene.count(name)),
            [0, 3, 3],
            "{strategy}"
        );
    }
}

#[test]
fn every_strategy_returns_bundles_from_a_secondary_once_a_primary_is_back() {
    for strategy in Strategy::all().chain([Strategy::Count]) {
        let mut scene = Scene::new(&[], &["a"; 4], strategy);
        scene.confine(&namespace(), &["primary"], &["a"]);
        assert!(scene.run(70).is_empty(), "{strategy}");
        scene.cluster.add_broker(&broker("primary"));
        scene.run(70);
        assert_eq!(scene.count("primary"), 4, "{strategy}");
    }
}

/// Returns a cluster in which four brokers serve 32 bundles, every further `acquire` has this
/// fault, and four more brokers have just joined.
fn storage_outage(fault: HookFault) -> Scene {
    let owners = ["a", "b", "c", "d"].repeat(8);
    let mut scene = Scene::new(&["b", "c", "d"], &owners, ByCount::default());
    scene.cluster.break_hooks(fault.in_hook(HookKind::Acquire));
    for name in ["e", "f", "g", "h"] {
        scene.cluster.add_broker(&broker(name));
    }
    scene
}

fn unserved(cluster: &SimulatedCluster) -> usize {
    let is_served = |bundle: &BundleId| {
        let mut brokers = cluster.running_brokers();
        brokers.any(|name| cluster.is_mine(name, bundle).is_some())
    };
    (0..32)
        .filter(|index| !is_served(&bundle(*index, 32)))
        .count()
}

#[test]
fn storage_outage_costs_only_the_moves_in_flight() {
    for fault in [HookFault::fails(), HookFault::retries()] {
        let mut scene = storage_outage(fault);
        scene.run(300);
        assert_eq!(unserved(&scene.cluster), 10);

        scene.cluster.end_faults();
        scene.run(200);
        assert_eq!(unserved(&scene.cluster), 0);
        assert!(scene.count("a") < 6, "balancing has resumed");
    }
}
