//! Appends to a log that is compacted again and again.
//!
//! The logs have default settings. The sections `log` and `channel` fix the size of segments, so they
//! do not show what it costs to start small ones after a compaction.
//!
//! In a short compaction, the slowest appends wait while the file system frees blocks.

use super::fold::elect_leader;
use super::log::MANY;
use crate::compare::brokers::{Brokers, name, run};
use crate::compare::corpus::{self, unguarded};
use crate::compare::{Case, Figure, Latencies, Section, Setting, Stopwatch, Subject, Unit};
use deedbook::compactor::{Compactor, Config, End, Policy};
use deedbook::log::EventLog;
use deedbook::log::file::FileLog;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

pub(super) const SECTION: Section = Section {
    name: "compacting",
    what: "appending to a log that is compacted again and again",
    cases,
};

fn cases(setting: &Setting) -> Vec<Case> {
    let brokers = |name, interval_min, millis| {
        let setting = setting.clone();
        let duration = Duration::from_millis(setting.count(millis, 0) as u64);
        let mut policy = Policy::default();
        policy.interval_min = interval_min;
        Subject::new(name, move || transfers(&setting, &policy, duration))
    };
    let case = |name: &str, subjects| Case {
        name: name.to_owned(),
        subjects,
        goals: Vec::new(),
    };
    let for_appends = setting.clone();
    vec![
        case(
            "durable transfers, default policy",
            vec![brokers(
                "compacted every 10 s",
                Policy::default().interval_min,
                22_000,
            )],
        ),
        case(
            "durable transfers, extreme policies",
            vec![
                brokers("never compacted", Duration::from_secs(3_600), 2_000),
                brokers("no minimum interval", Duration::ZERO, 2_000),
            ],
        ),
        case(
            "durable appends: one at a time during compactions, and in batches between them",
            vec![Subject::new("FileLog", move || appends(&for_appends))],
        ),
    ]
}

/// Two brokers pass their bundles back and forth.
fn transfers(setting: &Setting, policy: &Policy, duration: Duration) -> Vec<Figure> {
    let bundles = setting.count(1_000, 10);
    let brokers = Brokers::compacting(setting, policy).with_bundles(bundles, bundles);
    brokers.give_all_to(1);
    let mut horizons = BTreeSet::new();
    let mut passes = 0;
    let watch = Stopwatch::start();
    while passes == 0 || watch.elapsed() < duration {
        let transfer = |bundle| brokers.channels[0].on(bundle).transfer(name(passes % 2));
        run(brokers.bundles.iter().map(transfer), MANY);
        passes += 1;
        // A pass has too few changes for two compactions, so none is missed.
        let snapshot = brokers.cluster.log().snapshot().unwrap();
        horizons.extend(snapshot.map(|snapshot| snapshot.horizon()));
    }
    vec![
        watch.rate("rate", passes * bundles),
        ("compactions", Unit::Count, horizons.len() as f64),
    ]
}

/// Compacts whenever the default policy has enough entries. Such a compaction is short, so the
/// appends that wait for a new segment are a larger share than in the section `compaction`.
fn appends(setting: &Setting) -> Vec<Figure> {
    let cycles = setting.count(10, 1);
    let batched = setting.count(Policy::default().entries_max as usize, 20);
    let single_max = setting.count(10_000, 5);
    let entries = corpus::entries(
        &corpus::bundles(1_000),
        1 << 40,
        cycles * (batched + single_max),
    );

    let dir = setting.scratch();
    let log = Arc::new(FileLog::open(dir.path()).unwrap());
    let epoch = elect_leader(&log);
    let compactor = Compactor::start(log.clone(), Config::default()).unwrap();
    let mut latencies = Latencies::default();
    let mut in_batches = Duration::ZERO;
    for cycle in entries.chunks(batched + single_max) {
        let (before, during) = cycle.split_at(batched);
        let watch = Stopwatch::start();
        for batch in before.chunks(1_000) {
            let results = log.append_batch(batch.iter().map(unguarded).collect());
            assert!(results.wait().unwrap().is_ok());
        }
        in_batches += watch.elapsed();

        let report = compactor.request(epoch, End::CaughtUp);
        thread::scope(|scope| {
            let compaction = scope.spawn(|| report.wait().unwrap().unwrap());
            for entry in during.iter().take_while(|_| !compaction.is_finished()) {
                latencies.time(|| log.append(unguarded(entry)).wait().unwrap().unwrap());
            }
        });
    }
    let rate = (cycles * batched) as f64 / in_batches.as_secs_f64();
    let mut figures = latencies.figures().to_vec();
    figures.push(("rate in batches of 1,000", Unit::PerSecond, rate));
    figures
}
