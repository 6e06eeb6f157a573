//! Offers that make no progress: hung prepares block nothing, and slow ones complete.

use super::scene::*;
use crate::leader_loop::Input;
use crate::support::cases::selected;
use deedbook::balance::{Balancer, Config, LeaderBalancer, Schedule};
use deedbook::planner::{AvoidReason, Mode, Strategy};
use deedbook::protocol::{self, Ticket};
use deedbook::sim::{HookFault, HookKind, Outcome, SimulatedCluster};
use deedbook::{BrokerId, BundleId};

/// A cluster in which no prepare has run yet, balanced by count without waiting for the moves.
struct Scene {
    cluster: SimulatedCluster,
    balancer: LeaderBalancer,
    asked: Vec<(Ticket, BundleId)>,
    /// The most offers that the table has had at once.
    offers_max: usize,
}

impl Scene {
    /// Starts the brokers `a`, `b`, ... with `counts` bundles each.
    fn new(counts: &[usize], limits: Config) -> Self {
        Self::with_config(config(), counts, limits)
    }

    fn with_config(config: protocol::Config, counts: &[usize], limits: Config) -> Self {
        let names = &["a", "b", "c", "d", "e"][..counts.len()];
        let owners = names
            .iter()
            .zip(counts)
            .flat_map(|(name, n)| vec![*name; *n]);
        let cluster = cluster_with(SimulatedCluster::builder(1).rules(2).config(config), names);
        let shedder = Strategy::Count.settings(Mode::Safe).build().unwrap();
        Self {
            cluster: own(cluster, &owners.collect::<Vec<_>>()),
            balancer: LeaderBalancer::new(Balancer::new(shedder, limits), Schedule::default()),
            asked: Vec::new(),
            offers_max: 0,
        }
    }

    fn balance_for(&mut self, minutes: u64) {
        let cluster = &mut self.cluster;
        let balancer = &mut self.balancer;
        let leader = broker(&leader(cluster).unwrap());
        for _ in 0..minutes * 12 {
            let now = cluster.clock_of(&leader).unwrap();
            self.asked.retain(|(ticket, bundle)| {
                let Some(Outcome::Answered(answer)) = cluster.outcome(*ticket) else {
                    return true;
                };
                balancer.on_answer(now, bundle, answer.clone());
                false
            });
            balancer.run(now, &Input(cluster.protocol(&leader).unwrap(), Vec::new()));
            for command in balancer.due() {
                let ticket = cluster.ask(&leader, command.request());
                self.asked.push((ticket, command.bundle().clone()));
            }
            let watch = |cluster: &SimulatedCluster| {
                self.offers_max = self.offers_max.max(cluster.table().offers().count());
                false
            };
            cluster.advance_until(seconds(5), watch).unwrap();
        }
    }

    /// Makes `prepare` hang on `c`, and has the leader offer it some of `parts` bundles of `a`.
    fn stall_offers_to_c(&mut self, offers: usize, parts: u32) {
        let cluster = &mut self.cluster;
        hang(cluster, &["c"]);
        let leader = broker(&leader(cluster).unwrap());
        for index in 0..offers {
            let request = request(&bundle(index, parts), transfer("c"));
            cluster.ask_within(&leader, request, Some(seconds(3600)));
        }
        cluster.advance(seconds(9 * 60)).unwrap();
    }

    fn counts(&self) -> Vec<usize> {
        let count = |name| self.cluster.protocol(name).unwrap().held().count();
        self.cluster.running_brokers().map(count).collect()
    }

    fn avoided(&self) -> Vec<(BrokerId, AvoidReason)> {
        let now = self.cluster.clock_of(&broker("a")).unwrap();
        let avoided = self.cluster.protocol(&broker("a")).unwrap().avoided(now);
        avoided
            .into_iter()
            .map(|(a, avoided)| (a, avoided.fault))
            .collect()
    }

    /// The number of completed moves.
    fn moves(&self) -> u64 {
        let protocol = |name| self.cluster.protocol(name).unwrap();
        let hooks = self.cluster.running_brokers().map(protocol);
        let releases = hooks.filter_map(|protocol| protocol.counters().hooks.get("release"));
        releases.map(|times| times.count).sum()
    }
}

fn hang(cluster: &mut SimulatedCluster, names: &[&str]) {
    for name in names {
        let fault = HookFault::hangs().in_hook(HookKind::Prepare);
        cluster.break_hooks(fault.on_broker(broker(name)));
    }
}

fn slow(minutes: u64) -> HookFault {
    HookFault::takes(seconds(60 * minutes)).in_hook(HookKind::Prepare)
}

/// The only planned moves go to `c`, so no other prepare shows how long one should take.
#[test]
fn first_prepare_of_a_cluster_counts_as_hung_after_eight_minutes() {
    let mut scene = Scene::new(&[24, 12, 0], Config::default());
    hang(&mut scene.cluster, &["c"]);
    scene.balance_for(7);
    assert_eq!(scene.avoided(), []);
    scene.balance_for(4);
    assert_eq!(scene.avoided(), [(broker("c"), AvoidReason::PrepareHangs)]);
    assert_eq!(scene.counts(), [18, 18, 0]);
}

/// Eight moves would do. One more tests whether `b` is quicker, and one more compensates for it.
#[test]
#[ignore = "slow; part of scripts/verify slow"]
fn prepares_of_half_an_hour_cause_at_most_two_extra_moves() {
    let mut scene = Scene::new(&[16, 8, 0], Config::default());
    scene.cluster.break_hooks(slow(30));
    scene.balance_for(31);
    assert_eq!(scene.counts()[2], 8);
    scene.balance_for(45);
    assert_eq!(scene.counts(), [8, 8, 8]);
    assert!(scene.moves() <= 10, "{}", scene.moves());
}

#[test]
fn one_slow_broker_causes_no_extra_moves() {
    let mut scene = Scene::new(&[24, 24, 0, 0], Config::default());
    scene.cluster.break_hooks(slow(5).on_broker(broker("d")));
    scene.balance_for(25);
    assert_eq!((scene.counts(), scene.moves()), (vec![12; 4], 24));
}

#[test]
fn offers_to_a_hung_broker_obey_the_limits_and_yield_to_other_moves() {
    for (total, each, offers_max) in [(1, 9, 1), (4, 9, 4), (9, 1, 2)] {
        let mut limits = Config::default();
        (limits.moves_at_once_max, limits.moves_per_broker_max) = (total, each);
        let mut scene = Scene::new(&[12, 12, 0, 0], limits);
        hang(&mut scene.cluster, &["d"]);
        scene.balance_for(20);
        assert_eq!(
            (scene.counts(), scene.offers_max),
            (vec![8, 8, 8, 0], offers_max)
        );
    }
}

#[test]
fn offer_to_a_hung_broker_does_not_keep_it_from_shedding() {
    let mut limits = Config::default();
    limits.moves_per_broker_max = 1;
    let mut scene = Scene::new(&[4, 0, 8], limits);
    scene.stall_offers_to_c(1, 12);
    scene.balance_for(3);
    assert_eq!(scene.counts(), [4, 4, 4]);
}

#[test]
fn offer_is_not_withdrawn_for_a_move_that_cannot_start() {
    for (total, each) in [(0, 9), (9, 0)] {
        let mut limits = Config::default();
        (limits.moves_at_once_max, limits.moves_per_broker_max) = (total, each);
        let mut scene = Scene::new(&[8, 0, 0], limits);
        scene.stall_offers_to_c(2, 8);
        scene.balance_for(1);
        assert_eq!(scene.cluster.table().offers().count(), 2);
    }
}

/// The two stalled transfers reach the leader's `waiting_max`, so it refuses further commands.
#[test]
fn refused_withdrawal_is_repeated_only_in_the_next_round() {
    let mut config = config();
    let mut limits = Config::default();
    (config.waiting_max, limits.moves_at_once_max) = (2, 2);
    let mut scene = Scene::with_config(config, &[8, 0, 0], limits);
    scene.stall_offers_to_c(2, 8);
    scene.balance_for(1);
    let leader = broker(&leader(&scene.cluster).unwrap());
    let counters = scene.cluster.protocol(&leader).unwrap().counters();
    assert_eq!(counters.commands["refused"], 1);
}

#[test]
fn drain_finds_the_only_working_broker() {
    for working in ["b", "c", "d", "e"] {
        let mut scene = Scene::new(&[1, 0, 0, 0, 0], Config::default());
        let mut hung = vec!["b", "c", "d", "e"];
        hung.retain(|name| *name != working);
        hang(&mut scene.cluster, &hung);
        drain_a(&mut scene.cluster);
        // The offers get one, two and four minutes.
        until_owned(&mut scene.cluster, seconds(450), &bundle(0, 1), working);
    }
}

#[test]
fn drain_completes_if_every_prepare_is_slow() {
    for (bundles, minutes) in selected([(1, 30), (8, 25)]) {
        let mut scene = Scene::new(&[bundles, 0, 0], Config::default());
        scene.cluster.break_hooks(slow(10));
        drain_a(&mut scene.cluster);
        scene.cluster.advance(seconds(60 * minutes)).unwrap();
        assert_eq!(scene.counts()[0], 0);
    }
}
