//! The leader's loop: rounds when they are due, fresh reports only, moves within the limits, and a
//! report of each move.

use super::scene::*;
use deedbook::balance::{
    BalanceCommand, Balancer, Config, LeaderBalancer, RecentMoves, Reported, Schedule, Switch,
    Transfer,
};
use deedbook::clock::Tick;
use deedbook::ids::{BrokerId, BundleId, Epoch, Position};
use deedbook::log::{Payload, TailItem};
use deedbook::planner::{
    BrokerLoad, ClusterLoad, Constraints, Move, Plan, Shedder, Traffic, Unload,
};
use deedbook::protocol::{Action, Answer, Refused};
use deedbook::sim::{Outcome, SimulatedCluster};
use deedbook::state::State;
use deedbook::table::Table;
use std::collections::BTreeSet;

const BROKERS: [&str; 3] = ["a:1", "b:1", "c:1"];

/// A strategy that moves every bundle of `a` to `b` and `c` in turn, and remembers the number of
/// its rounds.
#[derive(Clone, Debug, Default)]
struct MoveAllFromA {
    rounds: usize,
}

impl Shedder for MoveAllFromA {
    fn plan(&mut self, load: &ClusterLoad, _: &Constraints) -> Plan {
        self.rounds += 1;
        let a = broker("a:1");
        let Some(reported) = load.brokers.get(&a) else {
            return Plan::default();
        };
        let bundles = reported.bundles.keys();
        let free = bundles.filter(|bundle| !load.recently_moved.contains(*bundle));
        let others: Vec<&BrokerId> = load.brokers.keys().filter(|name| **name != a).collect();
        let moves = free.zip(others.into_iter().cycle());
        let moves = moves.map(|(bundle, to)| Move {
            bundle: bundle.clone(),
            from: a.clone(),
            to: to.clone(),
            load: Traffic::default(),
            from_score_after: self.rounds as f64,
            to_score_after: 0.0,
        });
        Plan {
            moves: moves.collect(),
            ..Plan::default()
        }
    }
}

fn rounds(configure: impl FnOnce(&mut Config)) -> LeaderBalancer {
    let mut config = Config::default();
    configure(&mut config);
    let shedder = Box::new(MoveAllFromA::default());
    let balancer = Balancer::new(shedder, config);
    LeaderBalancer::new(balancer, Schedule::default())
}

/// Returns a cluster in which `a` owns this many bundles.
fn scene(count: usize) -> SimulatedCluster {
    own(cluster(&BROKERS), &vec!["a:1"; count])
}

/// Returns a report for each broker, which lists the bundles that it holds in the table.
fn reports(cluster: &SimulatedCluster) -> Vec<Reported> {
    let report = |name: &&str| {
        let rows = cluster.table().rows();
        let own = rows.filter(|(_, row)| {
            row.record
                .holder()
                .is_some_and(|holder| holder.broker == broker(name))
        });
        Reported {
            broker: broker(name),
            load: BrokerLoad {
                bundles: own.map(|(bundle, _)| (bundle.clone(), None)).collect(),
                ..BrokerLoad::default()
            },
            at: cluster.now(),
        }
    };
    BROKERS.iter().map(report).collect()
}

fn lead(rounds: &mut LeaderBalancer, cluster: &SimulatedCluster, epoch: u64) {
    rounds.lead(cluster.now(), Some(Epoch::new(epoch)));
}

/// Plans a round by these reports.
fn round(rounds: &mut LeaderBalancer, cluster: &SimulatedCluster, reports: Vec<Reported>) -> Plan {
    let view = rounds.look(cluster.now(), cluster.table(), reports, |_| true);
    let plan = rounds.plan(&view, &Constraints::default());
    rounds.begin(cluster.now(), cluster.table(), view, plan.clone());
    plan
}

/// Carries out these commands through the protocol of `a`.
fn execute(rounds: &mut LeaderBalancer, cluster: &mut SimulatedCluster, due: &[BalanceCommand]) {
    for order in due {
        let ticket = cluster.ask(&broker("a:1"), order.request());
        let answer = wait(cluster, ticket);
        assert_eq!(
            cluster.outcome(ticket),
            Some(&Outcome::Answered(answer.clone()))
        );
        rounds.on_answer(cluster.now(), order.bundle(), answer);
    }
}

fn bundles(plan: &Plan) -> BTreeSet<BundleId> {
    plan.moves
        .iter()
        .map(|planned| planned.bundle.clone())
        .collect()
}

#[test]
fn leader_plans_immediately_and_then_periodically() {
    let mut rounds = rounds(|_| {});
    assert!(!rounds.is_due(Tick::from_nanos(u64::MAX)));
    assert_eq!(rounds.next_wake(), None);

    let cluster = scene(2);
    lead(&mut rounds, &cluster, 1);
    assert!(rounds.is_due(cluster.now()));
    round(&mut rounds, &cluster, reports(&cluster));
    let next = cluster.now().after(seconds(60));
    assert_eq!(rounds.next_wake(), Some(next));
    assert!(!rounds.is_due(cluster.now().after(seconds(59))));
    assert!(rounds.is_due(next));

    // Leading again in an unchanged epoch starts no round.
    lead(&mut rounds, &cluster, 1);
    assert!(!rounds.is_due(cluster.now()));
    rounds.lead(cluster.now(), None);
    assert!(!rounds.is_due(next));
    assert_eq!(rounds.due(), [], "a former leader starts no planned move");
}

#[test]
fn planned_moves_are_executed_and_reported() {
    let mut cluster = scene(2);
    let mut rounds = rounds(|_| {});
    lead(&mut rounds, &cluster, 1);
    let plan = round(&mut rounds, &cluster, reports(&cluster));
    assert_eq!(plan.moves.len(), 2);
    let due = rounds.due();
    assert_eq!(rounds.under_way().count(), 2);
    execute(&mut rounds, &mut cluster, &due);
    assert_eq!(owner(&cluster, &bundle(0, 2)).as_deref(), Some("b:1"));
    assert_eq!(owner(&cluster, &bundle(1, 2)).as_deref(), Some("c:1"));
    assert_eq!(rounds.under_way().count(), 0);
    let answers: Vec<&Answer> = rounds.reports().map(|report| &report.answer).collect();
    assert!(
        matches!(answers[..], [Answer::Done { .. }, Answer::Done { .. }]),
        "{answers:?}"
    );
}

#[test]
fn stale_reports_and_leaving_brokers_are_excluded() {
    let mut cluster = scene(2);
    let old = reports(&cluster);
    cluster.advance(seconds(181)).unwrap();
    let mut all = reports(&cluster);
    all[1] = old[1].clone();
    let mut rounds = rounds(|_| {});
    lead(&mut rounds, &cluster, 1);
    let now = cluster.now();
    let is_candidate = |name: &BrokerId| *name != broker("c:1");
    let view = rounds.look(now, cluster.table(), all, is_candidate);
    assert_eq!(view.stale, [broker("b:1")]);
    assert_eq!(view.leaving, [broker("c:1")]);
    assert_eq!(view.load.brokers.len(), 1);
    assert_eq!(
        rounds.plan(&view, &Constraints::default()).moves,
        [],
        "there is nobody to move to"
    );

    // A report of exactly the maximum age is used.
    let mut edge = reports(&cluster);
    edge[1].at = Tick::from_nanos(edge[1].at.nanos() - 180 * 1_000_000_000);
    let view = rounds.look(now, cluster.table(), edge, |_| true);
    assert_eq!(view.stale, []);
}

#[test]
fn moves_obey_the_round_cluster_and_broker_limits() {
    let mut cluster = scene(8);
    let mut rounds = rounds(|config| {
        config.moves_per_round_max = 6;
        config.moves_at_once_max = 4;
        config.moves_per_broker_max = 3;
    });
    lead(&mut rounds, &cluster, 1);
    let plan = round(&mut rounds, &cluster, reports(&cluster));
    assert_eq!(plan.moves.len(), 8);
    // All moves have the same source, `a`.
    let due = rounds.due();
    assert_eq!(due.len(), 3);
    assert_eq!(rounds.due(), []);
    execute(&mut rounds, &mut cluster, &due[..1]);
    assert_eq!(rounds.under_way().count(), 2);
    let next = rounds.due();
    assert_eq!(next.len(), 1, "a finished move frees one slot");
    execute(&mut rounds, &mut cluster, &due[1..]);
    execute(&mut rounds, &mut cluster, &next);
    let rest = rounds.due();
    execute(&mut rounds, &mut cluster, &rest);
    assert_eq!(
        rounds.reports().count(),
        6,
        "no more than a round may begin"
    );
    assert_eq!(rounds.planned(), 0);
}

#[test]
fn moved_bundle_stays_during_the_cool_down() {
    let mut cluster = scene(1);
    let mut rounds = rounds(|config| config.cool_down = seconds(600));
    lead(&mut rounds, &cluster, 1);
    round(&mut rounds, &cluster, reports(&cluster));
    let due = rounds.due();
    execute(&mut rounds, &mut cluster, &due);
    let moved = cluster.now();
    cluster.advance(seconds(1)).unwrap();
    // A user moves it back.
    let action = transfer("a:1");
    let back = change(&mut cluster, "b:1", &bundle(0, 1), action);
    assert!(matches!(back, Answer::Done { .. }), "{back:?}");
    cluster.advance(seconds(60)).unwrap();
    let plan = round(&mut rounds, &cluster, reports(&cluster));
    assert_eq!(plan.moves, []);
    let rest = seconds(601) - cluster.now().since(moved);
    cluster.advance(rest).unwrap();
    let plan = round(&mut rounds, &cluster, reports(&cluster));
    assert_eq!(bundles(&plan), [bundle(0, 1)].into());
}

/// A strategy may wait after a move, or for a newer report, so it gets both times.
#[test]
fn round_input_has_report_age_and_time_since_unload() {
    let mut cluster = scene(1);
    let mut rounds = rounds(|_| {});
    lead(&mut rounds, &cluster, 1);
    round(&mut rounds, &cluster, reports(&cluster));
    let due = rounds.due();
    execute(&mut rounds, &mut cluster, &due);
    cluster.advance(seconds(100)).unwrap();
    let reports = reports(&cluster);
    cluster.advance(seconds(30)).unwrap();
    let view = rounds.look(cluster.now(), cluster.table(), reports, |_| true);
    let found = |name| {
        let load = &view.load.brokers[&broker(name)];
        (load.age, load.since_unload)
    };
    assert_eq!(found("a:1"), (seconds(30), Some(seconds(100))));
    assert_eq!(found("b:1"), (seconds(30), None));
}

#[test]
fn planned_move_is_refused_if_the_bundle_changed() {
    let mut cluster = scene(1);
    let mut rounds = rounds(|_| {});
    lead(&mut rounds, &cluster, 1);
    round(&mut rounds, &cluster, reports(&cluster));
    for destination in ["c:1", "a:1"] {
        let action = transfer(destination);
        change(&mut cluster, "a:1", &bundle(0, 1), action);
        cluster.advance(seconds(1)).unwrap();
    }
    let due = rounds.due();
    execute(&mut rounds, &mut cluster, &due);
    let report = rounds.reports().next().unwrap();
    let stale = |answer: &Answer| matches!(answer, Answer::Refused(Refused::StaleVersion { .. }));
    assert!(stale(&report.answer), "{report:?}");
    assert_eq!(owner(&cluster, &bundle(0, 1)).as_deref(), Some("a:1"));
    // The planned move did not happen, so the bundle has no cool-down.
    let plan = round(&mut rounds, &cluster, reports(&cluster));
    assert_eq!(bundles(&plan), [bundle(0, 1)].into());
}

#[test]
fn outdated_report_does_not_move_a_bundle_twice() {
    let mut cluster = scene(2);
    let before = reports(&cluster);
    change(&mut cluster, "a:1", &bundle(0, 2), transfer("b:1"));
    cluster.advance(seconds(1)).unwrap();
    let mut rounds = rounds(|_| {});
    lead(&mut rounds, &cluster, 1);
    let plan = round(&mut rounds, &cluster, before);
    assert_eq!(bundles(&plan), [bundle(1, 2)].into());
}

#[test]
fn pause_keeps_the_plan_and_switch_off_drops_it() {
    let cluster = scene(4);
    let mut rounds = rounds(|config| config.moves_at_once_max = 1);
    lead(&mut rounds, &cluster, 1);
    round(&mut rounds, &cluster, reports(&cluster));
    let first = rounds.due();
    assert_eq!(first.len(), 1);
    rounds.switch(Switch::Paused);
    let late = cluster.now().after(seconds(3600));
    assert!(!rounds.is_due(late));
    let refused = Answer::Refused(Refused::NoDestination);
    rounds.on_answer(cluster.now(), first[0].bundle(), refused);
    assert_eq!(
        rounds.reports().count(),
        1,
        "a move in flight is still reported"
    );
    assert_eq!(rounds.due(), []);
    assert_eq!(rounds.planned(), 3);
    rounds.switch(Switch::On);
    assert_eq!(rounds.due().len(), 1, "planned moves resume");
    rounds.switch(Switch::Off);
    assert_eq!(rounds.planned(), 0);
    assert_eq!(rounds.next_wake(), None);
    rounds.switch(Switch::On);
    assert!(rounds.is_due(late));
}

#[test]
fn dry_run_plans_like_the_next_round_and_changes_nothing() {
    let cluster = scene(3);
    let mut rounds = rounds(|_| {});
    // A broker that does not lead can make a dry run too.
    let view = rounds.look(cluster.now(), cluster.table(), reports(&cluster), |_| true);
    let free = Constraints::default();
    let dry_run = rounds.rehearse(&view, &free);
    assert_eq!(dry_run, rounds.rehearse(&view, &free));
    assert_eq!((rounds.planned(), rounds.due().len()), (0, 0));
    assert!(rounds.last().is_none());
    lead(&mut rounds, &cluster, 1);
    // The plan has the number of the strategy's round: still the first one.
    assert_eq!(round(&mut rounds, &cluster, reports(&cluster)), dry_run);
    assert_eq!(dry_run.moves[0].from_score_after, 1.0);
}

#[test]
fn new_epoch_resets_the_strategy() {
    let cluster = scene(3);
    let mut rounds = rounds(|_| {});
    for (epoch, expected) in [(1, 1.0), (1, 2.0), (2, 1.0)] {
        lead(&mut rounds, &cluster, epoch);
        let plan = round(&mut rounds, &cluster, reports(&cluster));
        assert_eq!(plan.moves[0].from_score_after, expected);
        assert_eq!(rounds.last().unwrap().epoch, Epoch::new(epoch));
    }
}

/// A strategy that unloads one bundle from `a` without a destination.
#[derive(Clone, Debug)]
struct UnloadFromA;

impl Shedder for UnloadFromA {
    fn plan(&mut self, load: &ClusterLoad, _: &Constraints) -> Plan {
        let a = broker("a:1");
        let bundles = load.brokers.get(&a).into_iter();
        let bundles = bundles.flat_map(|reported| reported.bundles.keys());
        let unload = |bundle: &BundleId| Unload {
            bundle: bundle.clone(),
            from: a.clone(),
            load: Traffic::default(),
        };
        Plan {
            unloads: bundles.take(1).map(unload).collect(),
            ..Plan::default()
        }
    }
}

#[test]
fn unloaded_bundle_is_placed_by_the_next_lookup() {
    let mut cluster = scene(2);
    let balancer = Balancer::new(Box::new(UnloadFromA), Config::default());
    let mut rounds = LeaderBalancer::new(balancer, Schedule::default());
    lead(&mut rounds, &cluster, 1);
    round(&mut rounds, &cluster, reports(&cluster));
    let due = rounds.due();
    assert_eq!(due.len(), 1);
    let [
        BalanceCommand::Move(Transfer {
            bundle: moved, to, ..
        }),
    ] = &due[..]
    else {
        panic!("{due:?}");
    };
    assert_eq!((moved, to), (&bundle(0, 2), &None));
    execute(&mut rounds, &mut cluster, &due);
    assert_eq!(state(&cluster, &bundle(0, 2)), State::Free);
    let report = rounds.reports().next().unwrap();
    assert!(matches!(report.answer, Answer::Done { .. }), "{report:?}");
    assert_eq!(rounds.moves().get("done"), Some(&1));

    let ticket = locate(&mut cluster, "b:1", &bundle(0, 2));
    wait(&mut cluster, ticket);
    cluster.advance(seconds(1)).unwrap();
    assert!(owner(&cluster, &bundle(0, 2)).is_some());
}

/// Follows the log like every broker, and records the moves in it.
fn follow(cluster: &SimulatedCluster, recent: &mut RecentMoves) {
    let leader = cluster.members().leader().unwrap().session;
    let mut table = Table::default();
    let mut tail = cluster.log().tail(Position::ZERO.next()).unwrap();
    while let Some(item) = tail.poll().unwrap() {
        if let TailItem::Payload {
            position,
            payload: Payload::Entry(entry),
        } = item
        {
            table.apply(position, &entry).unwrap();
            recent.note(cluster.now(), Some(leader), position, &entry, &table);
        } else if let TailItem::Payload { position, .. } = item {
            table.skip(position);
        }
    }
}

/// A strategy that knows only of its own moves would move the same bundle again.
#[test]
fn cool_down_survives_a_change_of_leader() {
    let mut cluster = scene(3);
    let first = leader(&cluster).unwrap();
    let others = BROKERS.iter().filter(|name| **name != first);
    let other = *others.collect::<Vec<_>>()[1];
    // The leader moves one bundle, a user of another broker moves a second one.
    change(&mut cluster, &first, &bundle(0, 3), transfer("b:1"));
    cluster.advance(seconds(1)).unwrap();
    change(&mut cluster, &first, &bundle(0, 3), transfer("a:1"));
    change(&mut cluster, other, &bundle(1, 3), transfer("b:1"));
    cluster.advance(seconds(1)).unwrap();
    change(&mut cluster, other, &bundle(1, 3), transfer("a:1"));
    cluster.advance(seconds(1)).unwrap();

    let mut rounds = rounds(|config| config.cool_down = seconds(600));
    let mut recent = RecentMoves::new(rounds.cool_down());
    follow(&cluster, &mut recent);
    lead(&mut rounds, &cluster, 2);
    let from: Vec<_> = recent.moved().map(|(_, gone)| gone.from.clone()).collect();
    assert_eq!(from, [broker("b:1")], "the last source");
    rounds.note_moved(&recent);
    let plan = round(&mut rounds, &cluster, reports(&cluster));
    assert_eq!(bundles(&plan), [bundle(1, 3), bundle(2, 3)].into());
    cluster.advance(seconds(601)).unwrap();
    let plan = round(&mut rounds, &cluster, reports(&cluster));
    assert_eq!(plan.moves.len(), 3, "it has cooled down");
}

/// The leader probes the children of a split that it asked for, and accepts the offers of a drain.
#[test]
fn splits_and_drains_do_not_count_as_moves_of_the_leader() {
    let mut cluster = cluster(&["a:1"]);
    cluster.add_broker(&broker("b:1"));
    cluster.advance(seconds(1)).unwrap();
    let mut cluster = own(cluster, &["b:1"]);
    let whole = bundle(0, 1);
    let mut recent = RecentMoves::new(seconds(600));
    let cuts = halves(&whole);
    change(&mut cluster, "a:1", &whole, Action::Split { cuts });
    cluster.close(&broker("b:1"), seconds(30));
    cluster.advance(seconds(5)).unwrap();
    assert_eq!(cluster.protocol(&broker("a:1")).unwrap().held().count(), 2);
    follow(&cluster, &mut recent);
    assert_eq!(recent.moved().count(), 0);
}
