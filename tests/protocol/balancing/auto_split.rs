//! Splits that a strategy plans. A bundle that stays too big is split, each split ends in a report,
//! and a failed split is retried. Some scenarios follow those of Apache Pulsar's tests of its split
//! manager and scheduler.

use super::scene::*;
use deedbook::balance::{
    BalanceCommand, Balancer, Config, LeaderBalancer, Reported, Schedule, SplitReport, Splitter,
    Switch,
};
use deedbook::ids::Epoch;
use deedbook::planner::split::{self, SplitPlan, Topics};
use deedbook::planner::{
    BrokerLoad, BundleLoad, ClusterLoad, Constraints, Mode, Strategy, Traffic,
};
use deedbook::protocol::{Action, Answer, Refused, Request};
use deedbook::sim::{HookFault, HookKind, Outcome, SimulatedCluster};
use deedbook::state::State;
use std::collections::BTreeMap;

/// What each owner would report if each of its bundles had this message rate, and ten topics.
fn load(cluster: &SimulatedCluster, rate: f64) -> ClusterLoad {
    let bundle_load = BundleLoad {
        short_term: Traffic {
            message_rate_in: rate,
            ..Traffic::default()
        },
        topics: 10,
        ..BundleLoad::default()
    };
    let mut load = ClusterLoad::default();
    for (bundle, row) in cluster.table().rows() {
        if let Some(holder) = row.record.holder() {
            let broker = load.brokers.entry(holder.broker.clone()).or_default();
            broker.bundles.insert(bundle.clone(), Some(bundle_load));
        }
    }
    load
}

fn splitter(hits: u32) -> Splitter {
    Splitter::new(split::Config {
        hits,
        ..split::Config::default()
    })
    .unwrap()
}

fn round(splitter: &mut Splitter, cluster: &SimulatedCluster, rate: f64) -> SplitPlan {
    splitter.round(cluster.table(), load(cluster, rate), Topics::new())
}

/// Sends the due splits through broker `a`, and returns the report of each.
fn execute(splitter: &mut Splitter, cluster: &mut SimulatedCluster) -> Vec<SplitReport> {
    let due = splitter.due();
    let asked: Vec<_> = due
        .iter()
        .map(|order| cluster.ask(&broker("a"), order.request()))
        .collect();
    let ended = due.iter().zip(asked);
    ended
        .map(|(order, ticket)| {
            let answer = wait(cluster, ticket);
            splitter.on_answer(&order.split.bundle, answer).unwrap()
        })
        .collect()
}

fn is_done(report: &SplitReport) -> bool {
    matches!(report.answer, Answer::Done { .. })
}

/// A namespace of two bundles. Both are too big for four rounds and are split, and so on until the
/// bundles are small enough, or the namespace is full.
#[test]
fn oversized_bundle_is_split_until_it_fits() {
    let mut cluster = owned_by(&["a", "b"], &["a", "b"]);
    let mut splitter = splitter(3);
    for _ in 0..3 {
        let plan = round(&mut splitter, &cluster, 50_000.0);
        assert!(plan.splits.is_empty() && plan.whole.len() == 2, "{plan:?}");
    }
    assert_eq!(round(&mut splitter, &cluster, 50_000.0).splits.len(), 2);
    let reports = execute(&mut splitter, &mut cluster);
    assert!(reports.len() == 2 && reports.iter().all(is_done));
    cluster.advance(seconds(1)).unwrap();
    let live = load(&cluster, 0.0).brokers;
    let cut = |side: &str| -> Vec<_> {
        let bundles = live[&broker(side)].bundles.keys();
        bundles.map(|bundle| bundle.range().to_string()).collect()
    };
    assert_eq!(cut("a"), ["0x00000000_0x40000000", "0x40000000_0x80000000"]);
    assert_eq!(cut("b"), ["0x80000000_0xbfffffff", "0xbfffffff_0xffffffff"]);
    // Each child has half of the load, so none is too big, and the plan is empty.
    for _ in 0..9 {
        let plan = round(&mut splitter, &cluster, 25_000.0);
        assert_eq!(plan, SplitPlan::default());
    }
    assert_eq!(splitter.under_way().count(), 0);
}

/// The reports are older than the table, so they still list the deleted parent.
#[test]
fn stale_report_does_not_split_a_bundle_twice() {
    let mut cluster = owned_by(&["a", "b"], &["a"]);
    let mut splitter = splitter(0);
    let old = load(&cluster, 50_000.0);
    let plan = splitter.round(cluster.table(), old.clone(), Topics::new());
    assert_eq!(plan.splits.len(), 1);
    assert!(is_done(&execute(&mut splitter, &mut cluster)[0]));
    let plan = splitter.round(cluster.table(), old, Topics::new());
    assert_eq!(plan, SplitPlan::default());
}

/// A planned split does not apply to a bundle that has changed since.
#[test]
fn planned_split_is_skipped_if_the_bundle_changed() {
    let mut cluster = owned_by(&["a", "b"], &["a"]);
    let mut splitter = splitter(0);
    round(&mut splitter, &cluster, 50_000.0);
    for destination in ["b", "a"] {
        let action = transfer(destination);
        change(&mut cluster, "a", &bundle(0, 1), action);
        cluster.advance(seconds(1)).unwrap();
    }
    let report = &execute(&mut splitter, &mut cluster)[0];
    let stale = matches!(report.answer, Answer::Refused(Refused::StaleVersion { .. }));
    assert!(stale, "{report:?}");
    assert_eq!(owner(&cluster, &bundle(0, 1)).as_deref(), Some("a"));
}

/// Checks that a split which fails with `answer` is reported once, and can be planned again.
fn check_failed_split(answer: Answer) {
    let cluster = owned_by(&["a", "b"], &["a"]);
    let mut splitter = splitter(0);
    round(&mut splitter, &cluster, 50_000.0);
    let due = splitter.due();
    assert_eq!((due.len(), splitter.under_way().count()), (1, 1));
    let parent = &due[0].split.bundle;
    let report = splitter.on_answer(parent, answer).unwrap();
    assert!(!is_done(&report));
    assert_eq!(splitter.under_way().count(), 0);
    assert!(splitter.on_answer(parent, Answer::Closed).is_none(), "once");
    // The bundle is still too big, so the next round retries the split.
    assert_eq!(round(&mut splitter, &cluster, 50_000.0).splits.len(), 1);
}

#[test]
fn split_fails_if_its_append_fails() {
    check_failed_split(Answer::Refused(Refused::NoDestination));
}

#[test]
fn slow_split_times_out() {
    let mut cluster = owned_by(&["a", "b"], &["a"]);
    slow_hooks(&mut cluster, "a", 10_000);
    let mut splitter = splitter(0);
    round(&mut splitter, &cluster, 50_000.0);
    let order = &splitter.due()[0];
    let ticket = cluster.ask_within(&broker("a"), order.request(), Some(seconds(3)));
    let answer = wait(&mut cluster, ticket);
    assert!(matches!(answer, Answer::TimedOut { .. }), "{answer:?}");
    check_failed_split(answer);
}

#[test]
fn superseded_split_fails() {
    check_failed_split(Answer::Superseded { row: None });
}

#[test]
fn close_ends_running_splits() {
    let mut cluster = owned_by(&["a", "b"], &["a"]);
    slow_hooks(&mut cluster, "a", 10_000);
    let mut splitter = splitter(0);
    round(&mut splitter, &cluster, 50_000.0);
    let order = &splitter.due()[0];
    let ticket = cluster.ask(&broker("b"), order.request());
    cluster.advance(seconds(1)).unwrap();
    cluster.close(&broker("b"), seconds(5));
    let limit = seconds(60);
    let ended = cluster.advance_until(limit, |cluster| cluster.outcome(ticket).is_some());
    assert!(ended.unwrap());
    match cluster.outcome(ticket) {
        Some(Outcome::Answered(answer)) => check_failed_split(answer.clone()),
        other => panic!("{other:?}"),
    }
}

#[test]
fn remaining_splits_are_tried_after_a_failure() {
    let cluster = owned_by(&["a", "b"], &["a", "a"]);
    let mut splitter = splitter(0);
    round(&mut splitter, &cluster, 50_000.0);
    let due = splitter.due();
    assert_eq!(due.len(), 2);
    let failed = due.iter().filter_map(|order| {
        let refused = Answer::Refused(Refused::NoDestination);
        splitter.on_answer(&order.split.bundle, refused)
    });
    let failed = failed.filter(|report| !is_done(report)).count();
    assert_eq!(failed, 2);
}

/// While splitting is off or paused, the strategy is not asked, and no round counts.
#[test]
fn disabled_strategy_is_not_called() {
    let cluster = owned_by(&["a", "b"], &["a"]);
    let mut splitter = splitter(1);
    for switch in [Switch::Off, Switch::Paused] {
        splitter.switch(switch);
        for _ in 0..3 {
            assert_eq!(
                round(&mut splitter, &cluster, 50_000.0),
                SplitPlan::default()
            );
        }
    }
    splitter.switch(Switch::On);
    assert!(round(&mut splitter, &cluster, 50_000.0).splits.is_empty());
    assert_eq!(round(&mut splitter, &cluster, 50_000.0).splits.len(), 1);
    splitter.switch(Switch::Paused);
    assert!(splitter.due().is_empty());
    splitter.switch(Switch::On);
    assert_eq!(splitter.due().len(), 1, "planned splits resume");
}

/// Only the owner runs the hook, and what is left of a deleted namespace disturbs nothing.
#[test]
fn recreated_namespace_can_be_split_again() {
    let mut cluster = cluster(&["a", "b"]);
    let parent = bundle(0, 1);
    let strategy = split::SplitStrategy::new(split::Config::default()).unwrap();
    let cuts = strategy.cut(&parent, &[], 1).unwrap();
    assert_eq!(cuts.as_slice(), [0x7fff_ffff]);
    for times in [1, 2] {
        create(&mut cluster, 1);
        change(&mut cluster, "a", &parent, assign("a"));
        cluster.advance(seconds(1)).unwrap();
        let action = Action::Split { cuts: cuts.clone() };
        let answer = change(&mut cluster, "b", &parent, action);
        assert!(matches!(answer, Answer::Done { .. }), "{answer:?}");
        cluster.advance(seconds(1)).unwrap();
        let live = cluster.table().rows();
        let live = live.filter(|(bundle, _)| state(&cluster, bundle) == State::Owned);
        assert_eq!(live.count(), 2);
        let hooks = hooks(&cluster, &parent);
        let splits = hooks.iter().filter(|(hook, _)| hook.contains("split"));
        assert_eq!(splits.count(), times);
        assert!(
            hooks.iter().all(|(hook, _)| hook.starts_with("a ")),
            "{hooks:?}"
        );
        let delete = Request::DeleteNamespace {
            namespace: namespace(),
            expected: None,
        };
        let answer = answer_of(&mut cluster, delete);
        assert!(matches!(answer, Answer::Done { .. }), "{answer:?}");
        cluster.advance(seconds(1)).unwrap();
    }
}

fn answer_of(cluster: &mut SimulatedCluster, request: Request) -> Answer {
    answer(cluster, "a", request)
}

/// In the leader's rounds one bundle is split or moved, never both at once, and each ends in a
/// report of its own.
#[test]
fn leader_splits_in_its_rounds() {
    let mut cluster = owned_by(&["a", "b"], &["a", "a", "a"]);
    let shedder = Strategy::Overload.settings(Mode::Safe).build().unwrap();
    let balancer = Balancer::new(shedder, Config::default());
    let mut rounds = LeaderBalancer::new(balancer, Schedule::default()).splitting(splitter(0));
    rounds.lead(cluster.now(), Some(Epoch::new(1)));
    let mut reported = load(&cluster, 10_000.0);
    let hot = reported.brokers.get_mut(&broker("a")).unwrap();
    // One bundle is too big, and the broker is overloaded. Without the split, that bundle would
    // move.
    for (index, rate) in [50_000.0, 10_000.0, 10_000.0].into_iter().enumerate() {
        let entry = hot.bundles.get_mut(&bundle(index, 3)).unwrap();
        entry.as_mut().unwrap().short_term.message_rate_in = rate;
    }
    hot.traffic.message_rate_in = 70_000.0;
    hot.cpu = Some(deedbook::planner::Resource::new(95.0, 100.0));
    let idle = BrokerLoad {
        cpu: Some(deedbook::planner::Resource::new(5.0, 100.0)),
        ..BrokerLoad::default()
    };
    reported.brokers.insert(broker("b"), idle);
    let reports = |load: &ClusterLoad, cluster: &SimulatedCluster| -> Vec<Reported> {
        let brokers = load.brokers.clone().into_iter();
        brokers
            .map(|(broker, load)| Reported {
                broker,
                load,
                at: cluster.now(),
            })
            .collect()
    };
    let view = rounds.look(
        cluster.now(),
        cluster.table(),
        reports(&reported, &cluster),
        |_| true,
    );
    let plan = rounds.plan(&view, &Constraints::default());
    rounds.begin(cluster.now(), cluster.table(), view, plan);
    assert_eq!(rounds.last().unwrap().splits.splits.len(), 1);
    let due = rounds.due();
    let mut kinds = BTreeMap::new();
    for order in &due {
        let is_split = matches!(order, BalanceCommand::Split(_));
        assert!(kinds.insert(order.bundle().clone(), is_split).is_none());
    }
    assert!(kinds[&bundle(0, 3)]);
    assert!(kinds.values().any(|is_split| !is_split), "{due:?}");
    // Until the split ends, its bundle is in no other round.
    let view = rounds.look(
        cluster.now(),
        cluster.table(),
        reports(&reported, &cluster),
        |_| true,
    );
    let considered = &view.load.brokers[&broker("a")].bundles;
    assert!(!considered.contains_key(&bundle(0, 3)));
    for order in &due {
        let ticket = cluster.ask(&broker("a"), order.request());
        let answer = wait(&mut cluster, ticket);
        rounds.on_answer(cluster.now(), order.bundle(), answer);
    }
    assert!(rounds.split_reports().all(is_done));
    assert_eq!(rounds.split_reports().count(), 1);
    assert_eq!(rounds.reports().count(), due.len() - 1);
    assert_eq!(state(&cluster, &bundle(0, 3)), State::Deleted);
}

#[test]
fn splitting_stops_while_storage_opens_no_children() {
    let mut cluster = owned_by(&["a", "b"], &["a"; 16]);
    cluster.break_hooks(HookFault::fails().in_hook(HookKind::Acquire));
    let mut splitter = splitter(0);
    assert_eq!(round(&mut splitter, &cluster, 50_000.0).splits.len(), 10);
    execute(&mut splitter, &mut cluster);
    cluster.advance(seconds(30)).unwrap();
    assert_eq!(round(&mut splitter, &cluster, 50_000.0).splits.len(), 0);

    cluster.end_faults();
    cluster.advance(seconds(30)).unwrap();
    assert_eq!(round(&mut splitter, &cluster, 50_000.0).splits.len(), 10);
}
