//! Validated transitions through an `OwnershipLog`, beside appends to the bare log.

use super::log;
use crate::compare::{Bound, Case, Goal, Section, Setting, Stopwatch, Subject, corpus};
use deedbook::ownership_log::Step;
use deedbook::{Cuts, NextState, OwnershipLog};

pub(super) const SECTION: Section = Section {
    name: "ownership",
    what: "validated transitions through an OwnershipLog",
    cases,
};

const VALIDATED: &str = "OwnershipLog";
const BARE: &str = "FileLog";

fn cases(setting: &Setting) -> Vec<Case> {
    let sizes = [
        (1, setting.count(4_000, 10)),
        (1_000, setting.count(500_000, 1_000)),
    ];
    let case = |(size, count)| Case {
        name: format!("durable, in batches of {size} ({count} transitions)"),
        subjects: vec![
            log::durable_batches(BARE, setting, count, size),
            validated(setting, count, size),
        ],
        goals: vec![Goal {
            figure: "rate",
            of: VALIDATED,
            to: BARE,
            bound: Bound::AtLeast(0.2),
        }],
    };
    sizes.map(case).into()
}

/// Assigns all bundles, and then transfers them. As for the bare log, successive steps have
/// different authors, and change bundles that are far apart.
fn validated(setting: &Setting, count: usize, size: usize) -> Subject {
    let setting = setting.clone();
    let bundles = corpus::bundles(setting.count(corpus::BUNDLE_COUNT, 200));
    let brokers = Vec::from_iter((0..corpus::BROKER_COUNT).map(corpus::broker));
    Subject::new(VALIDATED, move || {
        let directory = setting.scratch();
        let mut log = OwnershipLog::open(directory.path()).unwrap();
        for namespace in bundles.chunk_by(|a, b| a.namespace() == b.namespace()) {
            let cuts = Cuts::bundles(namespace.len().try_into().unwrap());
            log.ensure_namespace(namespace[0].namespace(), cuts)
                .unwrap();
        }
        let step = |index: usize| {
            let bundle = &bundles[index * 7919 % bundles.len()];
            let first = &brokers[index % brokers.len()];
            let second = &brokers[(index + 1) % brokers.len()];
            let (author, next) = match index / bundles.len() {
                0 => (first, NextState::Assigning { to: first }),
                1 => (first, NextState::Owned),
                2 => (first, NextState::Releasing { to: Some(second) }),
                3 => (first, NextState::Assigning { to: second }),
                _ => (second, NextState::Owned),
            };
            Step::new(author, bundle, next)
        };
        let watch = Stopwatch::start();
        for start in (0..count).step_by(size) {
            let verdicts = log.append_batch((start..start + size).map(step)).unwrap();
            assert!(verdicts.iter().all(Result::is_ok));
        }
        vec![watch.rate("rate", count)]
    })
}
