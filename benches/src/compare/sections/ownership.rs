//! Validated transitions through an `OwnershipLog`, beside appends to the bare log.
//!
//! Both logs start empty, and build the same transitions while they are timed. So the bare log is
//! slower here than in the section `log`, where it receives finished entries. A batch that repeats a
//! bundle or finishes a split would take longer, because it is validated twice.

use crate::compare::{Bound, Case, Goal, Section, Setting, Stopwatch, Subject, corpus};
use deedbook::ids::{Holder, SessionToken};
use deedbook::log::file::FileLog;
use deedbook::log::{Append, EventLog, Guard};
use deedbook::ownership_log::Step;
use deedbook::state::{Body, Change, Entry, Record};
use deedbook::{BrokerId, BundleId, Cuts, NextState, OwnershipLog, Position};
use std::sync::Arc;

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
        subjects: vec![bare(setting, count, size), validated(setting, count, size)],
        goals: vec![Goal {
            figure: "rate",
            of: VALIDATED,
            to: BARE,
            bound: Bound::AtLeast(0.2),
        }],
    };
    sizes.map(case).into()
}

/// Assigns all bundles, and then transfers them. Successive steps have different authors, and change
/// bundles that are far apart.
struct Transitions {
    bundles: Vec<BundleId>,
    brokers: Vec<BrokerId>,
}

impl Transitions {
    fn new(setting: &Setting) -> Self {
        Self {
            bundles: corpus::bundles(setting.count(corpus::BUNDLE_COUNT, 200)),
            brokers: (0..corpus::BROKER_COUNT).map(corpus::broker).collect(),
        }
    }

    /// The author, the bundle and the next state of a transition.
    fn get(&self, index: usize) -> (&BrokerId, &BundleId, NextState<'_>) {
        let Self { bundles, brokers } = self;
        let bundle = &bundles[index * 7919 % bundles.len()];
        let first = &brokers[index % brokers.len()];
        let second = &brokers[(index + 1) % brokers.len()];
        match index / bundles.len() {
            0 => (first, bundle, NextState::Assigning { to: first }),
            1 => (first, bundle, NextState::Owned),
            2 => (first, bundle, NextState::Releasing { to: Some(second) }),
            3 => (first, bundle, NextState::Assigning { to: second }),
            _ => (second, bundle, NextState::Owned),
        }
    }

    fn step(&self, index: usize) -> Step<'_> {
        let (author, bundle, next) = self.get(index);
        Step::new(author, bundle, next)
    }

    fn append(&self, index: usize) -> Append {
        let (author, bundle, next) = self.get(index);
        let author = Holder::new(author.clone(), SessionToken::new(2));
        let record = match next {
            NextState::Assigning { to } => Record::Assigning {
                destination: to.clone(),
            },
            NextState::Releasing { to } => Record::Releasing {
                source: author.clone(),
                destination: to.cloned(),
            },
            _ => Record::Owned {
                owner: author.clone(),
            },
        };
        let entry = Entry {
            author,
            counter: index as u64,
            epoch: None,
            body: Body::Changes(vec![Change {
                bundle: bundle.clone(),
                expected: Position::new(index.saturating_sub(self.bundles.len()) as u64),
                next: Some(record),
            }]),
        };
        Append {
            entry: Arc::new(entry),
            guard: Guard::None,
        }
    }
}

/// Measures appends to a `FileLog` without validation. As with an `OwnershipLog`, the log is new,
/// and building the entries is part of the time.
fn bare(setting: &Setting, count: usize, size: usize) -> Subject {
    let setting = setting.clone();
    let work = Transitions::new(&setting);
    Subject::new(BARE, move || {
        let directory = setting.scratch();
        let log = FileLog::open(directory.path()).unwrap();
        let watch = Stopwatch::start();
        for start in (0..count).step_by(size) {
            let appends = (start..start + size).map(|index| work.append(index));
            assert!(log.append_batch(appends.collect()).wait().unwrap().is_ok());
        }
        vec![watch.rate("rate", count)]
    })
}

fn validated(setting: &Setting, count: usize, size: usize) -> Subject {
    let setting = setting.clone();
    let work = Transitions::new(&setting);
    Subject::new(VALIDATED, move || {
        let directory = setting.scratch();
        let mut log = OwnershipLog::open(directory.path()).unwrap();
        for namespace in work.bundles.chunk_by(|a, b| a.namespace() == b.namespace()) {
            let cuts = Cuts::bundles(namespace.len().try_into().unwrap());
            log.ensure_namespace(namespace[0].namespace(), cuts)
                .unwrap();
        }
        let watch = Stopwatch::start();
        for start in (0..count).step_by(size) {
            let steps = (start..start + size).map(|index| work.step(index));
            let verdicts = log.append_batch(steps).unwrap();
            assert!(verdicts.iter().all(Result::is_ok));
        }
        vec![watch.rate("rate", count)]
    })
}
