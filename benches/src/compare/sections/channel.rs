//! Brokers in one process, from a command to its end. Their hooks do nothing, and the log is in
//! memory or in files.

use super::log::{LIMIT, MANY, durable_groups};
use crate::compare::brokers::{Brokers, LIMIT_OF_ALL, Operation, Store, Workload, run};
use crate::compare::{Bound, Case, Goal, Section, Setting, Stopwatch, Subject, corpus};
use deedbook::log::file::Durability;
use deedbook::state::RULES_VERSION;
use std::time::Duration;

pub(super) const SECTION: Section = Section {
    name: "channel",
    what: "brokers in one process, from a command to its end",
    cases,
};

const BUNDLES_PER_NAMESPACE: usize = 10_000;

const TRANSFER: &str = "transfer";

fn cases(setting: &Setting) -> Vec<Case> {
    let soon = Store::Files(Durability::Interval(Duration::from_millis(10)));
    let always = Store::Files(Durability::Always);
    let mut durable = operations(setting, always, MANY);
    durable.subjects.push(durable_groups(setting));
    durable.goals.push(Goal {
        figure: "rate",
        of: TRANSFER,
        to: LIMIT,
        bound: Bound::AtLeast(0.15),
    });
    vec![
        durable,
        operations(setting, soon, MANY),
        operations(setting, Store::Memory, 1),
        failover(setting),
        lookups(setting),
    ]
}

fn operations(setting: &Setting, store: Store, in_flight: usize) -> Case {
    let bundles = setting.count(10_000, 20);
    let subject = |name, operation, rules| {
        let setting = setting.clone();
        Subject::new(name, move || {
            let brokers = Brokers::start(&setting, store, rules);
            let brokers = brokers.with_bundles(bundles, BUNDLES_PER_NAMESPACE);
            if operation != Operation::Assign {
                brokers.give_all_to(1);
            }
            let commands = brokers.bundles.iter();
            let commands = commands.map(|bundle| brokers.command(operation, bundle));
            run(commands, in_flight)
        })
    };
    let place = match store {
        Store::Memory => "the log in memory",
        Store::Files(Durability::Always) => "the log in files, synced each time",
        Store::Files(_) => "the log in files, synced after 10 ms",
    };
    let how = match in_flight {
        1 => "one at a time".to_owned(),
        many => format!("{many} in flight"),
    };
    Case {
        name: format!("{how}, {place} ({bundles} bundles)"),
        subjects: vec![
            subject(TRANSFER, Operation::Transfer, RULES_VERSION),
            subject("transfer, protocol version 1", Operation::Transfer, 1),
            subject("assign", Operation::Assign, RULES_VERSION),
            subject("unload", Operation::Unload, RULES_VERSION),
            subject("split", Operation::Split, RULES_VERSION),
        ],
        goals: Vec::new(),
    }
}

/// How long the bundles of a dead broker have no owner, from the end of its session.
fn failover(setting: &Setting) -> Case {
    let bundles = setting.count(corpus::BUNDLE_COUNT, 20);
    let setting = setting.clone();
    Case {
        name: format!("a broker with {bundles} bundles dies"),
        subjects: vec![Subject::new("until all are owned again", move || {
            let brokers = Brokers::start(&setting, Store::Memory, RULES_VERSION);
            let brokers = brokers.with_bundles(bundles, BUNDLES_PER_NAMESPACE);
            let mut takeover = brokers.prepare(Workload::Takeover, MANY);
            let watch = takeover();
            vec![watch.time("time"), watch.rate("rate", bundles)]
        })],
        goals: Vec::new(),
    }
}

/// How long many lookups of one bundle without an owner take.
fn lookups(setting: &Setting) -> Case {
    let count = setting.count(1000, 20);
    let setting = setting.clone();
    Case {
        name: format!("{count} lookups wait for one bundle"),
        subjects: vec![Subject::new("until all are answered", move || {
            let brokers = Brokers::start(&setting, Store::Memory, 1).with_bundles(1, 1);
            let bundle = &brokers.bundles[0];
            let watch = Stopwatch::start();
            let lookup = |_| {
                let channel = &brokers.channels[0];
                channel.locate_key(bundle.namespace(), bundle.range().lower(), LIMIT_OF_ALL)
            };
            let waiting: Vec<_> = (0..count).map(lookup).collect();
            for answer in waiting {
                assert!(answer.wait().unwrap().unwrap().broker.is_some());
            }
            vec![watch.time("time"), watch.rate("rate", count)]
        })],
        goals: Vec::new(),
    }
}
